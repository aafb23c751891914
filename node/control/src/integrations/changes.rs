//! Shows, sets and updates the settings of one integration.

use auth::actor::Actor;
use cluster_core::state;
use proto::admin::integration::{CreateIntegration, IntegrationCreated, IntegrationRef};
use proto::admin::setting::{Changed, SettingUpdate, ShownSetting};
use proto::grant::GrantPattern;
use serde::Deserialize;

use super::manager::Manager;
use super::settings::IntegrationSettings;
use super::{NOT_FOUND, authorize, names, parse_id, webhook_ids};
use crate::documents::{Edit, Members, Mode, retry};
use crate::{Control, Error, Result, unmatched};

pub async fn show<T: IntegrationSettings>(
    control: &Control,
    actor: &Actor,
    query: IntegrationRef,
) -> Result<ShownSetting> {
    let (registry, id) = authorize::<T>(control, actor, query).await?;
    let documents = control.documents(actor, &registry);
    let mut edit = documents.edit::<T::Stored>(&id).await?;
    // As in the list, the URL is the only encrypted field that is shown.
    let settings = T::from_stored(control, (&registry, &id), edit.present.take().ok_or(NOT_FOUND)?).await;
    edit.compared["url"] = serde_json::json!(settings)["url"].take();
    Ok(ShownSetting { name: webhook_ids::name_of(&id).to_owned(), ..edit.show() })
}

/// Creates an integration, or replaces its settings.
pub async fn set<T: IntegrationSettings>(
    control: &Control,
    actor: &Actor,
    mode: Mode,
    request: CreateIntegration<T>,
) -> Result<Changed<IntegrationCreated>> {
    let CreateIntegration { registry, name, settings, team } = request;
    let actor = &actor.with_detail(&name);
    let manager = Manager::authorize(control, actor, registry.as_deref(), T::IS_FOR_TEAMS)?;
    let name = parse_id::<T>(&name, team.as_ref())?;
    let documents = control.documents(actor, &manager.registry).in_mode(mode);
    control.refuse_on_edge()?;
    retry(|| async {
        let (all, selection) =
            (names::teams_of_all::<T>(&manager).await?, settings.clone().selection().clone());
        let id = names::for_set(&manager, &all, &name, (team.as_ref(), selection)).await?;
        let mut edit = documents.edit::<T::Stored>(&id).await?;
        let mut unreadable = None;
        if let Some(present) = &edit.present {
            if !manager.manages(T::team(present)) {
                return Err(
                    manager.refuse(Error::conflict("a webhook of others has this name: choose another one"))
                );
            }
            match T::decrypted(control, (&manager.registry, &id), present).await {
                Ok(plain) => edit.compared = plain,
                Err(error) => unreadable = Some(error.to_string()),
            }
        }
        // A webhook stays with its team. Otherwise the team's receiver could get the events of others.
        let team = team.as_ref().or(edit.present.as_ref().and_then(T::team)).cloned();
        let mut changed = store(&manager, mode, &edit, settings.clone(), team).await?;
        changed.difference.notes.extend(unreadable);
        Ok(changed)
    })
    .await
}

pub async fn update<T: IntegrationSettings>(
    control: &Control,
    actor: &Actor,
    mode: Mode,
    update: SettingUpdate,
) -> Result<Changed<IntegrationCreated>> {
    #[derive(Deserialize)]
    struct Patched {
        team: Option<GrantPattern>,
        #[serde(flatten)]
        settings: Members,
    }
    let actor = &actor.with_detail(&update.name);
    let manager = Manager::authorize(control, actor, update.registry.as_deref(), T::IS_FOR_TEAMS)?;
    let name = parse_id::<T>(&update.name, None)?;
    let team =
        update.changes.get("team").and_then(|team| team.as_str()?.parse().ok()).filter(|_| T::IS_FOR_TEAMS);
    let documents = control.documents(actor, &manager.registry).in_mode(mode);
    control.refuse_on_edge()?;
    retry(|| async {
        let id =
            names::for_update(&manager, &names::teams_of_all::<T>(&manager).await?, &name, team.as_ref())?;
        let mut edit = documents.edit::<T::Stored>(&id).await?;
        let present = edit.present.as_ref().ok_or(NOT_FOUND)?;
        if !manager.manages(T::team(present)) {
            return Err(manager.refuse(NOT_FOUND));
        }
        edit.compared = T::decrypted(control, (&manager.registry, &id), present).await?;
        let Patched { team, settings } = edit.patched(&update)?;
        if team.is_none() && T::team(present).is_some() {
            return Err(Error::invalid(
                "a webhook stays with a team: give another --team, or remove the webhook",
            ));
        }
        let settings: T = edit.parse(settings.into())?;
        settings.check_update(&edit.compared, &update.changes)?;
        store(&manager, mode, &edit, settings, team).await
    })
    .await
}

async fn store<T: IntegrationSettings>(
    manager: &Manager<'_>,
    mode: Mode,
    edit: &Edit<'_, T::Stored>,
    mut settings: T,
    team: Option<GrantPattern>,
) -> Result<Changed<IntegrationCreated>> {
    let Manager { control, actor, registry, .. } = manager;
    settings.check(&control.metadata.read().await?, registry)?;
    let job = T::JOB(registry.clone(), edit.id.clone());
    let is_paused = state::job::job(&control.metadata.read_local()?, &job)?.is_some_and(|job| job.is_paused);
    let filter = settings.selection();
    let patterns = [&filter.repositories[..], &filter.except_repositories].concat();
    let team = manager.team_for(team, filter).await?;
    names::refuse_namesake::<T>(manager, edit.id, team.as_ref()).await?;
    let (mut difference, secret) = settings.store(manager, edit, team.clone()).await?;
    difference.notes = unmatched::notes(control, actor, registry, &patterns);
    difference.notes.extend(is_paused.then(|| format!("it is paused until `shoal job resume {job}`")));
    let secret = secret.filter(|_| mode == Mode::Store);
    Ok(Changed { result: IntegrationCreated { job: job.to_string(), secret, team }, difference })
}
