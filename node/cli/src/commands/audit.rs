//! `shoal audit`: shows the access decisions of a node.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use proto::admin::audit::{AuditEntry, AuditPage};

use crate::CommonArgs;
use crate::client::ClientError;
use crate::output::{format_time, print, render_one_of_many};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, clap::Args)]
pub struct Command {
    /// Show only decisions that are at most this old, such as 1h or 7d
    #[arg(long, value_parser = humantime::parse_duration, value_name = "TIME")]
    since: Option<Duration>,
    /// Show only denied requests
    #[arg(long)]
    denied: bool,
    /// Show only requests of this user and its robot tokens, or of this robot token
    #[arg(long, value_name = "ARN", add = crate::complete::user_arn())]
    principal: Option<String>,
    /// Keep running and show new decisions, until interrupted
    #[arg(short, long)]
    follow: bool,
    #[command(flatten)]
    options: CommonArgs,
}

impl Command {
    fn matches(&self, entry: &AuditEntry) -> bool {
        let is_caller = |arn: &String| *arn == entry.principal || entry.robot.as_ref() == Some(arn);
        let matches_principal = self.principal.as_ref().is_none_or(is_caller);
        matches_principal && !(self.denied && entry.is_allowed)
    }

    fn show(&self, page: &AuditPage) -> String {
        let line = |entry: &AuditEntry| render_one_of_many(self.options.output, entry, text);
        page.entries.iter().filter(|entry| self.matches(entry)).map(line).collect()
    }
}

/// Formats an entry as one line. Control characters, which a client could have sent, become `?`.
fn text(entry: &AuditEntry) -> String {
    let decision = if entry.is_allowed { "allowed" } else { "denied" };
    let tag = entry.tag.as_ref().map(|tag| format!(":{tag}")).unwrap_or_default();
    let detail = entry.detail.as_ref().map(|detail| format!(" [{detail}]")).unwrap_or_default();
    let reason = entry.reason.split_once(": ").map_or(entry.reason.as_str(), |(_, reason)| reason);
    let reason = if entry.changes.is_empty() { reason.to_owned() } else { entry.changes.join("; ") };
    let principal = match (&entry.robot, &entry.robot_id) {
        (Some(robot), Some(id)) => format!("{robot} (token {id})"),
        _ => entry.principal.clone(),
    };
    let AuditEntry { time_ms, source, action, resource, .. } = entry;
    let line = format!(
        "{} {decision:7} {principal} from {source}: {action} {resource}{tag}{detail} ({reason})",
        format_time(*time_ms)
    );
    line.replace(char::is_control, "?") + "\n"
}

/// Prints each page as soon as it arrives.
pub(crate) fn run(command: &Command) -> Result<String, ClientError> {
    let client = command.options.client()?;
    let since = command.since.and_then(|since| SystemTime::now().checked_sub(since));
    let since_ms =
        since.and_then(|since| since.duration_since(UNIX_EPOCH).ok()).map_or(0, |since| since.as_millis());
    let mut page: AuditPage = client.get(&format!("audit?since_ms={since_ms}"))?;
    loop {
        if !print(&command.show(&page)) || !page.more && !command.follow {
            return Ok(String::new());
        }
        if !page.more {
            std::thread::sleep(POLL_INTERVAL);
        }
        let is_position = page.next.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
        let next = if is_position { page.next.as_str() } else { "-" };
        page = client.get(&format!("audit?since_ms={since_ms}&next={next}"))?;
    }
}
