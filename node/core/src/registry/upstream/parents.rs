//! Finds the images to which a layer or manifest belongs.

use std::collections::BTreeSet;

use cluster::StateReader;
use cluster_core::key::RepositoryId;
use cluster_core::state;
use proto::digest::Digest;

use crate::registry::error::Result;

/// Maximum number of nested indexes above an image.
pub(super) const MAX_DEPTH: usize = 3;
/// Maximum number of manifests that are read for one layer or image.
const MAX_PARENTS: usize = 64;

/// Returns `part` and the manifests that contain it, also through indexes.
pub(super) fn manifests_above(
    reader: &StateReader,
    repository: &RepositoryId,
    part: Digest,
) -> Result<BTreeSet<Digest>> {
    let (mut found, mut level) = (BTreeSet::from([part]), vec![part]);
    for _ in 0..=MAX_DEPTH {
        for digest in std::mem::take(&mut level) {
            let parents = state::image::manifests_containing(reader, repository, &digest, MAX_PARENTS)?;
            level.extend(parents.into_iter().filter(|parent| found.insert(*parent)));
        }
    }
    Ok(found)
}
