//! Names of the objects below the prefix of a bucket:
//!
//! ```text
//! OWNER                                        id of the only cluster that may write and delete here
//! backups/<time>.backup                        metadata and keys, encrypted (`proto::encrypted_backup`)
//! blobs/<algorithm>/<xx>/<hex>.<generation>    bytes of a blob
//! uploads/, PROBE                              belong to `outgoing::Bucket`
//! ```
//!
//! A blob that is deleted and pushed again has another generation, so a late deletion never hits its new object.
//! Objects with other names are never deleted.

use proto::backup::blob_path;
use proto::digest::Digest;
use proto::upload::UploadId;

pub(super) const OWNER: &str = "OWNER";
pub(super) const BACKUPS: &str = "backups/";
pub(super) const BLOBS: &str = "blobs/";

/// Digest and generation of a blob.
pub(super) type BlobKey = (Digest, UploadId);

pub(super) fn backup_object(name: &str) -> String {
    format!("{BACKUPS}{name}.backup")
}

/// Returns the name of the backup in an object. `None`: it is another object.
pub(super) fn parse_backup_object(object: &str) -> Option<&str> {
    object.strip_prefix(BACKUPS)?.strip_suffix(".backup").filter(|name| !name.contains('/'))
}

/// Returns the name of the object with a blob.
pub fn blob_object((digest, generation): &BlobKey) -> String {
    format!("{BLOBS}{}.{generation}", blob_path(digest))
}

/// Returns the blob in an object. `None`: it is another object.
pub(super) fn parse_blob_object(object: &str) -> Option<BlobKey> {
    let (algorithm, rest) = object.strip_prefix(BLOBS)?.split_once('/')?;
    let (hex, generation) = rest.split_once('/')?.1.split_once('.')?;
    let key = (format!("{algorithm}:{hex}").parse().ok()?, generation.parse().ok()?);
    (blob_object(&key) == object).then_some(key)
}

#[cfg(test)]
mod tests {
    use proto::digest::Algorithm;
    use proto::identity::NodeId;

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
