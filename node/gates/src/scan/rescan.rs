//! Decides after an import of advisories which images need a new scan. Most contain none of the changed packages.

use std::collections::BTreeSet;

use ::advisories::{changed_packages, has_any_package};
use cluster_core::key::RepositoryId;
use cluster_core::record::EndedScan;
use macros::boxed;
use proto::digest::Digest;
use store::error::{RegistryError, Result};

use super::advisory_store::{advisories, previous_advisories};
use crate::Gates;

/// Difference between two sets of advisories.
pub struct AdvisoryChanges {
    from: Digest,
    to: Digest,
    packages: BTreeSet<(String, String)>,
}

/// Returns the changes of the last import. `None`: there are no earlier advisories, or they cover other
/// ecosystems, which changes the gaps of images without any changed package.
#[boxed]
pub async fn advisory_changes(gates: &Gates) -> Result<Option<AdvisoryChanges>> {
    let (Some(new), Some(old)) = (advisories(gates).await?, previous_advisories(gates.store()).await?) else {
        return Ok(None);
    };
    if !old.ecosystems().keys().eq(new.ecosystems().keys()) {
        return Ok(None);
    }
    let compare = move || {
        let packages = changed_packages(&old, &new)?.into_iter().collect();
        Ok(AdvisoryChanges { from: old.digest(), to: new.digest(), packages })
    };
    let changed = tokio::task::spawn_blocking(compare).await.map_err(|_| RegistryError::Unexpected)?;
    changed.map(Some).map_err(RegistryError::Advisories)
}

/// If the new advisories cannot change the findings of a scan, returns the scan, updated to name the new
/// advisories. `None`: the image must be scanned again.
#[boxed]
pub async fn update_unaffected_scan(
    gates: &Gates,
    repository: &RepositoryId,
    digest: &Digest,
    ended: &EndedScan,
    changed: &AdvisoryChanges,
) -> Result<Option<EndedScan>> {
    if ended.advisories_digest != Some(changed.from) {
        return Ok(None);
    }
    let Ok(inventory) = super::inventory(gates, repository, digest).await? else { return Ok(None) };
    let is_unaffected = !has_any_package(&inventory, &changed.packages);
    Ok(is_unaffected.then(|| EndedScan { advisories_digest: Some(changed.to), ..ended.clone() }))
}
