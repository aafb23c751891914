//! Who may do what: accounts, users, keys, grants, and the audit log.

mod account_query;
pub mod accounts;
pub(crate) mod all_regions;
pub mod audit;
pub mod delegation;
pub mod iam;
pub mod key_exchange;
pub mod own_password;
pub mod providers;
pub mod resource_policies;
pub mod secrets;
pub mod sessions;
pub mod signature;
mod stored_secrets;
pub mod sts;
mod temporary_credentials;
pub mod token_use_reporter;

use cluster_core::command::{Command, PrincipalCommand, Response};

use crate::error::UNEXPECTED_RESPONSE;
use crate::{Control, Result};

impl Control {
    /// Proposes a change of an account, user, group, role or credential.
    async fn change_principal(&self, command: PrincipalCommand) -> Result<()> {
        match self.propose(Command::Principal(Box::new(command))).await? {
            Response::PrincipalChanged => Ok(()),
            Response::PrincipalRefused(refusal) => Err(refusal.into()),
            _ => Err(UNEXPECTED_RESPONSE),
        }
    }
}
