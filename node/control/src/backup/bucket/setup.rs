//! Prepares a bucket for a schedule: tests the permissions, chooses the recovery key, and makes this cluster the owner.

use std::time::Duration;

use cluster_core::record::format_cluster_id;
use node_core::telemetry::log::error_chain;
use outgoing::{Bucket, BucketError, BucketFeatures};
use proto::admin::backup::{BackupScheduleRequest, StoredBackupSchedule};
use proto::bucket::{BucketKind, BucketUrl};
use proto::encrypted_backup::{DecryptError, RecoveryKey};

use super::layout::OWNER;
use super::stored::{list_backups, read_owner};
use crate::{Control, Error, Result};

/// Time limit for all requests to the bucket. The command waits 30 s for its response.
const TIMEOUT: Duration = Duration::from_secs(20);

const VERSIONS_NOTE: &str = "the bucket keeps versions, so deleting old backups frees no space: add a lifecycle rule \
    that deletes noncurrent versions";
const UPLOADS_NOTE: &str = "if the cluster is lost during a backup, unfinished uploads stay in the bucket. This \
    lifecycle rule removes them:";
const S3_UPLOADS_RULE: &str =
    r#"{"Status":"Enabled","Filter":{},"AbortIncompleteMultipartUpload":{"DaysAfterInitiation":7}}"#;
const GOOGLE_UPLOADS_RULE: &str =
    r#"{"action":{"type":"AbortIncompleteMultipartUpload"},"condition":{"age":7}}"#;
const SAME_KEY_NOTE: &str = "the recovery key stays the same. If you do not have it, choose another prefix, which \
    gets a new key";

pub(in crate::backup) struct PreparedBucket {
    /// Recovery key for the stored schedule.
    pub(in crate::backup) encrypted_key: String,
    /// Recovery key that the operator does not have yet.
    pub(in crate::backup) new_key: Option<RecoveryKey>,
    pub(in crate::backup) notes: Vec<String>,
}

/// Owner and backups that a bucket has before the schedule is set.
#[derive(Default)]
struct BucketContent {
    owner: Option<String>,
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
        "the backups there need a recovery key that this cluster lacks: give it with --recovery-key-file, or choose \
         another prefix"
    )]
    UnknownKey,
    #[error("the newest backup there cannot be read, because {0}: correct that, or choose another prefix")]
    Unreadable(DecryptError),
}

/// Fails if this cluster may not write to the bucket.
fn check_owner(content: &BucketContent, cluster_id: &str) -> Result<(), Refusal> {
    match (&content.owner, &content.newest_header) {
        (Some(owner), _) if owner != cluster_id => Err(Refusal::OtherOwner(format!("the cluster {owner}"))),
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

/// Prepares the bucket of `request`. `previous` is the present schedule.
pub(in crate::backup) async fn prepare(
    control: &Control,
    request: &BackupScheduleRequest,
    url: BucketUrl,
    previous: Option<&StoredBackupSchedule>,
) -> Result<PreparedBucket> {
    let name = url.to_string();
    let prepared = tokio::time::timeout(TIMEOUT, try_prepare(control, request, url, previous)).await;
    prepared.unwrap_or_else(|_| {
        let seconds = TIMEOUT.as_secs();
        Err(Error::Conflict(format!(
            "{name} did not respond in {seconds} s: check --endpoint, the proxy and the firewall"
        )))
    })
}

async fn try_prepare(
    control: &Control,
    request: &BackupScheduleRequest,
    url: BucketUrl,
    previous: Option<&StoredBackupSchedule>,
) -> Result<PreparedBucket> {
    let (registry, cluster_id) = (&control.registry, format_cluster_id(control.node.cluster_id));
    let refused = |error: &dyn std::error::Error| Error::Conflict(format!("{url}: {}", error_chain(error)));
    let given = request.recovery_key.as_deref().map(str::parse::<RecoveryKey>).transpose();
    let given = given.map_err(Error::invalid)?;
    let bucket = super::open(registry, control.default_registry(), &request.schedule, url.clone()).await;
    let bucket = bucket.map_err(|error| refused(&error))?;
    let content = read_content(&bucket).await.map_err(|error| refused(&error))?;
    if !request.take_over {
        check_owner(&content, &cluster_id).map_err(|error| refused(&error))?;
    }
    let encrypted = previous.and_then(|previous| previous.encrypted_recovery_key.as_deref());
    let stored = super::decrypt_recovery_key(registry, encrypted).await;
    let is_same_target =
        previous.is_some_and(|previous| previous.schedule.has_same_target(&request.schedule));
    let chosen = choose_key(&content, given.as_ref(), (stored.as_ref(), is_same_target));
    let chosen = chosen.map_err(|error| refused(&error))?;
    let mut notes = notes(url.kind(), bucket.probe().await.map_err(|error| refused(&error))?);
    let key = chosen.cloned().map_or_else(random_key, Ok)?;
    let encrypted_key = match encrypted.filter(|_| stored.as_ref() == Some(&key)) {
        // A running backup ends if this text changes.
        Some(encrypted) => encrypted.to_owned(),
        None => {
            registry.outbound.secrets.seal_as_text(super::ENCRYPTION_OWNER, key.reveal().as_bytes()).await?
        }
    };
    if content.owner.as_ref() != Some(&cluster_id) {
        bucket.put(OWNER, format!("{cluster_id}\n").into()).await.map_err(|error| refused(&error))?;
        tracing::info!(bucket = %url, previous_owner = content.owner, "this cluster now owns the backups in a bucket");
    }
    if chosen.is_some() && given.is_none() {
        notes.push(SAME_KEY_NOTE.to_owned());
    }
    Ok(PreparedBucket { encrypted_key, new_key: chosen.is_none().then_some(key), notes })
}

async fn read_content(bucket: &Bucket) -> Result<BucketContent, BucketError> {
    let read = async {
        let newest_header = match list_backups(bucket).await?.last() {
            Some(newest) => Some(newest.header(bucket).await?),
            None => None,
        };
        Ok(BucketContent { owner: read_owner(bucket).await?, newest_header })
    };
    match read.await {
        // The probe names all missing permissions, not only the first.
        Err(denied @ BucketError::Denied(..)) => Err(bucket.probe().await.err().unwrap_or(denied)),
        content => content,
    }
}

fn random_key() -> Result<RecoveryKey> {
    let mut random = [0; 32];
    getrandom::fill(&mut random)
        .map_err(|_| Error::Unavailable("the operating system returned no random bytes"))?;
    Ok(RecoveryKey::new(random))
}

fn notes(kind: BucketKind, features: BucketFeatures) -> Vec<String> {
    let rule = match kind {
        BucketKind::S3 => Some(S3_UPLOADS_RULE),
        BucketKind::Google => Some(GOOGLE_UPLOADS_RULE),
        BucketKind::Azure => None,
    };
    let versions = features.has_versions.then(|| VERSIONS_NOTE.to_owned());
    versions.into_iter().chain(rule.map(|rule| format!("{UPLOADS_NOTE} {rule}"))).collect()
}

#[cfg(test)]
mod tests {
    use proto::encrypted_backup::{Encryptor, HEADER_SIZE};

    use super::*;

    fn content(owner: Option<&str>, key: Option<&RecoveryKey>) -> BucketContent {
        let header = |key| Encryptor::new(key, [0; 32], &[]).finish()[..HEADER_SIZE].to_vec();
        BucketContent { owner: owner.map(str::to_owned), newest_header: key.map(header) }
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
    fn another_empty_prefix_gets_a_new_key() {
        let (key, empty) = (RecoveryKey::new([1; 32]), BucketContent::default());
        assert_eq!(choose_key(&empty, None, (Some(&key), false)), Ok(None));
        assert_eq!(choose_key(&empty, None, (Some(&key), true)), Ok(Some(&key)));
        assert_eq!(choose_key(&empty, Some(&key), (None, false)), Ok(Some(&key)));
    }
}
