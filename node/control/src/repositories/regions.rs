//! Chooses the repositories whose blobs have copies in two regions. Also computes
//! what would be lost with a region, for `/api/v1/status`.

use std::collections::{BTreeMap, BTreeSet};

use auth::actor::Actor;
use cluster::StateReader;
use cluster_core::command::image::ImageCommand;
use cluster_core::command::{Command, RepositoryCommand, RepositoryRefusal, Response};
use cluster_core::key::RepositoryId;
use cluster_core::plan::placement::PlacementNodes;
use cluster_core::plan::region_loss::{SAMPLE_SIZE, lost_blobs};
use cluster_core::record::{BlobRecord, NodeRecord};
use cluster_core::state;
use macros::boxed;
use proto::admin::RegionLoss;
use proto::admin::repositories::{TwoRegions, TwoRegionsRequest};
use proto::digest::Digest;
use proto::ecr::OperationName as Ecr;
use proto::identity::{NodeId, Region};
use store::propose_all;

use crate::error::UNEXPECTED_RESPONSE;
use crate::{Control, Error, Result};

/// Links of a repository that are read at once.
const PAGE_SIZE: usize = 1000;
/// Commands that are proposed at once.
const BATCH_SIZE: usize = 64;

/// Returns the effects of losing each region, or nothing if all full nodes are in one.
pub(crate) fn losses(
    reader: &StateReader,
    nodes: &[(NodeId, NodeRecord)],
    stops_writes: impl Fn(&Region) -> bool,
) -> Result<Vec<RegionLoss>> {
    let full = nodes.iter().filter(|(_, record)| record.can_keep_copies());
    let regions: BTreeMap<NodeId, Region> =
        full.map(|(node, record)| (*node, record.region.clone())).collect();
    let names: BTreeSet<&Region> = regions.values().collect();
    if names.len() < 2 {
        return Ok(Vec::new());
    }
    let lost = lost_blobs(&state::blob::blobs(reader, None, SAMPLE_SIZE)?, &regions);
    let loss = |region: &Region| {
        let lost = lost.get(region).copied().unwrap_or_default();
        let stops_writes = stops_writes(region);
        RegionLoss { region: region.to_string(), blobs: lost.blobs, bytes: lost.bytes, stops_writes }
    };
    Ok(names.into_iter().map(loss).collect())
}

/// Can be repeated to continue after an interruption.
#[boxed]
pub async fn set_two_regions(
    control: &Control,
    actor: &Actor,
    request: TwoRegionsRequest,
) -> Result<TwoRegions> {
    let repository = control.repository(request.registry.as_deref(), &request.name)?;
    actor.require(Ecr::PutImageTagMutability, &repository)?;
    let reader = control.metadata.read().await?;
    let plan = tokio::task::block_in_place(|| plan(&reader, &repository, request.is_on))?;
    drop(reader);
    if request.dry_run {
        return Ok(plan);
    }
    let set =
        RepositoryCommand::SetSurvivesRegionLoss { repository: repository.clone(), survives: request.is_on };
    let command = Command::Repository(Box::new(set)).with_author(actor.author());
    match control.propose(command).await? {
        Response::RepositoryChanged { .. } => {}
        Response::RepositoryRefused(RepositoryRefusal::NotFound) => return Err(Error::NoRepository),
        _ => return Err(UNEXPECTED_RESPONSE),
    }
    update_links(control, &repository, request.is_on).await?;
    Ok(plan)
}

/// Returns what the setting would cause to be copied.
fn plan(reader: &StateReader, repository: &RepositoryId, is_on: bool) -> Result<TwoRegions> {
    state::repository::repository(reader, repository)?.ok_or(Error::NoRepository)?;
    let nodes = PlacementNodes::read(reader)?;
    let sizes = if is_on { sizes_to_copy(reader, repository, &nodes)? } else { Vec::new() };
    Ok(TwoRegions {
        name: repository.name.to_string(),
        is_on,
        has_second_region: nodes.has_second_region(),
        blobs_to_copy: sizes.len() as u64,
        bytes_to_copy: sizes.iter().sum(),
    })
}

/// Returns the sizes of the repository's blobs that lack the copy in a second region.
fn sizes_to_copy(
    reader: &StateReader,
    repository: &RepositoryId,
    nodes: &PlacementNodes,
) -> Result<Vec<u64>> {
    let (mut sizes, mut after) = (Vec::new(), None);
    loop {
        let page = state::blob::links(reader, repository, after.as_ref(), PAGE_SIZE)?;
        for digest in &page.items {
            let Some(record) = state::blob::blob(reader, digest)? else { continue };
            let record = BlobRecord { region_loss_links: 1, ..record };
            let home = nodes.second_region_home(digest, &record);
            sizes.extend(home.filter(|home| !record.copies.is_on(*home)).map(|_| record.size));
        }
        if !page.more {
            return Ok(sizes);
        }
        after = page.items.last().copied();
    }
}

/// Writes the new setting into each of the repository's blob links that lacks it, by linking the blob again.
async fn update_links(control: &Control, repository: &RepositoryId, is_on: bool) -> Result<()> {
    let mut after: Option<Digest> = None;
    loop {
        let (outdated, next) = {
            let reader = control.metadata.read().await?;
            let page = state::blob::links(&reader, repository, after.as_ref(), PAGE_SIZE)?;
            let mut outdated = Vec::new();
            for digest in &page.items {
                let link = state::blob::link(&reader, repository, digest)?;
                outdated.extend(link.filter(|link| link.survives_region_loss != is_on).map(|_| *digest));
            }
            (outdated, page.items.last().copied().filter(|_| page.more))
        };
        for some in outdated.chunks(BATCH_SIZE) {
            let link =
                |digest: &Digest| ImageCommand::LinkBlob { repository: repository.clone(), digest: *digest };
            propose_all(&control.metadata, some.iter().map(|digest| link(digest).into())).await?;
        }
        match next {
            Some(next) => after = Some(next),
            None => return Ok(()),
        }
    }
}
