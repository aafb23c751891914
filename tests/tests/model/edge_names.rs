//! The step that changes the names for which the edge gets certificates.

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use tests::content::unique_number;

use crate::model::api::admin::Admin;
use crate::model::api::elements;
use crate::model::world::World;

/// Every node shows the new name. The edge's record then has the newest format, through all later steps.
pub(crate) fn reach_every_node(world: &World) -> Result<()> {
    let nodes = Admin(&world.root()).get("nodes")?;
    let edge = elements(&nodes["nodes"]).find(|node| node["kind"] == "edge").context("no edge")?;
    let path = format!("nodes/{}", edge["id"].as_str().context("no id")?);
    let names = json!([format!("edge-{}.example", unique_number())]);
    Admin(&world.root()).set(&format!("{path}/tls-names"), &json!({ "names": names }))?;
    World::nodes().try_for_each(|node| {
        world.eventually(&format!("the edge's names at {node:?}"), || {
            let shown = Admin(&world.root_at(node)).get(&path)?;
            ensure!(shown["tls_names"] == names, "{shown}");
            Ok(())
        })
    })
}
