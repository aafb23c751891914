//! The steps that hold a cached tag until its release. They have their own cache, whose upstream counts requests.

use std::time::{Duration, SystemTime};

use anyhow::{Result, ensure};
use serde_json::json;
use tests::content::{sha256, unique_number};
use tests::registry::Image;
use tests::upstream::MockUpstream;

use crate::model::api::admin::Admin;
use crate::model::step::Node;
use crate::model::world::World;

/// Shorter than one step of the clock.
const LENGTH: Duration = Duration::from_secs(24 * 60 * 60);

/// A tag whose upstream had a bad image, and now has the fix. No step between the two halves may let the bad one in.
#[derive(Debug)]
pub(crate) struct CoolDown {
    prefix: String,
    upstream: MockUpstream,
    /// The good image, the bad one and the fix.
    images: [Image; 3],
    release: SystemTime,
}

impl CoolDown {
    pub(crate) fn begin(world: &World, node: Node) -> Result<Self> {
        let (prefix, upstream, root) =
            (format!("held{}", unique_number()), MockUpstream::start(), world.root());
        Admin(&root)
            .set("caches", &json!({"upstream": upstream.url(), "prefix": prefix, "tag_ttl_seconds": 0}))?;
        let images = [(); 3].map(|()| Image::new(&format!("{prefix}/app")));
        let held = Self { prefix, upstream, images, release: world.now() + LENGTH };
        let [good, bad, fix] = &held.images;
        held.upstream.publish("latest", good);
        held.serves(world, node, good)?;
        Admin(&root).set(
            "caches/update",
            &json!({"name": held.prefix, "changes": {"cool_down_seconds": LENGTH.as_secs()}}),
        )?;
        for image in [bad, fix] {
            held.upstream.publish("latest", image);
            held.serves(world, node, good)?;
        }
        // A node that does not get an answer in time serves the tag without asking upstream.
        Admin(&root).set("caches/refresh", &json!({"target": format!("{}:latest", good.repository)}))?;
        Ok(held)
    }

    pub(crate) fn finish(self, world: &World, node: Node) -> Result<()> {
        let ([good, bad, fix], root) = (&self.images, world.root());
        let expected = if world.now() > self.release { fix } else { good };
        self.stores(world, expected)?;
        self.serves(world, node, expected)?;
        root.client()
            .delete(format!("/v2/{}/manifests/{}", good.repository, expected.digest))
            .send_until_available();
        self.serves(world, node, expected)?;
        Admin(&root).set(
            "caches/refresh",
            &json!({"target": format!("{}:latest", good.repository), "skip_cool_down": "test"}),
        )?;
        self.serves(world, node, fix)?;
        ensure!(self.upstream.count("GET", &bad.digest) == 0, "the bad image was fetched");
        Ok(Admin(&root).delete(&format!("caches?prefix={}", self.prefix)).map(drop)?)
    }

    fn serves(&self, world: &World, node: Node, image: &Image) -> Result<()> {
        world.settle()?;
        let client = world.root_at(node).client();
        let response =
            client.get(format!("/v2/{}/manifests/latest", image.repository)).send_until_available();
        let position = |digest: &str| self.images.iter().position(|one| one.digest == digest);
        let (got, expected) = (position(&sha256(&response.body)), position(&image.digest));
        ensure!(got == expected, "the tag has image {got:?}, not {expected:?}: {response:?}");
        client.assert_pulls(image);
        self.stores(world, image)
    }

    fn stores(&self, world: &World, image: &Image) -> Result<()> {
        world.eventually("the held tag to be stored", || {
            let stored =
                Admin(&world.root()).get(&format!("images/show?image={}/app:latest", self.prefix))?;
            ensure!(stored["digest"] == image.digest, "{stored}");
            Ok(())
        })
    }
}
