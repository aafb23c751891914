//! Sorts the images of a bundle by the times of their pushes. An import stores them in this order, because other
//! registries know only the arrival. Another Shoal gets the dates too.

use std::collections::HashMap;

use proto::admin::images::{ImageList, ImageListQuery, sort_by_latest_push};
use proto::copied::{AT_ARRIVAL_MS, Copied};
use proto::digest::Digest;
use proto::name::{Reference, RepositoryName};
use serde_json::Value;

use crate::client::ClientError;
use crate::output::warn;
use crate::registry::Registry;

const PAGE_SIZE: usize = 1000;

/// Annotations in `index.json` with the times of an image's first and last push, in milliseconds since 1970.
pub(super) const DATE_ANNOTATIONS: [&str; 2] = ["io.shoal.first-pushed", "io.shoal.last-pushed"];

pub(super) type Ages = HashMap<Digest, Copied>;

/// Returns `references` with the oldest image first, and those of attachments last. Adds the repository's images to
/// `ages`. If the registry does not tell the times, says so and keeps the order.
pub(super) fn oldest_first(
    registry: &Registry,
    repository: &RepositoryName,
    mut references: Vec<Reference>,
    ages: &mut Ages,
) -> Vec<Reference> {
    match places(registry, repository, ages) {
        Ok(places) => references
            .sort_by_cached_key(|reference| std::cmp::Reverse(places.get(&reference.to_string()).copied())),
        Err(_) if references.len() < 2 => {}
        Err(_) => warn(&format!(
            "the order of the pushes to {repository} is unknown, since the registry is no Shoal or denies \
             ecr:DescribeImages: retention at the target may take older images for the newest"
        )),
    }
    references
}

/// Reads the ages from the `index.json` of a bundle. Those of earlier releases have none.
pub(super) fn ages_in_index(index: &[u8]) -> Ages {
    let index: Value = serde_json::from_slice(index).unwrap_or_default();
    let age = |entry: &Value| {
        let [first_ms, last_ms] =
            DATE_ANNOTATIONS.map(|name| entry["annotations"][name].as_str()?.parse().ok());
        let dates = Copied { first_push_ms: first_ms?, last_push_ms: last_ms.unwrap_or(AT_ARRIVAL_MS) };
        Some((entry["digest"].as_str()?.parse().ok()?, dates))
    };
    index["manifests"].as_array().into_iter().flatten().filter_map(age).collect()
}

/// Returns for each tag and digest how many images are newer.
fn places(
    registry: &Registry,
    repository: &RepositoryName,
    ages: &mut Ages,
) -> Result<HashMap<String, usize>, ClientError> {
    let mut query = ImageListQuery {
        repository: repository.to_string(),
        limit: Some(PAGE_SIZE),
        ..ImageListQuery::default()
    };
    let (mut all, mut places) = (Vec::new(), HashMap::new());
    loop {
        let ImageList { mut images, next } = registry.image_list(&query)?;
        all.append(&mut images);
        query.after = next;
        if query.after.is_none() {
            break;
        }
    }
    sort_by_latest_push(&mut all);
    for (newer, image) in all.into_iter().enumerate() {
        let dates = image.pushes();
        if let Ok(digest) = image.digest.parse() {
            ages.entry(digest).and_modify(|known| *known = known.merge(dates)).or_insert(dates);
        }
        places.extend(image.tags.into_iter().chain([image.digest]).map(|name| (name, newer)));
    }
    Ok(places)
}
