//! Layers that several repositories with a prefix such as `team/` need. A quota of that prefix counts each only once.
//!
//! Each prefix stores the bytes by which the sum of its repositories is too large. So a layer that only one repository needs
//! costs no write. The links of an older level are counted in steps, and until then a quota counts more, never less.

use proto::digest::Digest;
use proto::identity::RegistryId;

use crate::key::{self, RepositoryId};
use crate::record::{CountRecord, SizeCountRecord};
use crate::state::blob;
use crate::state::page::{first_keys, has_match};
use crate::state::records::{StateResult, inconsistent, read, write};
use crate::view::{View, ViewMut, key_after};

/// Number of links that one command counts.
const BATCH_SIZE: usize = 2000;

/// `None`: the count has not begun, because the cluster has an older level.
pub(super) fn progress<V: View>(view: &V) -> StateResult<Option<SizeCountRecord>, V> {
    read(view, key::SHARED_COUNT)
}

/// Counts the next links. Returns whether all are counted.
pub(in crate::state) fn count_shared<V: ViewMut>(view: &mut V) -> StateResult<bool, V> {
    let Some(from) = progress(view)?.map_or(Some(key::LINKS.to_vec()), |record| record.next) else {
        return Ok(true);
    };
    let keys = first_keys(view, &from, &key::prefix_end(key::LINKS), BATCH_SIZE)?;
    for key in &keys {
        let (id, digest) =
            key::parse_link(key).ok_or_else(|| inconsistent(key.clone(), "invalid link key"))?;
        if is_needed(view, &id, &digest)? {
            change(view, (&id, &digest), true, Some(key))?;
        }
    }
    let next = keys.last().filter(|_| keys.len() == BATCH_SIZE).map(|last| key_after(last));
    let is_done = next.is_none();
    write(view, key::SHARED_COUNT.to_vec(), &SizeCountRecord { next });
    Ok(is_done)
}

/// Updates the prefixes when images of the repository begin or stop to need a layer.
pub(in crate::state) fn update_shared<V: ViewMut>(
    view: &mut V,
    id: &RepositoryId,
    digest: &Digest,
    is_needed: bool,
) -> StateResult<(), V> {
    match progress(view)? {
        Some(SizeCountRecord { next }) if next.as_ref().is_none_or(|next| key::link(id, digest) < *next) => {
            change(view, (id, digest), is_needed, next.as_ref())
        }
        _ => Ok(()),
    }
}

/// Only links with keys before `end` are counted.
fn change<V: ViewMut>(
    view: &mut V,
    (id, digest): (&RepositoryId, &Digest),
    is_needed: bool,
    end: Option<&Vec<u8>>,
) -> StateResult<(), V> {
    let name = id.name.as_str();
    for prefix in name.match_indices('/').map(|(slash, _)| &name[..=slash]) {
        if !is_needed_by_other(view, (id, digest), prefix, end)? {
            break;
        }
        let size = blob::blob(view, digest)?.map_or(0, |blob| blob.size);
        let before = shared_bytes(view, &id.registry, prefix)?;
        let key = key::shared_bytes(&id.registry, prefix);
        match if is_needed { before.saturating_add(size) } else { before.saturating_sub(size) } {
            0 => view.delete(key),
            count => write(view, key, &CountRecord { count }),
        }
    }
    Ok(())
}

/// Whether another repository whose name begins with `prefix` needs the layer. Usually, the first one that links it does.
pub(super) fn is_needed_by_other<V: View>(
    view: &V,
    (id, digest): (&RepositoryId, &Digest),
    prefix: &str,
    end: Option<&Vec<u8>>,
) -> StateResult<bool, V> {
    let linking = key::linking_repositories(&id.registry, digest);
    has_match(view, &[&linking, prefix.as_bytes()].concat(), |row| {
        let name = std::str::from_utf8(&row.key[linking.len()..]).ok().and_then(|name| name.parse().ok());
        let other = RepositoryId { registry: id.registry.clone(), name: row.check(name)? };
        Ok(other != *id
            && end.is_none_or(|end| key::link(&other, digest) < *end)
            && is_needed(view, &other, digest)?)
    })
}

fn is_needed<V: View>(view: &V, id: &RepositoryId, digest: &Digest) -> StateResult<bool, V> {
    Ok(blob::link(view, id, digest)?.is_some_and(|link| link.references > 0))
}

/// `prefix` ends with a slash.
pub(super) fn shared_bytes<V: View>(view: &V, registry: &RegistryId, prefix: &str) -> StateResult<u64, V> {
    Ok(read::<CountRecord, V>(view, &key::shared_bytes(registry, prefix))?.unwrap_or_default().count)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::super::prefix_bytes;
    use crate::command::PutManifest;
    use crate::command::image::ImageCommand;
    use crate::command::removal::{Removal, RemoveImage};
    use crate::format_level::{NEXT, RELEASED};
    use crate::state::image::tests::{at, commit, create, digest, id, manifest, old_view, push, restart};

    const NAMES: [&str; 4] = ["t/a", "t/u/a", "t/u/b", "v/a"];
    const LAYERS: [&str; 3] = ["x", "yy", "zzzz"];

    proptest! {
        /// The first `old` steps come before the upgrade.
        #[test]
        fn a_prefix_counts_each_layer_of_its_images_once(steps in prop::collection::vec((0..4_usize, 0..3_usize), 1..20), old in 0..10_usize) {
            let (mut view, mut present) = (old_view(RELEASED), BTreeSet::new());
            NAMES.iter().for_each(|name| create(&mut view, name));
            LAYERS.iter().for_each(|layer| commit(&mut view, layer));
            for (number, (repository, layer)) in steps.into_iter().enumerate() {
                let (name, layer) = (NAMES[repository], LAYERS[layer]);
                if number == old {
                    restart(&mut view, NEXT, 2);
                    at(&mut view, 2, ImageCommand::CountSizes { limit: 1 }.into());
                }
                if present.insert((name, layer)) {
                    at(&mut view, 2, ImageCommand::LinkBlob { repository: id(name), digest: digest(layer) }.into());
                    push(&mut view, 2, PutManifest { blobs: vec![(digest(layer), layer.len() as u64)], ..manifest(name, layer, &[], &[]) });
                } else {
                    present.remove(&(name, layer));
                    at(&mut view, 2, RemoveImage::of_user(id(name), Some(digest(layer)), Removal::Delete).into());
                }
                for prefix in ["t/", "t/u/", "v/"].into_iter().filter(|_| number >= old) {
                    let layers = BTreeSet::from_iter(present.iter().filter(|(name, _)| name.starts_with(prefix)).map(|(_, layer)| layer.len() as u64));
                    prop_assert_eq!(prefix_bytes(&view, &id("a").registry, &format!("{prefix}*")).unwrap(), layers.iter().sum::<u64>());
                }
            }
        }
    }
}
