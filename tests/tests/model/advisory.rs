//! The step that publishes an advisory about an image.

use anyhow::{Result, ensure};
use serde_json::json;
use tests::content::unique_number;
use tests::feeds::advisory;

use crate::model::api::admin::Admin;
use crate::model::api::elements;
use crate::model::content::{Content, package_of};
use crate::model::step::{Image, Reference, Repo};
use crate::model::world::World;

/// A gate on findings passes the image, until an update brings an unrated advisory about its last platform. Then there
/// is an event, and every node refuses the image. Replaces the repository's gate.
pub(crate) fn reaches_the_gate(world: &World, content: &Content, repo: Repo, image: Image) -> Result<()> {
    let (root, repository) = (world.root(), content.repository(repo));
    let name = content.image_name(repo, Reference::Digest(image));
    let all_nodes_say = |expected: Option<&str>| {
        World::nodes().try_for_each(|node| {
            world.eventually(&format!("the gate at {node:?} to name {expected:?}"), || {
                let check = Admin(&world.root_at(node)).get(&format!("gates/check?image={name}"))?;
                let is_named = |id| elements(&check["reasons"]).any(|reason| reason.to_string().contains(id));
                ensure!(expected.map_or(check["is_allowed"] == true, is_named), "{check}");
                Ok(())
            })
        })
    };
    Admin(&root).set("gates", &json!({"pattern": repository, "gate": {"scan": {"severity": "HIGH"}}}))?;
    all_nodes_say(None)?;

    let affected = content.image(image).single_images().iter().take(2).next_back().expect("an image");
    let id = format!("PYSEC-{}", unique_number());
    let last_event = Admin(&root).get("events?last=1")?["events"][0]["id"].clone();
    world.feeds.publish(&[advisory(&id, "PyPI", &package_of(&affected.blobs[2]))]);
    world.run_job("vulndb")?;
    all_nodes_say(Some(&id))?;
    world.eventually("the event of the finding", || {
        let page = Admin(&root).get(&format!("events?repository={repository}&after={last_event}"))?;
        let is_finding = |event: &serde_json::Value| {
            event["digest"] == affected.digest && event["findings"]["UNDEFINED"] == 1
        };
        ensure!(elements(&page["events"]).any(is_finding), "{page}");
        Ok(())
    })
}
