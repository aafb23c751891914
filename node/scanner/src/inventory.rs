//! Inventory of one layer: everything that matters for the packages of an image. Stored once for each layer, so that
//! images can be merged without reading their layers again.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use proto::package::{Package, SkippedFile};
use serde::{Deserialize, Serialize};

use crate::error::LayerError;
use crate::limits::Limits;

/// Version of [`LayerInventory`] and of the readers. A stored inventory with another version is replaced by a new scan.
pub const INVENTORY_VERSION: u32 = 6;

/// Approximate maximum memory of an inventory, in bytes. An image with ten thousand packages needs a tenth of it.
const MAX_BYTES: usize = 48 << 20;

/// Approximate maximum memory for the content of one file, in bytes.
const MAX_FILE_BYTES: usize = MAX_BYTES / 2;

/// Approximate memory of an entry besides its text, in bytes: the struct, its place in the map and the string headers.
const ENTRY_OVERHEAD: usize = 96;

/// Inventory of one layer and its changes to lower layers. Depends only on the layer's bytes and [`INVENTORY_VERSION`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct LayerInventory {
    /// Files that matter for the scan, by path: package lists, release files, links, programs and unread files.
    pub(crate) files: BTreeMap<String, File>,
    /// Other paths that may replace a package file of a lower layer. Folders end in a slash.
    pub(crate) others: BTreeSet<String>,
    /// Paths that the layer removes from lower layers, with everything below them.
    pub(crate) removed: BTreeSet<String>,
    /// Folders that hide their content in lower layers. An empty text is the root.
    pub(crate) opaque: BTreeSet<String>,
    /// Reasons why parts of the layer were not read, other than single files.
    pub(crate) skipped: Vec<SkippedFile>,
    /// Approximate memory used so far.
    #[serde(skip)]
    bytes: usize,
}

/// Information from one file.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct File {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) packages: Vec<Package>,
    /// Paths that each system package installed, by its name. Only paths that may contain other packages.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) owned: BTreeMap<String, Vec<String>>,
    /// Content of the file, if it describes the release of the operating system.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) text: Option<String>,
    /// Set if the file is a link; the other fields are then empty.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) link: Option<FileLink>,
    /// Whether the file is a program that does not list the packages from which it was built.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_opaque_program: bool,
    /// Reason why packages of this file may be missing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) skipped: Option<String>,
    /// Approximate memory of `packages` and `owned`; not the size of the file.
    #[serde(skip)]
    pub(crate) bytes: usize,
}

/// Link to another file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum FileLink {
    /// Target as written in the layer: relative to the folder of the link, or absolute.
    Symbolic(String),
    /// Path of the target from the root, in a lower layer. A link within one layer is stored as a copy of its target.
    Hard(String),
}

impl LayerInventory {
    /// Returns the inventory of a layer that was not read, with the reason.
    pub fn unread(reason: String) -> Self {
        Self { skipped: vec![SkippedFile { path: String::new(), reason }], ..Self::default() }
    }

    /// Adds a file. Replaces an earlier one with the same path.
    pub(crate) fn add(&mut self, path: String, file: File) -> Result<(), LayerError> {
        let target = file.link.as_ref().map(|(FileLink::Symbolic(target) | FileLink::Hard(target))| target);
        let texts =
            [file.text.as_ref(), file.skipped.as_ref(), target].into_iter().flatten().map(String::len);
        self.reserve(path.len() + file.bytes + texts.sum::<usize>())?;
        self.files.insert(path, file);
        Ok(())
    }

    /// Adds a path that only matters because it may replace a file of a lower layer.
    pub(crate) fn add_path(&mut self, path: String) -> Result<(), LayerError> {
        self.reserve(path.len())?;
        self.others.insert(path);
        Ok(())
    }

    /// Removes earlier entries at a path that the layer now replaces.
    pub(crate) fn replace(&mut self, path: &str, is_folder: bool) {
        self.files.remove(path);
        if !is_folder {
            remove_below(&mut self.files, path, drop);
        }
    }

    /// Adds a file that was not read, or only in part.
    pub(crate) fn add_skipped(&mut self, path: String, reason: String) -> Result<(), LayerError> {
        self.add(path, File { skipped: Some(reason), ..File::default() })
    }

    /// Counts memory that is about to be used.
    pub(crate) fn reserve(&mut self, bytes: usize) -> Result<(), LayerError> {
        self.bytes += bytes + ENTRY_OVERHEAD;
        if self.bytes > MAX_BYTES { Err(LayerError::Inventory(MAX_BYTES)) } else { Ok(()) }
    }

    /// Removes folders that contain other entries, because those imply the folder.
    pub(crate) fn remove_implied_folders(&mut self) {
        let paths = std::mem::take(&mut self.others);
        let mut next_path: Option<String> = None;
        for path in paths.into_iter().rev() {
            let is_implied = path.ends_with('/')
                && (next_path.as_ref().is_some_and(|next_path| next_path.starts_with(&path))
                    || has_below(&self.files, &path));
            if !is_implied {
                self.others.insert(path.clone());
            }
            next_path = Some(path);
        }
    }
}

impl File {
    pub(crate) fn link(link: FileLink) -> Self {
        Self { link: Some(link), ..Self::default() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        let Self { packages, owned, text, link, is_opaque_program, skipped, bytes: _ } = self;
        packages.is_empty()
            && owned.is_empty()
            && text.is_none()
            && link.is_none()
            && !is_opaque_program
            && skipped.is_none()
    }

    /// Adds a package.
    ///
    /// # Errors
    /// The reason if the limit is reached, as text for the user.
    pub(crate) fn add_package(&mut self, package: Package, limits: &Limits) -> Result<(), String> {
        if self.packages.len() >= limits.packages {
            return Err(format!("it lists more than {} packages", limits.packages));
        }
        let source = package.source.as_ref().map_or(0, |source| source.name.len() + source.version.len());
        let others = [&package.arch, &package.vendor, &package.license, &package.module]
            .into_iter()
            .flatten()
            .map(String::len);
        let text = package.name.len() + package.version.len() + package.path.len();
        self.reserve(text + source + others.sum::<usize>() + size_of::<Package>())?;
        self.packages.push(package);
        Ok(())
    }

    /// Records that a system package installed a file.
    ///
    /// # Errors
    /// The reason if the limit is reached, as text for the user.
    pub(crate) fn add_owned(&mut self, owner: &str, path: &str) -> Result<(), String> {
        self.reserve(path.len() + ENTRY_OVERHEAD)?;
        match self.owned.get_mut(owner) {
            Some(paths) => paths.push(path.to_owned()),
            None => {
                self.owned.insert(owner.to_owned(), vec![path.to_owned()]);
            }
        }
        Ok(())
    }

    /// Counts memory against [`MAX_FILE_BYTES`]. The file's size does not bound that memory, because a short line can
    /// produce a long text.
    fn reserve(&mut self, bytes: usize) -> Result<(), String> {
        self.bytes += bytes;
        if self.bytes > MAX_FILE_BYTES {
            Err("it lists too many packages and files".to_owned())
        } else {
            Ok(())
        }
    }
}

/// Whether `files` has an entry below a folder. `folder` must end in a slash.
pub(crate) fn has_below<T>(files: &BTreeMap<String, T>, folder: &str) -> bool {
    entries_from(files, folder).next().is_some_and(|(path, _)| path.starts_with(folder))
}

fn entries_from<'a, T>(
    files: &'a BTreeMap<String, T>,
    path: &str,
) -> impl Iterator<Item = (&'a String, &'a T)> {
    files.range::<str, _>((Bound::Included(path), Bound::Unbounded))
}

/// Removes everything below a path and passes it to `on_removed`. The empty path is the root.
pub(crate) fn remove_below<T>(files: &mut BTreeMap<String, T>, path: &str, on_removed: impl FnMut(T)) {
    let folder = if path.is_empty() { String::new() } else { format!("{path}/") };
    let paths: Vec<String> = entries_from(files, &folder)
        .map(|(path, _)| path.clone())
        .take_while(|path| path.starts_with(&folder))
        .collect();
    paths.iter().filter_map(|path| files.remove(path)).for_each(on_removed);
}
