//! Names of the backups that a cluster makes by itself.

use std::time::{Duration, SystemTime};

/// Form of the names of scheduled backups, with `0` for each digit. All names have the same length, so that their
/// order is that of their times.
const NAME_FORM: &str = "0000-00-00T00-00-00Z";

/// Returns the name of a backup that was made at this time.
pub(crate) fn backup_name(time_ms: u64) -> String {
    let time = SystemTime::UNIX_EPOCH + Duration::from_millis(time_ms);
    // Colons are not allowed in tags.
    humantime::format_rfc3339_seconds(time).to_string().replace(':', "-")
}

/// Returns whether a name has the form of [`backup_name`]. Backups with other names never expire.
pub(crate) fn is_scheduled_name(name: &str) -> bool {
    name.replace(|character: char| character.is_ascii_digit(), "0") == NAME_FORM
}
