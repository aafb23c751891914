//! `shoal backup resume`: starts the jobs that have waited since a restore.

use proto::admin::backup::Resumed;

use super::schedule::describe_key;
use crate::CommonArgs;
use crate::client::ClientError;
use crate::commands::setting::ChangeArgs;
use crate::output::{print, render, warn};

pub(super) fn run(change: ChangeArgs, options: &CommonArgs) -> Result<String, ClientError> {
    let (client, request) = (options.client()?, serde_json::json!({}));
    let waiting: Resumed = client.post("backup/resume/dry-run", &request)?;
    if waiting.jobs.is_empty() {
        return Ok(render(options.output, &waiting, |_| "No job waits after a restore.\n".to_owned()));
    }
    if change.dry_run {
        return Ok(render(options.output, &waiting, |waiting| describe(waiting, "waits")));
    }
    if change.confirmation.would_ask() {
        describe(&waiting, "waits").lines().for_each(warn);
        change
            .confirmation
            .ask("These write and delete where the old cluster did. Has it stopped for good?")?;
    }
    let resumed: Resumed = client.post_slow("backup/resume", &request)?;
    let text = render(options.output, &resumed, |resumed| describe(resumed, "is resumed"));
    let Some(reason) = resumed.backup_failure else { return Ok(text) };
    print(&text);
    Err(ClientError::refused(format!(
        "backups still wait: {reason}. To resume them with other settings, use `shoal backup update --take-over`"
    )))
}

fn describe(resumed: &Resumed, state: &str) -> String {
    let jobs = resumed.jobs.iter().map(|job| format!("{job} {state}\n"));
    jobs.chain(resumed.recovery_key.as_deref().map(describe_key)).collect()
}
