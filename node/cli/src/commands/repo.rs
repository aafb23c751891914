//! `shoal repo`: lists, shows, creates, deletes and restores repositories.

mod show;
mod update;

use clap::Subcommand;
use proto::admin::repositories::{
    NewRepository, RepositoryDeletion, RepositoryDeletionQuery, RepositoryInfo, TwoRegions, TwoRegionsRequest,
};
use proto::admin::repositories::{RepositoryRestored, RepositoryUndo};
use proto::settings::TagMutability;

use super::registry_args::{RegistryArgs, RepositoryArgs};
use crate::client::{Client, ClientError};
use crate::confirm::Confirmation;
use crate::output::{bytes, columns, count, format_time, or_dash, render};
use crate::query::with_query;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List repositories with their sizes
    List {
        /// Only repositories whose names begin with this text
        #[arg(value_name = "TEXT", add = crate::complete::repository())]
        prefix: Option<String>,
        /// Only repositories whose names contain this text anywhere
        #[arg(long, value_name = "TEXT")]
        contains: Option<String>,
        #[command(flatten)]
        args: RegistryArgs,
    },
    /// Show a repository with all rules that apply to it. For a pattern such as '*', list the patterns with immutable tags
    Show(RepositoryArgs),
    /// Create an empty repository. Usually not needed, because a push creates it too
    Create {
        #[command(flatten)]
        repository: RepositoryArgs,
        /// Refuse pushes that would move a tag to another image
        #[arg(long)]
        immutable_tags: bool,
    },
    /// Make tags immutable, or let them move again, in a repository or in all that match a pattern
    Update(update::UpdateArgs),
    /// Keep a copy of each blob in a second region, so that no image is lost with a region
    TwoRegions {
        #[command(flatten)]
        repository: RepositoryArgs,
        /// Turn this off, and delete the copies that no other rule needs
        #[arg(long)]
        off: bool,
        /// Only show how much would be sent to other regions
        #[arg(long)]
        dry_run: bool,
    },
    /// Move a repository with all its images to the trash, after asking for confirmation. Its name is free at once
    Delete {
        #[command(flatten)]
        repository: RepositoryArgs,
        /// Delete it for good, also if it is in the trash already
        #[arg(long)]
        permanent: bool,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Restore a deleted repository with its images and settings. For administrators
    Undo {
        #[command(flatten)]
        repository: RepositoryArgs,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

pub(crate) fn run(command: Command) -> Result<String, ClientError> {
    match command {
        Command::List { prefix, contains, args } => {
            let (client, part) = (args.client()?, contains.as_deref());
            let repositories = args.find_repositories(&client, prefix.as_deref(), part)?;
            Ok(render(args.options.output, &repositories, |repositories| table(repositories)))
        }
        Command::Show(repository) => show::run(&repository),
        Command::Create { repository: RepositoryArgs { repository: name, args }, immutable_tags } => {
            let tag_mutability =
                if immutable_tags { TagMutability::Immutable } else { TagMutability::Mutable };
            let new = NewRepository { registry: args.registry(), name, tag_mutability };
            let message = |created: &RepositoryInfo| format!("{} is created\n", created.name);
            args.options.post("repositories", &new, message)
        }
        Command::Update(update) => update.run(),
        Command::TwoRegions { repository: RepositoryArgs { repository: name, args }, off, dry_run } => {
            let request = TwoRegionsRequest { registry: args.registry(), name, is_on: !off, dry_run };
            let done: TwoRegions = args.client()?.post_until_done("repositories/two-regions", &request)?;
            Ok(render(args.options.output, &done, |done| two_regions(done, dry_run)))
        }
        Command::Delete { repository, permanent, confirmation } => {
            delete(repository, permanent, confirmation)
        }
        Command::Undo { repository, confirmation } => undo(repository, confirmation),
    }
}

fn two_regions(done: &TwoRegions, dry_run: bool) -> String {
    let TwoRegions { name, is_on, has_second_region, blobs_to_copy, bytes_to_copy } = done;
    let (will, are) = if dry_run { ("would", "would be") } else { ("will", "are") };
    if !is_on {
        return format!("the blobs of {name} {will} have copies in one region\n");
    }
    if !has_second_region {
        return format!(
            "the blobs of {name} {will} have copies in two regions, but all nodes are in one: they are copied once \
             a node with another --region joins\n"
        );
    }
    let (blobs, size) = (count(*blobs_to_copy, "blob"), bytes(*bytes_to_copy));
    format!(
        "the blobs of {name} {will} have copies in two regions\n{blobs}, {size}, {are} sent to another \
         region now, and each new blob once after its push\n"
    )
}

fn delete(
    repository: RepositoryArgs,
    permanent: bool,
    confirmation: Confirmation,
) -> Result<String, ClientError> {
    let RepositoryArgs { repository: name, args } = repository;
    let client = args.client()?;
    let send = |client: &Client, force: bool, dry_run: bool| {
        let query = RepositoryDeletionQuery {
            registry: args.registry(),
            name: name.clone(),
            force,
            permanent,
            dry_run,
        };
        client.delete_many::<RepositoryDeletion>(&with_query("repositories", &query))
    };
    let plan = send(&client, true, true)?;
    let end = if plan.restorable_until_ms.is_some() {
        "Delete it?"
    } else {
        "Nothing of it can be restored. Delete it?"
    };
    if plan.images > 0 {
        confirmation.ask(&format!("{name} has {}, {}. {end}", contents(&plan), bytes(plan.freed.bytes)))?;
    } else if permanent {
        confirmation.ask(&format!("This deletes {name} with its trash. {end}"))?;
    }
    // For an empty repository no question was asked, so an image that was pushed meanwhile must not be deleted.
    let done = send(&client, plan.images > 0, false)?;
    let undo = done.restorable_until_ms.map(|until_ms| {
        let (until, registry) = (format_time(until_ms), args.option());
        format!("Until {until}, an administrator can restore it: shoal repo undo {name}{registry}\n")
    });
    let undo = undo.unwrap_or_default();
    Ok(render(args.options.output, &done, |done| match done.images {
        0 => format!("{name} is deleted\n{undo}"),
        _ => {
            let (space, time) = (bytes(done.freed.bytes), format_time(done.freed.by_ms));
            format!("{name} is deleted, with {}. This frees up to {space} by {time}\n{undo}", contents(done))
        }
    }))
}

fn undo(repository: RepositoryArgs, confirmation: Confirmation) -> Result<String, ClientError> {
    let RepositoryArgs { repository: name, args } = repository;
    let client = args.client()?;
    let mut request =
        RepositoryUndo { registry: args.registry(), name: name.clone(), deleted_ms: None, dry_run: true };
    let plan: RepositoryRestored = client.post_slow("repositories/undo", &request)?;
    let (manifests, deleted) = (count(plan.manifests, "manifest"), format_time(plan.deleted_ms));
    if !plan.is_new {
        confirmation.ask(&format!(
            "{name} exists again. It keeps its settings and tags, and all who may pull from it get the {manifests} of the \
             repository that was deleted on {deleted}. Restore them?"
        ))?;
    }
    (request.deleted_ms, request.dry_run) = (Some(plan.deleted_ms), false);
    let done: RepositoryRestored = client.post_slow("repositories/undo", &request)?;
    Ok(render(args.options.output, &done, |done| {
        let taken = done
            .taken_tags
            .iter()
            .map(|tag| format!("The tag {tag} names another image now, and stays there\n"));
        format!("{name} is restored, with {manifests}\n{}", taken.collect::<String>())
    }))
}

fn contents(deletion: &RepositoryDeletion) -> String {
    match deletion.whole_images {
        Some(whole) if whole < deletion.images => {
            format!("{} and {}", count(whole, "image"), count(deletion.images - whole, "other manifest"))
        }
        _ => count(deletion.images, "image"),
    }
}

fn images(repository: &RepositoryInfo) -> String {
    let (bound, count) = repository.image_count();
    format!("{bound}{count}")
}

fn table(repositories: &[RepositoryInfo]) -> String {
    if repositories.is_empty() {
        return "there is no such repository that you may see: a push creates one\n".to_owned();
    }
    let row = |repository: &RepositoryInfo| {
        let RepositoryInfo { name, size_bytes, last_push_ms, .. } = repository;
        vec![name.clone(), images(repository), bytes(*size_bytes), or_dash(last_push_ms.map(format_time))]
    };
    columns(&["NAME", "IMAGES", "SIZE", "LAST PUSH"], repositories.iter().map(row))
}
