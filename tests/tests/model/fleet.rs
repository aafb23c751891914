//! What the centre must know about pulls and prefetched images.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use parking_lot::Mutex;

use crate::model::api::admin::Admin;
use crate::model::api::elements;
use crate::model::step::Repo;
use crate::model::world::World;

/// `image` has a digest.
pub(crate) fn trail_has_the_pull(world: &World, image: &str, caller: &str) -> Result<()> {
    world.eventually("the pull to be in the audit trail", || {
        let pulls = Admin(&world.root()).get(&format!("audit/pulls?image={image}"))?;
        ensure!(elements(&pulls["pullers"]).any(|puller| puller["caller"] == caller), "{pulls}");
        Ok(())
    })
}

pub(crate) fn rollout_completes(world: &World, repo: Repo, image: &str) -> Result<()> {
    /// A report can take ten seconds, so a run waits for one of each repository.
    static AWAITED: Mutex<BTreeSet<Repo>> = Mutex::new(BTreeSet::new());
    let field = if AWAITED.lock().insert(repo) { "complete_sites" } else { "sites" };
    world.eventually("the rollout to be complete", || {
        let rollout = Admin(&world.root()).get(&format!("rollouts/show?image={image}"))?;
        ensure!(rollout[field] == 1 && rollout["awaits_cache"] == false, "{rollout}");
        Ok(())
    })
}
