//! Names the robots and webhooks that remain when a team loses its last lead, or gets a first one again. They work
//! without a lead, and so also for a later team of the same name.

use std::collections::BTreeSet;

use auth::robot::format_id;
use cluster::StateReader;
use cluster_core::access::Resource;
use cluster_core::record::{Entity, EntityKind, Job, RegistryDocument};
use cluster_core::state::principal::{group, policy, robot_token, user};
use cluster_core::state::{self, delegation};
use proto::admin::iam::{GrantRequest, GrantTarget, IamCall};
use proto::grant::{Grant, GrantPattern, Right};
use proto::identity::AccountId;

use super::{IamRequest, Result, grant, kind_of, named};

/// Maximum number of robots, and of webhooks, that one note names.
const MAX_NAMED: usize = 10;
/// Members of a group that are read at once, in search of one that is enabled.
const BATCH_SIZE: usize = 20;

/// The leads of an account before a call that may change them.
pub(super) struct Leadership {
    /// Teams that the call is about.
    concerned: BTreeSet<GrantPattern>,
    /// All teams that had a lead.
    led: BTreeSet<GrantPattern>,
    /// Teams whose robots and webhooks the caller could see. `None`: all.
    visible: Option<Vec<GrantPattern>>,
}

/// A robot or a webhook, as a note names it.
struct Belonging {
    team: GrantPattern,
    name: String,
}

impl Leadership {
    /// `None`: the call changes no lead. A note is only advice, so there is also none if the state cannot be read.
    pub(super) fn before(iam: &IamRequest<'_>, call: &IamCall) -> Option<Self> {
        let sees_all =
            || iam.actor.may(named(grant::LIST_ACTION).ok()?, Resource::Account(iam.account.clone())).ok();
        let concerned = concerned_teams(iam, call).ok().filter(|teams| !teams.is_empty())?;
        let own = iam.delegation().ok()?.patterns().to_vec();
        let led = led_teams(&iam.control.metadata.read_local().ok()?, &iam.account).ok()?;
        Some(Self { concerned, led, visible: (!sees_all()?).then_some(own) })
    }

    /// Returns the notes after the call has succeeded.
    pub(super) fn notes(&self, iam: &IamRequest<'_>) -> Vec<String> {
        self.read_notes(iam).unwrap_or_default()
    }

    fn read_notes(&self, iam: &IamRequest<'_>) -> Result<Vec<String>> {
        let reader = iam.control.metadata.read_local()?;
        let (led, mut notes) = (led_teams(&reader, &iam.account)?, Vec::new());
        for team in self.concerned.iter().filter(|team| led.contains(*team) != self.led.contains(*team)) {
            let (event, others) = match led.contains(team) {
                true => ("had no lead, but has", &self.led),
                false => ("has no lead now, but keeps", &led),
            };
            for (noun, command, mut all) in [
                ("robots", "shoal robot revoke ID", robots(&reader, &iam.account)?),
                ("webhooks", "shoal webhook remove NAME", webhooks(&reader, &iam.account)?),
            ] {
                all.retain(|one| remains(&one.team, team, others));
                if !all.is_empty() {
                    let names = self.names(&all, team);
                    notes.push(format!(
                        "the team {team} {event} {noun} that go on working: {names}. `{command}` ends one"
                    ));
                }
            }
        }
        Ok(notes)
    }

    /// What belongs to a wider or narrower team than `team` is named with that team.
    fn names(&self, all: &[Belonging], team: &GrantPattern) -> String {
        let is_visible = |one: &&Belonging| {
            self.visible.as_ref().is_none_or(|own| own.iter().any(|team| team.includes(one.team.as_str())))
        };
        let name = |one: &Belonging| {
            if one.team == *team {
                one.name.clone()
            } else {
                format!("{} of the team {}", one.name, one.team)
            }
        };
        let mut names: Vec<_> = all.iter().filter(is_visible).take(MAX_NAMED).map(name).collect();
        let rest = all.len() - names.len();
        names.extend((rest > 0).then(|| format!("{rest} that an administrator can list")));
        names.join(", ")
    }
}

/// Whether something of the team `owner` reaches the repositories of `team`, and no lead of its own looks after it.
/// `led` has the teams with leads.
fn remains(owner: &GrantPattern, team: &GrantPattern, led: &BTreeSet<GrantPattern>) -> bool {
    let mut leading = led.iter().filter(|other| other.includes(owner.as_str()));
    if team.includes(owner.as_str()) {
        return !leading.any(|other| team.includes(other.as_str()));
    }
    // Administrators look after the robots and webhooks of `*`.
    owner.includes(team.as_str()) && owner.as_str() != "*" && leading.next().is_none()
}

/// Returns the teams that can gain or lose a lead by this call.
fn concerned_teams(iam: &IamRequest<'_>, call: &IamCall) -> Result<BTreeSet<GrantPattern>> {
    let (kind, name) = match call {
        IamCall::Grant(request) | IamCall::RevokeGrant(request) => {
            let GrantRequest { to, right, repositories, .. } = request;
            let makes_lead = *right == Right::Admin && matches!(to, GrantTarget::Entity(_));
            return Ok(makes_lead.then(|| repositories.clone()).into_iter().collect());
        }
        IamCall::AddUserToGroup { group, .. } | IamCall::RemoveUserFromGroup { group, .. } => {
            (EntityKind::Group, group)
        }
        IamCall::SetUserDisabled { user, .. } => (EntityKind::User, user),
        IamCall::Delete { kind, name, .. } => (kind_of(*kind), name),
        IamCall::PutPolicy { entity, .. } | IamCall::DeletePolicy { entity, .. } => {
            (kind_of(entity.kind), &entity.name)
        }
        _ => return Ok(BTreeSet::new()),
    };
    let (mut entities, reader) = (vec![iam.entity(kind, name)?], iam.control.metadata.read_local()?);
    if kind == EntityKind::User {
        let groups =
            user::user(&reader, &iam.account, &entities[0].name)?.into_iter().flat_map(|user| user.groups);
        entities.extend(groups.map(|name| Entity {
            account: iam.account.clone(),
            kind: EntityKind::Group,
            name,
        }));
    }
    let mut teams = BTreeSet::new();
    for entity in &entities {
        let grants =
            policy::policies(&reader, entity)?.into_iter().flat_map(|(_, text)| Grant::all_in(&text, None));
        teams.extend(grants.filter(|grant| grant.right == Right::Admin).map(|grant| grant.repositories));
    }
    Ok(teams)
}

/// Returns the teams on which an enabled user has `admin`, herself or through a group.
fn led_teams(reader: &StateReader, account: &AccountId) -> Result<BTreeSet<GrantPattern>> {
    tokio::task::block_in_place(|| {
        let mut led = BTreeSet::new();
        for (team, lead) in delegation::leads(reader, account)? {
            if !led.contains(&team) && has_enabled_user(reader, &lead)? {
                led.insert(team);
            }
        }
        Ok(led)
    })
}

fn has_enabled_user(reader: &StateReader, Entity { account, kind, name }: &Entity) -> Result<bool> {
    if *kind == EntityKind::User {
        return Ok(user::user(reader, account, name)?.is_some_and(|user| !user.is_disabled));
    }
    let mut after = None;
    loop {
        let page = group::members(reader, account, name, after.as_deref(), BATCH_SIZE)?;
        let is_found = page.items.iter().any(|user| !user.is_disabled);
        if is_found || !page.more {
            return Ok(is_found);
        }
        after = page.items.last().map(|user| user.head.name.name().to_owned());
    }
}

/// Returns the robots of all teams that have not expired.
fn robots(reader: &StateReader, account: &AccountId) -> Result<Vec<Belonging>> {
    let now_ms = state::log_time(reader)?;
    let tokens = tokio::task::block_in_place(|| robot_token::robot_tokens_of_teams(reader, account))?;
    let working =
        tokens.into_iter().filter(|(_, token)| token.expires_ms.is_none_or(|end_ms| now_ms <= end_ms));
    Ok(working
        .filter_map(|(id, token)| {
            Some(Belonging { team: token.team?, name: format!("{} ({})", token.name, format_id(id)) })
        })
        .collect())
}

/// Returns the webhooks of all teams, in all regions.
fn webhooks(reader: &StateReader, account: &AccountId) -> Result<Vec<Belonging>> {
    #[derive(serde::Deserialize)]
    struct OfTeam {
        team: GrantPattern,
    }
    let mut found = Vec::new();
    for job in state::job::jobs_with_prefix(reader, &format!("webhook/{account}/"), None, usize::MAX)?.items {
        let Job::Webhook(registry, id) = job else { continue };
        let record = state::document::document(reader, &registry, RegistryDocument::Webhook, &id)?;
        let stored = record.and_then(|record| serde_json::from_str(&record.text).ok());
        found.extend(stored.map(|OfTeam { team }| Belonging { team, name: format!("{id} in {registry}") }));
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_reaches_the_team_and_has_no_lead_of_its_own_remains() {
        let pattern = |text: &str| text.parse::<GrantPattern>().unwrap();
        let led = ["acme/pay/web/*", "shop/*"].map(pattern).into();
        for (owner, team, expected) in [
            ("acme/pay/*", "acme/pay/*", true),
            ("acme/pay/api", "acme/pay/*", true),
            ("acme/*", "acme/pay/*", true),
            ("shop/cart/*", "shop/cart/*", true),
            ("acme/pay/web/app", "acme/pay/*", false),
            ("shop/*", "shop/cart/*", false),
            ("acme/hr/*", "acme/pay/*", false),
            ("*", "acme/pay/*", false),
        ] {
            assert_eq!(remains(&pattern(owner), &pattern(team), &led), expected, "{owner} {team}");
        }
    }
}
