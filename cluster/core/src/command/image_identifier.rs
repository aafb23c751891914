//! Name of an image in a request, as in Amazon ECR's API.

use proto::digest::Digest;
use proto::name::Tag;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ImageIdentifier {
    Digest(Digest),
    Tag(Tag),
    /// As `Tag`, but refused if the tag points to another image.
    DigestAndTag(Digest, Tag),
}
