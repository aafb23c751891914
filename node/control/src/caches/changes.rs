//! Shows and updates the settings of one cache.

use std::time::Duration;

use auth::actor::Actor;
use macros::boxed;
use outgoing::{Fault, Login, RegistryClient, ServerError as _};
use proto::admin::caches::{CacheInfo, ShownCache};
use proto::admin::setting::{Changed, Difference, SettingUpdate};
use proto::cache_rule::CacheRule;
use proto::ecr::OperationName as Ecr;
use proto::upstream::cache_prefix;
use store::credential;
use store::credential::StoredCredential;
use upstream::rule::check_cache_credential;

use super::cached_images::CacheId;
use super::rules::{CacheSettings, credential_id};
use super::{
    NOT_FOUND, cache_credential_id, cache_info, cool_down, deletions, rule_error, seal_login, watches,
};
use crate::documents::{Mode, SettingQuery, retry, take_input};
use crate::{Control, Error, Result};

const LOGIN_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for which an update notes the images of cached tags. The leader notes the rest.
const HOLD_TIMEOUT: Duration = Duration::from_secs(10);

#[boxed]
pub async fn show(control: &Control, actor: &Actor, query: SettingQuery) -> Result<ShownCache> {
    let registry =
        control.authorize_registry(actor, query.registry.as_deref(), Ecr::DescribePullThroughCacheRules)?;
    let documents = control.documents(actor, &registry);
    let id =
        documents.stored_prefix::<CacheRule>(&cache_prefix(&query.name).map_err(Error::invalid)?).await?;
    let setting = documents.edit::<CacheRule>(&id).await?.existing(NOT_FOUND)?.show();
    let cache = CacheId { registry, prefix: id };
    Ok(tokio::task::block_in_place(|| watches::show(&control.store, actor, &cache, setting))?)
}

/// The changes may also have `user` and `password`, a new login for the upstream registry.
#[boxed]
pub async fn update(
    control: &Control,
    actor: &Actor,
    mode: Mode,
    mut update: SettingUpdate,
) -> Result<Changed<CacheInfo>> {
    let registry =
        control.authorize_registry(actor, update.registry.as_deref(), Ecr::UpdatePullThroughCacheRule)?;
    control.refuse_on_edge()?;
    let prefix = cache_prefix(&update.name).map_err(Error::invalid)?;
    let (documents, own) = (control.documents(actor, &registry).in_mode(mode), cache_credential_id(&prefix)?);
    let id = documents.stored_prefix::<CacheRule>(&prefix).await?;
    let login = match (take_input(&mut update, "user")?, take_input(&mut update, "password")?) {
        (Some(user), Some(password)) if !update.changes.contains_key("credential") => {
            // The permission for credentials.
            actor.require(Ecr::CreatePullThroughCacheRule, &registry)?;
            update.changes.insert("credential".to_owned(), own.to_string().into());
            let realm = documents.find::<StoredCredential>(&own).await?.and_then(|stored| stored.value.realm);
            Some(Login { user, password, realm })
        }
        (None, None) => None,
        _ => return Err(Error::invalid("give either a user with a password, or the name of a credential")),
    };
    retry(|| async {
        let edit = documents.edit::<CacheRule>(&id).await?;
        let present = edit.present.as_ref().ok_or(NOT_FOUND)?;
        let (old, new) = (CacheSettings::of(present), edit.patched::<CacheSettings>(&update)?);
        if (&new.upstream, &new.upstream_prefix) != (&old.upstream, &old.upstream_prefix) {
            return Err(Error::invalid("a cache keeps its upstream registry: remove it, and add a new one"));
        }
        let (mut rule, mut of_login) =
            (new.options.applied_to(present.clone(), control.now_ms())?, Vec::new());
        if new.credential != old.credential {
            let name = new.credential.map(|name| name.parse()).transpose().map_err(Error::invalid)?;
            let arn = name.map(|name| credential::arn(&registry, &name));
            if let Some(arn) = arn.as_ref().filter(|_| login.is_none()) {
                let checked = check_cache_credential(&control.store, &registry, &rule.url(), arn).await;
                checked.map_err(|error| rule_error(&prefix, error))?;
            }
            rule.credential_arn = arn;
        }
        if let Some(login) = login.clone() {
            let sealed = seal_login(control, &registry, &own, new.upstream, login.clone()).await?;
            refuse_wrong_login(control, &rule.url(), login).await?;
            of_login = documents.put(&own, sealed).await?.difference.changes;
        }
        let mut stored = edit.store(rule).await?;
        if let Some(name) = old.credential.filter(|_| credential_id(&stored.value) != credential_id(present))
        {
            let registry = control.registry_option(&registry);
            stored
                .difference
                .notes
                .push(format!("the credential stays stored: `shoal credential remove {name}{registry}`"));
        }
        stored.difference.changes.extend(of_login);
        let cache = CacheId { registry: registry.clone(), prefix: id.clone() };
        start_following(control, mode, &cache, (&update, &stored.value), &mut stored.difference).await?;
        Ok(Changed { result: cache_info(&stored), difference: stored.difference })
    })
    .await
}

/// Starts a cool-down or the deletions if the update names them, and says what they do.
async fn start_following(
    control: &Control,
    mode: Mode,
    cache: &CacheId,
    (update, rule): (&SettingUpdate, &CacheRule),
    difference: &mut Difference,
) -> Result<()> {
    let (upstreams, names) = (&control.upstreams, |member: &str| update.changes.contains_key(member));
    if rule.cool_down_seconds.is_some() && (names("cool_down_seconds") || names("new_images")) {
        difference.notes.push(rule.new_images.unwrap_or_default().advice().to_owned());
        if mode == Mode::Store {
            control.metadata.wait_until_current().await?;
            _ = tokio::time::timeout(HOLD_TIMEOUT, cool_down::hold_cached_images(upstreams.store(), cache))
                .await;
        }
    }
    if rule.follows_deletions() && names("when_deleted") {
        if mode == Mode::DryRun {
            difference.notes.extend(deletions::preview(upstreams, cache).await?);
            difference.needs_confirmation = true;
        } else if deletions::resume(upstreams.store(), cache).await? {
            difference.notes.push("the cache had stopped deleting, and now continues".to_owned());
        }
    }
    Ok(())
}

/// The old password cannot be read again, so a wrong one must not replace it. A registry that is down refuses none.
async fn refuse_wrong_login(control: &Control, url: &str, login: Login) -> Result<()> {
    let client = control.store.outbound().client().map_err(Error::conflict)?.clone();
    let upstream = RegistryClient::new(client, url.parse().map_err(Error::invalid)?, Some(login));
    match tokio::time::timeout(LOGIN_TIMEOUT, upstream.ping()).await {
        Ok(Err(error)) if error.fault() == Fault::LoginRefused => {
            Err(Error::Conflict(format!("{error}; the cache keeps its login")))
        }
        _ => Ok(()),
    }
}
