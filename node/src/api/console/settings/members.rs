//! `/settings/members`.

use ::console::pages::settings::{FilledForm, Listing, members};
use control::Result;
use proto::admin::iam::{GrantRequest, IamCall};

use super::{Change, PageRequest, call, change_account, parse};

pub(super) async fn list(request: &PageRequest) -> Result<Listing> {
    Ok(members::listing(&call(request, IamCall::ListGrants {}).await?))
}

pub(super) async fn change(request: &PageRequest, form: &FilledForm) -> Result<Change> {
    let grant = GrantRequest {
        to: parse(form, "who")?,
        right: parse(form, "permission")?,
        repositories: parse(form, "repositories")?,
        owner: None,
    };
    change_account(
        request,
        if form.form.name == "add" { IamCall::Grant(grant) } else { IamCall::RevokeGrant(grant) },
    )
    .await
}
