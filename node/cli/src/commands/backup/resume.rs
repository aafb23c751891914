//! `shoal backup resume`: starts the jobs that have waited since a restore.

use std::path::Path;

use proto::admin::backup::Resumed;

use super::bucket::recovery_key_text;
use super::schedule::describe_key;
use crate::CommonArgs;
use crate::client::ClientError;
use crate::commands::setting::ChangeArgs;
use crate::output::{print, render, warn};

const BACKUP_JOB: &str = "backup";

pub(super) fn run(
    key_file: Option<&Path>,
    change: ChangeArgs,
    options: &CommonArgs,
) -> Result<String, ClientError> {
    let (client, request) = (options.client()?, serde_json::json!({}));
    let waiting: Resumed = client.post("backup/resume/dry-run", &request)?;
    let key = recovery_key_text(key_file)?;
    if key.is_some() && !waiting.jobs.iter().any(|job| job == BACKUP_JOB) {
        return Err(ClientError::refused(
            "no scheduled backups wait: leave out --recovery-key-file. The home of blobs takes it in `shoal bucket take-over`",
        ));
    }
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
    if let Some(key) = &key {
        let update = serde_json::json!({"changes": {"take_over": true, "recovery_key": key}});
        client.post_slow::<serde_json::Value>("backup/schedule/update", &update)?;
    }
    let mut resumed: Resumed = client.post_slow("backup/resume", &request)?;
    resumed.jobs.extend(key.map(|_| BACKUP_JOB.to_owned()));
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
