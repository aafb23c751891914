//! Limits for reading images.

use std::time::Duration;

/// Limits for one layer. A file that exceeds its limit is skipped. A layer that exceeds one is not read further. The
/// result contains the packages found so far and the reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Maximum uncompressed size of a layer, in bytes. The rest is not read, and the result says so.
    pub layer_bytes: u64,
    /// Ratio of uncompressed to compressed bytes. Applies once a layer has more than 64 MiB uncompressed.
    pub ratio: u64,
    /// Maximum number of files and folders in a layer. The rest is not read, and the result says so.
    pub entries: u64,
    /// Files and folders of lower layers that a layer removes.
    pub whiteouts: usize,
    /// Bytes of a path.
    pub path_bytes: usize,
    /// Components of a path.
    pub path_depth: usize,
    /// Bytes of a package database.
    pub database_bytes: u64,
    /// Bytes of a file with the metadata of packages.
    pub metadata_bytes: u64,
    /// Largest archive or program that is read, in bytes. A larger one is skipped, and the result says so.
    ///
    /// It is stored in an unnamed temporary file while it is read.
    pub archive_bytes: u64,
    /// Maximum depth of archives inside archives.
    pub archive_depth: u32,
    /// Entries of an archive, including those of the archives inside it.
    pub archive_entries: u64,
    /// Bytes unpacked from an archive and from the archives inside it.
    pub archive_unpacked_bytes: u64,
    /// Packages listed in one file.
    pub packages: usize,
    /// Maximum time for reading one layer. Then the scan fails.
    pub time: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            layer_bytes: 40 << 30,
            ratio: 200,
            entries: 2_000_000,
            whiteouts: 500_000,
            path_bytes: 4096,
            path_depth: 256,
            database_bytes: 256 << 20,
            metadata_bytes: 8 << 20,
            archive_bytes: 512 << 20,
            archive_depth: 4,
            archive_entries: 200_000,
            archive_unpacked_bytes: 1 << 30,
            packages: 100_000,
            time: Duration::from_secs(600),
        }
    }
}
