//! Shows, sets and updates the settings of one import.

use std::time::Duration;

use auth::actor::Actor;
use cluster_core::document::ImportRecord;
use macros::boxed;
use proto::admin::imports::{ImportInfo, NewImport};
use proto::admin::setting::{Changed, SettingUpdate, ShownSetting};
use proto::identity::RegistryId;
use proto::import::Import;
use store::credential::StoredCredential;
use upstream::assignment::drop_outdated_pending_tags;

use super::source::Source;
use super::{NOT_FOUND, authorize, connect, describe, request_pass, time_before_pass};
use crate::documents::{Edit, Mode, SettingQuery, retry, take_input};
use crate::integrations::parse_name;
use crate::{Control, Error, Result, records, unmatched};

/// Time for which a change waits for the names in the source. They are only for a note.
const LIST_TIMEOUT: Duration = Duration::from_secs(3);

#[boxed]
pub async fn show(control: &Control, actor: &Actor, query: SettingQuery) -> Result<ShownSetting> {
    let (registry, name) = (authorize(control, actor, query.registry.as_deref())?, parse_name(&query.name)?);
    Ok(control.documents(actor, &registry).edit::<Import>(&name).await?.existing(NOT_FOUND)?.show())
}

/// Creates an import or replaces its settings, and starts a pass. Stores nothing unless the source accepts the login.
#[boxed]
pub async fn set(
    control: &Control,
    actor: &Actor,
    mode: Mode,
    request: NewImport,
) -> Result<Changed<ImportInfo>> {
    let registry = authorize(control, actor, request.registry.as_deref())?;
    let (documents, name) = (control.documents(actor, &registry).in_mode(mode), parse_name(&request.name)?);
    retry(|| async {
        store(control, actor, mode, &registry, &documents.edit(&name).await?, request.clone()).await
    })
    .await
}

/// Like [`set`]. The changes may also have the members of [`NewImport`] that give a new login.
#[boxed]
pub async fn update(
    control: &Control,
    actor: &Actor,
    mode: Mode,
    update: SettingUpdate,
) -> Result<Changed<ImportInfo>> {
    let registry = authorize(control, actor, update.registry.as_deref())?;
    let (documents, name) = (control.documents(actor, &registry).in_mode(mode), parse_name(&update.name)?);
    retry(|| async {
        let (edit, mut update) =
            (documents.edit::<Import>(&name).await?.existing(NOT_FOUND)?, update.clone());
        let mut request = NewImport {
            user: take_input(&mut update, "user")?,
            password: take_input(&mut update, "password")?,
            realm: take_input(&mut update, "realm")?,
            session_token: take_input(&mut update, "session_token")?,
            machine_role: take_input(&mut update, "machine_role")?.unwrap_or(false),
            settings: edit.patched(&update)?,
            registry: None,
            name: name.to_string(),
            after: None,
        };
        let has_new_login =
            (request.user.is_some() || request.machine_role) && !update.changes.contains_key("credential");
        if let Some(replaced) = request.settings.credential.take_if(|_| has_new_login) {
            let replaced =
                documents.find::<StoredCredential>(&replaced.parse().map_err(Error::invalid)?).await?;
            let of_same_source =
                replaced.filter(|_| !request.machine_role && !update.changes.contains_key("url"));
            request.realm = request.realm.or(of_same_source.and_then(|stored| stored.value.realm));
        }
        store(control, actor, mode, &registry, &edit, request).await
    })
    .await
}

async fn store(
    control: &Control,
    actor: &Actor,
    mode: Mode,
    registry: &RegistryId,
    edit: &Edit<'_, Import>,
    request: NewImport,
) -> Result<Changed<ImportInfo>> {
    let (source, sealed) = connect(control, actor, registry, request).await?;
    let (name, settings, is_new) = (edit.id, &*source.settings, edit.present.is_none());
    if is_new && mode == Mode::Store {
        // The removal of an earlier import with this name may have been interrupted.
        records::remove_all::<ImportRecord>(&control.metadata, registry, name).await?;
    }
    let of_login = match sealed {
        Some((id, sealed)) => {
            control.documents(actor, registry).in_mode(mode).put(&id, sealed).await?.difference
        }
        None => Default::default(),
    };
    let notes = unmatched_filters(&source).await;
    let now_ms = time_before_pass(control).await?;
    let mut difference = edit.store(settings.clone()).await?.difference;
    drop_outdated_pending_tags(&control.store).await?;
    difference.notes = notes;
    difference.changes.extend(of_login.changes);
    difference.needs_confirmation |= of_login.needs_confirmation;
    if settings.deletes && edit.present.as_ref().is_some_and(|before| before.url != settings.url) {
        difference
            .notes
            .push("with --deletes, passes delete the imported tags that the new source lacks".to_owned());
        difference.needs_confirmation = true;
    }
    if !is_new && mode == Mode::Store && !request_pass(control, registry, name).await? {
        difference
            .notes
            .push(format!("the import is paused: run `shoal job resume import/{registry}/{name}`"));
    }
    let described = describe(control, registry, name, settings.clone()).await?;
    Ok(Changed { result: ImportInfo { now_ms, notes: source.notes(), ..described }, difference })
}

async fn unmatched_filters(source: &Source<'_>) -> Vec<String> {
    let filter = &source.settings.selection;
    let patterns = [&filter.repositories[..], &filter.except_repositories].concat();
    if patterns.is_empty() {
        return Vec::new();
    }
    match tokio::time::timeout(LIST_TIMEOUT, source.client.repositories(&[])).await {
        Ok(Ok(list)) if list.closed.is_empty() && !list.items.is_empty() => {
            let note = |pattern: &String| unmatched::note(pattern, &list.items, "that the source lists");
            tokio::task::block_in_place(|| {
                patterns.iter().filter_map(note).take(unmatched::MAX_NOTES).collect()
            })
        }
        _ => Vec::new(),
    }
}
