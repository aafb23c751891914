//! `/settings/groups`.

use ::console::pages::settings::{FilledForm, ListQuery, Listing, groups};
use cluster_core::access::Resource;
use control::access::providers;
use control::{Error, Result};
use proto::admin::iam::{IamCall, IamEntityKind, IamEntityRef};
use proto::admin::providers::GroupLinkRequest;
use proto::oidc::GroupLink;
use proto::policy::action::ActionName;

use super::{Change, NO_SUCH_CHANGE, OWN_ACCOUNT, PageRequest, call, change_account, parse, users};

const KIND: IamEntityKind = IamEntityKind::Group;

pub(super) async fn list(request: &PageRequest, query: &ListQuery) -> Result<Listing> {
    let mut all = Vec::new();
    for group in users::entities(request, KIND, query).await? {
        all.push(call(request, IamCall::Get(IamEntityRef { kind: KIND, name: group.name })).await?);
    }
    let action: ActionName = "iam:ListOpenIDConnectProviders".parse().map_err(Error::invalid)?;
    let account = request.actor.caller().account().cloned().ok_or(Error::LoginNeeded)?;
    let providers = if request.actor.may(action, Resource::Account(account))? {
        providers::list(request.control(), &request.actor, OWN_ACCOUNT).await?.providers
    } else {
        Vec::new()
    };
    Ok(groups::listing(&all, &providers))
}

pub(super) async fn change(request: &PageRequest, form: &FilledForm) -> Result<Change> {
    let (name, user) = (form.get("name").to_owned(), form.get("user").to_owned());
    let call = match form.form.name {
        "create" => IamCall::CreateGroup { name },
        "join" => IamCall::AddUserToGroup { user, group: name },
        "leave" => IamCall::RemoveUserFromGroup { user, group: name },
        change @ ("promote" | "demote") => IamCall::SetAdministrator {
            entity: IamEntityRef { kind: KIND, name },
            is_administrator: change == "promote",
        },
        "delete" => IamCall::Delete { kind: KIND, name, force: true },
        change @ ("link" | "unlink") => return link(request, form, change == "unlink").await,
        _ => return Err(NO_SUCH_CHANGE),
    };
    change_account(request, call).await
}

async fn link(request: &PageRequest, form: &FilledForm, remove: bool) -> Result<Change> {
    let (claim, value) = form
        .get("claim")
        .split_once('=')
        .ok_or_else(|| Error::invalid("write the claim and its value, as in groups=platform-ops"))?;
    let link = GroupLink { group: parse(form, "name")?, claim: claim.to_owned(), value: value.to_owned() };
    let link = GroupLinkRequest { provider: parse(form, "provider")?, link, remove };
    providers::links::set(request.control(), &request.actor, OWN_ACCOUNT, link).await.map(|_| Change::Done)
}
