//! Finds the folder that has most classes of an archive.

use std::collections::BTreeMap;

/// Number of leading path components by which classes are grouped.
const DEPTH: usize = 3;
/// Maximum number of folders that are counted. Further ones are ignored.
const MAX_FOLDERS: usize = 1000;
/// Maximum length of a counted folder's path, in bytes. Longer ones are ignored.
const MAX_PATH_BYTES: usize = 200;

/// Folders of classes that belong to an application, not to a library.
const APPLICATION_FOLDERS: [&str; 3] = ["BOOT-INF/", "META-INF/", "WEB-INF/"];

/// Number of classes below each folder.
#[derive(Default)]
pub(super) struct ClassFolders(BTreeMap<String, u32>);

impl ClassFolders {
    /// Counts an entry of the archive if it is a class.
    pub(super) fn add(&mut self, entry: &str) {
        let class = entry.strip_suffix(".class").and_then(|class| class.rsplit_once('/'));
        let Some((folder, _)) = class else { return };
        let end = folder.match_indices('/').nth(DEPTH - 1).map_or(folder.len(), |(at, _)| at);
        let folder = &folder[..end];
        if let Some(count) = self.0.get_mut(folder) {
            *count += 1;
        } else if self.0.len() < MAX_FOLDERS
            && folder.len() <= MAX_PATH_BYTES
            && !APPLICATION_FOLDERS.iter().any(|application| entry.starts_with(application))
        {
            self.0.insert(folder.to_owned(), 1);
        }
    }

    /// Returns the first three components of the path that most classes share. Empty if there is no class.
    pub(super) fn largest(&self) -> &str {
        self.0.iter().max_by_key(|(_, count)| **count).map_or("", |(folder, _)| folder)
    }
}
