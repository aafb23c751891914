//! Stores all advisories of the cluster as one file, the data set. Nodes that scan images load it into memory.

use std::sync::Arc;

use advisories::{DataSet, ImportError, ShrinkPolicy, check_update};
use bytes::Bytes;
use proto::digest::Digest;
use proto::name::Tag;
use tokio::sync::Mutex;

use crate::registry::Registry;
use crate::registry::error::{RefusableResult, RegistryError, Result};

/// Name of the system repository with the data sets.
pub const ADVISORIES_REPOSITORY: &str = "advisories";
const MEDIA_TYPE: &str = "application/vnd.shoal.advisories";
/// Tag of the data set in use.
const CURRENT_TAG: &str = "current";
/// Tag of the data set before the last import.
const PREVIOUS_TAG: &str = "previous";

/// The newest data set that this node has loaded, with its digest.
pub(super) type LoadedAdvisories = Arc<Mutex<Option<(Digest, Arc<DataSet>)>>>;

#[derive(Debug, thiserror::Error)]
pub enum AdvisoryImportError {
    #[error("the data contains no advisories that this release can read")]
    Damaged(#[source] advisories::DataError),
    /// The data set has fewer advisories than the present one.
    #[error(transparent)]
    Refused(ImportError),
    #[error("there are no earlier advisories")]
    NoPrevious,
}

impl Registry {
    /// Returns the digest of the data set that [`Registry::advisories`] returns, without loading it.
    pub fn advisories_digest(&self) -> Result<Option<Digest>> {
        self.system_file_digest(ADVISORIES_REPOSITORY, &tag(CURRENT_TAG)?)
    }

    /// Returns the time of the newest advisory in milliseconds since 1970, without loading the data set. If an older
    /// release imported the data set, returns the time of the import. `None`: no advisories were imported.
    pub fn advisories_time_ms(&self) -> Result<Option<u64>> {
        self.system_file_time_ms(ADVISORIES_REPOSITORY, &tag(CURRENT_TAG)?)
    }

    fn previous_digest(&self) -> Result<Option<Digest>> {
        self.system_file_digest(ADVISORIES_REPOSITORY, &tag(PREVIOUS_TAG)?)
    }

    /// Returns the data set with which images are compared. `None`: no advisories were imported.
    pub async fn advisories(&self) -> Result<Option<Arc<DataSet>>> {
        let Some(current) = self.advisories_digest()? else { return Ok(None) };
        // Requests that need a new data set wait for the same load.
        let mut known = self.scans.advisories.lock().await;
        if let Some((_, data)) = known.as_ref().filter(|(digest, _)| *digest == current) {
            return Ok(Some(data.clone()));
        }
        let data = Arc::new(self.load(&current).await?);
        *known = Some((current, data.clone()));
        Ok(Some(data))
    }

    /// Returns the data set before the last import.
    pub async fn previous_advisories(&self) -> Result<Option<DataSet>> {
        let Some(previous) = self.previous_digest()? else { return Ok(None) };
        self.load(&previous).await.map(Some)
    }

    async fn load(&self, digest: &Digest) -> Result<DataSet> {
        let bytes = self.read_system_file(ADVISORIES_REPOSITORY, digest).await?;
        open(bytes.ok_or(RegistryError::Unexpected)?).await?.map_err(RegistryError::Advisories)
    }

    /// Replaces the advisories. [`Registry::roll_back_advisories`] restores the old ones.
    pub async fn import_advisories(
        &self,
        bytes: Vec<u8>,
        shrink_policy: ShrinkPolicy,
    ) -> RefusableResult<(), AdvisoryImportError> {
        let copy = Bytes::from(bytes.clone());
        let data = match open(bytes).await? {
            Ok(data) => data,
            Err(error) => return Ok(Err(AdvisoryImportError::Damaged(error))),
        };
        if let Some(current) = self.advisories().await? {
            if current.digest() == data.digest() {
                return Ok(Ok(()));
            }
            if shrink_policy == ShrinkPolicy::Refuse
                && let Err(loss) = check_update(&current, &data)
            {
                return Ok(Err(AdvisoryImportError::Refused(loss)));
            }
        }
        self.replace_advisories(copy, data.changed()).await.map(Ok)
    }

    /// Restores the advisories that the last import replaced. A second call reverts the first.
    pub async fn roll_back_advisories(&self) -> RefusableResult<(), AdvisoryImportError> {
        let Some(previous) = self.previous_digest()? else {
            return Ok(Err(AdvisoryImportError::NoPrevious));
        };
        let bytes = self.read_system_file(ADVISORIES_REPOSITORY, &previous).await?;
        let bytes = Bytes::from(bytes.ok_or(RegistryError::Unexpected)?);
        let data = open(bytes.to_vec()).await?.map_err(RegistryError::Advisories)?;
        self.replace_advisories(bytes, data.changed()).await.map(Ok)
    }

    /// Stores `next` as the current data set and the current one as the previous. A crash in between leaves the old
    /// data set under both tags. `changed` is the time of the newest advisory.
    async fn replace_advisories(&self, next: Bytes, changed: &str) -> Result<()> {
        if let Some(current) = self.advisories_digest()?
            && let Some(bytes) = self.read_system_file(ADVISORIES_REPOSITORY, &current).await?
        {
            let previous = tag(PREVIOUS_TAG)?;
            self.store_system_file(ADVISORIES_REPOSITORY, &previous, MEDIA_TYPE, None, bytes.into()).await?;
        }
        let current = tag(CURRENT_TAG)?;
        self.store_system_file(ADVISORIES_REPOSITORY, &current, MEDIA_TYPE, Some(changed), next).await?;
        Ok(())
    }
}

/// Opens a data set on a blocking thread, because it is large.
async fn open(bytes: Vec<u8>) -> RefusableResult<DataSet, advisories::DataError> {
    tokio::task::spawn_blocking(move || DataSet::open(bytes)).await.map_err(|_| RegistryError::Unexpected)
}

fn tag(name: &str) -> Result<Tag> {
    name.parse().map_err(|_| RegistryError::Unexpected)
}
