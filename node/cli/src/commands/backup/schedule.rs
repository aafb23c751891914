//! `shoal backup schedule`, `update`, `status` and `unschedule`: backups that the cluster makes by itself.

use std::path::PathBuf;
use std::time::Duration;

use proto::admin::backup::{BackupScheduleResponse, BackupStatus, BackupTarget, LastBackup};
use proto::backup::AbandonedBackup;
use serde_json::{Value, json};

use super::bucket::{BucketServerArgs, recovery_key_text};
use crate::CommonArgs;
use crate::client::ClientError;
use crate::commands::setting::{self, ChangeArgs, UnsetArgs};
use crate::output::{format_time, or_dash, pairs, printable};

const PATH: &str = "backup/schedule";
const DEFAULT_KEEP: u32 = 7;
const KEEP_IN_REGISTRY: &str =
    "another registry decides itself how long backups stay: leave out --keep, and set its retention there";

#[derive(Debug, clap::Args)]
pub struct ScheduleArgs {
    /// Directory on the nodes, such as /mnt/backup; bucket, such as `s3://acme-backups/shoal`, also with gs:// and
    /// az://; or repository in another registry, such as `https://registry.example/backups/shoal`
    #[arg(value_name = "TARGET", required = true, value_parser = check_target)]
    target: Option<String>,
    /// Time between two backups, such as 6h
    #[arg(long, value_name = "TIME", default_value = "24h", value_parser = humantime::parse_duration)]
    every: Option<Duration>,
    /// Number of backups to keep in the directory or bucket. Not for another registry [default: 7]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    keep: Option<u32>,
    /// Node that makes the backups, if only one has the directory: its id, or the beginning of the id [default: any]
    #[arg(long, value_name = "NODE", add = crate::complete::node())]
    node: Option<String>,
    /// Credential for the bucket or the other registry; see shoal credential
    #[arg(long, value_name = "NAME", add = crate::complete::credential())]
    credential: Option<String>,
    #[command(flatten)]
    server: BucketServerArgs,
    /// File with the recovery key to use, such as that of the backups that a bucket has already [default: the present
    /// key; a new one if the cluster has none, and for another bucket or prefix]
    #[arg(long, value_name = "FILE")]
    recovery_key_file: Option<PathBuf>,
    /// Replace a missing, lost or leaked recovery key, and print the new one. In a bucket, first move the old backups out
    /// of the prefix
    #[arg(long, conflicts_with = "recovery_key_file")]
    new_recovery_key: bool,
    /// Continue the backups of the cluster that this one replaces. That cluster stops writing to the bucket
    #[arg(long)]
    take_over: bool,
    #[command(flatten)]
    change: ChangeArgs,
    #[command(flatten)]
    options: CommonArgs,
}

/// Refuses a wrong target before a request is sent.
fn check_target(text: &str) -> Result<String, proto::admin::backup::BackupTargetError> {
    text.parse().map(|_: BackupTarget| text.to_owned())
}

fn is_registry(target: &str) -> bool {
    matches!(target.parse(), Ok(BackupTarget::Registry { .. }))
}

/// Returns the options as members of [`proto::admin::backup::BackupScheduleRequest`].
fn options(args: &ScheduleArgs) -> Result<Value, ClientError> {
    if args.keep.is_some() && args.target.as_deref().is_some_and(is_registry) {
        return Err(ClientError::refused(KEEP_IN_REGISTRY));
    }
    Ok(json!({
        "target": args.target,
        "interval_seconds": args.every.map(|every| every.as_secs()),
        "keep": args.keep,
        "node": args.node,
        "credential": args.credential,
        "endpoint": args.server.endpoint,
        "bucket_region": args.server.bucket_region,
        "machine_role": args.server.machine_role,
        "virtual_hosted": args.server.virtual_hosted,
        "take_over": args.take_over,
        "recovery_key": recovery_key_text(args.recovery_key_file.as_deref())?,
        "new_recovery_key": args.new_recovery_key,
    }))
}

pub(super) fn set(args: &ScheduleArgs) -> Result<String, ClientError> {
    let mut request = setting::given(options(args)?);
    request.entry("keep").or_insert(DEFAULT_KEEP.into());
    args.change.run(&args.options, PATH, &request, describe_change)
}

pub(super) fn update(args: &ScheduleArgs, unset: UnsetArgs) -> Result<String, ClientError> {
    let request = unset.request(None, "", options(args)?)?;
    if args.keep.is_some() && args.target.is_none() {
        let status: BackupStatus = args.options.client()?.get(PATH)?;
        if status.schedule.is_some_and(|schedule| is_registry(&schedule.target)) {
            return Err(ClientError::refused(KEEP_IN_REGISTRY));
        }
    }
    args.change.run(&args.options, &format!("{PATH}/update"), &request, describe_change)
}

fn describe_change(response: &BackupScheduleResponse) -> String {
    let notes = response.notes.iter().map(|note| format!("note: {}\n", printable(note)));
    let key = response.recovery_key.as_deref().map(describe_key);
    std::iter::once(table(&response.status)).chain(notes).chain(key).collect()
}

pub(crate) fn describe_key(key: &str) -> String {
    format!(
        "\nThis recovery key is shown only once. Keep it outside the cluster, and apart from the backups. Without it, \
         those in a bucket or another registry cannot be restored, and others lack their stored secrets. \
         Earlier backups and other targets still need the keys that were printed for them.\n\n{key}\n"
    )
}

pub(super) fn show(options: &CommonArgs) -> Result<String, ClientError> {
    options.get(PATH, table)
}

pub(super) fn remove(options: &CommonArgs) -> Result<String, ClientError> {
    options.delete(PATH, |_: &BackupStatus| "No more backups are made. Existing ones stay.\n".to_owned())
}

fn table(status: &BackupStatus) -> String {
    let BackupStatus { schedule: Some(schedule), last, is_running, next_ms, failure, abandoned } = status
    else {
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
    rows.extend(abandoned.iter().map(abandoned_row));
    rows.extend(failure.as_ref().map(|failure| ("last failure", failure.clone())));
    pairs(rows)
}

pub(crate) fn abandoned_row(AbandonedBackup { name, until_ms }: &AbandonedBackup) -> (&'static str, String) {
    (
        "abandoned",
        format!("{name} may have changes that this cluster lacks; it stays until {}", format_time(*until_ms)),
    )
}
