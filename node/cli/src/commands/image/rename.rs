//! `shoal image move REPOSITORY TARGET`: moves all images of a repository, and so renames it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::confirm::Confirmation;
use proto::admin::image::{ImageCopied, ImageCopyRequest};
use proto::admin::images::{ImageInfo, ImageListQuery, sort_by_latest_push};
use proto::admin::repositories::{RepositoryLike, SettingsSource, SettingsTaken};
use proto::role::Role;
use ureq::http::StatusCode;

use super::send_copy;
use crate::client::Client;
use crate::commands::registry_args::{images, registry_option};
use crate::error::ClientError;
use crate::output::warn;

/// Moves the images one by one, the oldest first. Stops at the first that stays; the same command then continues.
pub(super) fn move_all(
    client: &Client,
    request: &ImageCopyRequest,
    confirmation: Confirmation,
) -> Result<Vec<ImageCopied>, ClientError> {
    let ImageCopyRequest { from, to, .. } = request;
    if to.contains([':', '@']) || (from == to && request.registry == request.to_registry) {
        return Err(ClientError::refused(format!(
            "{from} is a repository, so the target must be another repository, without a tag"
        )));
    }
    let query = ImageListQuery {
        registry: request.registry.clone(),
        repository: from.clone(),
        parts: true,
        ..ImageListQuery::default()
    };
    let here = images(client, query.clone(), usize::MAX)?;
    let lasts = |until_ms| {
        SystemTime::now().duration_since(UNIX_EPOCH).is_ok_and(|now| now < Duration::from_millis(until_ms))
    };
    if let Some(ImageInfo { digest, .. }) =
        here.iter().find(|image| image.protected_until_ms.is_some_and(lasts))
    {
        return Err(ClientError::refused(format!(
            "nothing was moved, because an image is protected: run `shoal image unprotect {from}@{digest}`, and protect it \
             again in {to}"
        )));
    }
    refuse_taken_tags(client, request, &query, &here)?;
    create_target(client, request, confirmation)?;
    let (mut moved, mut tried) = (Vec::new(), BTreeSet::new());
    // A platform that two indexes share, or a signature of two images, is free only in a later round.
    loop {
        let mut left = images(client, query.clone(), usize::MAX)?;
        sort_by_latest_push(&mut left);
        let Some(first) = left.first() else { return Ok(moved) };
        let names = Vec::from_iter(next_names(&left).filter(|name| tried.insert(name.clone())));
        if names.is_empty() {
            let (count, digest) = (left.len(), &first.digest);
            let registry = registry_option(request.registry.as_deref());
            return Err(ClientError::refused(format!(
                "{count} manifests stay in {from}, such as {digest}: `shoal image list {from} --parts{registry}` shows them"
            )));
        }
        for name in names {
            let one = ImageCopyRequest { from: format!("{from}{name}"), ..request.clone() };
            moved.push(send_copy(client, &one).map_err(|error| {
                ClientError::refused(format!("stopped at {}, after {} moves: {error}", one.from, moved.len()))
            })?);
        }
    }
}

/// Creates the target with the settings of the source. Asks first if other rules apply to its name.
fn create_target(
    client: &Client,
    request: &ImageCopyRequest,
    confirmation: Confirmation,
) -> Result<(), ClientError> {
    let ImageCopyRequest { from, to, registry, to_registry, .. } = request;
    let source = SettingsSource::Repository { registry: registry.clone(), name: from.clone() };
    let mut like = RepositoryLike { registry: to_registry.clone(), name: to.clone(), source, dry_run: true };
    let SettingsTaken { lost, gained, is_new, .. } = client.post("repositories/like", &like)?;
    for (name, rules) in [(from, &lost), (to, &gained)] {
        rules.iter().for_each(|rule| {
            warn(&format!("only {name} has this rule of {}: {}: {}", rule.pattern, rule.kind, rule.text))
        });
    }
    if !lost.is_empty() || !gained.is_empty() {
        confirmation.ask(&format!("Other rules apply to {to} than to {from}. Move the images?"))?;
    }
    if !is_new {
        warn(&format!("note: {to} exists, and keeps its own settings"));
    }
    like.dry_run = false;
    client.post::<SettingsTaken>("repositories/like", &like).map(drop)
}

/// Fails if the target has other images under tags of the source. `query` lists the source.
fn refuse_taken_tags(
    client: &Client,
    request: &ImageCopyRequest,
    query: &ImageListQuery,
    here: &[ImageInfo],
) -> Result<(), ClientError> {
    let ImageCopyRequest { to, to_registry, .. } = request;
    let of_target = ImageListQuery { registry: to_registry.clone(), repository: to.clone(), ..query.clone() };
    let there = match images(client, of_target, usize::MAX) {
        Err(error) if error.has_status(StatusCode::NOT_FOUND) => return Ok(()),
        there => there?,
    };
    let taken: BTreeMap<&String, &String> = own_tags(&there).collect();
    match own_tags(here).find(|(tag, digest)| taken.get(tag).is_some_and(|other| other != digest)) {
        Some((tag, _)) => Err(ClientError::refused(format!(
            "{to}:{tag} is another image: delete one of the two tags, or move this one by itself to replace it"
        ))),
        None => Ok(()),
    }
}

/// Returns tags with their digests. Those of attachments are left out: a copy merges lists of signatures.
fn own_tags(images: &[ImageInfo]) -> impl Iterator<Item = (&String, &String)> {
    let tagged = images.iter().filter(|image| image.role != Role::Attachment);
    tagged.flat_map(|image| image.tags.iter().map(move |tag| (tag, &image.digest)))
}

/// Returns `:TAG` or `@DIGEST` for each name to move in one round. `newest_first` has all manifests. Leftovers wait
/// until the images have gone, which take some of them along.
fn next_names(newest_first: &[ImageInfo]) -> impl Iterator<Item = String> {
    let has_images = newest_first.iter().any(|image| image.role == Role::Image);
    let role = if has_images { Role::Image } else { Role::Leftover };
    newest_first.iter().rev().filter(move |image| image.role == role).flat_map(
        |image| match &image.tags[..] {
            [] => vec![format!("@{}", image.digest)],
            tags => tags.iter().map(|tag| format!(":{tag}")).collect(),
        },
    )
}

pub(super) fn text(
    ImageCopyRequest { from, registry, .. }: &ImageCopyRequest,
    moved: &[ImageCopied],
) -> String {
    let registry = registry_option(registry.as_deref());
    let lines: String =
        moved.iter().map(|copied| format!("{} is {}\n", copied.image, copied.digest)).collect();
    format!("{lines}{from} has no images now: `shoal repo delete {from}{registry}` deletes it\n")
}
