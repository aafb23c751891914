//! The latest pushes that concern one person: her own, and those to repositories to which she may push.
//!
//! No index has the events of an author, so a limited number of the newest ones is searched.

use std::collections::{BTreeMap, BTreeSet};

use auth::actor::Actor;
use auth::robot::is_by;
use cluster::StateReader;
use cluster_core::key::RepositoryId;
use cluster_core::record::{Change, EventRecord};
use cluster_core::state;
use macros::boxed;
use proto::admin::images::{RecentPush, RecentPushes};
use proto::digest::Digest;
use proto::ecr::OperationName as Ecr;
use proto::identity::RegistryId;
use proto::image_manifests::is_own_tag;
use proto::name::RepositoryName;

use super::info::ImageReader;
use super::list::GATE_TIMEOUT;
use crate::events::payload::to_event_info;
use crate::events::visible_detail;
use crate::{Control, Result, gates};

/// Events that are searched. A push of one platform with one tag has two.
const MAX_EVENTS: usize = 10_000;
const BATCH_SIZE: usize = 250;
/// Repositories for which the caller's permissions are checked, for each of the two lists.
const MAX_REPOSITORIES: usize = 200;

/// Numbers of the pushes to return.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    pub own: usize,
    pub of_others: usize,
}

/// Needs no permission: it leaves out the repositories whose images the caller may not list.
#[boxed]
pub async fn list(
    control: &Control,
    actor: &Actor,
    registry: &RegistryId,
    limits: Limits,
) -> Result<RecentPushes> {
    let mut pushes = tokio::task::block_in_place(|| search(control, actor, registry, limits))?;
    let decide_all = async {
        for push in pushes.own.iter_mut().chain(&mut pushes.of_others) {
            let (Ok(name), Ok(digest)) = (push.event.repository.parse(), push.image.digest.parse()) else {
                continue;
            };
            let repository = RepositoryId { registry: registry.clone(), name };
            if matches!(actor.may(Ecr::DescribeImageScanFindings, &repository), Ok(true)) {
                push.gate = gates::decide(control, &repository, &digest).await.ok().map(|(check, _)| check);
            }
        }
    };
    _ = tokio::time::timeout(GATE_TIMEOUT, decide_all).await;
    Ok(pushes)
}

/// Blocks.
fn search(control: &Control, actor: &Actor, registry: &RegistryId, limits: Limits) -> Result<RecentPushes> {
    let (reader, is_own) = (control.metadata.read_local()?, is_by(actor.caller()));
    let mut own = Selection::new(limits.own, &[Ecr::DescribeImages]);
    let mut of_others = Selection::new(limits.of_others, &[Ecr::PutImage, Ecr::DescribeImages]);
    let (mut before, mut since_ms) = (None, None);
    for _ in 0..MAX_EVENTS / BATCH_SIZE {
        let page = state::event::newest_events_of_registry(&reader, registry, before, BATCH_SIZE)?;
        let last = page.items.last().filter(|_| page.more);
        (before, since_ms) = last.map(|(number, event)| (*number, event.time_ms)).unzip();
        for (number, event) in page.items {
            let selection = if is_own(&event.actor) { &mut own } else { &mut of_others };
            selection.offer((control, actor, &reader), number, event)?;
        }
        if before.is_none() || (own.is_full() && of_others.is_full()) {
            break;
        }
    }
    Ok(RecentPushes { own: own.pushes, of_others: of_others.pushes, since_ms })
}

/// Collects pushes, each image once, from the repositories in which the caller may do all `actions`.
struct Selection {
    limit: usize,
    actions: &'static [Ecr],
    is_allowed: BTreeMap<RepositoryName, bool>,
    seen: BTreeSet<(RepositoryName, Digest)>,
    pushes: Vec<RecentPush>,
}

impl Selection {
    fn new(limit: usize, actions: &'static [Ecr]) -> Self {
        Self { limit, actions, is_allowed: BTreeMap::new(), seen: BTreeSet::new(), pushes: Vec::new() }
    }

    fn is_full(&self) -> bool {
        self.pushes.len() >= self.limit
    }

    fn allows(&mut self, actor: &Actor, repository: &RepositoryId) -> Result<bool> {
        let known = self.is_allowed.get(&repository.name).copied();
        if known.is_some() || self.is_allowed.len() == MAX_REPOSITORIES {
            return Ok(known.unwrap_or_default());
        }
        let mut is_allowed = true;
        for action in self.actions {
            is_allowed = is_allowed && actor.may(*action, repository)?;
        }
        self.is_allowed.insert(repository.name.clone(), is_allowed);
        Ok(is_allowed)
    }

    /// Takes an event that has set a tag, unless the tag has moved on since.
    fn offer(
        &mut self,
        (control, actor, reader): (&Control, &Actor, &StateReader),
        number: u64,
        event: EventRecord,
    ) -> Result<()> {
        let (Change::TagMoved { tag, to: Some(digest), .. }, repository) = (&event.change, &event.repository)
        else {
            return Ok(());
        };
        if self.is_full() || !is_own_tag(tag, digest) || !self.allows(actor, repository)? {
            return Ok(());
        }
        let is_current = state::tag::tag(reader, repository, tag)?.is_some_and(|now| now.digest == *digest);
        if !is_current || !self.seen.insert((repository.name.clone(), *digest)) {
            return Ok(());
        }
        let Some(image) = state::image::image(reader, repository, digest)? else { return Ok(()) };
        let images =
            ImageReader::new(reader, repository, control.store.recalls(), actor.is_of_account(repository))?;
        let image =
            images.info(digest, &image, &state::tag::tags_of_manifest(reader, repository, digest)?)?;
        let detail = visible_detail(actor, repository)?;
        self.pushes.push(RecentPush { event: to_event_info(number, event, detail), image, gate: None });
        Ok(())
    }
}
