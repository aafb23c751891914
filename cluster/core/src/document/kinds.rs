//! The types of `proto` that are stored as documents, and the records that the state itself reads. A type of a later
//! crate implements [`Document`] beside its definition.

use proto::admin::backup::StoredBackupSchedule;
use proto::admin::bucket::StoredBucket;
use proto::admin::integration::DeadLetter;
use proto::cache_rule::CacheRule;
use proto::cool_down::{DeletionCount, TagWatch};
use proto::gate::Gate;
use proto::immutable_tags::ImmutableTags;
use proto::import::Import;
use proto::integration::{Export, Scanner};
use proto::prefetch::Prefetch;
use proto::recall::Recall;
use proto::replication::Backfill;

use super::{Document, to_json};
use crate::record::{Job, RegistryDocument};
use crate::{json_document, text_document};

pub const BUCKET_JOBS: [Job; 2] = [Job::BucketBackup, Job::BucketSweep];

json_document!(Backfill, Backfill, jobs: |backfill, registry, id| {
    Vec::from_iter((!backfill.status.is_over()).then(|| Job::Backfill(registry.clone(), id.clone())))
});
json_document!(CacheRule, PullThroughCacheRule);
json_document!(DeadLetter, DeadLetter);
json_document!(DeletionCount, DeletionCount);
json_document!(Export, Export, jobs: |_, registry, id| vec![Job::Export(registry.clone(), id.clone())]);
json_document!(ImmutableTags, ImmutableTags);
json_document!(Import, Import, jobs: |_, registry, id| vec![Job::Import(registry.clone(), id.clone())]);
json_document!(Prefetch, Prefetch);
json_document!(Recall, Recall);
json_document!(Scanner, Scanner, jobs: |_, registry, id| vec![Job::Scanner(registry.clone(), id.clone())]);
json_document!(StoredBackupSchedule, Backup, jobs: |_, _, _| vec![Job::Backup]);
json_document!(StoredBucket, Bucket, jobs: |_, _, _| BUCKET_JOBS.to_vec());
json_document!(TagWatch, TagWatch);

/// A gate that breaks the limits of this release counts as unreadable.
impl Document for Gate {
    const KIND: RegistryDocument = RegistryDocument::Gate;

    fn from_text(text: &str) -> Option<Self> {
        Self::read(text).ok()
    }

    fn to_text(&self) -> String {
        to_json(self)
    }
}

/// A record of an import that is no JSON. [`crate::state::import`] lists their texts.
pub struct ImportRecord(pub String);

text_document!(ImportRecord, Imported);

/// The target and the digest of a tag or manifest that an export has sent.
pub struct ExportRecord(pub String);

text_document!(ExportRecord, Exported);
