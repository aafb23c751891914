//! Finds repositories by a part of their name, and images by a tag or a digest, until a deadline. Results and positions
//! name only what the caller may see.

use std::ops::ControlFlow;
use std::time::Instant;

use auth::actor::Actor;
use cluster::StateReader;
use cluster_core::key::RepositoryId;
use cluster_core::state::repository::NameSearch;
use cluster_core::state::{self, image};
use gates::scan::{index_tags, platform_in_index};
use proto::ecr::OperationName as Ecr;
use proto::identity::RegistryId;
use proto::name::{Reference, RepositoryName};
use proto::role::Role;

use crate::names::tag_names;
use crate::{Control, Result};
pub use image::{ImageSearch, ReferencePattern};

/// Names read between two looks at the clock.
const NAMES_PER_CLOCK_READ: u32 = 256;
/// Maximum number of tags that are shown for an image.
const MAX_TAGS: usize = 8;

#[derive(Clone, Copy, Debug)]
pub struct SearchLimits {
    pub results: usize,
    pub deadline: Instant,
}

#[derive(Clone, Debug)]
pub struct Matches<T> {
    pub items: Vec<T>,
    /// False if a limit ended the search, so that there may be more.
    pub is_complete: bool,
}

#[derive(Clone, Debug)]
pub struct FoundImage {
    pub repository: RepositoryName,
    /// The tag or digest that matched.
    pub reference: Reference,
    /// Its tags, and those of the indexes that contain it.
    pub tags: Vec<String>,
    /// Platform that an index states for it.
    pub platform: Option<String>,
    pub pushed_ms: u64,
}

/// Whether the repository, or with `reference` the image, exists and the caller may see it.
pub fn exists(
    control: &Control,
    actor: &Actor,
    repository: &RepositoryId,
    reference: Option<&Reference>,
) -> Result<bool> {
    let reader = control.metadata.read_local()?;
    let exists = match reference {
        None => state::repository::repository(&reader, repository)?.is_some(),
        Some(Reference::Tag(tag)) => state::tag::tag(&reader, repository, tag)?.is_some(),
        Some(Reference::Digest(digest)) => state::manifest::manifest(&reader, repository, digest)?.is_some(),
    };
    // The page of an image needs only the permission to pull it.
    let may_pull = || actor.may(Ecr::BatchGetImage, repository);
    Ok(exists && (actor.may(Ecr::DescribeImages, repository)? || (reference.is_some() && may_pull()?)))
}

/// Returns the first repositories whose names contain `text`. One with just this name comes first. Blocks.
pub fn repositories(
    control: &Control,
    actor: &Actor,
    registry: &RegistryId,
    text: &str,
    limits: SearchLimits,
) -> Result<Matches<RepositoryName>> {
    let reader = control.metadata.read_local()?;
    let id = |name: &RepositoryName| RepositoryId { registry: registry.clone(), name: name.clone() };
    let may_list_all = actor.may(Ecr::DescribeRepositories, registry)?;
    let is_visible = |name: &RepositoryName| -> Result<bool> {
        Ok(may_list_all || actor.may(Ecr::DescribeRepositories, &id(name))?)
    };
    let mut items = Vec::new();
    if let Ok(name) = text.parse::<RepositoryName>()
        && state::repository::repository(&reader, &id(&name))?.is_some()
        && is_visible(&name)?
    {
        items.push(name);
    }
    let (names_read, mut after) = (std::cell::Cell::new(0_u32), None);
    let is_late = || names_read.get() >= NAMES_PER_CLOCK_READ && Instant::now() > limits.deadline;
    let should_stop = || {
        names_read.update(|count| count.saturating_add(1));
        names_read.get().is_multiple_of(NAMES_PER_CLOCK_READ) && is_late()
    };
    loop {
        let search =
            NameSearch { prefix: "", substring: text, after: after.as_deref(), limit: limits.results };
        let (names, next) = state::repository::search(&reader, registry, search, should_stop)?;
        for name in names {
            if name.as_str() != text && is_visible(&name)? {
                items.push(name);
            }
        }
        if next.is_none() || items.len() > limits.results || is_late() {
            let is_complete = next.is_none() && items.len() <= limits.results;
            items.truncate(limits.results);
            return Ok(Matches { items, is_complete });
        }
        after = next;
    }
}

/// Returns the first images with a matching tag or digest. Blocks.
pub fn images(
    control: &Control,
    actor: &Actor,
    registry: &RegistryId,
    search: ImageSearch<'_>,
    limits: SearchLimits,
) -> Result<Matches<FoundImage>> {
    let reader = control.metadata.read_local()?;
    let (mut items, mut failure) = (Vec::new(), None);
    let mut hidden: Option<RepositoryId> = None;
    let mut add = |repository: RepositoryId, reference| -> Result<ControlFlow<()>> {
        if hidden.as_ref() == Some(&repository) || !actor.may(Ecr::DescribeImages, &repository)? {
            hidden = Some(repository);
        } else if let Some(image) = found_image(&reader, repository, reference)? {
            if items.len() == limits.results {
                return Ok(ControlFlow::Break(()));
            }
            items.push(image);
        }
        Ok(ControlFlow::Continue(()))
    };
    let is_late = || Instant::now() > limits.deadline;
    let flow = image::search(&reader, registry, search, &is_late, &mut |repository, reference| {
        add(repository, reference).unwrap_or_else(|error| {
            failure = Some(error);
            ControlFlow::Break(())
        })
    })?;
    failure.map_or(Ok(Matches { items, is_complete: flow.is_continue() }), Err)
}

/// Returns `None` for the tag of a signature or the like, which has the digest of its image in its name.
fn found_image(
    reader: &StateReader,
    repository: RepositoryId,
    reference: Reference,
) -> Result<Option<FoundImage>> {
    let digest = match &reference {
        Reference::Digest(digest) => Some(*digest),
        Reference::Tag(tag) => state::tag::tag(reader, &repository, tag)?.map(|record| record.digest),
    };
    let Some(digest) = digest else { return Ok(None) };
    let Some(record) = state::manifest::manifest(reader, &repository, &digest)? else { return Ok(None) };
    if matches!(reference, Reference::Tag(_))
        && image::role_of(reader, &repository, &digest, &record)? != Role::Image
    {
        return Ok(None);
    }
    let mut tags = state::tag::tags_of_manifest_after(reader, &repository, &digest, None, MAX_TAGS)?.items;
    tags.extend(index_tags(reader, &repository, &digest)?.into_iter().take(MAX_TAGS));
    let platform = platform_in_index(reader, &repository, &digest)?;
    let (tags, pushed_ms) = (tag_names(&tags), record.pushed_ms);
    Ok(Some(FoundImage { repository: repository.name, reference, tags, platform, pushed_ms }))
}
