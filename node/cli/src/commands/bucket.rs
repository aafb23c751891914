//! `shoal bucket`: makes a bucket the home of the cluster's blobs, shows and checks it, and removes it.

use std::path::PathBuf;
use std::time::Duration;

use clap::Subcommand;
use proto::admin::bucket::{
    BucketCheck, BucketMode, BucketStatus, BucketSummary, CheckBucket, RemoveBucket, SetBucketResponse,
};
use proto::bucket::BucketUrl;
use serde_json::{Value, json};

use super::backup::bucket::{BucketServerArgs, recovery_key_text};
use super::backup::schedule::{abandoned_row, describe_key};
use super::setting::{self, ChangeArgs, UnsetArgs};
use crate::client::ClientError;
use crate::confirm::Confirmation;
use crate::output::{columns, format_time, pairs, print, printable, render};
use crate::progress::{StatusLine, TransferProgress};
use crate::waiting::Waiting;
use crate::{CommonArgs, WatchArgs};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Make a bucket the home of all blobs. Existing ones follow in the background. Replaces all settings
    Set(Box<SetArgs>),
    /// Change the given settings, and keep the others
    #[command(mut_args = setting::for_update)]
    Update {
        #[command(flatten)]
        settings: Box<SetArgs>,
        #[command(flatten)]
        unset: UnsetArgs,
    },
    /// Show all settings
    Show(CommonArgs),
    /// Show what the bucket has, what waits for it, its newest backup, and why it fails
    Status(WatchArgs),
    /// Compare the objects with their records. Missing and wrong ones are uploaded again if a disk has them
    Check {
        /// Read all bytes, and not only the end of each blob
        #[arg(long)]
        read: bool,
        #[command(flatten)]
        options: CommonArgs,
    },
    /// Let this cluster write to its bucket, after a restore or after the bucket was emptied. Any other cluster stops that
    TakeOver {
        /// File with the recovery key of the bucket, if the cluster was restored without its stored secrets
        #[arg(long, value_name = "FILE")]
        recovery_key_file: Option<PathBuf>,
        #[command(flatten)]
        confirmation: Confirmation,
        #[command(flatten)]
        options: CommonArgs,
    },
    /// Copy all blobs back to the disks, then stop using the bucket. Its objects stay
    Remove(RemoveArgs),
}

#[derive(Debug, clap::Args)]
pub struct SetArgs {
    /// Bucket and prefix, such as `s3://acme-images/shoal`, also with gs:// and az://
    #[arg(value_name = "BUCKET", required = true)]
    bucket: Option<BucketUrl>,
    /// Credential for the bucket; see shoal credential
    #[arg(long, value_name = "NAME", add = crate::complete::credential())]
    credential: Option<String>,
    #[command(flatten)]
    server: BucketServerArgs,
    /// Copies of each blob that stay on the disks, so that pulls work while the bucket is down: 0 to 3
    #[arg(long, value_name = "COUNT", default_value = "0")]
    disk_copies: Option<u32>,
    /// Bytes per second at which each node uploads the existing blobs, such as 50MiB [default: no limit]
    #[arg(long, value_name = "RATE", value_parser = proto::size::parse_rate)]
    rate: Option<u64>,
    /// File with the recovery key of the backups that the bucket has already [default: the present key, or a new one]
    #[arg(long, value_name = "FILE")]
    recovery_key_file: Option<PathBuf>,
    /// Replace a lost or leaked recovery key, and print the new one. First move the old backups out of the prefix
    #[arg(long, conflicts_with = "recovery_key_file")]
    new_recovery_key: bool,
    #[command(flatten)]
    change: ChangeArgs,
    #[command(flatten)]
    options: CommonArgs,
}

#[derive(Debug, clap::Args)]
pub struct RemoveArgs {
    /// Copy nothing back, because the bucket is gone. Blobs that no disk has are lost
    #[arg(long)]
    accept_data_loss: bool,
    /// Return at once; `shoal bucket status` shows the progress
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    options: CommonArgs,
}

pub(crate) fn run(command: Command) -> Result<String, ClientError> {
    match command {
        Command::Set(args) => {
            args.change.run(&args.options, "bucket", &setting::given(args.members()?), describe_change)
        }
        Command::Update { settings: args, unset } => args.change.run(
            &args.options,
            "bucket/update",
            &unset.request(None, "", args.members()?)?,
            describe_change,
        ),
        Command::Show(options) => options.get("bucket/show", setting::table),
        Command::Status(watched) => watched.run(|options| options.get("bucket", table)),
        Command::Check { read, options } => check(read, &options),
        Command::TakeOver { recovery_key_file, confirmation, options } => {
            let key = recovery_key_text(recovery_key_file.as_deref())?;
            confirmation.ask_if_terminal("In time, this deletes the blobs that only another cluster needs. Has that one stopped for good?")?;
            if let Some(key) = key {
                options
                    .client()?
                    .post::<Value>("bucket/update", &json!({"changes": {"recovery_key": key}}))?;
            }
            options.post("bucket/take-over", &json!({}), describe_change)
        }
        Command::Remove(args) => remove(&args),
    }
}

impl SetArgs {
    /// Returns the options as members of [`proto::admin::bucket::SetBucket`].
    fn members(&self) -> Result<Value, ClientError> {
        Ok(json!({
            "url": self.bucket.as_ref().map(ToString::to_string),
            "endpoint": self.server.endpoint,
            "bucket_region": self.server.bucket_region,
            "virtual_hosted": self.server.virtual_hosted,
            "credential": self.credential,
            "machine_role": self.server.machine_role,
            "disk_copies": self.disk_copies,
            "rate": self.rate,
            "recovery_key": recovery_key_text(self.recovery_key_file.as_deref())?,
            "new_recovery_key": self.new_recovery_key,
        }))
    }
}

fn describe_change(response: &SetBucketResponse) -> String {
    let notes = response.notes.iter().map(|note| format!("note: {}\n", printable(note)));
    let key = response.recovery_key.as_deref().map(describe_key);
    std::iter::once(table(&response.status)).chain(notes).chain(key).collect()
}

/// Describes the bucket in one line of `shoal status`.
pub(super) fn one_line(bucket: &BucketSummary) -> String {
    let BucketSummary { url, stored, waiting, .. } = bucket;
    match bucket.mode {
        BucketMode::Removing => format!("{url} is being removed; still to copy back: {stored}"),
        _ => format!("{url} has {stored}; waiting: {waiting}"),
    }
}

fn table(status: &BucketStatus) -> String {
    let failures = status.failures.iter().map(|failure| ("failure", failure.clone()));
    let Some(bucket) = &status.bucket else {
        return "the cluster has no bucket: see `shoal bucket set --help`\n".to_owned() + &pairs(failures);
    };
    let (state, stored) = match bucket.mode {
        BucketMode::Active => ("in use", "stored"),
        BucketMode::ReadOnly => ("only read, until `shoal bucket take-over`", "stored"),
        BucketMode::Removing => ("being removed", "still to copy back"),
    };
    let backup = bucket.backup.as_ref().map(|backup| {
        let time = std::time::UNIX_EPOCH + Duration::from_millis(backup.time_ms);
        let age =
            humantime::format_duration(Duration::from_secs(time.elapsed().unwrap_or_default().as_secs()));
        let current = (backup.current_ms > backup.time_ms)
            .then(|| format!("; still current at {}", format_time(backup.current_ms)));
        format!("{}, {age} old{}", backup.name, current.unwrap_or_default())
    });
    let mut rows = vec![
        ("bucket", bucket.url.clone()),
        ("state", state.to_owned()),
        ("disk copies", bucket.disk_copies.to_string()),
        (stored, bucket.stored.to_string()),
        (
            "waiting",
            format!("{}{}", bucket.waiting, if bucket.is_counting { " (being counted)" } else { "" }),
        ),
        ("newest backup", backup.unwrap_or_else(|| "none of this cluster yet".to_owned())),
    ];
    rows.extend(bucket.abandoned.iter().map(abandoned_row));
    if let Some(sweep) = bucket.sweep {
        rows.push(("last sweep", format!("{}; deleted: {}", format_time(sweep.time_ms), sweep.deleted)));
        rows.extend([
            ("only for backups", sweep.for_backups.to_string()),
            ("to be deleted", sweep.unused.to_string()),
        ]);
    }
    rows.extend(
        (status.blobs_damaged > 0)
            .then(|| ("damaged", format!("{}: see `shoal blob damaged`", status.blobs_damaged))),
    );
    pairs(rows.into_iter().chain(failures))
}

fn check(read: bool, options: &CommonArgs) -> Result<String, ClientError> {
    let (client, mut all, mut progress) =
        (options.client()?, BucketCheck::default(), TransferProgress::new(None));
    loop {
        let part: BucketCheck =
            client.post_slow("bucket/check", &CheckBucket { read, from: all.next.take() })?;
        for (sum, more) in [(&mut all.good, part.good), (&mut all.skipped, part.skipped)] {
            (sum.blobs, sum.bytes) = (sum.blobs + more.blobs, sum.bytes + more.bytes);
        }
        progress.add(part.good.bytes);
        all.faults.extend(part.faults);
        all.next = part.next;
        if all.next.is_none() {
            break;
        }
    }
    drop(progress);
    let text = render(options.output, &all, |all| {
        let counts = pairs([
            ("good", all.good.to_string()),
            ("waiting or damaged", all.skipped.to_string()),
            ("new faults", all.faults.len().to_string()),
        ]);
        let faults = all.faults.iter().map(|fault| vec![fault.digest.clone(), fault.reason.clone()]);
        if all.faults.is_empty() {
            counts
        } else {
            format!("{counts}\n{}", columns(&["DIGEST", "FAULT"], faults))
        }
    });
    if all.faults.is_empty() && client.get::<BucketStatus>("bucket")?.blobs_damaged == 0 {
        return Ok(text);
    }
    print(&text);
    Err(ClientError::refused(
        "the bucket does not give all blobs. Nodes upload missing and wrong ones again; `shoal blob damaged` lists those that no disk has",
    ))
}

fn remove(args: &RemoveArgs) -> Result<String, ClientError> {
    let RemoveArgs { accept_data_loss, no_wait, confirmation, options } = args;
    match accept_data_loss {
        true => confirmation.ask("Images whose blobs are only in the bucket will be lost. Remove it?")?,
        false => confirmation
            .ask_if_terminal("This also ends the backups in the bucket. Copy all blobs back to the disks?")?,
    }
    let client = options.client()?;
    let mut status: BucketStatus =
        client.post("bucket/remove", &RemoveBucket { accept_data_loss: *accept_data_loss })?;
    let (mut line, mut waiting) = (StatusLine::new(), Waiting::new());
    while let Some(bucket) = status.bucket.as_ref().filter(|_| !no_wait) {
        if bucket.mode != BucketMode::Removing {
            return Err(ClientError::refused("the bucket was set again, so it stays"));
        }
        if let Some(failure) = status.failures.first().filter(|_| !accept_data_loss) {
            waiting.report(format!("the removal may have to wait: {failure}"));
        }
        line.show(&one_line(bucket));
        waiting.sleep(&client, &format!("the disks to get {}", bucket.stored), POLL_INTERVAL);
        status = client.get("bucket")?;
    }
    Ok(render(options.output, &status, |status| match (&status.bucket, status.blobs_damaged) {
        (Some(_), _) => table(status),
        (None, 0) => {
            "The disks have all blobs. The objects stay in the bucket, and it gets no more backups.\n"
                .to_owned()
        }
        (None, lost) => format!(
            "The bucket is removed. Blobs that no disk is known to have: {lost}; see `shoal blob damaged`.\n"
        ),
    }))
}
