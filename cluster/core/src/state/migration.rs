//! Converts the state of an old cluster for a new cluster of one node. Everything that belongs to users is kept:
//! repositories, tags, manifests, links, documents and principals. Everything that belongs to the old nodes is dropped.
//!
//! The new cluster has an id of its own, so nodes, join tokens and bearer tokens of the old one are invalid in it. Of
//! the copies of blobs, only those on the new cluster's node ([`add_copy`]) and in the bucket are kept. Jobs that work with
//! other servers are paused.

use proto::digest::Digest;
use proto::identity::NodeId;
use proto::settings::DocumentId;

use crate::key;
use crate::record::{
    BlobRecord, ClusterRecord, Copies, DocumentRecord, Job, JobRecord, Record, RecordError, RegistryDocument,
};
use crate::view::Pair;

/// First bytes of the keys whose values stay the same, in the order of the table in [`key`]. They include the current
/// runs of jobs, which will end as lost.
const KEPT_KINDS: &[u8] = b"prtmMTflLiosqICZz789NBHQwdDaUGRPgKASOJeWVEY324FxX$!#%";
/// First bytes of the keys that belong to Raft or to the old nodes, such as join tokens and copies.
const DROPPED_KINDS: &[u8] = b"\0knjyhvu156";

/// Why a key cannot be converted.
#[derive(Debug, thiserror::Error)]
pub enum MigrationError {
    /// The value cannot be decoded.
    #[error("the metadata value of key {} is damaged", .key.escape_ascii())]
    Damaged {
        key: Vec<u8>,
        #[source]
        source: RecordError,
    },
    /// A newer release wrote the key.
    #[error("this release does not know the metadata key {}: use the newer release", .0.escape_ascii())]
    Unknown(Vec<u8>),
}

/// Returns the value that `key` has in the new cluster `cluster_id`, which begins at `restored_ms`, or `None` if the key is dropped.
///
/// # Errors
/// See [`MigrationError`].
pub fn migrate_value(
    key: &[u8],
    value: Vec<u8>,
    (cluster_id, restored_ms): ([u8; 16], u64),
) -> Result<Option<Vec<u8>>, MigrationError> {
    let damaged = |source| MigrationError::Damaged { key: key.to_vec(), source };
    let is_paused = key::job_in(key).is_some_and(|job| Job::KINDS_PAUSED_BY_RESTORE.contains(&job.kind()));
    match key {
        _ if is_paused && key.starts_with(key::JOBS) => {
            Ok(Some(paused(JobRecord::decode(&value).map_err(damaged)?).encode()))
        }
        // A paused job is listed neither as due nor as running.
        _ if is_paused => Ok(None),
        key::CLUSTER => {
            let record = ClusterRecord::decode(&value).map_err(damaged)?;
            // The other nodes are gone, so there is nothing to wait for. The floor stays: it keeps older releases out.
            Ok(Some(ClusterRecord { cluster_id, is_incomplete: false, restored_ms, ..record }.encode()))
        }
        [b'b', ..] => {
            let record = BlobRecord::decode(&value).map_err(damaged)?;
            let copies = Copies::default().with_bucket(record.copies.is_in_bucket());
            Ok(Some(BlobRecord { copies, ..record }.encode()))
        }
        key::LOG_TIME | key::PASSWORD_EXPIRY | key::BUCKET | key::SETTINGS_VERSION | key::SHARED_COUNT => {
            Ok(Some(value))
        }
        // It guards uploads to the old nodes.
        key::REWIND => Ok(None),
        [kind, ..] if KEPT_KINDS.contains(kind) => Ok(Some(value)),
        [kind, ..] if DROPPED_KINDS.contains(kind) => Ok(None),
        _ => Err(MigrationError::Unknown(key.to_vec())),
    }
}

/// Pauses a job. A run of the old cluster starts again when the job is resumed.
fn paused(record: JobRecord) -> JobRecord {
    JobRecord {
        is_paused: true,
        is_paused_by_restore: record.is_paused_by_restore || !record.is_paused,
        due_ms: record.run.map(|run| run.started_ms).or(record.due_ms),
        is_next_run_requested: record.is_next_run_requested || record.run.is_some_and(|run| run.is_requested),
        run: None,
        ..record
    }
}

/// Adds the copy on `node` to a converted blob record. The copy must be complete and synced. Without it, the blob would
/// count as lost until the node confirms the copy. Returns the record, and the row that lists the copy.
///
/// The blob loses its mark: the bucket may have been lost as well, so its object counts only after a new check.
///
/// # Errors
/// See [`MigrationError`].
pub fn add_copy((key, value): Pair, node: NodeId) -> Result<[Pair; 2], MigrationError> {
    let Some(digest) = digest_of_blob(&key) else { return Err(MigrationError::Unknown(key)) };
    match BlobRecord::decode(&value) {
        Ok(record) => {
            let record = BlobRecord { copies: Copies::on([node]), ..record };
            Ok([(key, record.encode()), (key::copy(node, &digest), Vec::new())])
        }
        Err(source) => Err(MigrationError::Damaged { key, source }),
    }
}

/// Prepares a value of a backup in the home bucket for [`migrate_value`]. Such a backup appears only after all its blobs,
/// also those that were still waiting when it began. `relocate` changes the bucket's document, whose address may be new.
///
/// # Errors
/// See [`MigrationError`].
pub fn from_home_bucket(
    key: &[u8],
    value: Vec<u8>,
    relocate: impl FnOnce(String) -> String,
) -> Result<Vec<u8>, MigrationError> {
    let damaged = |source| MigrationError::Damaged { key: key.to_vec(), source };
    if key.starts_with(key::BLOBS) {
        let record = BlobRecord::decode(&value).map_err(damaged)?;
        let copies = Copies::default().with_bucket(!record.copies.are_all_lost());
        return Ok(BlobRecord { copies, ..record }.encode());
    }
    if is_singleton(key, RegistryDocument::Bucket) {
        let record = DocumentRecord::decode(&value).map_err(damaged)?;
        return Ok(DocumentRecord { text: relocate(record.text), ..record }.encode());
    }
    Ok(value)
}

/// Whether this is the key of a registry's only document of this kind.
pub fn is_singleton(key: &[u8], kind: RegistryDocument) -> bool {
    let of_registry = |registry| key::registry_document(&registry, kind, &DocumentId::singleton());
    key.starts_with(key::REGISTRY_DOCUMENTS)
        && key::parse_document_registry(key).map(of_registry).as_deref() == Some(key)
}

/// Returns the digest of the blob whose record this is, if the bucket has it.
pub fn blob_in_bucket(key: &[u8], value: &[u8]) -> Option<Digest> {
    digest_of_blob(key).filter(|_| BlobRecord::decode(value).is_ok_and(|record| record.copies.is_in_bucket()))
}

/// Returns how many copies of the bucket's blobs the disks keep, if this is the bucket's record.
pub fn disk_copies(key: &[u8], value: &[u8]) -> Option<u32> {
    Some(crate::record::BucketRecord::decode((key == key::BUCKET).then_some(value)?).ok()?.disk_copies)
}

/// Returns the digest of the blob whose record has this key, or `None` for other keys.
pub fn digest_of_blob(key: &[u8]) -> Option<Digest> {
    Digest::from_bytes(key.strip_prefix(key::BLOBS)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::LinkRecord;
    use crate::state::copies::copies_on_node;
    use crate::view::{MemoryView, ViewMut};
    use proto::digest::Algorithm;
    use proto::upload::UploadId;
    use std::collections::BTreeMap;

    #[test]
    fn a_copy_on_the_new_node_is_recorded_in_both_directions() {
        let (old, new) = (NodeId::new(1).unwrap(), NodeId::new(2).unwrap());
        let digest = Digest::of(Algorithm::Sha256, b"layer");
        let record = BlobRecord {
            size: 5,
            generation: UploadId::new(old, 3),
            pieces_root: [4; 32],
            links: 1,
            lease_until_ms: 0,
            created_ms: 0,
            copies: Copies::on([old]),
            regions: BTreeMap::new(),
            region_loss_links: 0,
        };
        let value = migrate_value(&key::blob(&digest), record.encode(), ([9; 16], 5)).unwrap().unwrap();
        let mut view = MemoryView::default();
        for (key, value) in add_copy((key::blob(&digest), value), new).unwrap() {
            view.put(key, value);
        }
        let found = crate::state::blob::blob(&view, &digest).unwrap().unwrap();
        assert_eq!(found, BlobRecord { copies: Copies::on([new]), ..record });
        assert_eq!(copies_on_node(&view, new, None, 9).unwrap().items, [digest]);
    }

    #[test]
    fn content_stays_and_nodes_go() {
        for kind in *b"prtmMTflLdDaUGRPgKASOxXiqICVEY32FoQsNBHw" {
            let migrated = migrate_value(&[kind, 1], vec![7], ([9; 16], 5)).unwrap();
            assert_eq!(migrated, Some(vec![7]), "{}", char::from(kind));
        }
        for kind in *b"\0knjyhvu1" {
            assert_eq!(
                migrate_value(&[kind, 1], vec![7], ([9; 16], 5)).unwrap(),
                None,
                "{}",
                char::from(kind)
            );
        }
        let migrated = migrate_value(key::LOG_TIME, vec![7], ([9; 16], 5)).unwrap();
        assert_eq!(migrated, Some(vec![7]));
    }

    #[test]
    fn every_kind_of_key_is_known() {
        let table = include_str!("../key/mod.rs").lines().filter_map(|line| line.strip_prefix("//! "));
        let rows = table.filter(|line| line.as_bytes().get(1) == Some(&b' ') && line.len() > 12);
        let kinds = rows.map(|line| line.as_bytes()[0]).filter(u8::is_ascii_alphanumeric);
        // The keys of the cluster are known by their whole name.
        for kind in kinds.filter(|kind| *kind != b'c') {
            let migrated = migrate_value(&[kind, 1], vec![7], ([9; 16], 5));
            assert!(!matches!(migrated, Err(MigrationError::Unknown(_))), "{}", char::from(kind));
        }
    }

    #[test]
    fn the_cluster_gets_its_new_id_and_keeps_its_registry_and_its_floor() {
        let registry = proto::identity::RegistryId {
            account: "000000000001".parse().unwrap(),
            region: "home".parse().unwrap(),
        };
        let old =
            ClusterRecord { cluster_id: [1; 16], registry, is_incomplete: false, floor: 27, restored_ms: 0 };
        let new = migrate_value(key::CLUSTER, old.encode(), ([9; 16], 5)).unwrap().unwrap();
        assert_eq!(
            ClusterRecord::decode(&new).unwrap(),
            ClusterRecord { cluster_id: [9; 16], restored_ms: 5, ..old }
        );
    }

    #[test]
    fn what_is_unknown_or_damaged_is_refused() {
        assert!(matches!(migrate_value(b"~1", vec![], ([9; 16], 5)), Err(MigrationError::Unknown(_))));
        let link = LinkRecord { references: 1, ..LinkRecord::default() }.encode();
        for value in [vec![], vec![200], link] {
            assert!(matches!(migrate_value(b"b1", value, ([9; 16], 5)), Err(MigrationError::Damaged { .. })));
        }
    }

    #[test]
    fn jobs_that_send_or_delete_are_paused_and_a_persons_pause_stays_hers() {
        let migrate = |key: Vec<u8>, value| migrate_value(&key, value, ([9; 16], 5)).unwrap();
        let pauses = |job: &Job, is_paused| {
            let value = migrate(key::job(job), JobRecord { is_paused, ..JobRecord::default() }.encode());
            // A backup of a restored cluster is restored again.
            let record = JobRecord::decode(&migrate(key::job(job), value.unwrap()).unwrap()).unwrap();
            (record.is_paused, record.is_paused_by_restore)
        };
        for kind in ["export", "import", "scanner", "webhook", "lifecycle", "collection"] {
            let waits = kind != "collection";
            let job = if waits {
                format!("{kind}/000000000001/home/app").parse().unwrap()
            } else {
                Job::Collection
            };
            assert_eq!([pauses(&job, false), pauses(&job, true)], [(waits, waits), (true, false)], "{job}");
            for key in [key::due_job(256, &job), key::job_of_node(NodeId::new(1).unwrap(), &job)] {
                assert_eq!(migrate(key, Vec::new()).is_none(), waits, "{job}");
            }
        }
        assert_eq!(migrate(key::due_job(0, &Job::Backup), Vec::new()), None);
    }
}
