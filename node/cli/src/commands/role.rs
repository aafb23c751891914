//! `shoal role`: manages roles, which principals can assume for a limited time.

use std::path::PathBuf;
use std::time::Duration;

use clap::Subcommand;
use proto::admin::iam::{IamCall, IamEntityKind};

use super::iam::AccountArgs;
use super::principal::{self, DeleteArgs, PrincipalArgs};
use crate::client::ClientError;
use crate::text_file::read_json;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create a role.
    Create {
        /// File with the trust policy: who may assume the role
        #[arg(long, value_name = "FILE")]
        trust: PathBuf,
        /// Longest session, 15m to 12h
        #[arg(long, default_value = "1h", value_parser = humantime::parse_duration, value_name = "TIME")]
        max_session: Duration,
        #[command(flatten)]
        name: PrincipalArgs,
    },
    /// List the roles.
    List(AccountArgs),
    /// Show who may assume a role, and its policies.
    Show(PrincipalArgs),
    /// Change the trust policy or the longest session of a role, and end its sessions.
    Update {
        /// File with the trust policy: who may assume the role
        #[arg(long, value_name = "FILE", required_unless_present = "max_session")]
        trust: Option<PathBuf>,
        /// Longest session, 15m to 12h
        #[arg(long, value_parser = humantime::parse_duration, value_name = "TIME")]
        max_session: Option<Duration>,
        #[command(flatten)]
        name: PrincipalArgs,
    },
    /// Delete a role.
    Delete(DeleteArgs),
}

pub(crate) fn run(command: Command) -> Result<String, ClientError> {
    match command {
        Command::Create { trust, max_session, name: PrincipalArgs { name, account } } => {
            let message = format!("role {name} is created");
            let (trust_policy, max_session_seconds) = (read_json(&trust)?, seconds(max_session));
            account.change(&IamCall::CreateRole { name, trust_policy, max_session_seconds }, &message)
        }
        Command::List(account) => principal::list(IamEntityKind::Role, &account),
        Command::Show(args) => principal::show(IamEntityKind::Role, args),
        Command::Update { trust, max_session, name: PrincipalArgs { name, account } } => {
            let message = format!("role {name} is changed");
            let trust_policy = trust.as_deref().map(read_json).transpose()?;
            let max_session_seconds = max_session.map(seconds);
            account.change(&IamCall::UpdateRole { name, trust_policy, max_session_seconds }, &message)
        }
        Command::Delete(args) => principal::delete(IamEntityKind::Role, args),
    }
}

fn seconds(time: Duration) -> u32 {
    u32::try_from(time.as_secs()).unwrap_or(u32::MAX)
}
