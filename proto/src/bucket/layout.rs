//! Names of the objects below the prefix of a bucket:
//!
//! ```text
//! OWNER                                        id of the only cluster that may write and delete here
//! backups/<time>.backup                        metadata and keys, encrypted (`encrypted_backup`)
//! blobs/<algorithm>/<xx>/<hex>.<generation>    bytes of a blob
//! blobs/…/<hex>.<generation>.pieces            its piece list, in the home of blobs, if it has several leaves
//! SWEEP                                        objects that the last sweep of such a bucket found unused
//! uploads/, PROBE*                             belong to `outgoing::Bucket`
//! ```
//!
//! A blob that is deleted and pushed again has another generation, so a late deletion never hits its new object.
//! Objects with other names are never deleted.

use crate::backup::blob_path;
use crate::digest::Digest;
use crate::upload::UploadId;

pub const OWNER: &str = "OWNER";
pub const SWEEP: &str = "SWEEP";
pub const BACKUPS: &str = "backups/";
pub const BLOBS: &str = "blobs/";
pub const PIECES_SUFFIX: &str = ".pieces";
/// Characters of the object `OWNER` that are used. A cluster id has 32.
const MAX_OWNER_LENGTH: usize = 64;

/// Content of the object `OWNER`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Owner {
    pub cluster_id: String,
    /// Whether the prefix is the home of the cluster's blobs. Scheduled backups must stay out of it, because they delete
    /// without waiting. Earlier releases take the second line for a part of another cluster's id.
    pub is_home: bool,
}

impl Owner {
    pub fn parse(content: &[u8]) -> Self {
        let characters = content.iter().filter(|byte| byte.is_ascii_graphic()).map(|byte| char::from(*byte));
        let text: String = characters.take(MAX_OWNER_LENGTH).collect();
        let of_home = text.strip_suffix("home");
        Self { cluster_id: of_home.unwrap_or(&text).to_owned(), is_home: of_home.is_some() }
    }

    pub fn to_text(&self) -> String {
        format!("{}\n{}", self.cluster_id, if self.is_home { "home\n" } else { "" })
    }
}

/// Digest and generation of a blob.
pub type BlobKey = (Digest, UploadId);

pub fn backup_object(name: &str) -> String {
    format!("{BACKUPS}{name}.backup")
}

/// Returns the name of the backup in an object. `None`: it is another object.
pub fn parse_backup_object(object: &str) -> Option<&str> {
    object.strip_prefix(BACKUPS)?.strip_suffix(".backup").filter(|name| !name.contains('/'))
}

/// Returns the name of the object with a blob.
pub fn blob_object((digest, generation): &BlobKey) -> String {
    format!("{BLOBS}{}.{generation}", blob_path(digest))
}

pub fn pieces_object(key: &BlobKey) -> String {
    blob_object(key) + PIECES_SUFFIX
}

/// Returns the blob in an object. `None`: it is another object.
pub fn parse_blob_object(object: &str) -> Option<BlobKey> {
    let (algorithm, rest) = object.strip_prefix(BLOBS)?.split_once('/')?;
    let (hex, generation) = rest.split_once('/')?.1.split_once('.')?;
    let key = (format!("{algorithm}:{hex}").parse().ok()?, generation.parse().ok()?);
    (blob_object(&key) == object).then_some(key)
}

#[cfg(test)]
mod tests {
    use crate::digest::Algorithm;
    use crate::identity::NodeId;

    use super::*;

    #[test]
    fn only_our_own_names_are_recognized() {
        let key = (Digest::of(Algorithm::Sha512, b"layer"), UploadId::new(NodeId::new(1).expect("an id"), 2));
        let object = blob_object(&key);
        assert_eq!(parse_blob_object(&object), Some(key));
        let elsewhere = format!("{BLOBS}sha512/xx/{}.{}", key.0.hex(), key.1);
        for other in [format!("{object}.copy"), format!("{BLOBS}{object}"), elsewhere, BLOBS.to_owned()] {
            assert_eq!(parse_blob_object(&other), None, "{other}");
        }
        assert_eq!(parse_backup_object(&backup_object("mine")), Some("mine"));
        for other in ["backups/OWNER", "backups/backups/a.backup", "a.backup"] {
            assert_eq!(parse_backup_object(other), None, "{other}");
        }
    }
}
