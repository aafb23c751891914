//! Refuses changes of the bucket after which blobs would be missing, or the disks full.

use cluster_core::plan::bucket::bytes_to_take_back;
use cluster_core::plan::placement::PlacementNodes;
use cluster_core::record::BucketRecord;
use cluster_core::state;
use copies::bucket::CurrentBucket;
use proto::admin::bucket::BucketLocation;
use proto::size;

use super::sample::missing_objects;
use super::status::REPORT_TIMEOUT;
use crate::backup::bucket::setup;
use crate::{Control, Error, Result};

/// The marks must stay true, so another address has to lead to the same objects.
pub(super) async fn check_same_objects(
    control: &Control,
    current: &CurrentBucket,
    location: &BucketLocation,
) -> Result<()> {
    let present = &current.stored.settings.location;
    let lacks = |what: &str, advice: &str| {
        Err(Error::Conflict(format!(
            "the blobs of this cluster are in {}, and the given place lacks {what}. To move them, copy all objects first, or \
             run `shoal bucket remove`. {advice}",
            present.url
        )))
    };
    let owner = setup::owner(control, location).await?;
    if owner
        .is_none_or(|owner| !owner.is_home || current.is_own && owner.cluster_id != current.stored.cluster_id)
    {
        return lacks("their OWNER", "If OWNER was lost or replaced, see `shoal bucket take-over --help`");
    }
    // If the present bucket is gone, an incomplete copy is the best that is left.
    if (&present.url, &present.endpoint) == (&location.url, &location.endpoint)
        || !control.store.copies().bucket().is_trusted()
    {
        return Ok(());
    }
    let reader = control.metadata.read_local()?;
    let blobs = tokio::task::block_in_place(move || {
        state::blob::select(&reader, |digest, record| {
            record.copies.is_in_bucket().then(|| record.to_copy(digest))
        })
    })?;
    let bucket =
        control.store.outbound().bucket(&control.metadata, location).await.map_err(Error::conflict)?;
    let (count, missing) = missing_objects(&bucket, &blobs).await.map_err(Error::conflict)?;
    if missing.is_empty() {
        return Ok(());
    }
    lacks(
        &format!("{} in a sample of {count}", missing.len()),
        "`shoal bucket check` shows whether the present place has them",
    )
}

/// Fails unless the disks have room for `disk_copies` of each blob.
pub(super) async fn check_space(control: &Control, record: BucketRecord, disk_copies: u32) -> Result<()> {
    let statuses = control.metadata.member_statuses(REPORT_TIMEOUT).await;
    let totals = tokio::task::block_in_place(|| control.metadata.totals())?;
    let placement = PlacementNodes::read(&control.metadata.read_local()?)?;
    let beyond = |disk_copies| {
        let placement =
            PlacementNodes { bucket: Some(BucketRecord { disk_copies, ..record }), ..placement.clone() };
        // The free space of a node includes its copies of both kinds.
        bytes_to_take_back(&placement, totals.in_bucket.bytes + totals.waiting_for_bucket.bytes)
    };
    // The disks may not have got the copies that they should keep already.
    let is_settled = totals.blobs_with_too_few_copies <= totals.waiting_for_bucket.blobs;
    let spared = beyond(disk_copies);
    for (node, all) in beyond(if is_settled { record.disk_copies } else { 0 }) {
        let needed = all.saturating_sub(spared.get(&node).copied().unwrap_or(0));
        let Some(disk) = statuses.get(&node).and_then(|status| status.report.disk) else {
            return Err(Error::Conflict(format!(
                "the node {node} does not report its free space: start it and wait a few seconds, or remove it"
            )));
        };
        if disk.free_bytes < needed {
            let (needed, free) = (size::format(needed), size::format(disk.free_bytes));
            return Err(Error::Conflict(format!(
                "the node {node} would have to take up to {needed} back, and has room for {free}: add disks or nodes, or delete images"
            )));
        }
    }
    Ok(())
}
