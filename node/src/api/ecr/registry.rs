//! Settings of a whole registry: scanning, account settings, and principals whose pulls are not recorded.

use control::lifecycle::exclusions;
use control::repositories::account_settings;
use control::scans::on_push;
use proto::ecr::Output;
use proto::settings::DocumentId;
use serde_json::{Value, json};

use super::failure::EcrResult;
use super::request::EcrRequest;

/// `GetRegistryScanningConfiguration`.
pub(super) async fn scanning(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let set = call.run(on_push::configuration(call.control, &call.actor, &call.registry)).await?;
    Ok(call.registry_output().with("scanningConfiguration", set))
}

/// `PutRegistryScanningConfiguration`.
pub(super) async fn set_scanning(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let rules = match call.input.value_of("rules") {
        Value::Null => json!([]),
        rules => rules,
    };
    let set = json!({"scanType": call.input.optional_text("scanType").unwrap_or("BASIC"), "rules": rules});
    call.run(on_push::set_configuration(call.control, &call.actor, &call.registry, set.clone())).await?;
    Ok(Output::new().with("registryScanningConfiguration", set))
}

/// `GetAccountSetting`.
pub(super) async fn account_setting(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let name = call.input.text("name");
    let value = call.run(account_settings::get(call.control, &call.actor, &call.registry, name)).await?;
    Ok(Output::new().with("name", name).with("value", value))
}

/// `PutAccountSetting`.
pub(super) async fn set_account_setting(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let (name, value) = (call.input.text("name"), call.input.text("value"));
    call.run(account_settings::set(call.control, &call.actor, &call.registry, name, value)).await?;
    Ok(Output::new().with("name", name).with("value", value))
}

/// `RegisterPullTimeUpdateExclusion`.
pub(super) async fn register_exclusion(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let arn: DocumentId = call.input.parse("principalArn")?;
    let stored = call.run(exclusions::add(call.control, &call.actor, &call.registry, &arn)).await?;
    Ok(Output::new().with("principalArn", arn.as_str()).with_time("createdAt", stored.created_ms))
}

/// `DeregisterPullTimeUpdateExclusion`.
pub(super) async fn deregister_exclusion(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let arn: DocumentId = call.input.parse("principalArn")?;
    call.run(exclusions::remove(call.control, &call.actor, &call.registry, &arn)).await?;
    Ok(Output::new().with("principalArn", arn.as_str()))
}

/// `ListPullTimeUpdateExclusions`.
pub(super) async fn exclusions(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let page =
        call.run(exclusions::list(call.control, &call.actor, &call.registry, call.selection(None)?)).await?;
    let arns: Vec<Value> = page.items.iter().map(|stored| Value::from(stored.id.as_str())).collect();
    Ok(Output::new().with("pullTimeUpdateExclusions", arns).with("nextToken", call.next_token(&page)))
}
