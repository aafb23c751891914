//! `shoal image move REPOSITORY TARGET`: moves all images of a repository, and so renames it.

use std::collections::{BTreeMap, BTreeSet};

use proto::admin::image::{ImageCopied, ImageCopyRequest};
use proto::admin::images::{ImageInfo, ImageListQuery, sort_by_latest_push};
use proto::admin::lifecycle_policy::{LifecyclePatterns, LifecyclePolicyInfo};
use proto::admin::rules::{AppliedRules, DENYING_POLICY};
use proto::role::Role;
use proto::settings::{matches_wildcards, specificity};
use serde_json::json;
use ureq::http::StatusCode;

use super::send_copy;
use crate::client::Client;
use crate::commands::registry_args::{images, registry_option};
use crate::error::ClientError;
use crate::output::warn;
use crate::query::with_query;

/// Moves the images one by one, the oldest first. Stops at the first that stays; the same command then continues.
pub(super) fn move_all(client: &Client, request: &ImageCopyRequest) -> Result<Vec<ImageCopied>, ClientError> {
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
    refuse_taken_tags(client, request, &query)?;
    refuse_exposure(client, request)?;
    refuse_other_retention(client, request)?;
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

/// Fails if the policy of the source has a Deny, and that of the target has none.
fn refuse_exposure(client: &Client, request: &ImageCopyRequest) -> Result<(), ClientError> {
    let ImageCopyRequest { from, to, registry, to_registry, .. } = request;
    let denies = |registry: &Option<String>, name: &str| {
        let path = with_query("repositories/rules", &json!({ "registry": registry, "name": name }));
        match client.get::<AppliedRules>(&path) {
            Ok(applied) => Ok(applied.rules.iter().any(|rule| rule.text == DENYING_POLICY)),
            Err(error) if error.has_status(StatusCode::NOT_FOUND) => Ok(false),
            Err(error) => Err(error),
        }
    };
    if denies(registry, from)? && !denies(to_registry, to)? {
        return Err(ClientError::refused(format!(
            "nothing was moved: the policy of {from} denies some requests, and {to} has no such policy. Create {to}, and \
             give it one with `aws ecr set-repository-policy`, or delete that of {from}"
        )));
    }
    Ok(())
}

/// Fails if the target does not exist, and would get another lifecycle policy than the source has. Its first run would come
/// before anybody has looked at it.
fn refuse_other_retention(client: &Client, request: &ImageCopyRequest) -> Result<(), ClientError> {
    let ImageCopyRequest { from, to, registry, to_registry, .. } = request;
    let policy = |registry: &Option<String>, repository: &str| {
        let path = with_query("lifecycle/policy", &json!({ "registry": registry, "repository": repository }));
        client.get::<LifecyclePolicyInfo>(&path).map(|info| info.policy)
    };
    if !policy(to_registry, to).is_err_and(|error| error.has_status(StatusCode::NOT_FOUND)) {
        return Ok(());
    }
    let stored = client
        .get::<LifecyclePatterns>(&with_query("lifecycle/patterns", &json!({ "registry": to_registry })));
    let (patterns, present) = match (stored, policy(registry, from)) {
        (Ok(stored), Ok(present)) => (stored.patterns, present),
        (Err(error), _) | (_, Err(error)) => {
            warn(&format!("{to} may get another lifecycle policy than {from}: {error}"));
            return Ok(());
        }
    };
    let matching = patterns.into_iter().filter(|(pattern, _)| matches_wildcards(pattern, to));
    match matching.max_by_key(|(pattern, _)| specificity(pattern)) {
        Some((pattern, next)) if present.as_ref() != Some(&next) => {
            let registry = registry_option(to_registry.as_deref());
            Err(ClientError::refused(format!(
                "nothing was moved: {to} would get the lifecycle policy of {pattern}, which {from} does not have. Run \
                 `shoal repo create {to}{registry}` first, and change its policy if it must keep more"
            )))
        }
        _ => Ok(()),
    }
}

/// Fails if the target has other images under tags of the source. `query` lists the source.
fn refuse_taken_tags(
    client: &Client,
    request: &ImageCopyRequest,
    query: &ImageListQuery,
) -> Result<(), ClientError> {
    let ImageCopyRequest { to, to_registry, .. } = request;
    let of_target = ImageListQuery { registry: to_registry.clone(), repository: to.clone(), ..query.clone() };
    let there = match images(client, of_target, usize::MAX) {
        Err(error) if error.has_status(StatusCode::NOT_FOUND) => return Ok(()),
        there => there?,
    };
    let taken: BTreeMap<&String, &String> = own_tags(&there).collect();
    let here = images(client, query.clone(), usize::MAX)?;
    match own_tags(&here).find(|(tag, digest)| taken.get(tag).is_some_and(|other| other != digest)) {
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
    ImageCopyRequest { from, to, registry, .. }: &ImageCopyRequest,
    moved: &[ImageCopied],
) -> String {
    let registry = registry_option(registry.as_deref());
    let lines: String =
        moved.iter().map(|copied| format!("{} is {}\n", copied.image, copied.digest)).collect();
    format!(
        "{lines}{from} has no images now. It keeps its settings, policies and trash, which {to} did not get: compare them \
         before `shoal repo delete {from}{registry}`\n"
    )
}
