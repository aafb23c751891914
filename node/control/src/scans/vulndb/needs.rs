//! Requests the ecosystems that images need.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use advisories::needed_ecosystems;
use cluster_core::key::RepositoryId;
use cluster_core::record::Job;
use cluster_core::state;
use gates::Gates;
use gates::scan::advisory_store::advisories;
use proto::advisory_source::DEFAULT_ECOSYSTEMS;
use proto::digest::Digest;
use proto::finding::Coverage;
use store::RegistryError;

use super::stored::StoredUpdates;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Time for which one run of a scan waits. Then it gives its slot to another scan.
const WAIT_TIME: Duration = Duration::from_secs(30);
/// Scans read from the state at once.
const PAGE_SIZE: usize = 500;

/// Lets the updates, if they are on, download those of `ecosystems` that the advisories lack. Returns these.
pub(crate) async fn request(
    gates: &Gates,
    mut ecosystems: BTreeSet<String>,
) -> Result<BTreeSet<String>, RegistryError> {
    let data = advisories(gates).await?;
    let is_present = |name: &String| data.as_ref().is_some_and(|data| data.sources().contains_key(name));
    ecosystems.retain(|name| DEFAULT_ECOSYSTEMS.contains(&name.as_str()) && !is_present(name));
    if !ecosystems.is_empty() && gates.store().edge().is_none() {
        StoredUpdates::change(gates.store(), |stored| stored.needed.extend(ecosystems.iter().cloned()))
            .await?;
    }
    Ok(ecosystems)
}

/// Returns the ecosystems of an image, if there are automatic updates. Reads its layers.
pub(crate) async fn of_image(
    gates: &Gates,
    repository: &RepositoryId,
    digest: &Digest,
) -> Result<BTreeSet<String>, RegistryError> {
    if StoredUpdates::read(&gates.store().metadata().read_local()?)?.is_none() {
        return Ok(BTreeSet::new());
    }
    Ok(gates::scan::inventory(gates, repository, digest)
        .await?
        .map(|inventory| needed_ecosystems(&inventory))
        .unwrap_or_default())
}

/// Requests `ecosystems`, and waits until the updates have tried to download them, so that a scan does not end with a
/// gap that is about to close. Returns false if they are still at it.
pub(crate) async fn wait_for(gates: &Gates, ecosystems: BTreeSet<String>) -> Result<bool, RegistryError> {
    let (missing, began) = (request(gates, ecosystems).await?, Instant::now());
    let is_ready = || -> Result<bool, RegistryError> {
        let reader = gates.store().metadata().read_local()?;
        let Some((stored, _)) = StoredUpdates::read(&reader)? else { return Ok(true) };
        let is_stuck =
            state::job::job(&reader, &Job::Vulndb)?.is_none_or(|job| job.is_paused || job.failures > 0);
        Ok(is_stuck || missing.iter().all(|name| stored.sources.contains_key(name)))
    };
    while !is_ready()? {
        if began.elapsed() > WAIT_TIME {
            return Ok(false);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(true)
}

/// Returns the ecosystems, without their releases, for which a scan had no advisories.
pub(crate) fn uncovered(coverage: &Coverage) -> BTreeSet<String> {
    coverage.without_data.keys().filter_map(|name| name.split(':').next()).map(str::to_owned).collect()
}

/// Returns an ecosystem for which a scan had no advisories because no download of it has succeeded.
pub(crate) async fn failed_download(
    gates: &Gates,
    coverage: &Coverage,
) -> Result<Option<String>, RegistryError> {
    let stored = StoredUpdates::read(&gates.store().metadata().read_local()?)?;
    let Some(((stored, _), data)) = stored.zip(advisories(gates).await?) else { return Ok(None) };
    let has_failed = |name: &String| stored.sources.get(name).is_some_and(|source| source.failure.is_some());
    Ok(uncovered(coverage).into_iter().find(|name| has_failed(name) && !data.sources().contains_key(name)))
}

/// Requests the ecosystems of the images that were scanned before the updates were switched on.
pub(super) async fn request_for_earlier_scans(gates: &Gates) -> Result<(), RegistryError> {
    let (mut ecosystems, mut after) = (BTreeSet::new(), None);
    loop {
        let page = state::image::scans(&gates.store().metadata().read_local()?, after.as_ref(), PAGE_SIZE)?;
        after = page.items.last().map(|(repository, digest, _)| (repository.clone(), *digest));
        for (repository, digest, scan) in page.items {
            // A scan with advisories and without a remark has no gap.
            if scan.ended.is_some_and(|ended| ended.advisories_digest.is_none() || !ended.reason.is_empty()) {
                // One image that cannot be read must not hold up the others.
                ecosystems.extend(of_image(gates, &repository, &digest).await.unwrap_or_default());
            }
        }
        if !page.more {
            return request(gates, ecosystems).await.map(drop);
        }
    }
}
