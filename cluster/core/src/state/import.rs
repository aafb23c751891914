//! Records of what imports have copied. They are documents of the kind [`RegistryDocument::Imported`]:
//!
//! | Id, after the import's name | Text |
//! |---|---|
//! | `/HASH/TAG` | digest that the tag had at its last import |
//! | `/HASH/DIGEST` | empty: the manifest was imported |
//! | `/complete/HASH` | its name in the source, or empty: a pass has copied the whole repository |
//! | `/complete` | empty: a pass has reached the end of the source |
//! | `/refused/HASH`, `/progress` | JSON that only the job and its operations read |
//! | `/expired/HASH/TAG` | a lifecycle rule has deleted the tag; only the job and its operations read the text |
//! | `/manifests/DIGEST` | a manifest that was downloaded before the source's limit on pulls stopped its image |
//! | `/applied/ID` | empty: a translated policy or login was stored. New ones have a hash of the source's URL in place of the import's name |
//!
//! `HASH` stands for the name of a repository, which can be longer than an id. Records outlast their images: that is how
//! an import knows what was deleted here.

mod plan;

use proto::digest::{Algorithm, Digest};
use proto::name::{Reference, Tag};
use proto::settings::DocumentId;

use super::document::{document, documents};
use super::page::first_keys;
use super::records::{ApplyContext, StateResult, write};
use super::{manifest, tag};
use crate::key::{self, RepositoryId};
use crate::record::{DocumentRecord, RegistryDocument, TagRecord};
use crate::view::{View, ViewMut};
pub use plan::{KnownTag, TagPlan, is_wanted, plan_tag};

const KIND: RegistryDocument = RegistryDocument::Imported;
/// Hexadecimal digits of a repository's hash. With them, the longest name and digest still fit into an id.
const HASH_LENGTH: usize = 32;
const PAGE_SIZE: usize = 1000;

/// Returns the id of a record of a whole import, such as `progress`. Names of imports have at most 64 bytes.
pub fn record_id(import: &DocumentId, rest: &str) -> DocumentId {
    format!("{import}/{rest}").parse().unwrap_or_else(|_| DocumentId::singleton())
}

/// Returns the id of the record that a pass has reached the end of the source.
pub fn complete_id(import: &DocumentId) -> DocumentId {
    record_id(import, "complete")
}

/// Records of one import about one repository.
#[derive(Clone, Debug)]
pub struct RepositoryRecords {
    import: DocumentId,
    repository: RepositoryId,
    hash: String,
}

impl RepositoryRecords {
    pub fn new(import: &DocumentId, repository: &RepositoryId) -> Self {
        let mut hash = Digest::of(Algorithm::Sha256, repository.name.as_str().as_bytes()).hex();
        hash.truncate(HASH_LENGTH);
        Self { import: import.clone(), repository: repository.clone(), hash }
    }

    pub fn id(&self, reference: &Reference) -> DocumentId {
        record_id(&self.import, &format!("{}/{reference}", self.hash))
    }

    pub fn complete_id(&self) -> DocumentId {
        record_id(&self.import, &format!("complete/{}", self.hash))
    }

    pub fn expired_id(&self, tag: &Tag) -> DocumentId {
        record_id(&self.import, &format!("expired/{}/{tag}", self.hash))
    }

    fn read<V: View>(&self, view: &V, id: &DocumentId) -> StateResult<Option<DocumentRecord>, V> {
        document(view, &self.repository.registry, KIND, id)
    }

    /// Returns the time at which a manifest was first imported.
    pub fn imported_ms<V: View>(&self, view: &V, digest: Digest) -> StateResult<Option<u64>, V> {
        Ok(self.read(view, &self.id(&Reference::Digest(digest)))?.map(|record| record.created_ms))
    }

    /// Whether a manifest was imported, and no longer exists.
    pub fn is_deleted_here<V: View>(&self, view: &V, digest: Digest) -> StateResult<bool, V> {
        Ok(manifest::manifest(view, &self.repository, &digest)?.is_none()
            && self.imported_ms(view, digest)?.is_some())
    }

    pub fn tag<V: View>(&self, view: &V, name: &Tag) -> StateResult<KnownTag, V> {
        let here = tag::tag(view, &self.repository, name)?;
        let imported = self.read(view, &self.id(&Reference::Tag(name.clone())))?;
        Ok(KnownTag {
            is_of_other: here.as_ref().is_some_and(TagRecord::is_of_client_or_cache),
            here: here.map(|record| record.digest),
            imported: imported.and_then(|record| record.text.parse().ok()),
        })
    }

    pub fn plan_tag<V: View>(&self, view: &V, name: &Tag, source: Digest) -> StateResult<TagPlan, V> {
        Ok(plan_tag(self.tag(view, name)?, source))
    }

    /// Returns all tags that were imported.
    pub fn tags<V: View>(&self, view: &V) -> StateResult<Vec<Tag>, V> {
        let prefix = record_id(&self.import, &format!("{}/", self.hash));
        let (mut tags, mut after) = (Vec::new(), prefix.clone());
        loop {
            let page = documents(view, &self.repository.registry, KIND, Some(&after), PAGE_SIZE)?;
            for (id, _) in page.items {
                let Some(name) = id.as_str().strip_prefix(prefix.as_str()) else { return Ok(tags) };
                tags.extend(name.parse::<Tag>());
                after = id;
            }
            if !page.more {
                return Ok(tags);
            }
        }
    }

    /// Whether a pass has copied the whole repository, or has found that the source does not have it.
    pub fn has_first_pass<V: View>(&self, view: &V) -> StateResult<bool, V> {
        if self.read(view, &self.complete_id())?.is_some() {
            return Ok(true);
        }
        let prefix = record_id(&self.import, &format!("{}/", self.hash));
        let start = key::registry_document(&self.repository.registry, KIND, &prefix);
        Ok(self.read(view, &complete_id(&self.import))?.is_some()
            && first_keys(view, &start, &key::prefix_end(&start), 1)?.is_empty())
    }

    pub(super) fn record<V: ViewMut>(
        &self,
        view: &mut V,
        context: ApplyContext,
        reference: &Reference,
        digest: Digest,
    ) -> StateResult<(), V> {
        let (id, now_ms) = (self.id(reference), context.now_ms);
        let text = match reference {
            Reference::Tag(_) => digest.to_string(),
            Reference::Digest(_) => String::new(),
        };
        if self.read(view, &id)?.is_none_or(|record| record.text != text) {
            let record = DocumentRecord {
                text,
                created_ms: now_ms,
                changed_ms: now_ms,
                changed_index: context.index,
                uses_roles: false,
            };
            write(view, key::registry_document(&self.repository.registry, KIND, &id), &record);
        }
        Ok(())
    }
}
