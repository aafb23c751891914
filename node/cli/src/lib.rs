//! Administration commands of `shoal`. Each sends requests to a running node and prints the response.
//!
//! This crate never opens a node's data directory and uses only the public HTTP APIs. The only files that it writes are
//! backups, bundles, support bundles, keys, containerd's registry configuration and saved logins.
//!
//! For exit codes, see [`EXIT_CODES`].

mod agent;
mod atomic_file;
mod bundle_file;
mod client;
mod commands;
mod complete;
mod confirm;
mod connection;
mod context;
mod credentials;
mod error;
mod help;
mod layer_delta;
mod options;
mod output;
mod platform;
mod progress;
mod query;
mod registry;
mod server_url;
mod signing;
mod spellings;
mod text_file;
mod tls;
mod trust_store;
mod waiting;
mod yaml;

use std::io::{self, Write};
use std::process::ExitCode;

use client::ClientError;
use proto::size;

pub use commands::Command;
pub use commands::backup::Command as BackupCommand;
pub use commands::backup::bucket::{BucketServerArgs, read_recovery_key};
pub use commands::backup::repository::{RestoreRepository, SavedContents};
pub use help::{GROUPS, check_help, parse, with_help};
pub(crate) use options::{CommonArgs, OutputArgs, WatchArgs};
pub use output::{Format, bytes, pairs, render, warn};
pub use progress::TransferProgress;

/// Explanation of the exit codes for `--help`.
pub const EXIT_CODES: &str = "Exit codes: 0 done; 1 refused or failed, with the reason on standard error; \
    2 wrong arguments or configuration; 3 the node could not be reached; 4 not finished in time, the work continues; \
    130 ended by Ctrl-C.";

/// Runs one command and returns its exit code. Prints the result to standard output and errors to standard error.
pub fn run(command: Command) -> ExitCode {
    exit(commands::run(command))
}

/// Runs the commands of `shoal backup` that need a running node, like [`run`].
pub fn run_backup(command: BackupCommand) -> ExitCode {
    exit(commands::backup::run(command))
}

/// Runs `shoal backup restore-repository`, like [`run`]. `dir` has the blobs of `saved`.
pub fn restore_repository(
    args: &RestoreRepository,
    dir: &std::path::Path,
    saved: &SavedContents,
) -> ExitCode {
    exit(commands::backup::repository::run(args, dir, saved))
}

fn exit(result: Result<String, ClientError>) -> ExitCode {
    let (problem, code) = match result {
        Ok(text) => match io::stdout().lock().write_all(text.as_bytes()) {
            // A closed pipe (such as `| head`) is no error.
            Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
                (format!("the output cannot be written: {error}"), 1)
            }
            _ => return ExitCode::SUCCESS,
        },
        Err(error) => (error.to_string(), error.exit_code()),
    };
    warn(&problem);
    ExitCode::from(code)
}
