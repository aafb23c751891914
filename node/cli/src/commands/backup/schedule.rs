//! `shoal backup schedule`, `status` and `unschedule`: backups that the cluster makes by itself.

use std::path::PathBuf;
use std::time::Duration;

use proto::admin::backup::{
    BackupSchedule, BackupScheduleRequest, BackupScheduleResponse, BackupStatus, BackupTarget, LastBackup,
};

use super::bucket::{BucketServerArgs, read_recovery_key};
use crate::CommonArgs;
use crate::client::ClientError;
use crate::output::{format_time, or_dash, pairs, printable};

const PATH: &str = "backup/schedule";

#[derive(Debug, clap::Args)]
pub struct ScheduleArgs {
    /// Directory on the nodes, such as /mnt/backup; bucket, such as `s3://acme-backups/shoal`, also with gs:// and
    /// az://; or repository in another registry, such as `https://registry.example/backups/shoal`
    #[arg(value_name = "TARGET", value_parser = check_target)]
    target: String,
    /// Time between two backups, such as 6h
    #[arg(long, value_name = "TIME", default_value = "24h", value_parser = humantime::parse_duration)]
    every: Duration,
    /// Number of backups to keep in the directory or bucket. In another registry, all are kept
    #[arg(long, value_name = "COUNT", default_value_t = 7, value_parser = clap::value_parser!(u32).range(1..))]
    keep: u32,
    /// Node that makes the backups, if only one has the directory: its id, or the beginning of the id [default: any]
    #[arg(long, value_name = "NODE", add = crate::complete::node())]
    node: Option<String>,
    /// Credential for the bucket or the other registry; see shoal credential
    #[arg(long, value_name = "NAME", add = crate::complete::credential())]
    credential: Option<String>,
    #[command(flatten)]
    server: BucketServerArgs,
    /// File with the recovery key of the backups that the bucket has already [default: the present key, or a new one
    /// for another bucket or prefix]
    #[arg(long, value_name = "FILE")]
    recovery_key_file: Option<PathBuf>,
    /// Continue the backups of the cluster that this one replaces. That cluster stops writing to the bucket
    #[arg(long)]
    take_over: bool,
    #[command(flatten)]
    options: CommonArgs,
}

/// Refuses a wrong target before a request is sent.
fn check_target(text: &str) -> Result<String, proto::admin::backup::BackupTargetError> {
    text.parse().map(|_: BackupTarget| text.to_owned())
}

pub(super) fn set(args: &ScheduleArgs) -> Result<String, ClientError> {
    let schedule = BackupSchedule {
        target: args.target.clone(),
        interval_seconds: args.every.as_secs(),
        keep: args.keep,
        node: args.node.clone(),
        credential: args.credential.clone(),
        endpoint: args.server.endpoint.clone(),
        bucket_region: args.server.bucket_region.clone(),
        machine_role: args.server.machine_role,
    };
    let key =
        args.recovery_key_file.as_deref().map(read_recovery_key).transpose().map_err(ClientError::refused)?;
    let request = BackupScheduleRequest {
        schedule,
        take_over: args.take_over,
        recovery_key: key.map(|key| key.reveal()),
    };
    args.options.post(PATH, &request, describe_change)
}

fn describe_change(response: &BackupScheduleResponse) -> String {
    let notes = response.notes.iter().map(|note| format!("note: {}\n", printable(note)));
    let key = response.recovery_key.iter().map(|key| {
        format!(
            "\nThis recovery key is shown only once. Keep it outside the cluster and the bucket: without it, no backup \
             can be restored.\n\n{}\n",
            printable(key)
        )
    });
    std::iter::once(table(&response.status)).chain(notes).chain(key).collect()
}

pub(super) fn show(options: &CommonArgs) -> Result<String, ClientError> {
    options.get(PATH, table)
}

pub(super) fn remove(options: &CommonArgs) -> Result<String, ClientError> {
    options.delete(PATH, |_: &BackupStatus| "No more backups are made. Existing ones stay.\n".to_owned())
}

fn table(status: &BackupStatus) -> String {
    let BackupStatus { schedule: Some(schedule), last, is_running, next_ms, failure } = status else {
        return "there are no scheduled backups: see `shoal backup schedule --help`\n".to_owned();
    };
    let interval = humantime::format_duration(Duration::from_secs(schedule.interval_seconds));
    let mut rows = vec![
        ("target", schedule.target.clone()),
        ("every", interval.to_string()),
        ("node", or_dash(schedule.node.as_ref())),
        ("last backup", last.as_ref().map_or_else(|| "none yet".to_owned(), LastBackup::describe)),
        (
            "next backup",
            if *is_running { "running now".to_owned() } else { or_dash(next_ms.map(format_time)) },
        ),
    ];
    rows.splice(1..1, schedule.endpoint.iter().map(|endpoint| ("endpoint", endpoint.clone())));
    rows.extend(failure.as_ref().map(|failure| ("last failure", failure.clone())));
    pairs(rows)
}
