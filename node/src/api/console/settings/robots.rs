//! `/settings/robots`.

use ::console::pages::settings::{FilledForm, Listing, robots};
use control::Result;
use proto::admin::iam::{IamCall, RobotGrant, RobotTokenInfo, RobotTokens};

use super::{Change, PageRequest, WithNotes, call, change_account, parse, parse_optional};

const HOUR_SECONDS: u64 = 60 * 60;
const DAY_SECONDS: u64 = 24 * HOUR_SECONDS;

pub(super) async fn list(request: &PageRequest) -> Result<Listing> {
    let RobotTokens { mut tokens } = call(request, IamCall::ListManagedRobotTokens {}).await?;
    tokens.sort_by_key(|token| token.is_replaced);
    Ok(robots::listing(&tokens, request.now_ms()))
}

pub(super) async fn change(request: &PageRequest, form: &FilledForm) -> Result<Change> {
    let (user, id, team) = (form.optional("user"), form.get("id").to_owned(), parse_optional(form, "team")?);
    if form.form.name == "revoke" {
        return change_account(request, IamCall::RevokeRobotToken { user, id }).await;
    }
    if form.form.name == "replace" {
        let overlap_seconds =
            parse_optional(form, "hours")?.map(|hours: u64| hours.saturating_mul(HOUR_SECONDS));
        let replace = IamCall::ReplaceRobotToken {
            user,
            team,
            id,
            grants: Vec::new(),
            overlap_seconds,
            ttl_seconds: None,
        };
        return Ok(Change::Show(robots::replaced(
            &call(request, replace).await?,
            &request.address,
            request.now_ms(),
        )));
    }
    if form.form.name == "transfer" {
        let transfer = IamCall::TransferRobotToken { user, id, team, grants: Vec::new() };
        return call(request, transfer).await.map(|_: RobotTokenInfo| Change::Done);
    }
    let create = IamCall::CreateRobotToken {
        user: None,
        team,
        name: form.get("name").to_owned(),
        policy: None,
        grants: vec![RobotGrant {
            right: parse(form, "permission")?,
            repositories: parse(form, "repositories")?,
        }],
        ttl_seconds: parse_optional(form, "days")?.map(|days: u64| days.saturating_mul(DAY_SECONDS)),
    };
    let WithNotes { result: token, notes } = call(request, create).await?;
    let mut outcome = robots::created(form.get("name"), &token, &request.address, request.now_ms());
    outcome.notes.extend(notes);
    Ok(Change::Show(outcome))
}
