//! The steps in which a quota refuses a replica. They have their own repository.

use anyhow::{Result, ensure};
use serde_json::json;
use tests::content::unique_number;
use tests::registry::Image;

use crate::model::api::admin::Admin;
use crate::model::api::oci::Oci;
use crate::model::api::transfer::Transfer as _;
use crate::model::api::{ACCOUNT, HOME_REGION, REPLICA_REGION, elements};
use crate::model::step::Node;
use crate::model::world::World;

/// An image that the replication has set aside. No step between the two halves may let it be forgotten.
#[derive(Debug)]
pub(crate) struct SetAside(Image);

impl SetAside {
    pub(crate) fn begin(world: &World, node: Node) -> Result<Self> {
        let refused = Self(Image::new(&format!("team-full/app{}", unique_number())));
        set_quota(world, Some(1))?;
        world.settle()?;
        world.root_at(node).client().push(&refused.0, "v1");
        world.eventually("the refused replica to be a problem", || is_a_problem(world))?;
        Ok(refused)
    }

    pub(crate) fn finish(self, world: &World) -> Result<()> {
        world.eventually("the refused replica to remain a problem", || is_a_problem(world))?;
        set_quota(world, None)?;
        world.settle()?;
        let root = world.root();
        // The next attempt may be minutes away.
        let job = format!("jobs/replication/{ACCOUNT}/{HOME_REGION}/{ACCOUNT}/{REPLICA_REGION}");
        Admin(&root).set(&job, &json!({"action": "run"}))?;
        let replica = Oci::named(&root, self.0.repository.clone()).in_region(REPLICA_REGION);
        world.eventually("the replica that was set aside", || {
            let found = replica.digest("v1");
            ensure!(found.as_ref() == Ok(&self.0.digest), "{found:?}");
            Ok(())
        })
    }
}

fn set_quota(world: &World, limit: Option<u64>) -> Result<()> {
    let path = format!("quotas?registry={ACCOUNT}/{REPLICA_REGION}&repository=team-full/*");
    Admin(&world.root()).set(&path, &json!({"name": "bytes", "limit": limit}))
}

fn is_a_problem(world: &World) -> Result<()> {
    let problems = &Admin(&world.root()).get("status")?["problems"];
    ensure!(elements(problems).any(|problem| problem["kind"] == "incomplete-replication"), "{problems}");
    Ok(())
}
