//! `shoal image delete`: shows how much space a deletion frees, asks for confirmation, and deletes.

use proto::admin::images::{ImageDeletion, ImageDeletionQuery};

use crate::client::ClientError;
use crate::commands::registry_args::RegistryArgs;
use crate::confirm::Confirmation;
use crate::output::{bytes, format_time, render, warn};
use crate::query::with_query;

#[derive(Debug, clap::Args)]
pub struct DeleteArgs {
    /// Image such as team/app:v1 or team/app@sha256:…
    #[arg(value_name = "IMAGE", required = true, add = crate::complete::image())]
    images: Vec<String>,
    /// Delete immediately; the image cannot be restored
    #[arg(long)]
    permanent: bool,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    args: RegistryArgs,
}

pub(super) fn delete(delete: DeleteArgs) -> Result<String, ClientError> {
    let DeleteArgs { images, permanent, confirmation, args } = delete;
    let client = args.client()?;
    let send = |image: &str, current: Option<&String>, dry_run: bool| {
        let (registry, image, current) = (args.registry(), image.to_owned(), current.cloned());
        let query = ImageDeletionQuery { registry, image, current, permanent, dry_run };
        client.delete_many::<ImageDeletion>(&with_query("images", &query))
    };
    let mut plans: Vec<ImageDeletion> = Vec::new();
    for image in &images {
        let mut plan = send(image, None, true)?;
        if loses_last_tag(&plan, &plans) {
            let whole = send(&format!("{}@{}", plan.repository, plan.digest), None, true)?;
            plan = ImageDeletion { removed_tags: plan.removed_tags, ..whole };
        }
        plans.push(plan);
    }
    let texts: Vec<String> =
        images.iter().zip(&plans).map(|(image, plan)| planned_text(image, plan)).collect();
    let question = if permanent { "Delete for good?" } else { "Delete?" };
    confirmation.ask(&format!("{}. {question}", texts.join("; ")))?;
    // A push may move a tag before the user confirms. The request names the planned digest, so that the server then
    // deletes nothing.
    let text = |done: &Vec<ImageDeletion>| -> String {
        images.iter().zip(done).map(|(image, deletion)| done_text(image, deletion, &args.option())).collect()
    };
    let mut done = Vec::new();
    for (image, plan) in images.iter().zip(&plans) {
        done.push(send(image, Some(&plan.digest), false).inspect_err(|_| {
            // An earlier deletion can be the reason, which the plans do not show.
            if !done.is_empty() {
                warn(&format!("stopped at {image}, after these deletions:\n{}", text(&done).trim_end()));
            }
        })?);
    }
    Ok(render(args.options.output, &done, text))
}

/// Whether the `earlier` deletions of this command remove all tags that `plan` would leave. The server plans each
/// deletion as if it were the only one.
fn loses_last_tag(plan: &ImageDeletion, earlier: &[ImageDeletion]) -> bool {
    let is_removed = |tag: &String| {
        earlier.iter().any(|other| other.repository == plan.repository && other.removed_tags.contains(tag))
    };
    !plan.remaining_tags.is_empty() && plan.remaining_tags.iter().all(is_removed)
}

fn planned_text(image: &str, deletion: &ImageDeletion) -> String {
    let ImageDeletion { remaining_tags, removed_tags, freed, .. } = deletion;
    match &remaining_tags[..] {
        _ if deletion.was_reserved => format!("{image}: frees this reserved name for another image"),
        [] if deletion.is_of_tag() => format!("{image}: removes only this tag, the image stays in its index"),
        [] => {
            let is_other = |tag: &&String| !image.ends_with(&format!(":{tag}"));
            let others: Vec<String> = removed_tags.iter().filter(is_other).cloned().collect();
            let others = match &others[..] {
                [] => String::new(),
                others => format!(" and the tags {}", others.join(", ")),
            };
            format!("{image}{others}: frees up to {}", bytes(freed.bytes))
        }
        tags => format!("{image}: removes only this tag, the image keeps {}", tags.join(", ")),
    }
}

fn done_text(image: &str, deletion: &ImageDeletion, registry: &str) -> String {
    let ImageDeletion { repository, digest, remaining_tags, restorable_until_ms, freed, .. } = deletion;
    if !remaining_tags.is_empty() {
        return format!("{image} was removed. The image keeps the tags {}\n", remaining_tags.join(", "));
    }
    if deletion.was_reserved {
        return format!("{image} is free for another image\n");
    }
    if deletion.is_of_tag() {
        return format!("{image} was removed. The image stays in its index\n");
    }
    let space = format!(
        "{image} was deleted. This frees up to {} by {}",
        bytes(freed.bytes),
        format_time(freed.by_ms)
    );
    match restorable_until_ms {
        Some(until_ms) => {
            let until = format_time(*until_ms);
            format!(
                "{space}\nTo restore it until {until}: shoal image undo {repository}@{digest}{registry}\n"
            )
        }
        None => format!("{space}, or an hour after the push with `shoal gc run --now`\n"),
    }
}

#[cfg(test)]
mod tests {
    use proto::admin::repositories::FreedSpace;

    use super::*;

    #[test]
    fn names_the_other_tags_that_the_deletion_removes() {
        let deletion = ImageDeletion {
            was_reserved: false,
            repository: "team/app".to_owned(),
            digest: "sha256:ab".to_owned(),
            removed_tags: vec!["v1".to_owned(), "v2".to_owned()],
            remaining_tags: Vec::new(),
            deleted: vec!["sha256:ab".to_owned()],
            restorable_until_ms: None,
            freed: FreedSpace::default(),
        };
        let text = planned_text("team/app@sha256:ab", &deletion);
        assert!(text.starts_with("team/app@sha256:ab and the tags v1, v2: frees "), "{text}");
    }
}
