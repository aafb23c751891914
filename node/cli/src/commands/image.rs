//! `shoal image`: lists, shows, deletes, copies, protects and restores images.

mod delete;
mod history;
mod list;
pub(super) mod pulls;
mod rename;
mod update_cost;

use clap::Subcommand;
use proto::admin::holder::{BlobSources, PullSources, SourceNode};
use proto::admin::image::{ImageCopied, ImageCopyRequest, Protection, ProtectionRequest};
use proto::admin::lifecycle::{Restored, Trash, TrashedImage};
use proto::admin::scan::{Attached, SbomFormat, SbomRequest};
use proto::identity::RegistryId;

use super::blob::locality_name;
use super::registry_args::{RegistryArgs, RepositoryArgs};
use crate::CommonArgs;
use crate::client::Client;
use crate::client::ClientError;
use crate::confirm::Confirmation;
use crate::output::warn;
use crate::output::{bytes, columns, format_time, join_or_dash, render};
use delete::DeleteArgs;
use history::HistoryArgs;
use list::ListArgs;
use update_cost::UpdateCostArgs;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List the images of a repository
    List(ListArgs),
    /// Show what is in an image: platforms, layers, command, ports, vulnerabilities
    Show(ImageArgs),
    /// Delete images, after a question that says how much space this frees
    Delete(DeleteArgs),
    /// Copy an image to another repository, with all its platforms, signatures and other attached documents. Within a
    /// region, no data is transferred
    Copy(CopyArgs),
    /// Copy an image, then remove its tag here; if it has no other tag, delete the image too. By digest, move it with all its tags. Without a tag or digest, move all images of a repository, with its settings
    Move {
        #[command(flatten)]
        args: CopyArgs,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Show who moved a tag when, and from which image to which; the newest change first
    History(HistoryArgs),
    /// Show who pulled an image or one of its platforms from this repository, at all nodes and edges
    Pulls(pulls::PullsArgs),
    /// Undo the last change of a tag, or restore a deleted image
    Undo {
        #[command(flatten)]
        image: ImageArgs,
        /// Move the tag back to this earlier image, which `history` shows [default: the image before the last change]
        #[arg(long, value_name = "DIGEST")]
        to: Option<String>,
    },
    /// Protect an image from deletion by users and lifecycle rules. The named tag then neither moves nor goes. Without a
    /// tag or digest, protect a repository, but not its images, from deletion
    Protect {
        #[command(flatten)]
        target: TargetArgs,
        /// Number of days [default: until `unprotect`]
        #[arg(long, value_name = "DAYS", value_parser = clap::value_parser!(u32).range(1..=36_500))]
        days: Option<u32>,
    },
    /// Let a protected image or repository be deleted again
    Unprotect(TargetArgs),
    /// Print the software bill of materials of an image
    Sbom {
        #[command(flatten)]
        target: TargetArgs,
        /// Format: spdx or cyclonedx
        #[arg(long, value_name = "FORMAT", default_value = "spdx", value_parser = ["spdx", "cyclonedx"])]
        format: String,
        /// Attach it to the image in the registry, where other tools find it, instead of printing it
        #[arg(long)]
        attach: bool,
    },
    /// Show from which nodes the node at --url fetched each layer of an image, and which it would use now
    ExplainPull(TargetArgs),
    /// Show how many bytes cross a slow link when a site with the image OLD pulls NEW. Downloads the changed layers,
    /// and computes their deltas here
    UpdateCost(UpdateCostArgs),
    /// List deleted images that can be restored
    Trash {
        #[command(flatten)]
        repository: RepositoryArgs,
        /// Also list platforms, signatures and other attachments. JSON always has them
        #[arg(long)]
        parts: bool,
    },
}

#[derive(Debug, clap::Args)]
pub struct ImageArgs {
    /// Image such as team/app:v1 or team/app@sha256:…
    #[arg(value_name = "IMAGE", add = crate::complete::image())]
    image: String,
    #[command(flatten)]
    args: RegistryArgs,
}

#[derive(Debug, clap::Args)]
pub struct TargetArgs {
    /// Image or repository, such as team/app:v1, team/app@sha256:… or team/app
    #[arg(value_name = "IMAGE|REPOSITORY", add = crate::complete::image())]
    target: String,
    #[command(flatten)]
    args: RegistryArgs,
}

/// Source and target of a copy.
#[derive(Debug, clap::Args)]
pub struct CopyArgs {
    /// Image to copy, such as team/app:v1 or team/app@sha256:…
    #[arg(value_name = "IMAGE", add = crate::complete::image())]
    from: String,
    /// New name, such as prod/app:v1; the default tag is the tag of IMAGE
    #[arg(value_name = "TARGET", add = crate::complete::image())]
    to: String,
    /// Registry of IMAGE, such as 111122223333/eu-west-1 [default: the default registry]
    #[arg(long, value_name = "ACCOUNT/REGION")]
    registry: Option<RegistryId>,
    /// Registry of TARGET [default: that of IMAGE]
    #[arg(long, value_name = "ACCOUNT/REGION")]
    to_registry: Option<RegistryId>,
    #[command(flatten)]
    options: CommonArgs,
}

/// Copies an image. A move, which has a `confirmation`, also removes the tag in the source repository.
fn copy(args: CopyArgs, confirmation: Option<Confirmation>) -> Result<String, ClientError> {
    let CopyArgs { from, to, registry, to_registry, options } = args;
    let request = ImageCopyRequest {
        to_registry: to_registry.or_else(|| registry.clone()).map(|registry| registry.to_string()),
        registry: registry.map(|registry| registry.to_string()),
        from,
        to,
        removes: confirmation.is_some(),
    };
    let client = options.client()?;
    if let Some(confirmation) = confirmation.filter(|_| !request.from.contains([':', '@'])) {
        let moved = rename::move_all(&client, &request, confirmation)?;
        return Ok(render(options.output, &moved, |moved| rename::text(&request, moved)));
    }
    let copied = send_copy(&client, &request)?;
    Ok(render(options.output, &copied, |copied| format!("{} is {}\n", copied.image, copied.digest)))
}

fn send_copy(client: &Client, request: &ImageCopyRequest) -> Result<ImageCopied, ClientError> {
    let copied: ImageCopied = client.post_until_done("copies", request)?;
    if copied.is_stale {
        let (from, registry) =
            (&request.from, super::registry_args::registry_option(request.registry.as_deref()));
        warn(&format!(
            "copied the cached image of {from}, which may be out of date: `shoal cache refresh {from}{registry}` says why"
        ));
    }
    for digest in &copied.left_out {
        warn(&format!(
            "{} lacks the attachment {digest}, such as a signature: unless `shoal recall list` has it, the registry behind the cache did not send it, and a later copy may",
            copied.image
        ));
    }
    Ok(copied)
}

pub(super) fn protection_end(until_ms: u64) -> String {
    match until_ms {
        u64::MAX => "until `shoal image unprotect`".to_owned(),
        until_ms => format!("until {}", format_time(until_ms)),
    }
}

fn protect(target: TargetArgs, days: Option<u32>) -> Result<String, ClientError> {
    let TargetArgs { target, args } = target;
    let limit = match target.contains(['@', ':']) || days == Some(0) {
        true => "",
        false => {
            "That stops only `shoal repo delete`. Its images can still be deleted, unless you protect each.\n"
        }
    };
    let request = ProtectionRequest { registry: args.registry(), target, days };
    let text = |Protection { target, until_ms, tag, missing_platforms }: &Protection| {
        let state = match (days, until_ms) {
            (Some(0), _) => "can be deleted".to_owned(),
            (_, Some(until_ms)) => format!("is protected until {}", format_time(*until_ms)),
            (_, None) => "is protected".to_owned(),
        };
        let tag = tag.as_ref().map(|tag| format!(", with its tag {tag}")).unwrap_or_default();
        format!("{target} {state}{tag}\n{limit}{}", missing_text(missing_platforms))
    };
    args.options.post("protection", &request, text)
}

fn sbom(target: TargetArgs, format: &str, attach: bool) -> Result<String, ClientError> {
    let TargetArgs { target: image, args } = target;
    if attach {
        let format = if format == "spdx" { SbomFormat::Spdx } else { SbomFormat::CycloneDx };
        let request = SbomRequest { registry: args.registry(), image, format };
        return args.options.post("sbom", &request, |attached: &Attached| format!("{}\n", attached.digest));
    }
    let path = args.path("sbom", &[("image", &image), ("format", format)]);
    let document: serde_json::Value = args.client()?.get(&path)?;
    Ok(format!("{document:#}\n"))
}

fn explain_pull(target: TargetArgs) -> Result<String, ClientError> {
    let TargetArgs { target: image, args } = target;
    let sources = |sources: &[SourceNode], bucket: Option<String>| {
        let one = |source: &SourceNode| {
            let node = format!("{} ({})", source.id, locality_name(source.locality));
            match (source.bytes, &source.delta) {
                (0, None) => node,
                (0, Some(delta)) => {
                    format!(
                        "{node}, asked for a delta from {}",
                        delta.base.chars().take(19).collect::<String>()
                    )
                }
                (given, None) => format!("{} from {node}", bytes(given)),
                (given, Some(delta)) => {
                    format!("{} as a delta of {} from {node}", bytes(delta.rebuilt_bytes), bytes(given))
                }
            }
        };
        sources.iter().map(one).chain(bucket).collect::<Vec<_>>().join(", ")
    };
    let row = |blob: &BlobSources| {
        let downloaded = blob.bucket_bytes.map(|count| format!("{} from the bucket", bytes(count)));
        let came = match (blob.held_bytes, sources(&blob.came_from, downloaded)) {
            (0, _) => "not on this node".to_owned(),
            (_, from) if from.is_empty() => "copied long ago, or pushed to this node".to_owned(),
            (_, from) => from,
        };
        let bucket = (blob.is_in_bucket && blob.held_bytes < blob.size_bytes)
            .then(|| "the bucket, unless a node has it".to_owned());
        let next = Some(sources(&blob.comes_from, bucket))
            .filter(|next| !next.is_empty())
            .unwrap_or_else(|| "-".to_owned());
        vec![blob.digest.clone(), bytes(blob.size_bytes), came, next]
    };
    args.options.get(&args.path("pulls", &[("image", &image)]), |pull: &PullSources| {
        columns(&["DIGEST", "SIZE", "FETCHED FROM", "WOULD FETCH FROM"], pull.blobs.iter().map(row))
    })
}

pub(crate) fn run(command: Command) -> Result<String, ClientError> {
    match command {
        Command::List(args) => list::list(args),
        Command::Show(args) => list::show(args),
        Command::Delete(args) => delete::delete(args),
        Command::Pulls(args) => pulls::show(args),
        Command::History(args) => history::history(args),
        Command::Undo { image, to } => history::undo(image, to),
        Command::Trash { repository: RepositoryArgs { repository, args }, parts } => {
            let images = trash(&repository, &args)?;
            Ok(render(args.options.output, &images, |images| trash_table(&repository, images, parts)))
        }
        Command::Protect { target, days } => protect(target, days),
        Command::Unprotect(target) => protect(target, Some(0)),
        Command::ExplainPull(target) => explain_pull(target),
        Command::UpdateCost(args) => update_cost::run(&args),
        Command::Sbom { target, format, attach } => sbom(target, &format, attach),
        Command::Copy(args) => copy(args, None),
        Command::Move { args, confirmation } => copy(args, Some(confirmation)),
    }
}

/// Confirms that an image was restored.
fn restored_text(restored: &Restored) -> String {
    let Restored { digest, tags, .. } = restored;
    let tags = match tags.is_empty() {
        true => "without a tag".to_owned(),
        false => format!("with the tags {}", join_or_dash(tags)),
    };
    format!("{digest} is restored, {tags}\n{}", missing_platforms_text(restored))
}

fn missing_platforms_text(restored: &Restored) -> String {
    missing_text(&restored.missing_platforms)
}

fn missing_text(platforms: &[String]) -> String {
    let line =
        |digest| format!("It lacks the platform {digest}: pulls of that one fail until you push it again\n");
    platforms.iter().map(line).collect()
}

/// Reads all pages of the list of deleted images.
fn trash(repository: &str, args: &RegistryArgs) -> Result<Vec<TrashedImage>, ClientError> {
    let client = args.client()?;
    let path = args.path("trash", &[("repository", repository)]);
    let mut page: Trash = client.get(&path)?;
    let mut images = std::mem::take(&mut page.images);
    while let Some(last) = images.last().filter(|_| page.more) {
        page = client.get(&format!("{path}&after={}", last.digest))?;
        images.append(&mut page.images);
    }
    Ok(images)
}

fn trash_table(repository: &str, images: &[TrashedImage], lists_parts: bool) -> String {
    if images.is_empty() {
        return format!("the trash of {repository} is empty\n");
    }
    let row = |image: &TrashedImage| {
        let TrashedImage { digest, tags, deleted_ms, until_ms, .. } = image;
        vec![digest.clone(), join_or_dash(tags), format_time(*deleted_ms), format_time(*until_ms)]
    };
    let (shown, hidden): (Vec<_>, Vec<_>) = images.iter().partition(|image| lists_parts || !image.is_part);
    let table = columns(&["DIGEST", "TAGS", "DELETED", "KEPT UNTIL"], shown.into_iter().map(row));
    match hidden.len() {
        0 => table,
        hidden => format!("{table}\nPlatforms and attachments in the trash: {hidden}. --parts lists them\n"),
    }
}
