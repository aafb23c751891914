//! `/settings/caches`, and with `?prefix=` one cache.

use ::console::pages::settings::{FilledForm, Listing, Outcome, caches as page};
use control::Result;
use control::caches::{self, CacheQuery};
use control::documents::SettingQuery;
use proto::admin::caches::{CacheTarget, NewCache};

use super::{Change, PageRequest, parse_optional};

pub(super) async fn list(request: &PageRequest) -> Result<Listing> {
    let query = CacheQuery { registry: request.registry_name(), prefix: None };
    let mut all = caches::list(request.control(), &request.actor, query).await?.caches;
    let name = request.query.get("prefix").to_owned();
    if name.is_empty() {
        return Ok(page::listing(&all, request.now_ms()));
    }
    let query = SettingQuery { registry: request.registry_name(), name };
    let shown = caches::changes::show(request.control(), &request.actor, query).await?;
    all.retain(|cache| cache.prefix == shown.setting.name);
    Ok(page::details(&all, &shown, request.now_ms()))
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
                allow: form.words("allow"),
                cool_down_seconds: parse_optional::<humantime::Duration>(form, "cool_down")?
                    .map(|time| time.as_secs()),
                ..NewCache::default()
            };
            let added = caches::create(control, actor, cache).await?;
            Ok(Change::Saved(Vec::from_iter(
                added.cool_down_seconds.map(|_| added.new_images.advice().to_owned()),
            )))
        }
    }
}
