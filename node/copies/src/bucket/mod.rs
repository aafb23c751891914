//! This node's access to the bucket that is the home of blobs. Only full nodes can log in to it.
//!
//! An object loses its mark only if the bucket says that it is missing or wrong, and `OWNER` is in place. Everything else
//! is an outage.

mod claims;
mod current;
mod error;
mod health;
mod object;
mod uses;

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use blobs::{BlobCopy, LEAF_SIZE};
use bytes::Bytes;
use cluster::Metadata;
use cluster_core::command::{BucketCommand, BucketCopy, Command, Response};
use cluster_core::record::RegistryDocument;
use cluster_core::state;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream, StreamExt as _};
use macros::boxed;
use outgoing::Bucket;
use parking_lot::Mutex;
use proto::admin::bucket::BucketLocation;
use tokio::time::{Instant, timeout};

use claims::Claims;
pub(super) use claims::RENEWAL_INTERVAL;
pub use current::CurrentBucket;
pub use error::ObjectError;
pub use health::BucketMetrics;
use health::{Health, OwnerCheck, judge_owner};
pub use object::{FIRST_LEAF_TIMEOUT, LATER_LEAF_TIMEOUT, Object};
pub use uses::BlobUses;

/// Time for which a reading of `OWNER` is used again.
const OWNER_MAX_AGE: Duration = Duration::from_secs(1);
/// Time limit for it. The client's retries usually end earlier, with a reason.
const OWNER_TIMEOUT: Duration = Duration::from_secs(8);

/// Decrypts the credential of a location, and returns a client.
pub type LogIn = Box<dyn Fn(BucketLocation) -> BoxFuture<'static, Result<Bucket, ObjectError>> + Send + Sync>;

/// Versions of the bucket and of its credential, with the location.
type Login = (u64, Option<u64>, BucketLocation);

pub struct HomeBucket {
    metadata: Metadata,
    pub(crate) log_in: LogIn,
    /// Kept, because a client holds the temporary credentials of a role.
    client: tokio::sync::Mutex<Option<(Login, Bucket)>>,
    /// Held while `OWNER` is read, so that callers share the reading.
    owner_lock: tokio::sync::Mutex<()>,
    health: Mutex<Health>,
    pub metrics: Arc<BucketMetrics>,
    pub uses: BlobUses,
    pub(super) claims: Claims,
}

impl HomeBucket {
    pub fn new(metadata: Metadata, log_in: LogIn) -> Arc<Self> {
        let (client, owner_lock, health, metrics, uses, claims) = Default::default();
        Arc::new(Self { metadata, log_in, client, owner_lock, health, metrics, uses, claims })
    }

    /// Whether the cluster has a bucket, by this node's state.
    pub fn exists(&self) -> bool {
        self.metadata.read_local().is_ok_and(|reader| matches!(state::bucket::bucket(&reader), Ok(Some(_))))
    }

    /// Whether the blob's record says that the bucket has this copy.
    pub fn has(&self, copy: &BlobCopy) -> bool {
        let record = self
            .metadata
            .read_local()
            .ok()
            .and_then(|reader| state::blob::blob(&reader, &copy.digest).ok()?);
        record.is_some_and(|record| record.generation == copy.generation && record.copies.is_in_bucket())
    }

    /// Returns why this node could not use the bucket lately.
    pub fn failure(&self) -> Option<String> {
        self.health.lock().failure().map(ToString::to_string)
    }

    /// Whether [`Self::failure`] is that the bucket has no room.
    pub fn is_full(&self) -> bool {
        matches!(self.health.lock().failure(), Some(ObjectError::Full(_)))
    }

    /// Whether `OWNER` was right at its last reading.
    pub fn is_trusted(&self) -> bool {
        self.health.lock().owner.as_ref().is_some_and(|check| check.result.is_ok())
    }

    /// Whether the last reading of `OWNER` has failed.
    pub fn is_down(&self) -> bool {
        self.health.lock().owner.as_ref().is_some_and(|check| !check.has_responded)
    }

    pub fn record_upload(&self, size: u64, failure: Option<ObjectError>) {
        self.health.lock().set_upload_result(size, failure);
    }

    pub fn forget_failures(&self) {
        *self.health.lock() = Health::default();
    }

    /// Sends no request to the bucket.
    #[boxed]
    pub async fn connect(self: Arc<Self>) -> Result<Connection, ObjectError> {
        let mut kept = self.client.lock().await;
        let (current, login) = self.read_login()?;
        if let Some((_, client)) = kept.as_ref().filter(|(of, _)| *of == login) {
            return Ok(Connection { home: self.clone(), client: client.clone(), current: Arc::new(current) });
        }
        let client = (self.log_in)(login.2.clone()).await.inspect_err(|error| {
            self.health.lock().set_owner(OwnerCheck {
                at: Instant::now(),
                has_responded: false,
                result: Err(error.clone()),
            });
        })?;
        self.forget_failures();
        *kept = Some((login, client.clone()));
        Ok(Connection { home: self.clone(), client, current: Arc::new(current) })
    }

    fn read_login(&self) -> Result<(CurrentBucket, Login), ObjectError> {
        let reader = self.metadata.read_local().map_err(ObjectError::unavailable)?;
        let current = CurrentBucket::read(&reader).map_err(ObjectError::unavailable)?;
        let current = current.ok_or_else(|| ObjectError::Unavailable("the cluster has no bucket".into()))?;
        let location = current.stored.settings.location.clone();
        let credential = location.credential.as_ref().and_then(|name| {
            state::document::document(
                &reader,
                &current.registry,
                RegistryDocument::Credential,
                &name.parse().ok()?,
            )
            .ok()?
        });
        let login = (current.record.version, credential.map(|document| document.changed_index), location);
        Ok((current, login))
    }
}

/// Client of the bucket, with the settings from which it was made.
#[derive(Clone)]
pub struct Connection {
    pub home: Arc<HomeBucket>,
    pub client: Bucket,
    pub current: Arc<CurrentBucket>,
}

impl Connection {
    /// Fails if `OWNER` cannot be read, is missing, or shows that another cluster has taken over.
    #[boxed]
    pub async fn check_owner(&self) -> Result<(), ObjectError> {
        let _reading = self.home.owner_lock.lock().await;
        if let Some(last) =
            self.home.health.lock().owner.as_ref().filter(|last| last.at.elapsed() < OWNER_MAX_AGE)
        {
            return last.result.clone();
        }
        let owner = timeout(OWNER_TIMEOUT, self.client.owner()).await.map_err(|_| ObjectError::no_response());
        let owner = owner.and_then(|owner| owner.map_err(ObjectError::unavailable));
        let (has_responded, own_id) =
            (owner.is_ok(), self.current.is_own.then_some(&*self.current.stored.cluster_id));
        let result = owner.and_then(|owner| judge_owner(owner, own_id));
        self.home.health.lock().set_owner(OwnerCheck {
            at: Instant::now(),
            has_responded,
            result: result.clone(),
        });
        result
    }

    pub fn object(&self, copy: BlobCopy) -> Arc<Object> {
        Object::new(self.client.clone(), copy, self.home.metrics.clone())
    }

    /// Names an object in a command.
    pub fn bucket_copy(&self, copy: &BlobCopy) -> BucketCopy {
        BucketCopy {
            digest: copy.digest,
            generation: copy.generation,
            bucket_version: self.current.record.version,
        }
    }

    /// Checks some leaves of a blob with a mark. `None`: only the last one, which also checks the size and the piece list.
    #[boxed]
    pub async fn check(&self, copy: BlobCopy, leaves: Option<Range<u64>>) -> Result<(), ObjectError> {
        let count = proto::blob::leaf_count(copy.size);
        match self.object(copy).check(leaves.unwrap_or(count.saturating_sub(1)..count)).await {
            Err(error) => Err(self.read_failed(&copy, error).await),
            good => good,
        }
    }

    /// Records a failed read, and takes the mark from a damaged object. Returns the cause.
    #[boxed]
    pub async fn read_failed(&self, copy: &BlobCopy, mut error: ObjectError) -> ObjectError {
        if matches!(error, ObjectError::Damaged(_)) {
            // An earlier reading would not show that the bucket has just been emptied.
            if let Some(last) = self.home.health.lock().owner.as_mut().filter(|last| last.result.is_ok()) {
                last.at = last.at.checked_sub(OWNER_MAX_AGE).unwrap_or(last.at);
            }
            match self.check_owner().await {
                Ok(()) => self.report_lost(copy, &error).await,
                Err(outage) => error = outage,
            }
        }
        self.home.health.lock().set_read_failure(error.clone());
        error
    }

    /// Takes the mark from a blob. If that fails, the next read tries again.
    #[boxed]
    pub async fn report_lost(&self, copy: &BlobCopy, reason: &ObjectError) {
        let command = Command::Bucket(BucketCommand::ReportLost(self.bucket_copy(copy)));
        if let Ok(Response::CopiesConfirmed { .. }) = self.home.metadata.propose(command).await {
            self.home.metrics.lost_objects.fetch_add(1, Relaxed);
            tracing::error!(digest = %copy.digest, %reason, "the bucket has lost a blob: it is uploaded again if a disk has it");
        }
    }

    /// Returns the checked bytes of a range, without storing them.
    pub fn pass_on(
        &self,
        object: &Arc<Object>,
        range: Range<u64>,
    ) -> BoxStream<'static, Result<Bytes, ObjectError>> {
        let (copy, Range { start, end }) = (object.copy, range);
        let leaves = object.leaves(start / LEAF_SIZE..end.div_ceil(LEAF_SIZE));
        let bytes = stream::try_unfold((self.clone(), leaves), move |(bucket, mut leaves)| async move {
            match leaves.next().await {
                Ok(Some((index, leaf))) => {
                    let at = |offset: u64| {
                        offset.saturating_sub(index * LEAF_SIZE).min(leaf.len() as u64) as usize
                    };
                    Ok(Some((leaf.slice(at(start)..at(end)), (bucket, leaves))))
                }
                Ok(None) => Ok(None),
                Err(error) => Err(bucket.read_failed(&copy, error).await),
            }
        });
        bytes.boxed()
    }
}
