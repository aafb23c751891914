//! Lists images with their tags, for the jobs that copy or fetch many of them.

use std::collections::BTreeSet;

use cluster::StateReader;
use cluster_core::key::RepositoryId;
use cluster_core::plan::replication::TagSelection;
use cluster_core::record::StorageClass;
use cluster_core::state::image::ListedImage;
use cluster_core::state::{self, StateResult};
use proto::digest::Digest;
use proto::identity::RegistryId;
use proto::name::{RepositoryName, Tag};

const PAGE_SIZE: usize = 1000;

/// Returns those of `tags` that point to the image now.
pub fn tags_pointing_to(
    reader: &StateReader,
    repository: &RepositoryId,
    digest: &Digest,
    tags: &TagSelection,
) -> StateResult<Vec<Tag>, StateReader> {
    let mut own = state::tag::tags_of_manifest(reader, repository, digest)?;
    own.retain(|tag| tags.contains(tag));
    Ok(own)
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaggedImage {
    pub repository: RepositoryId,
    pub digest: Digest,
    pub tags: BTreeSet<Tag>,
}

/// Returns all images that can be pulled from the repositories for which `is_wanted` is true.
pub fn images(
    reader: &StateReader,
    registry: &RegistryId,
    is_wanted: impl Fn(&RepositoryName) -> bool,
) -> StateResult<Vec<TaggedImage>, StateReader> {
    let (mut wanted, mut after) = (Vec::new(), None::<String>);
    loop {
        let page = state::repository::repositories(reader, registry, after.as_deref(), PAGE_SIZE)?;
        for name in page.items.iter().filter(|name| is_wanted(name)) {
            let repository = RepositoryId { registry: registry.clone(), name: name.clone() };
            wanted.append(&mut repository_images(reader, &repository)?);
        }
        if !page.more {
            return Ok(wanted);
        }
        after = page.items.last().map(ToString::to_string);
    }
}

/// Returns the images that can be pulled from a repository, the oldest first.
pub fn repository_images(
    reader: &StateReader,
    repository: &RepositoryId,
) -> StateResult<Vec<TaggedImage>, StateReader> {
    let (mut wanted, mut next) = (Vec::new(), None);
    loop {
        let images = state::image::images(reader, repository, next.as_ref(), PAGE_SIZE)?;
        for ListedImage { digest, image, .. } in images.items {
            if image.state.class == StorageClass::Active {
                let tags = state::tag::tags_of_manifest(reader, repository, &digest)?;
                let (repository, tags) = (repository.clone(), tags.into_iter().collect());
                wanted.push(TaggedImage { repository, digest, tags });
            }
        }
        match images.next {
            None => return Ok(wanted),
            following => next = following,
        }
    }
}
