//! `shoal account`: manages accounts. Each has its own registries and principals.

use std::path::PathBuf;

use clap::Subcommand;
use proto::admin::iam::{AccountInfo, Accounts, Done, NewAccount, NewRootPassword};

use super::iam;
use crate::CommonArgs;
use crate::client::{Client, ClientError};
use crate::output::{columns, render};
use crate::text_file::read_password;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create an account with a root user. Needs the permission to manage the cluster
    Create {
        /// 12 digits
        #[arg(value_name = "ACCOUNT", value_parser = iam::account_id)]
        id: String,
        /// Display name
        #[arg(long, value_name = "NAME")]
        name: String,
        /// File with the password of the root user, who logs in as ACCOUNT/root; - is standard input
        #[arg(long, value_name = "FILE")]
        root_password: PathBuf,
        #[command(flatten)]
        options: CommonArgs,
    },
    /// List all accounts.
    List(CommonArgs),
    /// Set a new password for the root user of an account, and end its sessions.
    RootPassword {
        /// 12 digits
        #[arg(value_name = "ACCOUNT", value_parser = iam::account_id, add = crate::complete::account())]
        id: String,
        /// File with the password; - is standard input
        #[arg(long, value_name = "FILE")]
        root_password: PathBuf,
        #[command(flatten)]
        options: CommonArgs,
    },
}

pub(crate) fn run(command: Command) -> Result<String, ClientError> {
    match command {
        Command::Create { id, name, root_password, options } => {
            let message = format!("account {id} is created; its root logs in as {id}/root\n");
            let root_password = read_password(&root_password)?;
            options.post("accounts", &NewAccount { id, name, root_password }, |_: &Done| message)
        }
        Command::List(options) => Ok(render(options.output, &list(&options.client()?)?, show)),
        Command::RootPassword { id, root_password, options } => {
            let request = NewRootPassword { root_password: read_password(&root_password)? };
            let message = |_: &Done| format!("the password of {id}/root was changed\n");
            options.post(&format!("accounts/{id}/root"), &request, message)
        }
    }
}

/// Reads all pages of the list.
fn list(client: &Client) -> Result<Accounts, ClientError> {
    let mut all: Accounts = client.get("accounts")?;
    while let Some(last) = all.accounts.last().filter(|_| all.more) {
        let page: Accounts = client.get(&format!("accounts?after={}", last.id))?;
        all.more = page.more && !page.accounts.is_empty();
        all.accounts.extend(page.accounts);
    }
    Ok(all)
}

fn show(accounts: &Accounts) -> String {
    let row = |account: &AccountInfo| {
        let counts = [account.users, account.groups, account.roles, account.robot_tokens];
        let mut row = vec![account.id.clone(), account.name.clone()];
        row.extend(counts.map(|count| count.to_string()));
        row
    };
    columns(&["ACCOUNT", "NAME", "USERS", "GROUPS", "ROLES", "ROBOTS"], accounts.accounts.iter().map(row))
}
