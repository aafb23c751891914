//! Reads a saved state, pair by pair in the order of its keys (see [`key`]): checks that it does not contradict itself,
//! and finds the manifests of one repository.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use proto::admin::repositories::OwnSettings;
use proto::backup::SavedManifest;
use proto::digest::Digest;
use proto::identity::RegistryId;

use super::image::{self, Extent, whole};
use super::migration::digest_of_blob;
use super::page::all_rows;
use super::records::StateResult;
use super::{manifest, repository, tag};
use crate::key::{self, RepositoryId};
use crate::record::{ClusterRecord, ManifestRecord, Record, RepositoryDocument, TagRecord};
use crate::view::{MemoryView, ViewMut};

/// Number of contradictions that are described. The others are only counted.
const MAX_EXAMPLES: usize = 100;
/// First bytes of the keys from which [`SavedRepository`] takes links, manifests, tags and what guards them.
const MANIFEST_KINDS: &[u8] = b"$dilmMtT";

/// Contradictions in a saved state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Contradictions {
    pub count: usize,
    /// Descriptions of the first ones, for people.
    pub examples: Vec<String>,
}

/// Checks that each key occurs once, and that tags, manifests and links lead to records that exist. Keeps the keys of
/// blobs, links and manifests in memory: about 150 bytes for each.
#[derive(Debug, Default)]
pub struct SavedStateCheck {
    found: Contradictions,
    last_key: Vec<u8>,
    /// Blobs in the backup's list whose records were not found yet.
    listed: BTreeSet<Digest>,
    blobs: BTreeSet<Digest>,
    /// Keys of links, of manifests and of their contents.
    rows: BTreeSet<Vec<u8>>,
}

impl SavedStateCheck {
    /// Adds a blob of the backup's list. Call this before [`Self::add_pair`].
    pub fn add_listed_blob(&mut self, digest: Digest) {
        if !self.listed.insert(digest) {
            self.report(format!("the list of blobs has {digest} twice"));
        }
    }

    pub fn add_pair(&mut self, key: &[u8], value: &[u8]) {
        match key.cmp(&self.last_key) {
            Ordering::Greater => {}
            Ordering::Equal => self.report(format!("the key {} occurs twice", key.escape_ascii())),
            Ordering::Less => {
                self.report(format!("the key {} occurs twice or in the wrong place", key.escape_ascii()));
            }
        }
        self.last_key = key.to_vec();
        match key.first() {
            Some(b'b') => self.add_blob(key),
            Some(b'l') => self.add_link(key),
            Some(b'm') => self.add_manifest(key, value),
            Some(b't') => self.check_tag(key, value),
            Some(b'M') => _ = self.rows.insert(key.to_vec()),
            _ => {}
        }
    }

    /// Returns what was found, after the last pair.
    pub fn finish(mut self) -> Contradictions {
        for digest in std::mem::take(&mut self.listed) {
            self.report(format!("the record of the blob {digest} is missing"));
        }
        self.found
    }

    fn report(&mut self, problem: String) {
        self.found.count += 1;
        if self.found.examples.len() < MAX_EXAMPLES {
            self.found.examples.push(problem);
        }
    }

    fn add_blob(&mut self, key: &[u8]) {
        let Some(digest) = digest_of_blob(key) else { return self.report_damage(key) };
        let is_new = self.blobs.insert(digest);
        if is_new && !self.listed.remove(&digest) {
            self.report(format!("the blob {digest} is not in the list of blobs"));
        }
    }

    fn add_link(&mut self, key: &[u8]) {
        let Some((repository, digest)) = key::parse_link(key) else { return self.report_damage(key) };
        self.rows.insert(key.to_vec());
        if !self.blobs.contains(&digest) {
            // Reported here, where the repository is known, and not once more at the end.
            self.listed.remove(&digest);
            self.report(format!("the record of the layer {digest} of {repository} is missing"));
        }
    }

    fn add_manifest(&mut self, key: &[u8], value: &[u8]) {
        let (Some((repository, digest)), Ok(record)) =
            (key::parse_manifest(key), ManifestRecord::decode(value))
        else {
            return self.report_damage(key);
        };
        self.rows.insert(key.to_vec());
        if !self.rows.contains(&key::manifest_content(&repository, &digest)) {
            self.report(format!("the content of the manifest {repository}@{digest} is missing"));
        }
        for blob in &record.blobs {
            if !self.rows.contains(&key::link(&repository, blob)) {
                self.report(format!(
                    "{repository}@{digest} needs the layer {blob}, which {repository} lacks"
                ));
            }
        }
    }

    fn check_tag(&mut self, key: &[u8], value: &[u8]) {
        let name_at = key.iter().rposition(|byte| *byte == 0).map(|end| end + 1);
        let (Some(name_at), Ok(record)) = (name_at, TagRecord::decode(value)) else {
            return self.report_damage(key);
        };
        // Both keys begin with the repository.
        let manifest = [key::MANIFESTS, &key[1..name_at], &record.digest.to_bytes()].concat();
        if !self.rows.contains(&manifest) {
            let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).replace('\0', "/");
            let (repository, tag) = (text(&key[1..name_at - 1]), text(&key[name_at..]));
            self.report(format!("the tag {repository}:{tag} leads to {}, which is missing", record.digest));
        }
    }

    fn report_damage(&mut self, key: &[u8]) {
        self.report(format!("the key {} or its value is damaged", key.escape_ascii()));
    }
}

/// Returns the default registry of the saved cluster, if this pair names it.
pub fn default_registry(key: &[u8], value: &[u8]) -> Option<RegistryId> {
    let record = if key == key::CLUSTER { ClusterRecord::decode(value).ok() } else { None };
    record.map(|record| record.registry)
}

/// Collects the manifests and tags of one repository.
#[derive(Debug)]
pub struct SavedRepository {
    id: RepositoryId,
    /// Part that the repository's keys have in common, after their first byte.
    prefix: Vec<u8>,
    rows: MemoryView,
}

impl SavedRepository {
    pub fn new(id: RepositoryId) -> Self {
        let prefix = key::manifests(&id).split_off(1);
        Self { id, prefix, rows: MemoryView::default() }
    }

    /// Keeps the pair if it belongs to a manifest or tag of the repository.
    pub fn add_pair(&mut self, key: Vec<u8>, value: Vec<u8>) {
        let is_own = key == key::repository(&self.id)
            || key
                .split_first()
                .is_some_and(|(kind, rest)| MANIFEST_KINDS.contains(kind) && rest.starts_with(&self.prefix));
        if is_own {
            self.rows.put(key, value);
        }
    }

    pub fn protected_until_ms(&self) -> StateResult<Option<u64>, MemoryView> {
        Ok(repository::repository(&self.rows, &self.id)?.and_then(|record| record.protected_until_ms))
    }

    pub fn settings(&self) -> StateResult<OwnSettings, MemoryView> {
        let text = |kind| {
            repository::document(&self.rows, &self.id, kind).map(|found| found.map(|record| record.text))
        };
        let record = repository::repository(&self.rows, &self.id)?.unwrap_or_default();
        Ok(record.own_settings(text(RepositoryDocument::Policy)?, text(RepositoryDocument::LifecyclePolicy)?))
    }

    /// Returns all manifests whose content was saved, the oldest first. An index comes after its entries.
    ///
    /// # Errors
    /// A value is damaged.
    pub fn manifests(&self) -> StateResult<Vec<SavedManifest>, MemoryView> {
        let (view, id) = (&self.rows, &self.id);
        let mut oldest_first = all_rows(view, &key::manifests(id), |row| {
            Ok((row.record::<ManifestRecord, _>()?.pushed_ms, row.digest()?))
        })?;
        oldest_first.sort();
        let (mut manifests, mut known) = (Vec::new(), BTreeSet::new());
        for (_, image) in oldest_first {
            let parts = whole(view, id, &image, Extent::Parts)?.unwrap_or_default();
            for digest in parts.digests().chain([image]).filter(|digest| known.insert(*digest)) {
                let Some(found) = image::image(view, id, &digest)? else { continue };
                let Some(record) = manifest::manifest_with_late_layers(view, id, &digest)? else { continue };
                let Some(content) = manifest::manifest_content(view, id, &digest)? else { continue };
                let (tags, mut protected_tags) = (tag::tags_of_manifest(view, id, &digest)?, Vec::new());
                for name in &tags {
                    protected_tags.extend(image::is_protected_tag(view, id, name)?.then(|| name.clone()));
                }
                manifests.push(SavedManifest {
                    digest,
                    media_type: record.media_type,
                    content,
                    blobs: record.blobs,
                    tags,
                    pushes: found.pushes(),
                    protected_until_ms: found.state.protected_until_ms,
                    protected_tags,
                });
            }
        }
        Ok(manifests)
    }
}

#[cfg(test)]
#[path = "saved_state_test.rs"]
mod tests;
