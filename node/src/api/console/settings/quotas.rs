//! `/settings/quotas`.

use ::console::pages::settings::{FilledForm, Listing, quotas as page};
use cluster_core::access::Action;
use control::repositories::quotas::{self, QuotaQuery};
use control::{Error, Result};
use proto::admin::quota::NewQuota;
use proto::settings::Quota;

use super::{Change, PageRequest};

pub(super) async fn list(request: &PageRequest) -> Result<Listing> {
    // Each row has links that change it. A lead finds her quota on her team's page.
    request.actor.require_on_cluster(Action::ManageCluster)?;
    let query = QuotaQuery { registry: request.registry_name(), repository: None };
    Ok(page::listing(&quotas::list(request.control(), &request.actor, query).await?))
}

pub(super) async fn change(request: &PageRequest, form: &FilledForm) -> Result<Change> {
    let name = if form.form.name == "limit" { Quota::Bytes.as_str() } else { form.get("quota") };
    let limit = (form.form.name != "reset").then(|| proto::size::parse(form.get("limit")));
    let quota = NewQuota { name: name.to_owned(), limit: limit.transpose().map_err(Error::invalid)? };
    let query = QuotaQuery { registry: request.registry_name(), repository: form.optional("repositories") };
    quotas::set(request.control(), &request.actor, query, quota)
        .await
        .map(|changed| Change::Saved(changed.difference.remarks()))
}
