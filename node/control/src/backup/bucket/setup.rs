//! Prepares a bucket for its use: tests the permissions, chooses the recovery key, and makes this cluster the owner.

use std::time::Duration;

use cluster::StateReader;
use cluster_core::record::format_cluster_id;
use cluster_core::state;
use outgoing::{Bucket, BucketAddress, BucketError, BucketFeatures};
use proto::admin::bucket::BucketLocation;
use proto::bucket::BucketKind;
use proto::bucket::layout::{OWNER, Owner};
use proto::encrypted_backup::{DecryptError, RecoveryKey};
use proto::secret::EncryptedSecret;
use runtime::telemetry::log::error_chain;

use super::error::BucketBackupError;
use super::stored::list_backups;
use crate::backup::recovery_key;
use crate::integrations::check_credential;
use crate::job_run::error::JobError;
use crate::{Control, Error, Result};

/// Time limit for all requests to the bucket. The command waits 30 s for its response.
const TIMEOUT: Duration = Duration::from_secs(20);

const VERSIONS_NOTE: &str = "the bucket keeps versions, so deleting objects frees no space: add a lifecycle rule \
    that deletes noncurrent versions";
const FULL_NOTE: &str = "the bucket is full, so not all permissions were tested";
const SOFT_DELETE_NOTE: &str = "by default, Google keeps deleted objects for seven days, and bills them: to avoid \
    that, turn off the bucket's soft delete";
const UPLOADS_NOTE: &str = "if the cluster is lost while it writes, unfinished uploads stay in the bucket. This \
    lifecycle rule removes them:";
const S3_UPLOADS_RULE: &str =
    r#"{"Status":"Enabled","Filter":{},"AbortIncompleteMultipartUpload":{"DaysAfterInitiation":7}}"#;
const GOOGLE_UPLOADS_RULE: &str =
    r#"{"action":{"type":"AbortIncompleteMultipartUpload"},"condition":{"age":7}}"#;
const SAME_KEY_NOTE: &str = "the recovery key stays the same. If you do not have it, choose another prefix, which \
    gets a new key";
const SAME_HOME_KEY_NOTE: &str =
    "the recovery key stays the same. If you do not have it, run `shoal bucket update --new-recovery-key`";

/// A bucket that is about to be used.
pub(crate) struct Setup<'a> {
    pub(crate) location: &'a BucketLocation,
    /// Whether it becomes the home of blobs, and not the target of a schedule.
    pub(crate) is_home: bool,
    pub(crate) take_over: bool,
    /// Recovery key that the operator has given.
    pub(crate) given_key: Option<&'a str>,
    /// Encrypted recovery key that the cluster has, and whether it was chosen for this bucket.
    pub(crate) stored_key: Option<(&'a EncryptedSecret, bool)>,
    /// Whether the operator has asked for a new recovery key.
    pub(crate) replaces_key: bool,
}

pub(crate) struct PreparedBucket {
    /// Recovery key for the stored settings.
    pub(crate) encrypted_key: EncryptedSecret,
    /// Recovery key that the operator does not have yet.
    pub(crate) new_key: Option<RecoveryKey>,
    pub(crate) notes: Vec<String>,
    /// Whether the scheduled backups of this cluster have gone there so far.
    pub(crate) had_own_backups: bool,
    /// See [`Bucket::checks_uploads`]. Tested only for the home of blobs.
    pub(crate) checks_uploads: bool,
}

/// Owner and backups that a bucket has before the schedule is set.
#[derive(Default)]
struct BucketContent {
    owner: Option<Owner>,
    /// First bytes of the newest backup.
    newest_header: Option<Vec<u8>>,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum Refusal {
    #[error(
        "the backups there belong to {0}: choose another prefix. If that cluster is lost and this one replaces it, give \
         --take-over"
    )]
    OtherOwner(String),
    #[error(
        "it belongs to {0}: choose another prefix. If that cluster is lost, see `shoal backup restore --help`"
    )]
    NotShared(String),
    #[error(
        "the backups there need a recovery key that this cluster lacks: give it with --recovery-key-file, or choose \
         another prefix"
    )]
    UnknownKey,
    #[error(
        "all backups there must have the same recovery key: first move the objects in backups/ out of the prefix, or delete them"
    )]
    KeyInUse,
    #[error("the newest backup there cannot be read, because {0}: correct that, or choose another prefix")]
    Unreadable(DecryptError),
}

/// Fails if this cluster may not write to the bucket.
fn check_owner(content: &BucketContent, cluster_id: &str) -> Result<(), Refusal> {
    match (&content.owner, &content.newest_header) {
        (Some(Owner { cluster_id: owner, .. }), _) if owner != cluster_id => {
            Err(Refusal::OtherOwner(format!("the cluster {owner}")))
        }
        (None, Some(_)) => Err(Refusal::OtherOwner("an unknown cluster".to_owned())),
        _ => Ok(()),
    }
}

/// Returns the key for further backups, or `None` if a new one is needed. All backups in a bucket have the same key,
/// because pruning must read them. `is_same_target`: the `stored` key was chosen for this bucket.
fn choose_key<'a>(
    content: &BucketContent,
    given: Option<&'a RecoveryKey>,
    (stored, is_same_target): (Option<&'a RecoveryKey>, bool),
) -> Result<Option<&'a RecoveryKey>, Refusal> {
    let Some(header) = &content.newest_header else { return Ok(given.or(stored.filter(|_| is_same_target))) };
    let key = given.or(stored).ok_or(Refusal::UnknownKey)?;
    match key.check_header(header) {
        Ok(()) => Ok(Some(key)),
        Err(DecryptError::WrongKey) if given.is_none() => Err(Refusal::UnknownKey),
        Err(error) => Err(Refusal::Unreadable(error)),
    }
}

/// Fails if the location could never work.
pub(crate) fn check_location(
    control: &Control,
    reader: &StateReader,
    location: &BucketLocation,
) -> Result<()> {
    let server = BucketAddress::of(location).map_err(Error::invalid)?.server().origin().ascii_serialization();
    if location.credential.is_some() == location.machine_role {
        return Err(Error::Invalid(format!(
            "a bucket needs either --machine-role or --credential: `shoal credential set NAME {server}` stores a key"
        )));
    }
    match check_credential(reader, control.default_registry(), location.credential.as_deref(), &server) {
        Err(Error::Invalid(reason)) => {
            Err(Error::Invalid(format!("{reason}; the bucket's server is {server}")))
        }
        checked => checked,
    }
}

pub(crate) async fn prepare(control: &Control, setup: &Setup<'_>) -> Result<PreparedBucket> {
    in_time(setup.location, try_prepare(control, setup)).await
}

/// Returns the owner of a bucket. Writes nothing.
pub(crate) async fn owner(control: &Control, location: &BucketLocation) -> Result<Option<Owner>> {
    let read = async { Ok::<_, JobError>(super::open(&control.store, location).await?.owner().await?) };
    in_time(location, async { read.await.map_err(|error| refusal(location, &error)) }).await
}

/// Encrypts a recovery key that the operator gives, if the bucket's backups have it. Writes nothing there.
pub(crate) async fn accept_key(
    control: &Control,
    location: &BucketLocation,
    text: &str,
) -> Result<EncryptedSecret> {
    let key: RecoveryKey = text.parse().map_err(Error::invalid)?;
    let check = async {
        let bucket =
            super::open(&control.store, location).await.map_err(|error| refusal(location, &error))?;
        let content = read_content(&bucket).await.map_err(|error| refusal(location, &error))?;
        choose_key(&content, Some(&key), (None, true)).map(drop).map_err(|error| refusal(location, &error))
    };
    in_time(location, check).await?;
    recovery_key::encrypt(&control.store, &key).await
}

async fn in_time<T>(location: &BucketLocation, requests: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::time::timeout(TIMEOUT, requests).await.unwrap_or_else(|_| {
        let (name, seconds) = (&location.url, TIMEOUT.as_secs());
        Err(Error::Conflict(format!(
            "{name} did not respond in {seconds} s: check --endpoint, the proxy and the firewall"
        )))
    })
}

fn refusal(location: &BucketLocation, error: &dyn std::error::Error) -> Error {
    Error::Conflict(format!("{}: {}", location.url, error_chain(error)))
}

async fn try_prepare(control: &Control, setup: &Setup<'_>) -> Result<PreparedBucket> {
    let (store, Setup { location, is_home, .. }) = (&control.store, setup);
    let own = Owner { cluster_id: format_cluster_id(control.node.cluster_id), is_home: *is_home };
    let refused = |error: &dyn std::error::Error| refusal(location, error);
    let given = setup.given_key.map(str::parse::<RecoveryKey>).transpose().map_err(Error::invalid)?;
    let bucket = super::open(store, location).await.map_err(|error| refused(&error))?;
    let content = read_content(&bucket).await.map_err(|error| refused(&error))?;
    let has_bucket = store.copies().bucket().exists();
    if !is_home
        && content
            .owner
            .as_ref()
            .is_some_and(|owner| owner.is_home && (has_bucket || owner.cluster_id != own.cluster_id))
    {
        return Err(refused(&BucketBackupError::HomeOfBlobs));
    }
    match check_owner(&content, &own.cluster_id) {
        _ if setup.take_over => {}
        Err(Refusal::OtherOwner(owner)) if *is_home => return Err(refused(&Refusal::NotShared(owner))),
        checked => checked.map_err(|error| refused(&error))?,
    }
    let (encrypted, is_same_target) = setup.stored_key.unzip();
    let stored = recovery_key::decrypt(store, encrypted).await?;
    let chosen = match (setup.replaces_key, &content.newest_header) {
        (true, Some(_)) => Err(Refusal::KeyInUse),
        (true, None) => Ok(None),
        (false, _) => choose_key(&content, given.as_ref(), (stored.as_ref(), is_same_target == Some(true))),
    };
    let chosen = chosen.map_err(|error| refused(&error))?;
    let features = bucket.probe("").await.map_err(|error| refused(&error))?;
    let mut notes = notes(bucket.url().kind(), features);
    if *is_home {
        notes.extend(probe_at_other_nodes(control, location).await?);
    }
    let checks_uploads =
        *is_home && !features.is_full && bucket.checks_uploads().await.map_err(|error| refused(&error))?;
    let key = chosen.cloned().map_or_else(recovery_key::random, Ok)?;
    let encrypted_key = match encrypted.filter(|_| stored.as_ref() == Some(&key)) {
        // A running backup ends if this changes.
        Some(encrypted) => encrypted.clone(),
        None => recovery_key::encrypt(store, &key).await?,
    };
    let had_own_backups = content.owner == Some(Owner { is_home: false, ..own.clone() });
    if content.owner.as_ref() != Some(&own) {
        bucket.put(OWNER, own.to_text().into()).await.map_err(|error| refused(&error))?;
        let previous_owner = content.owner.map(|owner| owner.cluster_id);
        tracing::info!(
            bucket = location.url,
            previous_owner,
            "this cluster now owns the backups in a bucket"
        );
    }
    if chosen.is_some() && given.is_none() {
        notes.push(if *is_home { SAME_HOME_KEY_NOTE } else { SAME_KEY_NOTE }.to_owned());
    }
    Ok(PreparedBucket {
        encrypted_key,
        new_key: chosen.is_none().then_some(key),
        notes,
        had_own_backups,
        checks_uploads,
    })
}

/// Fails if a full node cannot use the bucket. Returns a note for each one that does not reply.
async fn probe_at_other_nodes(control: &Control, location: &BucketLocation) -> Result<Vec<String>> {
    let mut nodes = state::node::nodes(&control.metadata.read_local()?)?;
    nodes.retain(|(node, record)| record.can_keep_copies() && *node != control.this_node());
    let probes: Vec<_> =
        nodes.iter().map(|(node, _)| control.store.copies().probe_bucket_at(*node, location)).collect();
    let mut notes = Vec::new();
    for (result, (node, _)) in futures::future::join_all(probes).await.into_iter().zip(&nodes) {
        match result {
            Some(Ok(())) => {}
            Some(Err(reason)) => {
                return Err(Error::Conflict(format!("{}, at the node {node}: {reason}", location.url)));
            }
            None => notes.push(format!(
                "the node {node} does not respond, so its access to the bucket was not tested"
            )),
        }
    }
    Ok(notes)
}

async fn read_content(bucket: &Bucket) -> Result<BucketContent, BucketError> {
    let read = async {
        let newest_header = match list_backups(bucket).await?.last() {
            Some(newest) => Some(newest.header(bucket).await?),
            None => None,
        };
        Ok(BucketContent { owner: bucket.owner().await?, newest_header })
    };
    match read.await {
        // The probe names all missing permissions, not only the first.
        Err(denied @ BucketError::Denied(..)) => Err(bucket.probe("").await.err().unwrap_or(denied)),
        content => content,
    }
}

/// Whether a note says the same at each change of the settings.
pub(crate) fn is_advice(note: &str) -> bool {
    note == SAME_HOME_KEY_NOTE || note == SOFT_DELETE_NOTE || note.starts_with(UPLOADS_NOTE)
}

fn notes(kind: BucketKind, features: BucketFeatures) -> Vec<String> {
    let rule = match kind {
        BucketKind::S3 => Some(S3_UPLOADS_RULE),
        BucketKind::Google => Some(GOOGLE_UPLOADS_RULE),
        BucketKind::Azure => None,
    };
    let versions = features.has_versions.then(|| VERSIONS_NOTE.to_owned());
    let soft_delete = (kind == BucketKind::Google).then(|| SOFT_DELETE_NOTE.to_owned());
    let full = features.is_full.then(|| FULL_NOTE.to_owned());
    versions
        .into_iter()
        .chain(full)
        .chain(soft_delete)
        .chain(rule.map(|rule| format!("{UPLOADS_NOTE} {rule}")))
        .collect()
}

#[cfg(test)]
mod tests {
    use proto::encrypted_backup::{Encryptor, HEADER_SIZE};

    use super::*;

    fn content(owner: Option<&str>, key: Option<&RecoveryKey>) -> BucketContent {
        let header = |key| Encryptor::new(key, [0; 32], &[]).finish()[..HEADER_SIZE].to_vec();
        BucketContent { owner: owner.map(|id| Owner::parse(id.as_bytes())), newest_header: key.map(header) }
    }

    #[test]
    fn a_cluster_writes_only_to_its_own_or_an_unused_prefix() {
        let key = RecoveryKey::new([1; 32]);
        let may_write = |owner, key| check_owner(&content(owner, key), "a").is_ok();
        assert!(may_write(None, None) && may_write(Some("a"), Some(&key)));
        assert!(!may_write(Some("b"), None) && !may_write(None, Some(&key)));
    }

    #[test]
    fn existing_backups_decide_on_the_key() {
        let [right, wrong] = [1, 2].map(|byte| RecoveryKey::new([byte; 32]));
        let used = content(None, Some(&right));
        assert_eq!(choose_key(&used, None, (Some(&right), false)), Ok(Some(&right)));
        assert_eq!(choose_key(&used, Some(&right), (Some(&wrong), true)), Ok(Some(&right)));
        assert_eq!(choose_key(&used, None, (None, true)), Err(Refusal::UnknownKey));
        assert_eq!(choose_key(&used, None, (Some(&wrong), true)), Err(Refusal::UnknownKey));
        let refusal = Refusal::Unreadable(DecryptError::WrongKey);
        assert_eq!(choose_key(&used, Some(&wrong), (Some(&right), true)), Err(refusal));
    }

    #[test]
    fn only_google_gets_the_note_about_soft_delete() {
        let has_note = |kind| {
            notes(kind, BucketFeatures { has_versions: false, is_full: false })
                .concat()
                .contains("soft delete")
        };
        assert_eq!(
            [BucketKind::Google, BucketKind::S3, BucketKind::Azure].map(has_note),
            [true, false, false]
        );
    }

    #[test]
    fn another_empty_prefix_gets_a_new_key() {
        let (key, empty) = (RecoveryKey::new([1; 32]), BucketContent::default());
        assert_eq!(choose_key(&empty, None, (Some(&key), false)), Ok(None));
        assert_eq!(choose_key(&empty, None, (Some(&key), true)), Ok(Some(&key)));
        assert_eq!(choose_key(&empty, Some(&key), (None, false)), Ok(Some(&key)));
    }
}
