//! The account settings of a registry, as ECR has them.

use auth::actor::Actor;
use cluster_core::json_document;
use macros::boxed;
use proto::ecr::OperationName as Ecr;
use proto::identity::RegistryId;
use proto::settings::DocumentId;
use serde::{Deserialize, Serialize};
use store::account_setting::{ACCOUNT_SETTINGS, AccountSettings};

use crate::documents::{Fields, JSON_FIELDS, Setting};
use crate::{Control, Error, Result};

#[derive(Serialize, Deserialize)]
struct AccountSetting {
    value: String,
}

json_document!(AccountSetting, AccountSetting);

impl Setting for AccountSetting {
    const NOUN: &'static str = "account setting";
    const FIELDS: Fields = JSON_FIELDS;
}

/// Returns the name of a setting's document, and its allowed values.
fn find(name: &str) -> Result<(DocumentId, &'static [&'static str])> {
    let found = ACCOUNT_SETTINGS.iter().find(|(known, _)| *known == name);
    let (_, values) = found.ok_or_else(|| Error::Invalid(format!("There is no account setting '{name}'")))?;
    Ok((name.parse().map_err(Error::invalid)?, values))
}

#[boxed]
pub async fn get(control: &Control, actor: &Actor, registry: &RegistryId, name: &str) -> Result<String> {
    actor.require(Ecr::GetAccountSetting, registry)?;
    if let Some(stored) = control.documents(actor, registry).find::<AccountSetting>(&find(name)?.0).await? {
        return Ok(stored.value.value);
    }
    let settings = AccountSettings::read(&control.metadata.read_local()?, registry)?;
    Ok(settings.default_of(name).unwrap_or_default().to_owned())
}

#[boxed]
pub async fn set(
    control: &Control,
    actor: &Actor,
    registry: &RegistryId,
    name: &str,
    value: &str,
) -> Result<()> {
    actor.require(Ecr::PutAccountSetting, registry)?;
    let (id, allowed) = find(name)?;
    if !allowed.contains(&value) {
        let allowed = allowed.join(" or ");
        return Err(Error::Invalid(format!(
            "The account setting '{name}' cannot be '{value}': use {allowed}"
        )));
    }
    control.documents(actor, registry).put(&id, AccountSetting { value: value.to_owned() }).await.map(drop)
}
