//! The one way to remove an image or a tag, for every cause. Apply decides by the reasons to keep.

use cluster::StateReader;
use cluster_core::command::image::ImageCommand;
use cluster_core::command::removal::{
    KeepSettings, MAX_REMOVED_BYTES, MAX_REMOVED_MANIFESTS, Planned, Removal, RemoveImage, removal_cost,
};
use cluster_core::command::{Author, Command, ImageRefusal, Response};
use cluster_core::key::RepositoryId;
use cluster_core::record::{ManifestRecord, RegistryDocument, Source};
use cluster_core::state;
use macros::boxed;
use proto::digest::Digest;
use proto::import::Import;
use proto::name::Tag;

use crate::attachments::rescan_after_vex_change;
use crate::cache_rule::cache_rule_of;
use crate::error::{RefusableResult, RegistryError, Result};
use crate::propose::propose;
use crate::{Store, prefetch};

/// Maximum number of versions that one mirror keeps from rules, since each removal carries their tags.
const MAX_MIRRORED_VERSIONS: u32 = 1000;

/// Each removed manifest once for each of its tags, or once without a tag. Or the removed tags with their images.
pub type Removed = Vec<(Digest, Option<Tag>)>;

/// Reads the settings that keep images of a repository.
pub fn keep_settings(reader: &StateReader, repository: &RepositoryId) -> Result<KeepSettings> {
    let now_ms = state::log_time(reader)?;
    let rules = prefetch::rules(reader)?.into_iter().filter(|rule| {
        rule.prefetch.is_active(now_ms)
            && *rule.images.registry() == repository.registry
            && rule.images.matches_repository(&repository.name)
    });
    let cache = cache_rule_of(reader, repository)?.filter(|cache| !cache.is_excluded);
    Ok(KeepSettings {
        version: state::document::settings_version(reader)?,
        cache: cache.as_ref().map(Source::of_upstream),
        prefetch: rules.map(|rule| rule.images).collect(),
        mirrored: Some(mirrored_versions(reader, repository)?).filter(|tags| !tags.is_empty()),
    })
}

/// Returns the tags that mirrors with a number of newest versions select among those of the repository.
fn mirrored_versions(reader: &StateReader, repository: &RepositoryId) -> Result<Vec<Tag>> {
    let mut selected = Vec::new();
    let imports =
        state::document::documents(reader, &repository.registry, RegistryDocument::Import, None, usize::MAX)?;
    for import in
        imports.items.iter().filter_map(|(_, record)| serde_json::from_str::<Import>(&record.text).ok())
    {
        if let Some(count) = import.newest
            && !import.is_move()
            && import.source_name(&repository.name).is_some()
        {
            let tags = state::tag::tags(reader, repository, None, usize::MAX)?.items;
            selected.extend(
                Import { newest: Some(count.min(MAX_MIRRORED_VERSIONS)), ..import }.select_tags(&tags),
            );
        }
    }
    Ok(selected)
}

/// Removes an image with its parts, or some tags. Without an author, there are no events. After
/// [`ImageRefusal::Changed`], plan again.
///
/// A large image takes several log entries. If the future is dropped between them, the rest become leftovers.
#[boxed]
pub async fn remove(
    store: &Store,
    mut command: RemoveImage,
    by: Option<&Author>,
) -> RefusableResult<Removed, ImageRefusal> {
    let (named, mut batches) = {
        let (reader, parts) = (store.metadata.read_local()?, std::mem::take(&mut command.parts));
        let named = named_manifest(&reader, &command)?;
        let batches = batches(&reader, &command.repository, named.as_ref(), parts)?;
        (named, batches.into_iter())
    };
    command.parts = batches.next().unwrap_or_default();
    let mut removed = match propose_removal(store, &command, by).await? {
        Ok(removed) => removed,
        Err(refusal) => return Ok(Err(refusal)),
    };
    for parts in batches {
        let settings = keep_settings(&store.metadata.read_local()?, &command.repository)?;
        command = RemoveImage { image: None, parts, settings, ..command };
        match propose_removal(store, &command, by).await? {
            Ok(mut more) => removed.append(&mut more),
            Err(reason) => {
                let (repository, count) = (&command.repository, command.parts.len());
                tracing::warn!(%repository, count, ?reason, "parts of a removed image stay as leftovers");
            }
        }
    }
    if let Some(ManifestRecord { artifact_type, subject, .. }) = named {
        rescan_after_vex_change(store, &command.repository, artifact_type.as_deref(), subject).await;
    }
    Ok(Ok(removed))
}

async fn propose_removal(
    store: &Store,
    command: &RemoveImage,
    by: Option<&Author>,
) -> RefusableResult<Removed, ImageRefusal> {
    let command = Command::from(ImageCommand::Remove(command.clone()));
    let command = match by {
        Some(by) => command.with_author(by),
        None => command,
    };
    match propose(store, command).await? {
        Response::ImagesDeleted(removed) => Ok(Ok(removed)),
        Response::ImageRefused(refusal) => Ok(Err(refusal)),
        _ => Err(RegistryError::Unexpected),
    }
}

/// Deletes a file or a report that the cluster has made itself, for good and without an event.
#[boxed]
pub async fn delete_own_manifest(store: &Store, repository: &RepositoryId, digest: Digest) -> Result<()> {
    let command = RemoveImage::of_user(repository.clone(), Some(digest), Removal::Delete);
    _ = remove(store, command, None).await?;
    drop_trashed(store, repository, &digest).await
}

/// Returns the manifest that a command names, unless it takes only tags.
fn named_manifest(reader: &StateReader, command: &RemoveImage) -> Result<Option<ManifestRecord>> {
    let id = &command.repository;
    let digest = match &command.removal {
        Removal::Tags(_) => None,
        Removal::TagOrImage(tag) => state::tag::tag(reader, id, tag)?.map(|record| record.digest),
        Removal::Archive | Removal::Trash | Removal::Delete => {
            command.image.as_ref().map(|image| image.digest)
        }
    };
    Ok(digest.map(|digest| state::manifest::manifest(reader, id, &digest)).transpose()?.flatten())
}

/// Splits parts into the lists for one command each. The first command also has `image`, so its list can be empty.
fn batches(
    reader: &StateReader,
    repository: &RepositoryId,
    image: Option<&ManifestRecord>,
    parts: Vec<Planned>,
) -> Result<Vec<Vec<Planned>>> {
    let count_of = |record: Option<&ManifestRecord>| record.map_or(1, removal_cost);
    let (mut batches, mut count, mut bytes) = (vec![Vec::new()], count_of(image), 0);
    for part in parts {
        let record = state::manifest::manifest(reader, repository, &part.digest)?;
        let (own_count, size) = (count_of(record.as_ref()), record.map_or(0, |record| record.size));
        (count, bytes) = (count + own_count, bytes + size);
        match batches.last_mut() {
            Some(batch) if count <= MAX_REMOVED_MANIFESTS && bytes <= MAX_REMOVED_BYTES => batch.push(part),
            _ => {
                batches.push(vec![part]);
                (count, bytes) = (own_count, size);
            }
        }
    }
    Ok(batches)
}

/// Permanently deletes one image if it is in the trash.
#[boxed]
pub async fn drop_trashed(store: &Store, repository: &RepositoryId, digest: &Digest) -> Result<()> {
    let command = ImageCommand::DeleteTrash { repository: repository.clone(), digest: *digest };
    match store.metadata.propose(command.into()).await? {
        Response::Dropped | Response::NotFound => Ok(()),
        _ => Err(RegistryError::Unexpected),
    }
}
