//! The program `shoal`: parses the arguments, runs the command and returns the exit code.
//!
//! Exit codes: 0 success, 1 failure, 2 wrong arguments or configuration. The operator's commands in [`cli`] have
//! further exit codes.

mod api;
mod app;
mod config;

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Context;
use clap::{CommandFactory, Parser, Subcommand};

use app::cluster_key::NewClusterKey;
use app::recover::Recover;
use app::restore::Restore;
use app::root_password::RootPassword;
use app::verify::Verify;
use config::{Config, Flags};

/// A container registry made of equal nodes: push to any, pull from any.
#[derive(Parser)]
#[command(name = "shoal", version, arg_required_else_help = true, after_help = cli::EXIT_CODES)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run a node; by default with data in ./shoal-data and HTTP on 127.0.0.1:5000
    Serve(Box<Flags>),
    /// Back up the cluster, once or by a schedule, and restore it
    #[command(subcommand)]
    Backup(Backup),
    /// Make the key with which nodes form a cluster by themselves
    #[command(subcommand)]
    Cluster(Cluster),
    /// Create a new cluster from this node's data after the other nodes were lost
    Recover(Recover),
    /// Set a new password for root when the old one is lost
    RootPassword(RootPassword),
    /// Write a manual page for each command into a folder, for the Debian package
    #[command(hide = true)]
    ManualPages {
        #[arg(value_name = "FOLDER")]
        folder: PathBuf,
    },
    #[command(flatten)]
    Operate(Box<cli::Command>),
}

#[derive(Subcommand)]
enum Backup {
    #[command(flatten)]
    Operate(cli::BackupCommand),
    /// Create a new one-node cluster from a backup, in an empty data directory
    Restore(Restore),
    /// Push the images of one repository from a backup to a running cluster
    RestoreRepository(Box<app::restore_repository::RestoreRepositoryArgs>),
    /// Check that a backup is complete and does not contradict itself, without restoring it
    Verify(Verify),
}

#[derive(Subcommand)]
enum Cluster {
    /// Print a new cluster key, for `--cluster-key-file` of all nodes
    Key(NewClusterKey),
}

/// Runs the command that the arguments of this process name. `commit` is for `--version`.
pub fn run(commit: &str) -> ExitCode {
    let build = format!("commit {commit}, format level {}", cluster_core::format_level::NEXT);
    let arguments: Arguments = match cli::parse(&build) {
        Ok(arguments) => arguments,
        Err(code) => return code,
    };
    let flags = match arguments.command {
        Command::Serve(flags) => flags,
        Command::Operate(command) => return cli::run(*command),
        Command::Backup(Backup::Operate(command)) => return cli::run_backup(command),
        Command::Backup(Backup::Restore(restore)) => return exit_code(restore.run()),
        Command::Backup(Backup::RestoreRepository(args)) => {
            return app::restore_repository::run(&args)
                .unwrap_or_else(|error| fail(1, &format!("{error:#}")));
        }
        Command::Backup(Backup::Verify(verify)) => return exit_code(verify.run()),
        Command::Cluster(Cluster::Key(key)) => return exit_code(key.run()),
        Command::Recover(recover) => return exit_code(recover.run()),
        Command::RootPassword(reset) => return exit_code(reset.run()),
        Command::ManualPages { folder } => return exit_code(write_manual_pages(&folder)),
    };
    let config = match Config::load(&flags) {
        Ok(config) => config,
        Err(mistakes) => return fail(2, &mistakes.to_string()),
    };
    runtime::telemetry::log::start(config.log_format);
    exit_code(app::run(config, *flags))
}

fn write_manual_pages(folder: &Path) -> anyhow::Result<()> {
    clap_mangen::generate_to(cli::with_help(Arguments::command()), folder)
        .with_context(|| format!("cannot write manual pages to {}", folder.display()))
}

fn exit_code(outcome: anyhow::Result<()>) -> ExitCode {
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => fail(1, &format!("{error:#}")),
    }
}

/// Prints the reason to standard error. Ignores errors, because there is no other place to report them.
fn fail(code: u8, reason: &str) -> ExitCode {
    let _ = writeln!(std::io::stderr(), "shoal: {reason}");
    ExitCode::from(code)
}

#[cfg(test)]
#[path = "lib_test.rs"]
mod tests;
