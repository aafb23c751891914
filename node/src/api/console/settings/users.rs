//! `/settings/users`.

use ::console::pages::settings::{FilledForm, ListQuery, Listing, users};
use control::{Error, Result};
use proto::admin::iam::{Entities, EntityInfo, IamCall, IamEntityKind, IamEntityRef, RobotTokens};

use super::{Change, NO_SUCH_CHANGE, PageRequest, call, change_account};

const KIND: IamEntityKind = IamEntityKind::User;

/// Returns as many users or groups as the page needs. The filter looks at their names and groups.
pub(super) async fn entities(
    request: &PageRequest,
    kind: IamEntityKind,
    query: &ListQuery,
) -> Result<Vec<EntityInfo>> {
    let (mut found, mut after) = (Vec::new(), None);
    loop {
        let Entities { entities, more } = call(request, IamCall::List { kind, after }).await?;
        after = entities.last().and_then(|last| last.name.rsplit('/').next()).map(str::to_owned);
        found.extend(
            entities
                .into_iter()
                .filter(|entity| query.matches(&entity.name) || query.matches(&entity.groups.join(", "))),
        );
        if !more || found.len() >= query.needed_rows() {
            found.truncate(query.needed_rows());
            return Ok(found);
        }
    }
}

pub(super) async fn list(request: &PageRequest, query: &ListQuery) -> Result<Listing> {
    Ok(users::listing(&entities(request, KIND, query).await?, request.now_ms()))
}

pub(super) async fn change(request: &PageRequest, form: &FilledForm) -> Result<Change> {
    let (name, password) = (form.get("name").to_owned(), form.optional("password"));
    let call = match form.form.name {
        "create" => IamCall::CreateUser { name, password },
        // The call would remove the password.
        "password" if password.is_none() => return Err(Error::invalid("enter the new password")),
        "password" => IamCall::UpdateLoginProfile { user: Some(name), password },
        change @ ("promote" | "demote") => IamCall::SetAdministrator {
            entity: IamEntityRef { kind: KIND, name },
            is_administrator: change == "promote",
        },
        "disable" => return disable(request, name).await,
        "enable" => IamCall::SetUserDisabled { user: name, is_disabled: false },
        "logout" => IamCall::RevokeSessions { user: Some(name) },
        "delete" => IamCall::Delete { kind: KIND, name, force: true },
        _ => return Err(NO_SUCH_CHANGE),
    };
    change_account(request, call).await
}

/// Disables a user, and names the robots that it made.
async fn disable(request: &PageRequest, user: String) -> Result<Change> {
    let robots = call::<RobotTokens>(request, IamCall::ListRobotTokens { user: Some(user.clone()) }).await;
    let mut notes = robots.map(|robots| robots.notes_on_disabling(&user)).unwrap_or_default();
    let done =
        change_account(request, IamCall::SetUserDisabled { user: user.clone(), is_disabled: true }).await?;
    if notes.is_empty() {
        return Ok(done);
    }
    if let Change::Saved(more) = done {
        notes.extend(more);
    }
    Ok(Change::Show(users::disabled(&user, &notes)))
}
