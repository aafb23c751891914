//! The step that sends an update to the edge. It has its own repository, because the layers of the other steps are too
//! small for deltas.

use anyhow::{Result, ensure};
use tests::blob_files::blob_file;
use tests::content::{sha256, unique_number};
use tests::registry::Image;
use tests::update::Application;

use crate::model::api::admin::Admin;
use crate::model::step::Node;
use crate::model::world::World;

/// An update of which the edge has the base. The steps between its two halves must not keep it from coming as a delta.
#[derive(Debug)]
pub(crate) struct Update(Application, String);

impl Update {
    /// Pushes the first version to `node`, and pulls it at the edge.
    pub(crate) fn begin(world: &World, node: Node) -> Result<Self> {
        let update = Self(Application::new(1), format!("updates/app{}", unique_number()));
        let image = update.push_and_pull(world, node)?;
        world.eventually("the base at the edge", || {
            ensure!(blob_file(&world.edge().data_dir(), &sha256(&image.layer)).is_some(), "not stored");
            Ok(())
        })?;
        Ok(update)
    }

    /// Pushes the next version to `node`, and pulls it at the edge.
    pub(crate) fn finish(mut self, world: &World, node: Node) -> Result<()> {
        let rebuilt = || {
            let savings = &Admin(&world.root_at(Node::Edge)).get("link")?["deltas"]["savings"];
            anyhow::Ok(savings["received"]["layer_bytes"].as_u64().unwrap_or_default())
        };
        let before = rebuilt()?;
        self.0.change();
        let image = self.push_and_pull(world, node)?;
        let (size, bytes) = (image.layer.len() as u64, rebuilt()? - before);
        // If the senders evict the layer meanwhile, the fetch begins again, and its last segment may come twice.
        let most = if world.has_bucket() { 2 * size } else { size };
        ensure!((size..=most).contains(&bytes), "deltas gave {bytes} bytes for an update of {size}");
        Ok(())
    }

    fn push_and_pull(&self, world: &World, node: Node) -> Result<Image> {
        let image = self.0.push(&world.root_at(node).client(), &self.1);
        world.settle()?;
        world.root_at(Node::Edge).client().assert_pulls(&image);
        Ok(image)
    }
}
