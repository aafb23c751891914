//! `shoal backup`: saves the cluster's metadata to a file and its blobs to a directory, and manages scheduled backups.
//!
//! `shoal backup restore` and `verify` belong to the node's crate, because they know the content of the metadata.

pub(crate) mod bucket;
mod copy;
mod fetch;
pub(crate) mod repository;
mod resume;
mod save;
pub(crate) mod schedule;
mod summary;

use std::fs::File;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use clap::Subcommand;
use proto::backup::Frame;
use proto::backup_file::BackupReader;

use super::setting::{self, ChangeArgs, UnsetArgs};
use crate::client::ClientError;
use crate::output::{Format, render_one_of_many};
use crate::{CommonArgs, OutputArgs};
use summary::Summary;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Write all metadata to FILE, as of one moment, and copy the blobs that it needs. Prints a recovery key if the
    /// cluster has none
    Save(save::SaveArgs),
    /// Check a backup file and show a summary.
    Inspect {
        /// The backup file
        #[arg(value_name = "FILE")]
        file: PathBuf,
        /// Instead of the summary, list the blobs that the backup needs: digest, bytes, generation, nodes with a copy
        #[arg(long)]
        blobs: bool,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Back up the cluster regularly, to a directory, a bucket or another registry. Replaces the whole schedule
    Schedule(Box<schedule::ScheduleArgs>),
    /// Change the given settings of the schedule, keep the others, and make a backup
    #[command(mut_args = setting::for_update)]
    Update {
        #[command(flatten)]
        schedule: Box<schedule::ScheduleArgs>,
        #[command(flatten)]
        unset: UnsetArgs,
    },
    /// Show all settings of the schedule
    Show(CommonArgs),
    /// Let a restored cluster run the lifecycle rules, exports, imports, webhooks, scanners and backups of the one that it replaces
    #[command(mut_arg("dry_run", |argument| argument.help("Only list the jobs that wait")))]
    Resume {
        /// File with the recovery key of the scheduled backups, if the cluster was restored without it
        #[arg(long, value_name = "FILE", conflicts_with = "dry_run")]
        recovery_key_file: Option<PathBuf>,
        #[command(flatten)]
        change: ChangeArgs,
        #[command(flatten)]
        options: CommonArgs,
    },
    /// Show the schedule, the last backup and the next one
    Status(CommonArgs),
    /// Stop scheduled backups. Existing backups stay
    Unschedule(CommonArgs),
    /// Download a scheduled backup from another registry, so that it can be restored
    Fetch(fetch::FetchArgs),
}

pub(crate) fn run(command: Command) -> Result<String, ClientError> {
    match command {
        Command::Save(args) => save::run(&args),
        Command::Inspect { file, blobs: true, output: OutputArgs { output } } => {
            list(&file, output).map(|()| String::new())
        }
        Command::Inspect { file, blobs: false, output: OutputArgs { output } } => {
            Ok(Summary::read(&file)?.render(output))
        }
        Command::Schedule(args) => schedule::set(&args),
        Command::Update { schedule, unset } => schedule::update(&schedule, unset),
        Command::Show(options) => options.get("backup/schedule/show", setting::table),
        Command::Resume { recovery_key_file, change, options } => {
            resume::run(recovery_key_file.as_deref(), change, &options)
        }
        Command::Status(options) => schedule::show(&options),
        Command::Unschedule(options) => schedule::remove(&options),
        Command::Fetch(args) => fetch::run(&args),
    }
}

/// Prints one line for each blob, after the whole file was checked.
fn list(file: &Path, output: Format) -> Result<(), ClientError> {
    BackupReader::open(file, File::open)?.verify()?;
    let mut reader = BackupReader::open(file, File::open)?;
    let mut out = io::BufWriter::new(io::stdout().lock());
    while let Some(frame) = reader.next_frame()? {
        let Frame::Blob(blob) = frame else { continue };
        let text = render_one_of_many(output, &blob, |blob| {
            format!("{} {} {} {}\n", blob.digest, blob.size, blob.generation, blob.copies.join(","))
        });
        if out.write_all(text.as_bytes()).is_err() {
            // A closed pipe (such as `| head`) is no error.
            break;
        }
    }
    let _ = out.flush();
    Ok(())
}
