//! `/settings/caches`, and with `?prefix=` one cache.

use ::console::pages::settings::{FilledForm, Listing, Outcome, caches as page};
use control::caches::{self, CacheQuery};
use control::documents::{Mode, SettingQuery};
use control::{Error, Result};
use proto::admin::caches::{CacheTarget, NewCache};
use serde_json::json;

use super::{Change, PageRequest, Values, parse_optional, preview_of_edit, previewing, update};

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

pub(super) async fn change(request: &PageRequest, form: &FilledForm, is_previewed: bool) -> Result<Change> {
    let (control, actor) = (request.control(), &request.actor);
    let (registry, prefix) = (request.registry_name(), form.optional("prefix"));
    match form.form.name {
        "test" => {
            let test =
                caches::test(control, actor, CacheTarget { registry, target: prefix.unwrap_or_default() })
                    .await?;
            Ok(Change::Show(Outcome::of_test(&test.upstream, test.problem.as_deref())))
        }
        "update" => {
            let changes = json!({
                "allow": form.words("allow"), "deny": form.words("deny"), "tag_ttl_seconds": seconds(form, "tag_ttl")?,
                "cool_down_seconds": seconds(form, "cool_down")?,
                "user": form.optional("user"), "password": form.optional("password"),
            });
            let update = update(request, form.get("prefix"), form, changes);
            if !is_previewed {
                let planned =
                    caches::changes::update(control, &previewing(request), Mode::DryRun, update.clone())
                        .await?;
                if let Some(preview) =
                    preview_of_edit(&planned.difference, form.optional("password").is_some())
                {
                    return Ok(preview);
                }
            }
            Ok(Change::Saved(
                caches::changes::update(control, actor, Mode::Store, update).await?.difference.remarks(),
            ))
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
                cool_down_seconds: seconds(form, "cool_down")?,
                ..NewCache::default()
            };
            let added = caches::create(control, actor, cache).await?;
            Ok(Change::Saved(Vec::from_iter(
                added.cool_down_seconds.map(|_| added.new_images.advice().to_owned()),
            )))
        }
    }
}

pub(super) async fn present(request: &PageRequest) -> Result<Values> {
    let query = CacheQuery { registry: request.registry_name(), prefix: None };
    let all = caches::list(request.control(), &request.actor, query).await?.caches;
    let cache = all.into_iter().find(|cache| cache.prefix == request.query.get("prefix"));
    let cache = cache.ok_or(Error::NotFound("there is no such cache: open the list again"))?;
    let time = |seconds: u64| {
        let units = [(86_400, 'd'), (3600, 'h'), (60, 'm')];
        let (length, unit) =
            units.into_iter().find(|(length, _)| seconds.is_multiple_of(*length)).unwrap_or((1, 's'));
        format!("{}{unit}", seconds / length)
    };
    Ok(vec![
        ("allow", cache.allow.join(" ")),
        ("deny", cache.deny.join(" ")),
        ("tag_ttl", cache.tag_ttl_seconds.map(time).unwrap_or_default()),
        ("cool_down", cache.cool_down_seconds.map(time).unwrap_or_default()),
    ])
}

fn seconds(form: &FilledForm, name: &str) -> Result<Option<u64>> {
    Ok(parse_optional::<humantime::Duration>(form, name)?.map(|time| time.as_secs()))
}
