//! Settings of an edge: its limits without contact to the cluster, and its outbox.

use std::path::{Path, PathBuf};

use control::edges::reporter::AbsenceSettings;
use member::authority::edge::EdgeLimits;
use proto::absence::{ExpectedAbsence, MIN_REMOVE_AFTER};
use proto::cluster_key::{ClusterKey, KeyKind};

use super::password_file::unreadable;
use super::source::Values;
use super::value::{Size, parse};

#[derive(Clone, Debug)]
pub(crate) struct EdgeConfig {
    /// Limits for serving requests without contact to the cluster.
    pub(crate) limits: EdgeLimits,
    pub(crate) outbox: OutboxConfig,
    pub(crate) absence: AbsenceSettings,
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
    let absence = parse_absence(values, mistakes);
    let outbox = parse_outbox(values, mistakes)?;
    let limits = EdgeLimits {
        stale_tags: stale_tags?,
        max_stale: max_stale?,
        max_policy_age: max_policy_age?,
        accepts_pushes: outbox.size > 0,
    };
    Some(EdgeConfig { limits, outbox, absence: absence? })
}

fn parse_absence(values: &Values, mistakes: &mut Vec<String>) -> Option<AbsenceSettings> {
    let expected = "a time such as 30d, hours such as 22:00-06:00, or both with a comma between them";
    let may_be_away: Option<ExpectedAbsence> = parse(values, "may_be_away", "15m", expected, mistakes);
    let Some(value) = values.get("remove_after").filter(|value| value.text.trim() != "never") else {
        return Some(AbsenceSettings { may_be_away: may_be_away?, remove_after: None });
    };
    let time =
        *parse::<humantime::Duration>(values, "remove_after", "", "a time such as 1d, or never", mistakes)?;
    let key = values
        .get("cluster_key_file")
        .and_then(|file| super::file::read_text(Path::new(&file.text)).ok()?.parse::<ClusterKey>().ok());
    if values.contains_key("join") || key.is_none_or(|key| key.kind != KeyKind::Edge) {
        mistakes.push(format!("{value}: a removed edge must be able to join again: give it the edge key as --cluster-key-file, and no --join"));
    }
    if time < MIN_REMOVE_AFTER || time <= may_be_away?.length() {
        mistakes.push(format!("{value}: expected at least 1h, and more than --may-be-away"));
    }
    Some(AbsenceSettings { may_be_away: may_be_away?, remove_after: Some(time) })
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
