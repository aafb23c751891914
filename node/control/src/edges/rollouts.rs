//! Tells how far an image has reached the nodes that prefetch it.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use auth::actor::Actor;
use cluster::StateReader;
use cluster_core::access::Action;
use cluster_core::key::RepositoryId;
use cluster_core::plan::prefetch::applies_to;
use cluster_core::plan::rollout::{Progress, count_sites, fingerprint};
use cluster_core::record::{NodeKind, NodeRecord};
use cluster_core::state;
use cluster_core::state::image::{Extent, whole};
use futures::future::try_join_all;
use macros::boxed;
use proto::admin::rollout::{Rollout, RolloutQuery, Rollouts};
use proto::ecr::OperationName;
use proto::identity::NodeId;
use proto::name::Reference;
use store::is_complete;
use store::prefetch::{PrefetchRule, SelectedImage, rules, selected_images};
use store::recall::recall_of_image;
use store::tagged_images::TaggedImage;
use upstream::upstream_of;

use super::list::require_full_node;
use super::reports::Fleet;
use crate::images::list::{GATE_TIMEOUT, is_refused};
use crate::names::{named_tag, parse_image_reference};
use crate::{Control, Error, Result};

const MAX_LISTED: usize = 20;

/// The permission to pull the image gives the counts.
#[boxed]
pub async fn show(control: &Control, actor: &Actor, query: RolloutQuery, fleet: Fleet) -> Result<Rollout> {
    let (name, reference) = parse_image_reference(&query.image)?;
    let repository = control.repository(query.registry.as_deref(), name)?;
    let may_see_names = actor.may_on_cluster(Action::ReadMetrics)?;
    if !may_see_names {
        actor.require_on_image(OperationName::BatchGetImage, &repository, named_tag(&reference))?;
    }
    require_full_node(control)?;
    let (survey, image) = {
        let reader = control.read().await?;
        (Survey::new(control, fleet, &reader)?, find_image(&reader, &repository, &reference)?)
    };
    let Some(image) = image else {
        let fetches = |rule: &PrefetchRule| {
            rule.images.repository().is_some()
                && (rule.images.reference().as_ref() == Some(&reference)
                    || named_tag(&reference).iter().any(|tag| rule.images.matches_tag(tag)))
        };
        let is_coming =
            upstream_of(&control.store, &repository)?.is_some() && survey.rules_of(&repository).any(fetches);
        let registry = repository.registry.to_string();
        return is_coming
            .then(|| Rollout {
                registry,
                image: query.image.clone(),
                awaits_cache: true,
                ..Rollout::default()
            })
            .ok_or(Error::NoImage);
    };
    if let Some(recalled) = recall_of_image(&control.store, &repository, &image.image.digest)? {
        return Err(Error::Conflict(format!("no node prefetches the image, because it is {recalled}")));
    }
    let mut rollout = survey.rollout(&image, query.image.clone(), query.connected_only).await?;
    let refusal = is_refused(control, &repository, &image.image.digest);
    rollout.refused_by_gate = tokio::time::timeout(GATE_TIMEOUT, refusal).await.ok().flatten();
    if !may_see_names {
        rollout.unfinished.clear();
    }
    Ok(rollout)
}

/// Lists the newest images of all rules.
#[boxed]
pub async fn list(control: &Control, actor: &Actor, fleet: Fleet) -> Result<Rollouts> {
    actor.require_on_cluster(Action::ReadMetrics)?;
    require_full_node(control)?;
    let reader = control.read().await?;
    let (survey, mut newest) = (Survey::new(control, fleet, &reader)?, BTreeMap::new());
    for rule in &survey.rules {
        for selected in
            tokio::task::block_in_place(|| selected_images(&reader, control.store.recalls(), &rule.images))?
        {
            let TaggedImage { repository, digest, tags } = &selected.image;
            let name = match tags.iter().find(|tag| rule.images.matches_own_tag(tag)) {
                Some(tag) => format!("{}:{tag}", repository.name),
                None if rule.images.reference().is_some() => format!("{}@{digest}", repository.name),
                // A signature belongs to the rollout of its image.
                None => continue,
            };
            newest.insert((Reverse(selected.pushed_ms), repository.clone(), *digest), (selected, name));
        }
    }
    drop(reader);
    let rollouts =
        newest.values().take(MAX_LISTED).map(|(image, name)| survey.rollout(image, name.clone(), false));
    Ok(Rollouts { rollouts: try_join_all(rollouts).await? })
}

fn find_image(
    reader: &StateReader,
    repository: &RepositoryId,
    reference: &Reference,
) -> Result<Option<SelectedImage>> {
    let digest = match reference {
        Reference::Digest(digest) => Some(*digest),
        Reference::Tag(tag) => state::tag::tag(reader, repository, tag)?.map(|record| record.digest),
    };
    let Some(digest) = digest else { return Ok(None) };
    let tags = state::tag::tags_of_manifest(reader, repository, &digest)?.into_iter().collect();
    Ok(SelectedImage::read(reader, TaggedImage { repository: repository.clone(), digest, tags })?)
}

/// The active rules and the nodes, at one moment.
struct Survey<'a> {
    control: &'a Control,
    fleet: Fleet,
    rules: Vec<PrefetchRule>,
    nodes: Vec<(NodeId, NodeRecord)>,
    now_ms: u64,
}

impl<'a> Survey<'a> {
    fn new(control: &'a Control, fleet: Fleet, reader: &StateReader) -> Result<Self> {
        let (mut rules, now_ms) = (rules(reader)?, control.store.clock().now_ms());
        rules.retain(|rule| rule.prefetch.is_active(now_ms));
        Ok(Self { control, fleet, rules, nodes: state::node::nodes(reader)?, now_ms })
    }

    fn rules_of(&self, repository: &RepositoryId) -> impl Iterator<Item = &PrefetchRule> {
        self.rules.iter().filter(|rule| {
            *rule.images.registry() == repository.registry && rule.images.matches_repository(&repository.name)
        })
    }

    async fn rollout(
        &self,
        selected: &SelectedImage,
        image: String,
        connected_only: bool,
    ) -> Result<Rollout> {
        let TaggedImage { repository, digest, tags } = &selected.image;
        let rules: Vec<_> =
            self.rules_of(repository).filter(|rule| rule.images.matches(digest, tags.iter())).collect();
        if rules.is_empty() {
            return Err(Error::NotFound("no prefetch rule selects this image: see `shoal prefetch set`"));
        }
        let (registry, awaits_cache) = (repository.registry.to_string(), self.awaits_cache(selected)?);
        let mut rollout =
            Rollout { registry, image, digest: Some(digest.to_string()), awaits_cache, ..Rollout::default() };
        let (fingerprint, mut nodes) = (fingerprint(selected.blobs.keys()), Vec::new());
        for (node, record) in &self.nodes {
            if !rules.iter().any(|rule| applies_to(&rule.images, &rule.prefetch, *node, record)) {
                continue;
            }
            let table = self.fleet.table();
            let state = (record.kind == NodeKind::Edge).then(|| table.state(*node, record, self.now_ms));
            if !record.may_access(repository) {
                rollout.limited_edges += 1;
            } else if connected_only && table.is_disconnected(*node) {
                rollout.disconnected_edges += 1;
            } else {
                let report = table.row(*node).map(|row| &row.report);
                nodes.push((
                    *node,
                    record,
                    state
                        .and_then(|state| Progress::reported(state, report, fingerprint, selected.pushed_ms)),
                ));
            }
        }
        let unknown: Vec<NodeId> =
            nodes.iter().filter(|(.., progress)| progress.is_none()).map(|(node, ..)| *node).collect();
        let copies: Vec<_> = selected.blobs.values().copied().collect();
        let held = self.control.node.holdings.held_bytes(&unknown, &copies).await;
        let missing = |node| {
            Some(
                copies.iter().zip(held.get(&node)?).map(|(copy, held)| copy.size.saturating_sub(*held)).sum(),
            )
        };
        let nodes = nodes.into_iter().map(|(node, record, progress)| {
            (
                node,
                (record.region.as_str(), record.zone.as_str()),
                progress.unwrap_or_else(|| Progress::asked(missing(node))),
            )
        });
        count_sites(&mut rollout, nodes);
        Ok(rollout)
    }

    /// Whether a cache lacks platforms or layers of the image, or has got some since `selected` was read.
    fn awaits_cache(&self, selected: &SelectedImage) -> Result<bool> {
        let (store, TaggedImage { repository, digest, .. }) = (&self.control.store, &selected.image);
        if upstream_of(store, repository)?.is_none() {
            return Ok(false);
        }
        let read = |extent| -> Result<_> {
            Ok(whole(&store.metadata().read_local()?, repository, digest, extent)?.unwrap_or_default())
        };
        let parts = read(Extent::Parts)?;
        for part in parts.digests() {
            if !is_complete(store, repository, &part)? {
                return Ok(true);
            }
        }
        Ok(!parts.missing.is_empty() || read(Extent::Copy)?.blobs.len() > selected.blobs.len())
    }
}
