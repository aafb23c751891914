//! Guards the credential with which the nodes log in to the home of blobs. Without it, pulls fail at once.

use std::time::Duration;

use copies::bucket::CurrentBucket;
use outgoing::{Bucket, BucketAddress, BucketError, BucketLogin};
use proto::admin::bucket::BucketLocation;
use proto::identity::RegistryId;
use proto::settings::DocumentId;
use store::credential::StoredCredential;

use crate::{Control, Error, Result};

const TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the location of the cluster's bucket, if it names this credential.
pub(super) fn location_with(
    control: &Control,
    registry: &RegistryId,
    id: &DocumentId,
) -> Result<Option<BucketLocation>> {
    let bucket =
        CurrentBucket::read(&control.metadata.read_local()?)?.filter(|bucket| bucket.registry == *registry);
    let location = bucket.map(|bucket| bucket.stored.settings.location);
    Ok(location.filter(|location| location.credential.as_deref() == Some(id.as_str())))
}

/// Fails if the bucket refuses a new key. During an outage, any key is taken.
pub(super) async fn test_key(
    control: &Control,
    location: &BucketLocation,
    new: &StoredCredential,
    secret: String,
) -> Result<()> {
    let refused = |reason: String| {
        Error::Conflict(format!(
            "the cluster reads its blobs with this credential, so it stays as it is: {reason}"
        ))
    };
    let address = BucketAddress::of(location).map_err(Error::invalid)?;
    new.check(address.server())
        .map_err(|_| refused("store the key for another server under another name".to_owned()))?;
    let client = control.store.outbound().client().map_err(Error::conflict)?;
    let login = BucketLogin::Key { id: new.user.clone(), secret, session_token: None };
    match tokio::time::timeout(TIMEOUT, async { Bucket::new(client, &address, login)?.owner().await }).await {
        Ok(Err(
            error @ (BucketError::WrongLogin(_) | BucketError::Denied(..) | BucketError::Settings(_)),
        )) => Err(refused(error.to_string())),
        _ => Ok(()),
    }
}
