//! `shoal policy`: manages the IAM policies of users, groups and roles, and tests their decisions.

use std::path::PathBuf;

use clap::Subcommand;
use proto::admin::iam::{Entity, IamCall, IamEntityRef, PolicyText, SimulationResult};

use super::iam::{AccountArgs, parse_principal};
use crate::client::ClientError;
use crate::confirm::Confirmation;
use crate::output::{pairs, render};
use crate::text_file::read_json;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Attach a policy, or replace one of the same name. Prints warnings about likely mistakes.
    Put {
        #[command(flatten)]
        policy: PolicyArgs,
        /// File with the policy; - is standard input
        #[arg(long, value_name = "FILE")]
        file: PathBuf,
    },
    /// Print a policy document.
    Show(PolicyArgs),
    /// List the names of the policies.
    List {
        /// User, group or role: user/NAME, group/NAME or role/NAME
        #[arg(long, value_name = "KIND/NAME", value_parser = parse_principal,
            add = crate::complete::principal_with_kind())]
        of: IamEntityRef,
        #[command(flatten)]
        account: AccountArgs,
    },
    /// Delete a policy.
    Delete {
        #[command(flatten)]
        confirmation: Confirmation,
        #[command(flatten)]
        policy: PolicyArgs,
    },
    /// Show whether a request would be allowed now, and the statement that decides.
    Test {
        /// ARN of a user or of an account's root, an account, or * for anonymous requests
        #[arg(long, value_name = "ARN", add = crate::complete::user_arn())]
        principal: String,
        /// Action such as ecr:PutImage
        #[arg(long, value_name = "ACTION")]
        action: String,
        /// ARN of a repository, user, group or role
        #[arg(long, default_value = "*", value_name = "ARN")]
        resource: String,
        /// Condition key with its value, such as aws:SourceIp=10.0.0.1
        #[arg(long = "context", value_name = "KEY=VALUE", value_parser = key_and_value)]
        context: Vec<(String, String)>,
        #[command(flatten)]
        account: AccountArgs,
    },
}

#[derive(Debug, clap::Args)]
pub struct PolicyArgs {
    /// Name of the policy
    #[arg(value_name = "POLICY", add = crate::complete::policy())]
    policy: String,
    /// User, group or role: user/NAME, group/NAME or role/NAME
    #[arg(long, value_name = "KIND/NAME", value_parser = parse_principal,
        add = crate::complete::principal_with_kind())]
    of: IamEntityRef,
    #[command(flatten)]
    account: AccountArgs,
}

fn key_and_value(text: &str) -> Result<(String, String), String> {
    let parts = text.split_once('=').map(|(key, value)| (key.to_owned(), value.to_owned()));
    parts.ok_or_else(|| "KEY=VALUE".to_owned())
}

pub(crate) fn run(command: Command) -> Result<String, ClientError> {
    match command {
        Command::Put { policy: PolicyArgs { policy, of, account }, file } => {
            let message = format!("policy {policy} is attached\n");
            let document = read_json(&file)?;
            account.show(&IamCall::PutPolicy { entity: of, policy, document }, |put: &PolicyText| {
                let warnings = put.warnings.iter().map(|warning| format!("warning: {warning}\n"));
                message + &warnings.collect::<String>()
            })
        }
        Command::Show(PolicyArgs { policy, of, account }) => {
            let document = |text: &PolicyText| format!("{}\n", text.document.trim_end());
            account.show(&IamCall::GetPolicy { entity: of, policy }, document)
        }
        Command::List { of, account } => {
            let entity: Entity = account.call(&IamCall::Get(of))?;
            let lines = |names: &Vec<String>| names.iter().map(|name| format!("{name}\n")).collect();
            Ok(render(account.options.output, &entity.policies, lines))
        }
        Command::Delete { confirmation, policy: PolicyArgs { policy, of, account } } => {
            confirmation.ask_if_terminal(&format!("Delete policy {policy} for good?"))?;
            let message = format!("policy {policy} is deleted");
            account.change(&IamCall::DeletePolicy { entity: of, policy }, &message)
        }
        Command::Test { principal, action, resource, context, account } => {
            let call = IamCall::Simulate { principal, action, resource, context };
            account.show(&call, |simulated: &SimulationResult| {
                let decision = if simulated.is_allowed { "allowed" } else { "denied" };
                let reason = simulated.reason.split_once(": ").map_or("", |(_, reason)| reason);
                pairs([("decision", decision.to_owned()), ("reason", reason.to_owned())])
            })
        }
    }
}
