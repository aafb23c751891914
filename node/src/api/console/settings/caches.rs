//! `/settings/caches`.

use ::console::pages::settings::{FilledForm, Listing, Outcome, caches as page};
use control::Result;
use control::caches::{self, CacheQuery};
use node_core::telemetry::log::now_ms;
use proto::admin::caches::{CacheTarget, NewCache};

use super::{Change, PageRequest};

pub(super) async fn list(request: &PageRequest) -> Result<Listing> {
    let query = CacheQuery { registry: request.registry_name(), prefix: None };
    Ok(page::listing(&caches::list(request.control(), &request.actor, query).await?.caches, now_ms()))
}

pub(super) async fn change(request: &PageRequest, form: &FilledForm) -> Result<Change> {
    let (control, actor) = (request.control(), &request.actor);
    let (registry, prefix) = (request.registry_name(), form.optional("prefix"));
    match form.form.name {
        "test" => {
            let test =
                caches::test(control, actor, CacheTarget { registry, target: prefix.unwrap_or_default() })
                    .await?;
            Ok(Change::Show(Outcome::of_test(&test.upstream, test.problem.as_deref())))
        }
        "delete" => {
            caches::remove(control, actor, CacheQuery { registry, prefix }).await.map(|_| Change::Done)
        }
        _ => {
            let cache = NewCache {
                registry,
                upstream: form.get("upstream").to_owned(),
                prefix,
                user: form.optional("user"),
                password: form.optional("password"),
                tag_ttl_seconds: None,
                allow: form.words("allow"),
                deny: Vec::new(),
            };
            caches::create(control, actor, cache).await.map(|_| Change::Done)
        }
    }
}
