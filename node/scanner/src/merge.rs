//! Merges the inventories of layers into the inventory of an image.

mod databases;
mod python;
mod symlinks;
mod visible;

use proto::digest::Digest;
use proto::package::Inventory;

use crate::inventory::LayerInventory;
use crate::system::release;
use visible::VisibleFiles;

/// Returns the inventory of an image with these layers. They are sorted from the lowest to the highest, each with its
/// digest.
pub fn merge(layers: &[(Digest, LayerInventory)]) -> Inventory {
    let mut files = VisibleFiles::default();
    let mut skipped = Vec::new();
    for (number, (_, layer)) in layers.iter().enumerate() {
        skipped.extend(files.entries_below_links(layer));
        let added = files.added_by(layer);
        let (removed, databases) = files.remove(layer);
        let has_system = !databases.is_empty() && files.has_system();
        files.add(number, added, &removed);
        if has_system {
            files.keep_deleted(databases, layer);
        }
    }
    skipped.extend(files.restore_databases());
    files.remove_unlinked_packages();
    let (release, release_path) = release::detect(|path| files.text(path)).unzip();
    let owners = files.owners();
    let packages = files.packages(layers, &owners);
    skipped.extend(files.skipped());
    skipped.extend(files.unread_targets(&owners));
    skipped.extend(files.missing_packages(release_path, &packages));
    skipped.extend(layers.iter().flat_map(|(_, layer)| layer.skipped.iter().cloned()));
    skipped.sort();
    skipped.dedup();
    Inventory { release, release_path: release_path.map(str::to_owned), packages, skipped }
}

#[cfg(test)]
#[path = "merge_test.rs"]
mod tests;
