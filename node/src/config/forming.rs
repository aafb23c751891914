//! Settings of a cluster that forms itself: the cluster key, and the name of this node.

use std::path::{Path, PathBuf};

use proto::cluster_key::ClusterKey;
use proto::identity::NodeName;

use super::source::Values;
use super::value::parse_optional;

/// File with the host name of this machine.
const HOST_NAME_FILE: &str = "/proc/sys/kernel/hostname";

/// Checks that the file has a cluster key, and that `--peers` is set too. Blocks.
pub(super) fn cluster_key_file(values: &Values, mistakes: &mut Vec<String>) -> Option<PathBuf> {
    let value = values.get("cluster_key_file")?;
    let file = Path::new(&value.text);
    match super::file::read_text(file) {
        Ok(text) => {
            if let Err(error) = text.parse::<ClusterKey>() {
                mistakes.push(format!("{}: {}: {error}", value.origin, file.display()));
            }
        }
        // The text may be the key itself, so it is not repeated.
        Err(error) => mistakes.push(format!(
            "{}: the file cannot be read: {error}; give the name of a file, not the key",
            value.origin
        )),
    }
    if !values.contains_key("peers") {
        mistakes.push(format!(
            "{}: --peers is needed too: the addresses of the first nodes, the same list on all nodes",
            value.origin
        ));
    }
    Some(file.to_owned())
}

/// Returns the name of this node: by default, the host name if it is a valid name. Blocks.
pub(super) fn name(values: &Values, mistakes: &mut Vec<String>) -> Option<NodeName> {
    if values.contains_key("name") {
        return parse_optional(values, "name", "1 to 63 characters of A-Z, a-z, 0-9, ., _ and -", mistakes);
    }
    host_name()?.parse().ok()
}

/// Returns the host name of this machine. Blocks.
pub(super) fn host_name() -> Option<String> {
    Some(std::fs::read_to_string(HOST_NAME_FILE).ok()?.trim().to_owned())
}
