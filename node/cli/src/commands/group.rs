//! `shoal group`: manages groups, whose policies apply to all their users.

use clap::Subcommand;
use proto::admin::iam::{IamCall, IamEntityKind};

use super::iam::AccountArgs;
use super::principal::{self, AdminArgs, DeleteArgs, PrincipalArgs};
use super::provider::{self, LinkArgs};
use crate::client::ClientError;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create a group. `shoal user join` adds users.
    Create(PrincipalArgs),
    /// List the groups.
    List(AccountArgs),
    /// Show the users and policies of a group.
    Show(PrincipalArgs),
    /// Make the users of a group administrators, who may do everything in the account
    Admin(AdminArgs),
    /// Make people with a value in a claim members, from their next sign-in on. Creates a missing group
    Link(LinkArgs),
    /// Remove a link. With the group's last link to a provider, the people of that provider leave it
    Unlink(LinkArgs),
    /// Delete a group.
    Delete(DeleteArgs),
}

pub(crate) fn run(command: Command) -> Result<String, ClientError> {
    match command {
        Command::Create(PrincipalArgs { name, account }) => {
            let message = format!("group {name} is created");
            account.change(&IamCall::CreateGroup { name }, &message)
        }
        Command::List(account) => principal::list(IamEntityKind::Group, &account),
        Command::Show(args) => principal::show(IamEntityKind::Group, args),
        Command::Admin(args) => principal::set_administrator(IamEntityKind::Group, args),
        Command::Link(args) => provider::link(args, false),
        Command::Unlink(args) => provider::link(args, true),
        Command::Delete(args) => principal::delete(IamEntityKind::Group, args),
    }
}
