//! Deletes tags and manifests in the target of an export: only those that the export put there, and only if nobody has
//! moved them, tagged them or put them into a tagged index since. If the target does not show this, nothing is deleted.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster_core::key::RepositoryId;
use futures::future::try_join_all;
use outgoing::{RegistryClient, RemoteError};
use parking_lot::Mutex;
use proto::digest::Digest;
use proto::image_manifests::{MAX_MANIFESTS, TooManyManifests};
use proto::image_manifests::{entries, is_own_tag, subject_of_tag};
use proto::integration::ImageFilter;
use proto::manifest::Kind;
use proto::name::{Reference, RepositoryName, Tag};

use super::error::ExportError;
use super::records::ExportRecords;

const MAX_CONCURRENT_REQUESTS: usize = 8;
/// Time for which deletions share one reading of a repository's tags, which costs a request for each tag.
const MAX_TAGS_AGE: Duration = Duration::from_secs(5);

/// Tags of a repository in the target.
#[derive(Default)]
struct RepositoryTags {
    /// Tags that the export may delete, with their manifests.
    deletable: Vec<(Tag, Digest)>,
    /// Manifests to which the other tags lead, also through indexes.
    needed: BTreeSet<Digest>,
}

/// Recently read tags of the target's repositories.
#[derive(Default)]
pub(super) struct TargetTags(Mutex<HashMap<RepositoryName, (Instant, Arc<RepositoryTags>)>>);

pub(super) struct Deletion<'a> {
    pub(super) remote: &'a RegistryClient,
    pub(super) records: &'a ExportRecords<'a>,
    pub(super) target_tags: &'a TargetTags,
    pub(super) filter: &'a ImageFilter,
    pub(super) repository: &'a RepositoryId,
    /// Name of the repository in the target.
    pub(super) there: &'a RepositoryName,
}

impl Deletion<'_> {
    /// Deletes a name that no longer exists in this cluster, unless it must stay there.
    pub(super) async fn delete(&self, name: &Reference) -> Result<(), ExportError> {
        let Self { remote, records, repository, there, .. } = *self;
        let reason = match self.reason_to_keep(name).await {
            // Only deletions of manifests are tried again. The tag keeps its record, and goes with its manifest.
            Err(ExportError::SubjectRemains { .. }) if matches!(name, Reference::Tag(_)) => return Ok(()),
            reason => reason?,
        };
        if let Some(reason) = reason {
            tracing::info!(%repository, %name, host = remote.host(), reason, "not deleted in the target of an export");
            return Ok(records.remove(repository, name).await?);
        }
        match remote.delete_manifest(there, name).await {
            // Some registries cannot delete a tag. It then stays, with its record, until its image is deleted.
            Err(RemoteError::Refused(..)) if matches!(name, Reference::Tag(_)) => {
                let reason = "the target deletes no single tags";
                tracing::info!(%repository, %name, host = remote.host(), reason, "not deleted in the target of an export");
                return Ok(());
            }
            done => self.check(done)?,
        }
        tracing::info!(%repository, %name, host = remote.host(), "deleted in the target of an export");
        let known =
            self.target_tags.0.lock().get(there).map(|(_, tags)| Arc::clone(tags)).unwrap_or_default();
        for (tag, digest) in &known.deletable {
            if *name == Reference::Digest(*digest) {
                records.remove(repository, &Reference::Tag(tag.clone())).await?;
            }
        }
        Ok(records.remove(repository, name).await?)
    }

    async fn reason_to_keep(&self, name: &Reference) -> Result<Option<&'static str>, ExportError> {
        let Some(sent) = self.records.get(self.repository, name)? else {
            return Ok(Some("the export has no record that it put it there"));
        };
        let mut subjects = Vec::new();
        if let Reference::Tag(tag) = name {
            let found = self.check(self.remote.find_manifest(self.there, name).await)?;
            if found.is_none_or(|found| found.digest != sent) || !self.is_deletable(tag, sent)? {
                return Ok(Some("the tag was changed there, or the export no longer selects it"));
            }
            subjects.extend(subject_of_tag(tag, &sent));
        } else {
            let Some(manifest) = self.check(self.remote.parsed_manifest(self.there, sent).await)? else {
                return Ok(Some("it is already gone"));
            };
            let tags = self.tags().await?;
            if tags.needed.contains(&sent) {
                return Ok(Some("another tag there needs it"));
            }
            let own = tags.deletable.iter().filter(|(_, digest)| *digest == sent);
            subjects.extend(own.filter_map(|(tag, _)| subject_of_tag(tag, &sent)).chain(manifest.subject));
        }
        for subject in subjects {
            if self.stays_only_there(subject).await? {
                return Ok(Some("it is attached to an image that stays there"));
            }
        }
        Ok(None)
    }

    /// Whether an image was deleted here, but stays in the target. It then needs its signatures there.
    async fn stays_only_there(&self, image: Digest) -> Result<bool, ExportError> {
        let name = Reference::Digest(image);
        if self.records.exists_here(self.repository, &name)?
            || self.check(self.remote.find_manifest(self.there, &name).await)?.is_none()
        {
            return Ok(false);
        }
        if self.records.get(self.repository, &name)?.is_none() || self.tags().await?.needed.contains(&image) {
            return Ok(true);
        }
        // Its deletion was refused, or is still to come.
        Err(ExportError::SubjectRemains { host: self.remote.host(), image })
    }

    /// Whether the export may delete a tag that points to `digest` in the target.
    fn is_deletable(&self, tag: &Tag, digest: Digest) -> Result<bool, ExportError> {
        let name = Reference::Tag(tag.clone());
        let is_selected = self.filter.matches_tag(tag) || self.filter.takes_as_attached(tag);
        Ok(is_selected
            && self.records.get(self.repository, &name)? == Some(digest)
            && !self.records.exists_here(self.repository, &name)?)
    }

    async fn tags(&self) -> Result<Arc<RepositoryTags>, ExportError> {
        let known = self.target_tags.0.lock().get(self.there).cloned();
        if let Some((_, tags)) = known.filter(|(read_at, _)| read_at.elapsed() < MAX_TAGS_AGE) {
            return Ok(tags);
        }
        let tags = Arc::new(self.read_tags().await?);
        self.target_tags.0.lock().insert(self.there.clone(), (Instant::now(), Arc::clone(&tags)));
        Ok(tags)
    }

    async fn read_tags(&self) -> Result<RepositoryTags, ExportError> {
        let mut tags = RepositoryTags::default();
        let all = self.check(self.remote.all_tags(self.there).await)?;
        let mut unread: Vec<Reference> = all.into_iter().map(Reference::Tag).collect();
        let mut indexes = BTreeSet::new();
        while !unread.is_empty() {
            let names = unread.split_off(unread.len().saturating_sub(MAX_CONCURRENT_REQUESTS));
            let requests: Vec<_> =
                names.iter().map(|name| self.remote.find_manifest(self.there, name)).collect();
            let found = self.check(try_join_all(requests).await)?;
            for (name, found) in names.into_iter().zip(found) {
                let Some(found) = found else { continue };
                if let Reference::Tag(tag) = &name
                    && self.is_deletable(tag, found.digest)?
                {
                    tags.deletable.push((tag.clone(), found.digest));
                    continue;
                }
                tags.needed.insert(found.digest);
                // A list of referrers only helps to find them, and may name deleted ones.
                let is_list = matches!(&name, Reference::Tag(tag) if !is_own_tag(tag, &found.digest));
                if !found.is_single && !is_list && indexes.insert(found.digest) {
                    let index = self.check(self.remote.parsed_manifest(self.there, found.digest).await)?;
                    for child in index.iter().flat_map(|index| entries(index).manifests) {
                        tags.needed.insert(child.digest);
                        if Kind::of_media_type(&child.media_type).is_none_or(Kind::is_index) {
                            unread.push(Reference::Digest(child.digest));
                        }
                    }
                }
            }
            if tags.needed.len().max(unread.len()) > 10 * MAX_MANIFESTS {
                return Err(TooManyManifests.into());
            }
        }
        Ok(tags)
    }

    fn check<T>(&self, result: Result<T, RemoteError>) -> Result<T, ExportError> {
        result.map_err(|error| ExportError::of(self.remote, error))
    }
}
