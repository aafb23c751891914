//! Settings of an edge: its limits without contact to the cluster, and its outbox.

use std::path::{Path, PathBuf};

use super::password_file::unreadable;
use super::source::Values;
use super::value::{Size, parse};
use node_core::authority::edge::EdgeLimits;

#[derive(Clone, Debug)]
pub(crate) struct EdgeConfig {
    /// Limits for serving requests without contact to the cluster.
    pub(crate) limits: EdgeLimits,
    pub(crate) outbox: OutboxConfig,
}

/// Queue of pushes that are delivered when the edge reaches the cluster again.
#[derive(Clone, Debug)]
pub(crate) struct OutboxConfig {
    /// Maximum size in bytes. 0: disabled.
    pub(crate) size: u64,
    /// File with the credentials for the delivery, `user:password`.
    pub(crate) login: Option<PathBuf>,
}

pub(super) fn resolve(values: &Values, mistakes: &mut Vec<String>) -> Option<EdgeConfig> {
    let stale_tags = parse(values, "stale_tags", "false", "true or false", mistakes);
    let mut time = |name| {
        let expected = "a time such as 24h or 30m";
        parse::<humantime::Duration>(values, name, "24h", expected, mistakes).map(Into::into)
    };
    let (max_stale, max_policy_age) = (time("max_stale"), time("max_policy_age"));
    let outbox = parse_outbox(values, mistakes)?;
    let limits = EdgeLimits {
        stale_tags: stale_tags?,
        max_stale: max_stale?,
        max_policy_age: max_policy_age?,
        accepts_pushes: outbox.size > 0,
    };
    Some(EdgeConfig { limits, outbox })
}

fn parse_outbox(values: &Values, mistakes: &mut Vec<String>) -> Option<OutboxConfig> {
    let Size(size) = parse(values, "outbox", "0", "bytes such as 20GiB, or 0", mistakes)?;
    let file = values.get("outbox_login_file");
    if let Some(file) = file
        && let Err(error) = std::fs::File::open(&file.text)
    {
        mistakes.push(format!("{}: {}", file.origin, unreadable(Path::new(&file.text), &error)));
        return None;
    }
    if let Some(value) = values.get("outbox").filter(|_| size > 0 && file.is_none()) {
        mistakes.push(format!("{value}: --outbox-login-file is needed too"));
        return None;
    }
    Some(OutboxConfig { size, login: file.map(|file| PathBuf::from(&file.text)) })
}
