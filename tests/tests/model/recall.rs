//! The step that recalls an image of the case, wherever the earlier steps have put it.

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use tests::content::sha256;

use crate::model::api::admin::Admin;
use crate::model::api::ecr::Ecr;
use crate::model::api::elements;
use crate::model::api::oci::Oci;
use crate::model::api::transfer::Transfer as _;
use crate::model::invariants::Invariants;
use crate::model::model::Refusal;
use crate::model::step::{Repo, Tag};
use crate::model::world::World;

/// The report has each repository with the image. Each node refuses it through each API, and refuses no other image,
/// although all share a layer. Returns the recalled digest.
pub(crate) fn stops_only_its_image(
    case: &Invariants<'_>,
    repo: Repo,
    tag: Tag,
    of_layer: bool,
) -> Result<String> {
    let Invariants { world, model, content } = *case;
    case.cache_has_stored_its_tags()?;
    let (root, image) = (world.root(), model.held(repo)[&tag].image);
    let manifest = content.image(image);
    let layer = manifest.single_images()[0].blobs.last().context("no layer")?;
    let target = if of_layer { sha256(layer) } else { manifest.digest.clone() };
    let report = Admin(&root).post("recalls", &json!({"target": target, "reason": "a step of the model"}))?;
    world.settle()?;
    for repo in [Repo::Team, Repo::Prod, Repo::Cache] {
        for held in model.held(repo).into_values() {
            let (digest, is_recalled) = (&content.image(held.image).digest, held.image == image);
            let is_listed = elements(&report["images"])
                .any(|one| one["repository"] == content.repository(repo) && one["digest"] == *digest);
            ensure!(is_listed == is_recalled, "{held:?} of {repo:?}: {report}");
            for node in World::nodes() {
                let session = world.root_at(node);
                for read in [
                    Oci::new(&session, content, repo).manifest(digest),
                    Ecr::new(&session, content, repo).manifest(digest),
                ] {
                    let refusal = read.err().filter(|refusal| *refusal != Refusal::Gate);
                    ensure!(
                        refusal == is_recalled.then_some(Refusal::Recalled),
                        "{held:?} of {repo:?} at {node:?}: {refusal:?}"
                    );
                }
            }
        }
    }
    Ok(target)
}
