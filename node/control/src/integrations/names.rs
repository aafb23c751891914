//! Finds the webhook that a request means, among those that its caller manages.

use proto::grant::GrantPattern;
use proto::integration::ImageFilter;
use proto::settings::DocumentId;

use super::NOT_FOUND;
use super::manager::Manager;
use super::settings::IntegrationSettings;
use super::webhook_ids::{Entry, choose, name_of, new_id};
use crate::{Error, Result};

/// Returns the ids and teams of all integrations of this kind in the registry. Empty for a kind without teams.
pub(super) async fn teams_of_all<T: IntegrationSettings>(manager: &Manager<'_>) -> Result<Vec<Entry>> {
    if !T::IS_FOR_TEAMS {
        return Ok(Vec::new());
    }
    let all = manager.control.documents(manager.actor, &manager.registry).list::<T::Stored>().await?;
    Ok(all.into_iter().map(|stored| (stored.id, T::team(&stored.value).cloned())).collect())
}

fn managed<'e>(manager: &Manager<'_>, all: &'e [Entry]) -> Vec<&'e Entry> {
    all.iter().filter(|(_, team)| manager.manages(team.as_ref())).collect()
}

/// Returns the id of a webhook that must exist.
pub(super) fn find(
    manager: &Manager<'_>,
    all: &[Entry],
    name: &DocumentId,
    team: Option<&GrantPattern>,
) -> Result<DocumentId> {
    let is_of_others =
        |(id, team): &Entry| (id == name || name_of(id) == name.as_str()) && !manager.manages(team.as_ref());
    match choose(managed(manager, all), name, team)? {
        Some(id) => Ok(id),
        None if all.iter().any(is_of_others) => Err(manager.refuse(NOT_FOUND)),
        // Lists leave out a webhook that only a newer release can read. An administrator can still remove it.
        None if !manager.is_lead() && team.is_none() => Ok(name.clone()),
        None => Err(NOT_FOUND),
    }
}

/// Returns the id of the webhook that an update changes. `team` chooses one, or else is its new team.
pub(super) fn for_update(
    manager: &Manager<'_>,
    all: &[Entry],
    name: &DocumentId,
    team: Option<&GrantPattern>,
) -> Result<DocumentId> {
    choose(managed(manager, all), name, team)?.map_or_else(|| find(manager, all, name, None), Ok)
}

/// Fails if the webhook `id` would come to a team that has one of the same name.
pub(super) async fn refuse_namesake<T: IntegrationSettings>(
    manager: &Manager<'_>,
    id: &DocumentId,
    team: Option<&GrantPattern>,
) -> Result<()> {
    let Some(team) = team else { return Ok(()) };
    let is_namesake =
        |(other, own): &Entry| other != id && name_of(other) == name_of(id) && own.as_ref() == Some(team);
    if teams_of_all::<T>(manager).await?.iter().any(is_namesake) {
        return Err(Error::Conflict(format!(
            "the team {team} has a webhook named {}: remove that one first",
            name_of(id)
        )));
    }
    Ok(())
}

/// Returns the id of the webhook that a request replaces or creates.
pub(super) async fn for_set(
    manager: &Manager<'_>,
    all: &[Entry],
    name: &DocumentId,
    (team, mut selection): (Option<&GrantPattern>, ImageFilter),
) -> Result<DocumentId> {
    let mut fitting = managed(manager, all);
    fitting.retain(|(_, own)| {
        own.as_ref().is_none_or(|own| selection.repositories.iter().all(|one| own.includes(one)))
    });
    if let Some(id) = choose(fitting, name, team)? {
        let owner = all.iter().find(|(other, _)| *other == id).and_then(|(_, owner)| owner.as_ref());
        // Names such as `chat` are common, so the caller may just as well mean a new one.
        return match owner
            .filter(|owner| team.is_none() && name_of(name) == name.as_str() && !manager.leads(owner))
        {
            Some(owner) => Err(Error::Conflict(format!(
                "the team {owner} has a webhook of this name: replace it with --team '{owner}', or choose another name"
            ))),
            None => Ok(id),
        };
    }
    if name_of(name) != name.as_str() {
        return find(manager, all, name, None);
    }
    let Some(team) = manager.team_for(team.cloned(), &mut selection).await? else { return Ok(name.clone()) };
    if let Some(id) = choose(managed(manager, all), name, Some(&team))? {
        return Ok(id);
    }
    // An administrator gives a webhook without a team to this one.
    let is_given = !manager.is_lead() && all.contains(&(name.clone(), None));
    if is_given { Ok(name.clone()) } else { new_id(name, &team, all) }
}
