//! The account that a request is about.

use auth::actor::Actor;
use proto::identity::AccountId;
use schemars::JsonSchema;
use serde::Deserialize;

use crate::{Error, Result};

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AccountQuery {
    /// 12 digits. By default, the caller's account.
    pub account: Option<String>,
}

impl AccountQuery {
    pub(crate) fn account_or_own(self, actor: &Actor) -> Result<AccountId> {
        let own = actor.caller().account().ok_or(Error::LoginNeeded)?;
        self.account.map_or_else(|| Ok(own.clone()), |text| text.parse().map_err(Error::invalid))
    }
}
