//! Inputs that many operations have: pages, and the names of repositories, images and nodes.

use auth::actor::Actor;
use cluster::StateReader;
use cluster_core::command::image::{ImageIdentifier, ImageRefusal};
use cluster_core::key::RepositoryId;
use cluster_core::record::{NodeKind, RepositoryRecord};
use cluster_core::state;
use proto::admin;
use proto::digest::Digest;
use proto::ecr::OperationName as Ecr;
use proto::identity::{NodeId, NodeName};
use proto::name::{Reference, Tag};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::{Control, Error, Result};

const DEFAULT_PAGE_SIZE: usize = 100;
/// Maximum number of entries on a page of the admin API.
const MAX_PAGE_SIZE: usize = 1000;

pub(crate) const NO_NODE: Error = Error::NotFound("there is no such node");

pub(crate) fn kind_document(kind: NodeKind) -> admin::NodeKind {
    match kind {
        NodeKind::Full => admin::NodeKind::Full,
        NodeKind::Edge => admin::NodeKind::Edge,
    }
}

/// Minimum length of an abbreviated node id, so that a typing error does not name another node.
const MIN_PREFIX: usize = 4;

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PageQuery {
    /// Last item of the page before.
    pub after: Option<String>,
}

pub(crate) fn page_size(limit: Option<usize>) -> Result<usize> {
    match limit {
        None => Ok(DEFAULT_PAGE_SIZE),
        Some(limit) if (1..=MAX_PAGE_SIZE).contains(&limit) => Ok(limit),
        Some(limit) => Err(Error::Invalid(format!("limit is {limit}: use 1 to {MAX_PAGE_SIZE}"))),
    }
}

pub(crate) fn tag_names(tags: &[Tag]) -> Vec<String> {
    tags.iter().map(ToString::to_string).collect()
}

/// Returns the name of a node, or else its id.
pub(crate) fn node_label(node: NodeId, record: &cluster_core::record::NodeRecord) -> String {
    record.name.as_ref().map_or_else(|| node.to_string(), ToString::to_string)
}

/// The reverse of [`parse_image_name`].
pub(crate) fn image_name(repository: &RepositoryId, reference: &Reference) -> String {
    let separator = if matches!(reference, Reference::Tag(_)) { ':' } else { '@' };
    format!("{}{separator}{reference}", repository.name)
}

/// Splits an image name into the repository and the tag or digest. If it has both, the digest is used.
pub(crate) fn parse_image_name(text: &str) -> Result<(&str, Option<Reference>)> {
    refuse_host(text)?;
    let (name, reference) = match text.split_once('@').or_else(|| text.split_once(':')) {
        Some((name, reference)) => {
            let name = name.split(':').next().unwrap_or_default();
            (name, Some(reference.parse().map_err(Error::invalid)?))
        }
        None => (text, None),
    };
    Ok((name, reference))
}

/// Like [`parse_image_name`], for requests that need a tag or a digest.
pub(crate) fn parse_image_reference(text: &str) -> Result<(&str, Reference)> {
    let (name, reference) = parse_image_name(text)?;
    Ok((name, reference.ok_or_else(|| Error::invalid("which image? Add :TAG or @DIGEST"))?))
}

pub(crate) struct AuthorizedImage {
    pub(crate) repository: RepositoryId,
    pub(crate) digest: Digest,
}

/// Returns the named image. Checks first whether the caller may run the ECR action `action` on its repository, so that
/// others cannot find out whether the image exists.
pub(crate) async fn find_image(
    control: &Control,
    actor: &Actor,
    action: Ecr,
    registry: Option<&str>,
    name: &str,
) -> Result<AuthorizedImage> {
    let (name, reference) = parse_image_reference(name)?;
    let repository = control.repository(registry, name)?;
    actor.require_on_image(action, &repository, named_tag(&reference))?;
    let digest = match reference {
        Reference::Digest(digest) => digest,
        Reference::Tag(tag) => {
            let record = state::tag::tag(&control.read().await?, &repository, &tag)?;
            record.ok_or(Error::NoImage)?.digest
        }
    };
    Ok(AuthorizedImage { repository, digest })
}

/// Returns the tag of `reference`, if it is one.
pub(crate) fn named_tag(reference: &Reference) -> &[Tag] {
    match reference {
        Reference::Tag(tag) => std::slice::from_ref(tag),
        Reference::Digest(_) => &[],
    }
}

/// Refuses names as docker writes them, with the host and port of the registry.
pub(crate) fn refuse_host(name: &str) -> Result<()> {
    if name.split_once(':').is_some_and(|(_, rest)| rest.contains('/')) {
        let text = "leave out the host of the registry: write team/app, not 127.0.0.1:5000/team/app";
        return Err(Error::invalid(text));
    }
    Ok(())
}

/// Returns the node with this id, or the only one with this name or with an id that begins with `text`.
pub(crate) fn find_node(reader: &StateReader, text: &str) -> Result<NodeId> {
    let nodes = state::node::nodes(reader)?;
    find_among(nodes.into_iter().map(|(node, record)| (node, record.name)), text)
}

fn find_among(nodes: impl Iterator<Item = (NodeId, Option<NodeName>)>, text: &str) -> Result<NodeId> {
    // A node that has just joined may be missing in this node's state, so a whole id is accepted without a match.
    let exact = text.parse::<NodeId>().map_err(|_| NO_NODE);
    let is_match = |(node, name): &(NodeId, Option<NodeName>)| {
        name.as_ref().is_some_and(|name| name.as_str() == text)
            || (text.len() >= MIN_PREFIX && node.to_string().starts_with(text))
    };
    let matching: Vec<NodeId> = nodes.filter(is_match).map(|(node, _)| node).collect();
    match matching[..] {
        [] => exact,
        [node] => Ok(node),
        [first, second, ..] if matching.iter().all(|node| node.to_string() != text) => Err(Error::Invalid(
            format!("{text} fits several nodes, such as {first} and {second}: give the whole id"),
        )),
        _ => exact,
    }
}

/// Returns the current state, and the record of a repository that must exist in it.
pub(crate) async fn read_repository(
    control: &Control,
    repository: &RepositoryId,
) -> Result<(StateReader, RepositoryRecord)> {
    let reader = control.metadata.read().await?;
    let record = state::repository::repository(&reader, repository)?.ok_or(Error::NoRepository)?;
    Ok((reader, record))
}

/// Returns the tag by which `image` is named, if any.
pub(crate) fn identifying_tag(image: &ImageIdentifier) -> &[Tag] {
    match image {
        ImageIdentifier::Tag(tag) | ImageIdentifier::DigestAndTag(_, tag) => std::slice::from_ref(tag),
        ImageIdentifier::Digest(_) => &[],
    }
}

/// Returns the digest of a stored image, also of an archived one.
pub(crate) fn resolve(
    reader: &StateReader,
    repository: &RepositoryId,
    image: &ImageIdentifier,
) -> Result<Result<Digest, ImageRefusal>> {
    let digest = match image {
        ImageIdentifier::Digest(digest) => *digest,
        ImageIdentifier::Tag(tag) | ImageIdentifier::DigestAndTag(_, tag) => {
            let Some(record) = state::tag::tag(reader, repository, tag)? else {
                return Ok(Err(ImageRefusal::NotFound));
            };
            record.digest
        }
    };
    if matches!(image, ImageIdentifier::DigestAndTag(named, _) if *named != digest) {
        return Ok(Err(ImageRefusal::TagDoesNotMatchDigest));
    }
    Ok(state::manifest::manifest(reader, repository, &digest)?.map(|_| digest).ok_or(ImageRefusal::NotFound))
}

/// Returns the current state, and the digest of an image that must exist in it. Checks the permission first.
pub(crate) async fn read_image(
    control: &Control,
    actor: &Actor,
    action: Ecr,
    repository: &RepositoryId,
    image: &ImageIdentifier,
) -> Result<(StateReader, Digest)> {
    actor.require_on_image(action, repository, identifying_tag(image))?;
    let (reader, _) = read_repository(control, repository).await?;
    let digest = resolve(&reader, repository, image)?.map_err(|_| Error::NoImage)?;
    Ok((reader, digest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_found_by_the_beginning_of_its_id() {
        let nodes =
            [0xab12_0001, 0xab12_0002, 0xcd34, 0xcd34_5678].map(|id| NodeId::new(id).expect("a node"));
        let found = |text| find_among(nodes.into_iter().map(|node| (node, None)), text).ok();
        assert_eq!(found("ab120002"), Some(nodes[1]));
        assert_eq!(found("cd345"), Some(nodes[3]));
        assert_eq!(found("cd34"), Some(nodes[2]), "the whole id of a node is no abbreviation");
        assert_eq!(found("ab12"), None, "two nodes begin like this");
        assert_eq!(found("ffff"), NodeId::new(0xffff), "it may have just joined");
        assert_eq!(found("zzzz"), None);
        let refusal = find_among(nodes.into_iter().map(|node| (node, None)), "ab12");
        assert!(matches!(&refusal, Err(Error::Invalid(text)) if text.contains("ab120001 and ab120002")));
    }

    #[test]
    fn a_node_is_found_by_a_name_that_fits_no_other_node() {
        let nodes = [(1, "shoal-0"), (2, "twin"), (3, "twin"), (4, "cafe"), (0xcafe_0001, "shoal-4")];
        let nodes = nodes.map(|(id, name)| (NodeId::new(id).expect("a node"), name.parse().ok()));
        let found = |text| find_among(nodes.iter().cloned(), text).ok();
        assert_eq!(found("shoal-0"), NodeId::new(1));
        assert_eq!([found("twin"), found("cafe"), found("shoal")], [None; 3]);
    }
}
