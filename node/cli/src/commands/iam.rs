//! Arguments and functions that the commands about accounts and principals share.

use std::collections::BTreeMap;

use proto::admin::iam::{Done, IamCall, IamEntityKind, IamEntityRef};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::CommonArgs;
use crate::client::ClientError;
use crate::connection::Connection;
use crate::output::{render, warn};
use crate::query::with_query;

/// Arguments for the account and the connection.
#[derive(Debug, clap::Args)]
pub struct AccountArgs {
    /// Account, 12 digits [default: the account of --user]
    #[arg(long, value_name = "ACCOUNT", value_parser = account_id, add = crate::complete::account())]
    account: Option<String>,
    #[command(flatten)]
    pub(crate) options: CommonArgs,
}

/// User to whom keys or tokens belong.
#[derive(Debug, clap::Args)]
pub struct OwnerArgs {
    /// User name [default: the user who runs the command]
    #[arg(long, value_name = "USER", add = crate::complete::user())]
    pub(crate) of: Option<String>,
    #[command(flatten)]
    pub(crate) account: AccountArgs,
}

/// Parses `user/alice`, `group/dev` or `role/ci`: names as in ARNs.
pub(crate) fn parse_principal(text: &str) -> Result<IamEntityRef, String> {
    let principal = text.split_once('/').and_then(|(word, name)| {
        let kinds = [IamEntityKind::User, IamEntityKind::Group, IamEntityKind::Role];
        let kind = kinds.into_iter().find(|kind| kind.to_string() == word)?;
        Some(IamEntityRef { kind, name: name.to_owned() })
    });
    principal.ok_or_else(|| "user/NAME, group/NAME or role/NAME".to_owned())
}

impl AccountArgs {
    /// Also prints the notes of the response.
    pub(crate) fn call<T: DeserializeOwned>(&self, call: &IamCall) -> Result<T, ClientError> {
        let client = self.options.client()?;
        let response: Value = client.post(&self.path("iam", &[]), call)?;
        for note in response["notes"].as_array().into_iter().flatten().filter_map(Value::as_str) {
            warn(&format!("note: {note}"));
        }
        serde_json::from_value(response).map_err(|error| client.unexpected_response(error.to_string()))
    }

    /// Returns a path of the admin API with these parameters and the account.
    pub(crate) fn path(&self, path: &str, parameters: &[(&str, &str)]) -> String {
        let account = self.account.as_deref().map(|account| ("account", account));
        with_query(path, &parameters.iter().copied().chain(account).collect::<BTreeMap<_, _>>())
    }

    /// Like [`Self::call`], but formats the response, with `table` for people.
    pub(crate) fn show<T: Serialize + DeserializeOwned>(
        &self,
        call: &IamCall,
        table: impl FnOnce(&T) -> String,
    ) -> Result<String, ClientError> {
        Ok(render(self.options.output, &self.call::<T>(call)?, table))
    }

    /// Whether `user` is the one who runs the command. `None` stands for that one.
    pub(crate) fn is_own_user(&self, user: Option<&str>, connection: &Connection) -> bool {
        user.is_none_or(|user| self.account.is_none() && user == connection.user)
    }

    /// Returns the server and the user of the requests.
    pub(crate) fn connection(&self) -> Result<Connection, ClientError> {
        Connection::new(&self.options.connection)
    }

    /// Sends a change, and shows `message` if it succeeded.
    pub(crate) fn change(&self, call: &IamCall, message: &str) -> Result<String, ClientError> {
        self.show(call, |_: &Done| format!("{message}\n"))
    }
}

/// Checks that an account id has 12 digits.
pub(crate) fn account_id(text: &str) -> Result<String, String> {
    let fits = text.len() == 12 && text.bytes().all(|byte| byte.is_ascii_digit());
    if fits { Ok(text.to_owned()) } else { Err("an account has 12 digits".to_owned()) }
}
