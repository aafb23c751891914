//! Keeps the packages of databases that a layer deletes, and reports images that lack a package database.

use std::collections::{BTreeMap, BTreeSet};

use proto::package::{ImagePackage, PackageKind, SkippedFile};

use super::visible::{VisibleFile, VisibleFiles, key};
use crate::inventory::LayerInventory;
use crate::language::is_in_package;
use crate::path;
use crate::system::SystemFile;

impl<'a> VisibleFiles<'a> {
    /// Whether there are files of an operating system besides its package database.
    pub(super) fn has_system(&self) -> bool {
        self.files.values().any(|visible| visible.file.is_opaque_program || visible.file.text.is_some())
    }

    /// Keeps the databases that `layer` removed, unless another database takes their place. Call it after the layer's
    /// files were added.
    pub(super) fn keep_deleted(
        &mut self,
        mut databases: BTreeMap<String, VisibleFile<'a>>,
        layer: &LayerInventory,
    ) {
        let (mut listed, mut successors) = (BTreeSet::new(), BTreeSet::new());
        for (path, visible) in self.files.iter().filter(|(_, visible)| visible.is_database()) {
            listed.extend(visible.file.packages.iter().map(key));
            // In `status.d` each file lists one package. If other such files remain, deleting one removes its package.
            if is_of_one_package(path) || layer.files.contains_key(path) {
                successors.insert(database_kind(path, visible));
            }
        }
        databases.retain(|path, database| {
            !successors.contains(&database_kind(path, database))
                && !database.file.packages.iter().all(|package| listed.contains(&key(package)))
        });
        self.deleted_databases.extend(databases);
    }

    /// Lists the packages of deleted databases again, because the packages themselves are still in the image. Returns
    /// the reasons why others may be missing.
    pub(super) fn restore_databases(&mut self) -> Vec<SkippedFile> {
        let databases = std::mem::take(&mut self.deleted_databases);
        let restore = |(path, database): (String, VisibleFile<'a>)| {
            if self.files.get(&path).is_none_or(|visible| visible.file.link.is_some()) {
                self.files.insert(path.clone(), database);
            }
            let reason = "a later layer deleted this package database, so packages may be missing".to_owned();
            SkippedFile { path, reason }
        };
        databases.into_iter().map(restore).collect()
    }

    /// Reports an image without system packages if it has a release file, or a program that belongs to no package.
    pub(super) fn missing_packages(
        &self,
        release_path: Option<&str>,
        packages: &[ImagePackage],
    ) -> Option<SkippedFile> {
        if packages.iter().any(|package| package.package.kind.is_system_package()) {
            return None;
        }
        if let Some(path) = release_path {
            let reason = "it names an operating system, but there is no package database".to_owned();
            return Some(SkippedFile { path: path.to_owned(), reason });
        }
        // The libraries of a .NET program lie beside the list of its packages, or below.
        let dotnet = packages.iter().filter(|package| package.package.path.ends_with(".deps.json"));
        let dotnet: BTreeSet<&str> = dotnet.map(|package| path::split(&package.package.path).0).collect();
        let is_of_package = |path: &str| {
            let folder = path::split(path).0;
            !packages.is_empty() && is_in_package(path)
                || dotnet.contains(folder)
                || path::parents(path).any(|folder| dotnet.contains(folder))
        };
        let (path, _) = self
            .files
            .iter()
            .find(|(path, visible)| visible.file.is_opaque_program && !is_of_package(path))?;
        let reason = "this program does not list its packages, and there is no package database".to_owned();
        Some(SkippedFile { path: path.clone(), reason })
    }
}

fn is_of_one_package(path: &str) -> bool {
    SystemFile::of(path) == Some(SystemFile::DpkgPackage)
}

/// Returns the kind of a database's packages, and whether it lists a single package. A database can replace another one
/// if both values are equal.
fn database_kind(path: &str, database: &VisibleFile<'_>) -> (Option<PackageKind>, bool) {
    (database.file.packages.first().map(|package| package.kind), is_of_one_package(path))
}
