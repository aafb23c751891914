//! `shoal access-key`: manages access keys, which AWS clients use with the ECR API.

use clap::Subcommand;
use proto::admin::iam::{AccessKey, AccessKeyInfo, AccessKeys, IamCall};

use super::iam::OwnerArgs;
use crate::client::ClientError;
use crate::confirm::Confirmation;
use crate::output::{columns, format_time, pairs, render};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create an access key and print it with its secret, which is not shown again. A principal can have two keys.
    Create {
        /// Print shell commands that set the environment variables of the AWS CLI and SDKs, for `eval`
        #[arg(long, conflicts_with = "output")]
        export: bool,
        #[command(flatten)]
        owner: OwnerArgs,
    },
    /// List the access keys, without their secrets.
    List(OwnerArgs),
    /// Disable an access key.
    Disable(KeyArgs),
    /// Enable a disabled access key.
    Enable(KeyArgs),
    /// Delete an access key permanently.
    Delete {
        #[command(flatten)]
        confirmation: Confirmation,
        #[command(flatten)]
        named: KeyArgs,
    },
}

#[derive(Debug, clap::Args)]
pub struct KeyArgs {
    /// Id of the key, as `shoal access-key list` shows it
    #[arg(value_name = "KEY", add = crate::complete::access_key())]
    id: String,
    #[command(flatten)]
    owner: OwnerArgs,
}

pub(crate) fn run(command: Command) -> Result<String, ClientError> {
    match command {
        Command::Create { export, owner: OwnerArgs { of: user, account } } => {
            let client = account.options.client()?;
            let key: AccessKey = account.call(&IamCall::CreateAccessKey { user })?;
            if export {
                return Ok(export_commands(&key, client.url().as_str()));
            }
            let show =
                |key: &AccessKey| pairs([("access key", key.id.clone()), ("secret", key.secret.clone())]);
            Ok(render(account.options.output, &key, show))
        }
        Command::List(OwnerArgs { of: user, account }) => {
            account.show(&IamCall::ListAccessKeys { user }, list)
        }
        Command::Disable(named) => set_active(named, false),
        Command::Enable(named) => set_active(named, true),
        Command::Delete { confirmation, named: KeyArgs { id, owner: OwnerArgs { of: user, account } } } => {
            confirmation.ask_if_terminal(&format!("Delete access key {id} for good?"))?;
            let message = format!("{id} is deleted");
            account.change(&IamCall::DeleteAccessKey { user, id }, &message)
        }
    }
}

/// Formats shell commands. Only the URL needs quoting: ids and secrets consist of letters, digits, `+` and `/`.
fn export_commands(key: &AccessKey, url: &str) -> String {
    let AccessKey { id, secret, .. } = key;
    let url = url.replace('\'', "%27");
    format!(
        "export AWS_ACCESS_KEY_ID='{id}'\nexport AWS_SECRET_ACCESS_KEY='{secret}'\n\
         export AWS_ENDPOINT_URL_ECR='{url}'\nexport AWS_ENDPOINT_URL_STS='{url}'\n"
    )
}

fn set_active(named: KeyArgs, is_active: bool) -> Result<String, ClientError> {
    let KeyArgs { id, owner: OwnerArgs { of: user, account } } = named;
    let message = format!("{id} is {}", if is_active { "active" } else { "disabled" });
    account.change(&IamCall::UpdateAccessKey { user, id, is_active }, &message)
}

fn list(keys: &AccessKeys) -> String {
    let row = |key: &AccessKeyInfo| {
        let state = if key.is_active { "active" } else { "disabled" };
        vec![key.id.clone(), state.to_owned(), format_time(key.created_ms)]
    };
    columns(&["KEY", "STATE", "CREATED"], keys.keys.iter().map(row))
}
