//! Reads the package databases and release files of operating systems. Only exact paths count: a copy elsewhere, such
//! as a root file system in a folder, is not the image's system.

pub(crate) mod apk;
pub(crate) mod dpkg;
pub(crate) mod release;
pub(crate) mod rpm;

use crate::inventory::File;
use crate::language::Content;
use crate::limits::Limits;
use crate::path;

/// Folders of package managers. A database behind a link to another folder is not read.
pub(crate) const FOLDERS: [&str; 8] = [
    dpkg::FOLDER,
    "var/lib/dpkg/info",
    "var/lib/dpkg/status.d",
    "lib/apk/db",
    "usr/lib/apk/db",
    "var/lib/rpm",
    "usr/lib/sysimage/rpm",
    "usr/share/rpm",
];

/// Kind of system file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SystemFile {
    /// Database of all packages of dpkg.
    DpkgStatus,
    /// One package of dpkg, in images without a package manager.
    DpkgPackage,
    /// List of the files of one dpkg package.
    DpkgFileList,
    /// Database of Alpine's packages, with their files.
    Apk,
    /// Database of rpm packages, with their files.
    Rpm,
    /// Changes of an rpm database that are not written to it yet.
    RpmLog,
    /// List of rpm packages, in images without a package manager.
    RpmManifest,
    /// Name of the system, or the addresses of its package repositories.
    Release,
}

impl SystemFile {
    /// Returns the kind of the file at this path; `None` if it is no system file.
    pub(crate) fn of(path: &str) -> Option<Self> {
        let (folder, name) = path::split(path);
        Some(match (folder, name) {
            (dpkg::FOLDER, "status") => Self::DpkgStatus,
            ("var/lib/dpkg/status.d", name) if name.ends_with(".md5sums") => Self::DpkgFileList,
            ("var/lib/dpkg/status.d", _) => Self::DpkgPackage,
            ("var/lib/dpkg/info", name) if name.ends_with(".list") => Self::DpkgFileList,
            ("lib/apk/db" | "usr/lib/apk/db", "installed") => Self::Apk,
            ("var/lib/rpm" | "usr/lib/sysimage/rpm" | "usr/share/rpm", name) => match name {
                "rpmdb.sqlite" | "Packages.db" | "Packages" => Self::Rpm,
                "rpmdb.sqlite-wal" => Self::RpmLog,
                _ => return None,
            },
            ("var/lib/rpmmanifest", "container-manifest-2") => Self::RpmManifest,
            _ if release::is_release_file(path) => Self::Release,
            _ => return None,
        })
    }

    /// Maximum size of the file in bytes.
    pub(crate) fn max_bytes(self, limits: &Limits) -> u64 {
        match self {
            Self::DpkgStatus | Self::Apk | Self::Rpm | Self::RpmLog => limits.database_bytes,
            Self::DpkgPackage | Self::DpkgFileList | Self::RpmManifest => limits.metadata_bytes,
            Self::Release => release::MAX_BYTES,
        }
    }

    /// Adds the content of a system file to `file`. After an error, the packages found so far stay.
    ///
    /// # Errors
    /// The reason why packages may be missing, as text for the user.
    pub(crate) fn read(
        self,
        path: &str,
        content: &mut dyn Content,
        limits: &Limits,
        file: &mut File,
    ) -> Result<(), String> {
        match self {
            Self::DpkgStatus => dpkg::read_packages(path, dpkg::MissingStatus::Absent, content, limits, file),
            Self::DpkgPackage => {
                dpkg::read_packages(path, dpkg::MissingStatus::Installed, content, limits, file)
            }
            Self::DpkgFileList => dpkg::read_files(path, content, limits, file),
            Self::Apk => apk::read(path, content, limits, file),
            Self::Rpm => rpm::read(path, content, None, limits, file),
            Self::RpmLog => Ok(()),
            Self::RpmManifest => rpm::manifest::read(path, content, limits, file),
            Self::Release => {
                let mut text = Vec::new();
                content.read_to_end(&mut text).map_err(|error| error.to_string())?;
                file.text = Some(String::from_utf8_lossy(&text).into_owned());
                Ok(())
            }
        }
    }
}
