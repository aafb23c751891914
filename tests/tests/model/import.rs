//! The steps that import from the registry outside. A move that lasts has its own repository, because it would change
//! what the other steps expect of missing images.

use anyhow::{Result, ensure};
use serde_json::json;
use tests::content::{sha256, unique_number};

use crate::model::api::admin::Admin;
use crate::model::api::{ACCOUNT, HOME_REGION};
use crate::model::content::Content;
use crate::model::step::Node;
use crate::model::world::{EXPORT, World};

/// A move that has begun. The steps between its two halves must not lose an image, or undo a change that was made here.
#[derive(Debug)]
pub(crate) struct Move {
    name: String,
    /// Tags with the digests that they must have in the end. `None`: the tag must not exist.
    expected: Vec<(&'static str, Option<String>)>,
    /// A platform that no client has pulled.
    platform: String,
}

impl Move {
    /// Starts a move, pulls at `node` at once, and then changes both registries.
    pub(crate) fn begin(world: &World, node: Node) -> Result<Self> {
        let (name, outside) = (format!("moved{}", unique_number()), world.root_outside().client());
        let [index, _, platform] = outside.push_platforms(&name, "multi");
        let images = ["follows", "pushed", "deleted"].map(|tag| outside.push_image(&name, tag));
        let settings =
            json!({"url": world.outside_url(), "credential": EXPORT, "selection": {"repositories": [name]}});
        Admin(&world.root()).set("imports", &json!({"name": name, "settings": settings}))?;
        world.settle()?;
        let client = world.root_at(node).client();
        ensure!(
            digest_at(world, node, &name, "follows") == Some(images[0].digest.clone()),
            "the tag is not served"
        );
        client.assert_pulls(&images[0]);
        let own = client.push_image(&name, "pushed");
        world.run_job(&job(&name))?;
        world
            .root()
            .client()
            .delete(format!("/v2/{name}/manifests/deleted"))
            .send_until_available()
            .assert_status(202);
        let [follows, ..] = ["follows", "pushed", "deleted"].map(|tag| outside.push_image(&name, tag));
        let expected = vec![
            ("multi", Some(index)),
            ("follows", Some(follows.digest)),
            ("pushed", Some(own.digest)),
            ("deleted", None),
        ];
        Ok(Self { name, expected, platform })
    }

    /// Makes a last pass, verifies it and removes the import. Then pulls at `node`.
    pub(crate) fn finish(self, world: &World, node: Node) -> Result<()> {
        let Self { name, expected, platform } = self;
        world.run_job(&job(&name))?;
        let root = world.root();
        let verification = Admin(&root).post("imports/verify", &json!({"name": name}))?;
        ensure!(verification["differences"] == json!([]), "{verification}");
        Admin(&root).delete(&format!("imports?name={name}"))?;
        world.settle()?;
        for (reference, digest) in expected.into_iter().chain([(platform.as_str(), Some(platform.clone()))]) {
            ensure!(
                digest_at(world, node, &name, reference) == digest,
                "{reference} is not {digest:?} after the move"
            );
        }
        Ok(())
    }
}

/// Imports one tag of the case's upstream repository from `url` below a prefix, which no cache may have.
pub(crate) fn once(world: &World, content: &Content, (url, prefix): (&str, &str), tag: &str) -> Result<()> {
    let (root, name) = (world.root(), format!("once{}", unique_number()));
    let selection = json!({"repositories": [content.upstream_repository()], "tags": [tag]});
    let settings = json!({"url": url, "prefix": prefix, "selection": selection});
    Admin(&root).set("imports", &json!({"name": name, "settings": settings}))?;
    world.run_job(&job(&name))?;
    Ok(Admin(&root).delete(&format!("imports?name={name}")).map(drop)?)
}

fn job(name: &str) -> String {
    format!("import/{ACCOUNT}/{HOME_REGION}/{name}")
}

fn digest_at(world: &World, node: Node, name: &str, reference: &str) -> Option<String> {
    let response =
        world.root_at(node).client().get(format!("/v2/{name}/manifests/{reference}")).send_until_available();
    (response.status != 404).then(|| sha256(&response.body))
}
