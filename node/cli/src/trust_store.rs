//! The folders in which clients look for the authority of one registry: `PROGRAM/certs.d/HOST`, below `/etc` or the user's
//! settings. An authority there counts for that host alone, unlike one in the system's store.

use std::path::PathBuf;

use crate::context::config_home;
use crate::server_url::ServerUrl;

/// Clients read every file that ends in `.crt`. A name of our own leaves the user's `ca.crt` alone.
const FILE_NAME: &str = "shoal.crt";

/// Returns the places for the authority of `url`: that for all users, then that for this user. `folder` is the
/// program's name in paths.
pub(crate) fn paths(folder: &str, url: &ServerUrl) -> Vec<PathBuf> {
    // Image names have no default port.
    let host = url.host().strip_suffix(":443").unwrap_or(url.host());
    let roots = [Some(PathBuf::from("/etc")), config_home()];
    roots
        .into_iter()
        .flatten()
        .map(|root| root.join(folder).join("certs.d").join(host).join(FILE_NAME))
        .collect()
}

/// Returns the file that `shoal trust` has written for `url`. The user's own comes first.
pub(crate) fn find(url: &ServerUrl) -> Option<PathBuf> {
    paths("shoal", url).into_iter().rfind(|path| url.is_https() && path.is_file())
}
