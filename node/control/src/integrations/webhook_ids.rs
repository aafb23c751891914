//! Names and ids of webhooks. A name is unique within its team, so a team's new webhook gets an id such as
//! `chat@payments`. Any other id is the name itself. An id never changes, also not with the team.

use proto::grant::GrantPattern;
use proto::settings::DocumentId;

use super::parse_name;
use crate::access::delegation::is_named;
use crate::{Error, Result};

/// No name has it.
const SEPARATOR: char = '@';
/// Characters of a team in an id.
const MAX_TEAM_LENGTH: usize = 48;

/// Id and team of a webhook.
pub(super) type Entry = (DocumentId, Option<GrantPattern>);

pub(super) fn name_of(id: &DocumentId) -> &str {
    id.as_str().split(SEPARATOR).next().unwrap_or_default()
}

/// Parses a name or an id.
pub(super) fn parse(text: &str) -> Result<DocumentId> {
    text.splitn(2, SEPARATOR).try_for_each(|part| parse_name(part).map(drop))?;
    text.parse().map_err(Error::invalid)
}

/// Returns an id that none of `all` has. It has no slash, as the ids of dead letters require.
pub(super) fn new_id(name: &DocumentId, team: &GrantPattern, all: &[Entry]) -> Result<DocumentId> {
    let short = team.as_str().trim_end_matches("/*").chars().take(MAX_TEAM_LENGTH);
    let id = format!("{name}{SEPARATOR}{}", short.collect::<String>().replace(['/', '*'], "_"));
    let mut ids = [id.clone()].into_iter().chain((2..).map(|number| format!("{id}-{number}")));
    ids.find(|id| all.iter().all(|(other, _)| other.as_str() != id))
        .unwrap_or_default()
        .parse()
        .map_err(Error::invalid)
}

/// Returns the one of `all` that a caller means by a name or an id, and by a team. Without a team, that is first the
/// one that has none.
pub(super) fn choose<'e>(
    all: impl IntoIterator<Item = &'e Entry>,
    name: &DocumentId,
    team: Option<&GrantPattern>,
) -> Result<Option<DocumentId>> {
    let is_meant = |(id, own): &&Entry| {
        (id == name || name_of(id) == name.as_str())
            && team.is_none_or(|team| own.as_ref().is_some_and(|own| is_named(own, team)))
    };
    let found: Vec<&Entry> = all.into_iter().filter(is_meant).collect();
    if let Some((id, _)) = found.iter().find(|(_, team)| team.is_none() || found.len() == 1) {
        return Ok(Some(id.clone()));
    }
    let choices: Vec<String> =
        found.iter().filter_map(|(id, team)| Some(format!("--team '{}' ({id})", team.as_ref()?))).collect();
    if choices.is_empty() {
        return Ok(None);
    }
    Err(Error::Conflict(format!("several teams have a webhook of this name: give {}", choices.join(" or "))))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(id: &str, team: &str) -> Entry {
        (parse(id).unwrap(), team.parse().ok())
    }

    #[test]
    fn a_new_id_is_free_and_can_be_typed() {
        let (all, long) = ([entry("chat@pay", "shop/*")], "a".repeat(256));
        let id = |team: &str| new_id(&parse("chat").unwrap(), &team.parse().unwrap(), &all).unwrap();
        assert_eq!(
            ["pay/*", "pay/web/*", "*"].map(|team| id(team).to_string()),
            ["chat@pay-2", "chat@pay_web", "chat@_"]
        );
        assert_eq!(name_of(&parse(id(&long).as_str()).unwrap()), "chat");
        assert!(["@a", "a@", "a@b@c", "a@b/c"].iter().all(|text| parse(text).is_err()));
    }

    #[test]
    fn a_name_means_one_webhook_or_needs_a_team() {
        let all =
            [entry("old", "pay/*"), entry("old@shop", "shop/*"), entry("log", ""), entry("log@pay", "pay/*")];
        let chosen = |name: &str, team: &str| {
            let id = choose(&all, &parse(name).unwrap(), team.parse().ok().as_ref());
            id.map_or("ambiguous".to_owned(), |id| id.map(|id| id.to_string()).unwrap_or_default())
        };
        for (name, team, expected) in [
            ("old", "", "ambiguous"),
            ("old", "pay", "old"),
            ("old", "shop/*", "old@shop"),
            ("old@shop", "", "old@shop"),
            ("log", "", "log"),
            ("log", "pay/*", "log@pay"),
            ("log", "shop/*", ""),
        ] {
            assert_eq!(chosen(name, team), expected, "{name} {team}");
        }
    }
}
