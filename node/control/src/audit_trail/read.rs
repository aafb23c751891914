//! Reads the trail: asks all full nodes, reads copies in place of those that do not answer, and merges the results.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use auth::actor::Actor;
use auth::authorizer::pulled_resource;
use cluster::StateReader;
use cluster_core::access::Action;
use cluster_core::key::RepositoryId;
use cluster_core::record::NodeKind;
use cluster_core::state;
use cluster_core::state::image::{Extent, trashed_whole, whole};
use futures::future::join_all;
use macros::boxed;
use proto::admin::audit::{AuditEntry, EntryOrigin};
use proto::admin::audit_trail::{AuditTrail, Gap, ImagePulls, MAX_LAST, Puller, PullsQuery, TrailQuery};
use proto::digest::Digest;
use proto::ecr::OperationName as Ecr;
use proto::identity::NodeId;
use proto::name::Reference;
use runtime::telemetry::audit_files::{Position, parse_position};
use runtime::telemetry::audit_scope::AuditScope;
use runtime::telemetry::audit_search::{Found, Pullers, Search};
use serde::{Deserialize, Serialize};

use super::Trail;
use super::copies::CopyLabel;
use super::from_edges::site_name;
use super::gaps::{self, Remains, gap};
use crate::access::audit::{audit_scope, visible};
use crate::access::delegation::ReportScope;
use crate::names::parse_image_reference;
use crate::report_protocol::{Topic, call};
use crate::{Control, Error, Result};

/// Time for a request and its answer, beside the search itself.
const TRANSFER_TIME: Duration = Duration::from_secs(1);

/// How far the logs of each full node have been read.
type Cursor = BTreeMap<NodeId, [Position; 2]>;

#[derive(Serialize, Deserialize)]
pub(super) struct Request {
    search: Search,
    /// Id of the node whose copy is searched. `None`: the receiver's own logs.
    copy_of: Option<u64>,
    scope: Option<AuditScope>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Answer {
    found: Found,
    dropped: u64,
    copies: Vec<CopyLabel>,
}

/// The result for the logs of one node.
struct Source {
    node: NodeId,
    site: String,
    found: Found,
}

impl Trail {
    /// Blocks.
    pub(super) fn search(&self, request: &Request) -> Option<Answer> {
        self.logs.iter().for_each(|log| log.flush());
        let files = request
            .copy_of
            .and_then(NodeId::new)
            .map_or_else(|| self.files(), |origin| self.copies.files(origin));
        let found = request
            .search
            .run(&files, request.scope.as_ref())
            .inspect_err(|error| tracing::warn!(%error, "cannot read an audit log"))
            .ok()?;
        let copies = self.copies.list().into_iter().map(|(_, label)| label).collect();
        Some(Answer { found, dropped: self.dropped(), copies })
    }

    async fn ask(&self, control: &Control, node: NodeId, request: Request) -> Option<Answer> {
        if node == control.this_node() {
            let trail = self.clone();
            return tokio::task::spawn_blocking(move || trail.search(&request)).await.ok()?;
        }
        call(&control.store, node, Topic::AuditSearch, &request, request.search.time_limit() + TRANSFER_TIME)
            .await
            .ok()
    }

    /// `search` gets the node whose logs are searched, and whether they are a copy.
    async fn search_all(
        &self,
        control: &Control,
        scope: Option<&AuditScope>,
        search: &(dyn Fn(NodeId, bool) -> Search + Sync),
    ) -> Result<(Vec<Source>, Vec<Gap>)> {
        let (nodes, this) = (state::node::nodes(&control.metadata.read_local()?)?, control.this_node());
        let asked = nodes
            .iter()
            .filter(|(node, record)| *node == this || (record.kind == NodeKind::Full && !control.is_edge()));
        let sites: BTreeMap<NodeId, String> =
            asked.map(|(node, record)| (*node, site_name(record))).collect();
        let source =
            |node, found| Source { node, site: sites.get(&node).cloned().unwrap_or_default(), found };
        let request = &|node, copy_of: Option<u64>| Request {
            search: search(node, copy_of.is_some()),
            copy_of,
            scope: scope.cloned(),
        };
        let answers = join_all(sites.keys().map(|node| self.ask(control, *node, request(*node, None)))).await;

        // For each origin, the most complete copy and its holder.
        let mut lost: BTreeMap<NodeId, Option<(CopyLabel, NodeId)>> =
            sites.keys().map(|node| (*node, None)).collect();
        let (mut sources, mut missing) = (Vec::new(), Vec::new());
        for (node, Answer { found, dropped, copies }) in
            sites.keys().zip(answers).filter_map(|(node, answer)| Some((*node, answer?)))
        {
            for (origin, label) in
                copies.into_iter().filter_map(|label| Some((NodeId::new(label.origin)?, label)))
            {
                let best = lost.entry(origin).or_default();
                *best = Some((label, node)).max(best.take());
            }
            missing.extend((dropped > 0).then(|| {
                gap(
                    "dropped",
                    node,
                    format!("entries that node {node} could not write since its start: {dropped}"),
                )
            }));
            sources.push(source(node, found));
        }
        sources.iter().for_each(|source| _ = lost.remove(&source.node));
        let copies = lost.into_iter().map(|(origin, best)| async move {
            let Some((CopyLabel { complete_ms, site, .. }, holder)) = best else { return (origin, None) };
            let answer = self.ask(control, holder, request(origin, Some(origin.get()))).await;
            (
                origin,
                answer.map(|answer| {
                    (
                        Source { node: origin, site, found: answer.found },
                        complete_ms.map_or(Remains::Part, Remains::CompleteUntil),
                    )
                }),
            )
        });
        for (origin, copy) in join_all(copies).await {
            missing.push(gaps::lost_node(
                origin,
                sites.contains_key(&origin),
                copy.as_ref().map_or(Remains::Nothing, |(_, remains)| *remains),
            ));
            sources.extend(copy.map(|(source, _)| source));
        }

        missing.extend(sources.iter().filter(|source| source.found.is_cut).map(cut_search));
        missing.extend(control.is_edge().then(|| {
            gap("other-nodes", this, "an edge has only its own entries: ask a full node".to_owned())
        }));
        missing.extend(gaps::of_edges(&self.fleet.edges(&nodes)));
        missing.extend(gaps::oldest_kept(
            &sources.iter().flat_map(|source| source.found.starts.clone()).collect::<Vec<_>>(),
        ));
        Ok((sources, missing))
    }
}

fn cut_search(Source { node, .. }: &Source) -> Gap {
    let text = format!("the search ended before the older entries of node {node}: choose a shorter time");
    gap("search-cut", *node, text)
}

/// Also works without a quorum.
#[boxed]
pub async fn list(control: &Control, actor: &Actor, query: TrailQuery, trail: Trail) -> Result<AuditTrail> {
    let scope = ReportScope::of(control, actor, Action::ReadAudit)?;
    if query.last.is_some_and(|last| !(1..=MAX_LAST).contains(&last) || query.next.is_some()) {
        return Err(Error::Invalid(format!(
            "last: use 1 to {MAX_LAST}, and leave it out together with `next`"
        )));
    }
    let cursor = parse_cursor(query.next.as_deref().unwrap_or_default());
    let mut cursor =
        cursor.ok_or_else(|| Error::invalid("next: use the value of `next` in an earlier answer"))?;
    let search = |node, is_copy: bool| match query.last {
        _ if query.lost_nodes && !is_copy => Search::Nothing,
        Some(count) => Search::Newest(query.clone(), count),
        None => Search::After(query.clone(), cursor.get(&node).copied()),
    };
    let (sources, missing) = trail.search_all(control, audit_scope(&scope).as_ref(), &search).await?;
    cursor.extend(sources.iter().map(|source| (source.node, source.found.ends)));
    let more = sources.iter().any(|source| source.found.more);
    let mut entries = visible(&scope, actor, merge(sources), query.text.as_deref());
    entries.truncate(query.last.unwrap_or(usize::MAX));
    Ok(AuditTrail { entries, missing, next: cursor_text(&cursor), more, teams: scope.teams() })
}

/// Lists who pulled an image or one of its platforms.
#[boxed]
pub async fn pulls(control: &Control, actor: &Actor, query: PullsQuery, trail: Trail) -> Result<ImagePulls> {
    let scope = ReportScope::of(control, actor, Action::ReadAudit)?;
    let (name, reference) = parse_image_reference(&query.image)?;
    let repository = control.repository(query.registry.as_deref(), name)?;
    if !scope.filter(actor, Ecr::DescribeRepositories)(&repository) {
        actor.require_on_cluster(Action::ReadAudit)?;
    }
    let digest = match reference {
        Reference::Digest(digest) => digest,
        Reference::Tag(tag) => {
            state::tag::tag(&control.read().await?, &repository, &tag)?
                .ok_or(Error::NotFound("there is no such tag: name a deleted image by its digest"))?
                .digest
        }
    };
    let parts = parts(&control.metadata.read_local()?, &repository, &digest)?;
    let digests = parts.iter().flatten().chain([&digest]).map(ToString::to_string).collect();
    let search = Search::Pulls { resource: pulled_resource(&repository), digests, since_ms: query.since_ms };
    let (mut pullers, mut missing) = find_pullers(control, &trail, search).await?;
    if let ReportScope::Teams(..) = scope {
        let mut by_site = Pullers::default();
        by_site.extend(pullers.into_iter().map(|puller| Puller { address: String::new(), ..puller }));
        pullers = by_site.into_vec();
    }
    let text = "the repository does not have this manifest: if it was an index, ask for its platforms too"
        .to_owned();
    missing.extend(parts.is_none().then(|| Gap { kind: "search-cut".to_owned(), text, ..Gap::default() }));
    Ok(ImagePulls { digest: digest.to_string(), pullers, missing })
}

/// Runs a [`Search::Pulls`] at all full nodes. The caller may read the audit trail.
pub(crate) async fn find_pullers(
    control: &Control,
    trail: &Trail,
    search: Search,
) -> Result<(Vec<Puller>, Vec<Gap>)> {
    let ((sources, missing), mut pullers) =
        (trail.search_all(control, None, &|_, _| search.clone()).await?, Pullers::default());
    for Source { node, site, found } in sources {
        let site = if site.is_empty() { format!("node {node}") } else { site };
        pullers.extend(found.pullers.into_iter().map(|puller| {
            if puller.site.is_empty() { Puller { site: site.clone(), ..puller } } else { puller }
        }));
    }
    Ok((pullers.into_vec(), missing))
}

/// Returns the platforms of an image; of one in the trash, also its attachments. `None`: it is unknown.
fn parts(reader: &StateReader, repository: &RepositoryId, digest: &Digest) -> Result<Option<Vec<Digest>>> {
    let stored = whole(reader, repository, digest, Extent::Parts)?.map_err(Error::invalid)?;
    if !stored.manifests.is_empty() {
        return Ok(Some(stored.digests().chain(stored.missing.iter().copied()).collect()));
    }
    let trashed = trashed_whole(reader, repository, digest)?.map_err(Error::invalid)?;
    Ok((!trashed.is_empty()).then_some(trashed))
}

/// Sorts by arrival, the newest first. Drops the entries that an edge has sent again because a reply was lost.
fn merge(sources: Vec<Source>) -> Vec<AuditEntry> {
    let (mut entries, mut seen) = (Vec::new(), BTreeSet::new());
    for Source { node, site, found } in sources {
        for mut entry in found.entries {
            let own = || EntryOrigin {
                node: node.to_string(),
                site: site.clone(),
                arrived_ms: entry.time_ms,
                position: None,
            };
            let origin = entry.origin.get_or_insert_with(own);
            if origin.position.is_none()
                || seen.insert((origin.node.clone(), origin.position.clone(), entry.request_id.clone()))
            {
                entries.push(entry);
            }
        }
    }
    entries.sort_by_key(|entry| Reverse(entry.origin.as_ref().map(|origin| origin.arrived_ms)));
    entries
}

fn cursor_text(cursor: &Cursor) -> String {
    let parts = cursor
        .iter()
        .map(|(node, [first, second])| format!("{node}-{}.{}-{}.{}", first.0, first.1, second.0, second.1));
    parts.collect::<Vec<_>>().join("_")
}

fn parse_cursor(text: &str) -> Option<Cursor> {
    let part = |part: &str| {
        let (node, positions) = part.split_once('-')?;
        let (first, second) = positions.split_once('-')?;
        Some((node.parse().ok()?, [parse_position(first)?, parse_position(second)?]))
    };
    text.split_terminator('_').map(part).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_entry_of_an_edge_comes_first_and_once() {
        let own = |time_ms| AuditEntry { time_ms, ..AuditEntry::default() };
        let late = |arrived_ms| AuditEntry {
            origin: Some(EntryOrigin {
                arrived_ms,
                position: Some("1.5.90".to_owned()),
                ..EntryOrigin::default()
            }),
            ..own(1)
        };
        let source = |node, entries| Source {
            node: NodeId::new(node).expect("an id"),
            site: String::new(),
            found: Found { entries, ..Found::default() },
        };
        let merged = merge(vec![source(1, vec![own(7), own(3), late(8)]), source(2, vec![own(5), late(9)])]);
        assert_eq!(merged.iter().map(|entry| entry.time_ms).collect::<Vec<_>>(), [1, 7, 5, 3]);
    }
}
