//! The commands of `shoal` without the server, for Linux, macOS and Windows.

use std::process::ExitCode;

use clap::{Parser, Subcommand};

/// The client of Shoal, a container registry made of equal nodes. This build cannot run a node.
#[derive(Parser)]
#[command(name = "shoal", version, arg_required_else_help = true, after_help = cli::EXIT_CODES)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Back up the cluster, once or by a schedule
    #[command(subcommand)]
    Backup(Box<cli::BackupCommand>),
    #[command(flatten)]
    Operate(Box<cli::Command>),
}

fn main() -> ExitCode {
    match cli::parse(&format!("commit {}, client only", macros::commit!())) {
        Ok(Arguments { command: Command::Backup(command) }) => cli::run_backup(*command),
        Ok(Arguments { command: Command::Operate(command) }) => cli::run(*command),
        Err(code) => code,
    }
}
