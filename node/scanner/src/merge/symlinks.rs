//! Follows the symbolic links to packages, and reports those that hide files from the scan. A file is read by the name of
//! its entry, but the container may see it under another name.

use std::collections::{BTreeMap, BTreeSet};

use proto::package::SkippedFile;

use super::visible::{VisibleFiles, without_usr};
use crate::inventory::{FileLink, LayerInventory, has_below};
use crate::language::PackageFileKind;
use crate::system::{self, SystemFile};
use crate::{Limits, evidence, file_kind, path};

impl VisibleFiles<'_> {
    fn symlinks(&self) -> impl Iterator<Item = &String> {
        let links =
            self.files.iter().filter(|(_, visible)| matches!(visible.file.link, Some(FileLink::Symbolic(_))));
        links.map(|(path, _)| path)
    }

    /// Forgets each `package.json` outside `node_modules`, unless a link installs it there, as `npm install ./folder` does.
    pub(super) fn remove_unlinked_packages(&mut self) {
        let is = |path: &str, kind| evidence::by_name(path, &Limits::default()) == Some(kind);
        let targets = |rest: &str| -> BTreeSet<String> {
            let links = self.symlinks().filter(|link| is(&format!("{link}{rest}"), PackageFileKind::Npm));
            links.filter_map(|link| self.resolve(link)).collect()
        };
        // A link can stand for the file, its package, or a folder of packages.
        let [files, packages, modules] = ["", "/package.json", "/any/package.json"].map(targets);
        let is_linked = |file: &str| {
            let package = path::split(file).0;
            let parent = path::split(package).0;
            let (above, scope) = path::split(parent);
            files.contains(file)
                || packages.contains(package)
                || modules.contains(parent)
                || (scope.starts_with('@') && modules.contains(above))
        };
        self.files.retain(|path, _| !is(path, PackageFileKind::NpmFolder) || is_linked(path));
    }

    /// Returns the links that have the name of a file with packages, but whose target was not read as such a file.
    /// Skips the files in `owners`: the advisories of their system packages cover them.
    pub(super) fn unread_targets(&self, owners: &BTreeMap<&str, &str>) -> Vec<SkippedFile> {
        let kind_of = |path: &str| evidence::by_name(path, &Limits::default());
        let was_read = |target: &str| {
            self.files.get(target).is_some_and(|visible| !visible.file.packages.is_empty())
                || has_below(&self.files, &format!("{target}/"))
        };
        let is_unread = |path: &&String| {
            if is_database_path(path) {
                return !self.resolve(path).is_some_and(|target| is_database_path(&target));
            }
            kind_of(path).is_some()
                && !owners.contains_key(without_usr(path))
                && !self
                    .resolve(path)
                    .is_some_and(|target| kind_of(&target) == kind_of(path) || was_read(&target))
        };
        let reason = "it is a link to an unknown place, which was not read";
        let unread = self.symlinks().filter(is_unread);
        unread.map(|path| SkippedFile { path: path.clone(), reason: reason.to_owned() }).collect()
    }

    /// Returns the entries of the next layer that lie below a link and become files with packages at its target. Some
    /// runtimes follow such a link, and others replace it by a folder.
    pub(super) fn entries_below_links(&self, layer: &LayerInventory) -> Vec<SkippedFile> {
        let kind_of = |path: &str| file_kind::kind_of(path, &Limits::default());
        let mut skipped = Vec::new();
        for link in self.symlinks() {
            let folder = format!("{link}/");
            let is_below = |path: &&String| path.starts_with(&folder);
            let files = layer.files.range(folder.clone()..).map(|(path, _)| path).take_while(is_below);
            let others = layer.others.range(folder.clone()..).take_while(is_below);
            let mut targets = files.chain(others).filter_map(|path| Some((path, self.resolve(path)?)));
            let hidden = targets.find(|(path, target)| {
                !path.ends_with('/') && kind_of(target) != (None, None) && kind_of(target) != kind_of(path)
            });
            skipped.extend(hidden.map(|(path, target)| SkippedFile {
                path: path.clone(),
                reason: format!("it was not read, but a link of a lower layer may turn it into {target}"),
            }));
        }
        skipped
    }
}

fn is_database_path(path: &str) -> bool {
    system::FOLDERS.contains(&path) || SystemFile::of(path).is_some_and(|file| file != SystemFile::Release)
}
