//! Sorts the images of a bundle by the times of their pushes. An import stores them in this order, and the target's
//! retention goes by it.

use std::collections::HashMap;

use proto::admin::images::{ImageList, ImageListQuery};
use proto::name::{Reference, RepositoryName};

use crate::client::ClientError;
use crate::output::warn;
use crate::registry::Registry;

const PAGE_SIZE: usize = 1000;

/// Returns `references` with the oldest image first, and those of attachments last. If the registry does not tell the
/// times, says so and keeps the order.
pub(super) fn oldest_first(
    registry: &Registry,
    repository: &RepositoryName,
    mut references: Vec<Reference>,
) -> Vec<Reference> {
    if references.len() < 2 {
        return references;
    }
    match ages(registry, repository) {
        Ok(ages) => references
            .sort_by_cached_key(|reference| std::cmp::Reverse(ages.get(&reference.to_string()).copied())),
        Err(_) => warn(&format!(
            "the order of the pushes to {repository} is unknown, since the registry is no Shoal or denies \
             ecr:DescribeImages: retention at the target may take older images for the newest"
        )),
    }
    references
}

/// Returns for each tag and digest how many images are newer.
fn ages(registry: &Registry, repository: &RepositoryName) -> Result<HashMap<String, usize>, ClientError> {
    let mut query = ImageListQuery {
        repository: repository.to_string(),
        limit: Some(PAGE_SIZE),
        ..ImageListQuery::default()
    };
    let (mut ages, mut newer) = (HashMap::new(), 0);
    loop {
        let ImageList { images, next } = registry.image_list(&query)?;
        for image in images {
            ages.extend(image.tags.into_iter().chain([image.digest]).map(|name| (name, newer)));
            newer += 1;
        }
        query.after = next;
        if query.after.is_none() {
            return Ok(ages);
        }
    }
}
