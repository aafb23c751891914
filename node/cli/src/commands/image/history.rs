//! `shoal image history` and `shoal image undo`: show and undo changes of tags.

use proto::admin::event::EventInfo;
use proto::admin::images::{ImageChange, ImageHistory, ImageHistoryQuery, UndoRequest};
use proto::admin::lifecycle::Restored;

use super::list::principal_name;
use super::{ImageArgs, missing_platforms_text, restored_text};
use crate::client::ClientError;
use crate::commands::registry_args::RegistryArgs;
use crate::output::{format_time, render};
use crate::query::with_query;

#[derive(Debug, clap::Args)]
pub struct HistoryArgs {
    /// A tag such as team/app:latest, or a repository
    #[arg(value_name = "IMAGE|REPOSITORY", add = crate::complete::image())]
    image: String,
    /// Maximum number of changes to show
    #[arg(long, default_value_t = 20, value_name = "COUNT")]
    limit: usize,
    #[command(flatten)]
    args: RegistryArgs,
}

pub(super) fn history(history: HistoryArgs) -> Result<String, ClientError> {
    let HistoryArgs { image, limit, args } = history;
    if image.contains('@') {
        return Err(ClientError::refused("name a tag, such as team/app:latest, or a repository"));
    }
    let (repository, tag) = match image.split_once(':') {
        Some((repository, tag)) => (repository.to_owned(), Some(tag.to_owned())),
        None => (image.clone(), None),
    };
    let mut query =
        ImageHistoryQuery { registry: args.registry(), repository, tag, ..ImageHistoryQuery::default() };
    let client = args.client()?;
    let mut changes: Vec<ImageChange> = Vec::new();
    while changes.len() < limit {
        query.limit = Some(limit - changes.len());
        let page: ImageHistory = client.get(&with_query("images/history", &query))?;
        changes.extend(page.changes);
        if page.next.is_none() {
            break;
        }
        query.before = page.next;
    }
    Ok(render(args.options.output, &changes, |changes| {
        if changes.is_empty() {
            return format!("no changes of {image} are known: very old ones are no longer kept\n");
        }
        changes.iter().map(describe).collect()
    }))
}

/// Formats a change: one line with the tag and its author, then the full digests on their own lines, so that they are
/// easy to copy.
fn describe(change: &ImageChange) -> String {
    let EventInfo { time_ms, kind, digest, tag, previous, actor, .. } = &change.event;
    let (digest, previous) = (digest.as_deref(), previous.as_deref());
    let tag = tag.as_deref().unwrap_or_default();
    let what = match (kind.as_str(), previous) {
        ("tag.moved", _) if change.event.from_trash => format!("tag {tag} restored"),
        ("image.pushed", _) if change.event.from_trash => "image restored".to_owned(),
        ("tag.moved", Some(_)) => format!("tag {tag} moved"),
        ("tag.moved", None) => format!("tag {tag} created"),
        ("tag.deleted", _) => format!("tag {tag} deleted"),
        _ => kind.replace('.', " "),
    };
    let actor = if actor.is_empty() { String::new() } else { format!(" by {}", principal_name(actor)) };
    let mut text = format!("{}  {what}{actor}\n", format_time(*time_ms))
        .replace(|c: char| c.is_control() && c != '\n', "?");
    if let Some(previous) = previous {
        text += &format!("    from {previous}\n");
    }
    if let Some(digest) = digest {
        let to = if previous.is_some() { "to   " } else { "" };
        text += &format!("    {to}{digest}\n");
    }
    if let Some(until) = change.restorable_until_ms {
        text += &format!("    can be restored until {}\n", format_time(until));
    }
    text
}

pub(super) fn undo(image: ImageArgs, to: Option<String>) -> Result<String, ClientError> {
    let ImageArgs { image, args } = image;
    let request = UndoRequest { registry: args.registry(), image: image.clone(), to, current: None };
    args.options.post("images/undo", &request, |restored: &Restored| {
        if image.contains('@') {
            restored_text(restored)
        } else {
            format!("{image} is {} again\n{}", restored.digest, missing_platforms_text(restored))
        }
    })
}
