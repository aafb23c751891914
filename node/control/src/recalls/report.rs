//! Builds the report of a recall: its images, where copies of them went, and which nodes enforce it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use auth::actor::Actor;
use cluster::StateReader;
use cluster_core::access::Action;
use cluster_core::record::NodeKind;
use cluster_core::state;
use cluster_core::state::recall::ManifestPlace;
use proto::admin::audit_trail::Gap;
use proto::admin::recall::{AffectedImage, RecallInfo, RecallReach, RecallReport};
use proto::integration::Export;
use proto::name::Reference;
use runtime::telemetry::audit_search::Search;

use super::search::{Affected, tags};
use crate::audit_trail::{Trail, find_pullers};
use crate::documents::Stored;
use crate::exports::exporter::ExportRecords;
use crate::names::{node_label, tag_names};
use crate::{Control, Result};

/// Maximum length of each list of images, which keeps a report below the 64 MiB that the command reads.
const MAX_IMAGES: usize = 100_000;
/// Maximum number of manifests whose pulls are searched. Their digests must fit into one message of 4 MiB.
const MAX_SEARCHED: usize = 25_000;
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the part of a report that the state has. Blocks.
pub(super) fn of_images(
    control: &Control,
    reader: &StateReader,
    recall: RecallInfo,
    affected: &Affected,
) -> Result<RecallReport> {
    let describe = |place: &ManifestPlace| {
        let registry = &place.repository.registry;
        Ok(AffectedImage {
            registry: (registry != control.default_registry()).then(|| registry.to_string()),
            repository: place.repository.name.to_string(),
            digest: place.digest,
            tags: tag_names(&tags(reader, place)?),
            in_trash: place.in_trash,
        })
    };
    let list =
        |places: &[ManifestPlace]| places.iter().take(MAX_IMAGES).map(describe).collect::<Result<Vec<_>>>();
    let is_cut = affected.images.len().max(affected.built_on.len()) > MAX_IMAGES;
    Ok(RecallReport {
        recall,
        platforms: 0,
        repositories: BTreeSet::from_iter(affected.images.iter().map(|image| &image.repository)).len(),
        images: list(&affected.images)?,
        built_on: list(&affected.built_on)?,
        own_layers: affected.own_layers.clone(),
        exported: Vec::new(),
        pullers: Vec::new(),
        missing: Vec::new(),
        reach: None,
        warnings: Vec::from_iter(is_cut.then(|| format!("only the first {MAX_IMAGES} images are listed"))),
        notes: Vec::new(),
    })
}

/// Adds the copies that a recall cannot reach: those in other registries, and those that callers have pulled.
pub(super) async fn add_copies(
    control: &Control,
    actor: &Actor,
    trail: &Trail,
    affected: &Affected,
    report: &mut RecallReport,
) -> Result<()> {
    for registry in BTreeSet::from_iter(affected.images.iter().map(|image| &image.repository.registry)) {
        for Stored { id, value: export, .. } in control.documents(actor, registry).list::<Export>().await? {
            let records = ExportRecords::new(&control.metadata, &id, &export);
            let target = format!("{}/{}", export.url.trim_end_matches('/'), export.prefix);
            for ManifestPlace { repository, digest, .. } in affected.images.iter().take(MAX_IMAGES) {
                tokio::task::consume_budget().await;
                if repository.registry == *registry
                    && records.get(repository, &Reference::Digest(*digest))?.is_some()
                {
                    report.exported.push(format!(
                        "{}/{}@{digest}",
                        target.trim_end_matches('/'),
                        repository.name
                    ));
                }
            }
        }
    }
    let gap = |text: String| Gap { kind: "search-cut".to_owned(), text, ..Gap::default() };
    if !actor.may_on_cluster(Action::ReadAudit)? {
        report.missing.push(gap("callers are shown only with the permission shoal:ReadAudit".to_owned()));
        return Ok(());
    }
    let digests = affected.digests.iter().take(MAX_SEARCHED).map(ToString::to_string).collect();
    let search = Search::Pulls { resource: String::new(), digests, since_ms: 0 };
    (report.pullers, report.missing) = find_pullers(control, trail, search).await?;
    if affected.digests.len() > MAX_SEARCHED {
        report
            .missing
            .push(gap(format!("only the pulls of the first {MAX_SEARCHED} manifests were searched")));
    }
    Ok(())
}

pub(super) fn next_steps(report: &RecallReport) -> Vec<String> {
    let live = || report.images.iter().filter(|image| !image.in_trash);
    let names = live().flat_map(|image| {
        let option =
            image.registry.as_ref().map(|registry| format!(" --registry {registry}")).unwrap_or_default();
        image.tags.iter().map(move |tag| format!("{}:{tag}{option}", image.repository))
    });
    let tag = names.min_by_key(|name| Some(name) != report.recall.image.as_ref()).map(|name| {
        format!(
            "tags stay, so their pulls fail: push a fixed image, fetch one with `shoal cache refresh`, \
             or return to an earlier one, as with `shoal image undo {name}`"
        )
    });
    let layer = report.own_layers.first().filter(|_| !report.built_on.is_empty()).map(|layer| {
        format!("to stop the images that are built on it, recall its malicious layer; the highest is {layer}")
    });
    tag.into_iter().chain(layer).collect()
}

/// Waits briefly until all nodes have applied the log entry at `index`, and returns those that have.
pub(super) async fn reach(control: &Control, trail: &Trail, index: u64) -> Result<RecallReach> {
    // Its result lacks the edges that follow no node.
    control.metadata.wait_until_applied().await;
    let statuses = control.metadata.member_statuses(STATUS_TIMEOUT).await;
    let nodes = state::node::nodes(&control.metadata.read_local()?)?;
    // An edge may have applied it before it went away.
    let last_known: BTreeMap<String, u64> =
        trail.fleet.edges(&nodes).into_iter().map(|edge| (edge.id, edge.applied_index)).collect();
    let mut reach = RecallReach::default();
    for (node, record) in &nodes {
        let applied = statuses.get(node).map(|status| status.applied_index);
        match record.kind {
            _ if applied.or(last_known.get(&node.to_string()).copied()) < Some(index) => {
                reach.not_yet.push(node_label(*node, record));
            }
            NodeKind::Full => reach.full_nodes += 1,
            _ => reach.edges += 1,
        }
    }
    reach.not_yet.sort();
    Ok(reach)
}
