//! Shows the sources of the advisories, and waits for their update.

use std::collections::BTreeSet;
use std::time::{Duration, Instant, SystemTime};

use proto::admin::scan::{Advisories, DataSetInfo};
use proto::admin::vulndb::UpdateStatus;
use proto::advisory_source::Feed;

use crate::client::{Client, ClientError};
use crate::output::{Format, bytes, columns, format_time, or_dash, print, printable, render};
use crate::progress::WaitIndicator;
use crate::waiting::Waiting;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum time to wait for the end of an update.
const UPDATE_TIMEOUT: Duration = Duration::from_secs(3600);

/// Waits for the update that `status` describes. Prints `intro` and the sources, and fails if one of them has failed.
pub(in crate::commands) fn wait_for_update(
    client: &Client,
    mut status: UpdateStatus,
    format: Format,
    intro: &str,
) -> Result<String, ClientError> {
    let (began, indicator, mut waiting) =
        (Instant::now(), WaitIndicator::start("the update"), Waiting::new());
    while status.is_running {
        if began.elapsed() > UPDATE_TIMEOUT {
            return Err(ClientError::Timeout("the update".to_owned()));
        }
        waiting.sleep(client, "the update of the vulnerability data", POLL_INTERVAL);
        status = client.get("advisories/updates")?;
    }
    drop(indicator);
    let advisories: Advisories = client.get("advisories")?;
    let text = render(format, &advisories, |advisories| intro.to_owned() + &show(advisories));
    let failed = status.sources.iter().filter(|source| source.failure.is_some());
    let failed: Vec<&str> = failed.map(|source| source.name.as_str()).collect();
    let problem = match status.failure {
        Some(failure) => format!("the update failed: {failure}"),
        None if failed.is_empty() => return Ok(text),
        None => format!("{} could not be updated; the cluster tries again by itself", failed.join(", ")),
    };
    print(&text);
    Err(ClientError::refused(problem))
}

pub(in crate::commands) fn show(advisories: &Advisories) -> String {
    let Advisories { current, previous, updates } = advisories;
    if current.is_none() && updates.settings.is_none() {
        return "there are no advisories: get them with `shoal scan enable` or `shoal vulndb import`\n"
            .to_owned();
    }
    let sources = current.as_ref().map(|data| &data.sources[..]).unwrap_or_default();
    let names =
        sources.iter().map(|source| &source.name).chain(updates.sources.iter().map(|check| &check.name));
    let names: BTreeSet<_> = names.map(|name| (Feed::named(name), name)).collect();
    let row = |(_, name): (_, &String)| {
        let source = sources.iter().find(|source| source.name == *name);
        let check = updates.sources.iter().find(|check| check.name == *name);
        let checked = check.and_then(|check| check.checked_ms).map(format_time);
        vec![
            name.clone(),
            or_dash(source.map(|source| source.records)),
            or_dash(source.filter(|source| source.size_bytes > 0).map(|source| bytes(source.size_bytes))),
            or_dash(source.and_then(|source| age(&source.changed, SystemTime::now()))),
            if check.is_some_and(|check| check.failure.is_some()) {
                "failed".to_owned()
            } else {
                or_dash(checked)
            },
        ]
    };
    let table = columns(&["SOURCE", "RECORDS", "SIZE", "AGE", "CHECKED"], names.iter().copied().map(row));
    let line = |what: &str, data: &DataSetInfo| match data.changed.as_str() {
        "" => format!("{what}: {}", data.digest),
        changed => format!("{what}: {} of {changed}", data.digest),
    };
    let mut lines: Vec<String> = current.iter().map(|data| line("now", data)).collect();
    lines.extend(previous.iter().map(|data| line("before", data)));
    lines.extend(update_lines(updates));
    let has = |feed: Feed| sources.iter().any(|source| source.name == feed.to_string());
    lines.extend(has(Feed::Nvd).then(|| NVD_NOTICE.to_owned()));
    lines.extend(has(Feed::Epss).then(|| EPSS_NOTICE.to_owned()));
    format!("{table}\n{}\n", lines.join("\n"))
}

/// The publishers ask for these notices.
const NVD_NOTICE: &str =
    "This product uses data from the NVD API but is not endorsed or certified by the NVD.";
const EPSS_NOTICE: &str = "See EPSS at https://www.first.org/epss.";

fn update_lines(updates: &UpdateStatus) -> Vec<String> {
    let Some(settings) = &updates.settings else {
        return vec![
            "updates: only by `shoal vulndb import`; `shoal scan enable` makes them automatic".to_owned(),
        ];
    };
    let interval = humantime::format_duration(Duration::from_secs(settings.interval_seconds)).to_string();
    let interval = if interval == "1day" { "day" } else { &interval };
    let next = match updates.next_ms {
        _ if updates.is_running => ", one is running".to_owned(),
        next_ms => {
            next_ms.map(|next_ms| format!(", the next at {}", format_time(next_ms))).unwrap_or_default()
        }
    };
    let mut lines = vec![format!("updates: every {interval}{next}")];
    lines.extend(
        updates.failure.iter().map(|failure| format!("the last update failed: {}", printable(failure))),
    );
    for check in &updates.sources {
        let retry = check.retry_ms.map(|retry_ms| format!("; next attempt at {}", format_time(retry_ms)));
        let failed = |failure: &String| {
            format!("{} failed: {}{}", check.name, printable(failure), retry.unwrap_or_default())
        };
        lines.extend(check.failure.as_ref().map(failed));
    }
    lines
}

/// Formats the time since `changed`, such as `5 hours`.
fn age(changed: &str, now: SystemTime) -> Option<String> {
    let hours =
        now.duration_since(humantime::parse_rfc3339_weak(changed).ok()?).unwrap_or_default().as_secs() / 3600;
    Some(match hours {
        1 => "1 hour".to_owned(),
        0..48 => format!("{hours} hours"),
        _ => format!("{} days", hours / 24),
    })
}
