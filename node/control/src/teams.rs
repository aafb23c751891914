//! Teams: patterns of repositories that have leads or robots. A lead sees her own teams, an administrator all.

use std::collections::BTreeMap;

use auth::actor::Actor;
use cluster::StateReader;
use cluster_core::access::Resource;
use cluster_core::key::RepositoryId;
use cluster_core::plan::problems::needs_warning;
use cluster_core::record::{EntityKind, RobotTokenRecord};
use cluster_core::state::principal::{robot_token, user};
use cluster_core::state::repository::NameSearch;
use cluster_core::state::{self, delegation};
use macros::boxed;
use proto::admin::finding_totals::FindingTotals;
use proto::admin::iam::{IamEntityKind, IamEntityRef, RobotTokenInfo};
use proto::admin::teams::{Team, TeamDetails, TeamFigures, TeamRepository, Teams};
use proto::admin::usage::UsageRow;
use proto::ecr::OperationName as Ecr;
use proto::grant::{Grant, GrantPattern, Right};
use proto::identity::{AccountId, RegistryId};
use proto::name::RepositoryName;
use proto::policy::action::ActionName;
use schemars::JsonSchema;
use serde::Deserialize;

use crate::access::delegation::{Delegation, ReportScope};
use crate::access::iam::robot_info;
use crate::repositories::quotas;
use crate::repositories::usage::{self, UsageQuery};
use crate::{Control, Error, Result, scans};

/// Others than leads need the permission to read all grants.
const READ_ACTION: &str = "iam:GetAccountAuthorizationDetails";
const MAX_REPOSITORIES: usize = 1000;

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TeamsQuery {
    /// Registry as `account/region`. By default, the caller's account in the default region.
    pub registry: Option<String>,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TeamQuery {
    /// Registry as `account/region`. By default, the caller's account in the default region.
    pub registry: Option<String>,
    /// Such as `payments/*`. `payments` means the same, unless there is a team of this name.
    pub team: GrantPattern,
}

/// Returns the teams that the caller may see. Fails if that can be none.
async fn visible_teams(
    control: &Control,
    actor: &Actor,
    account: &AccountId,
) -> Result<BTreeMap<GrantPattern, Team>> {
    let action: ActionName = READ_ACTION.parse().map_err(Error::invalid)?;
    let (own, resource) = (Delegation::of(control, actor, account)?, Resource::Account(account.clone()));
    let sees_all = actor.may(action.clone(), resource.clone())?;
    own.require(action, resource, own.is_any())?;
    let reader = control.read().await?;
    let (leads, robots) = tokio::task::block_in_place(|| {
        Ok::<_, Error>((
            delegation::leads(&reader, account)?,
            robot_token::robot_tokens_of_teams(&reader, account)?,
        ))
    })?;
    let mut teams: BTreeMap<_, _> =
        own.patterns().iter().map(|name| (name.clone(), new_team(name))).collect();
    for (name, lead) in leads {
        let (team, is_user) = (teams.entry(name).or_insert_with_key(new_team), lead.kind == EntityKind::User);
        if !is_user || user::user(&reader, account, &lead.name)?.is_some_and(|user| !user.is_disabled) {
            let kind = if is_user { IamEntityKind::User } else { IamEntityKind::Group };
            team.leads.push(IamEntityRef { kind, name: lead.name.to_string() });
        }
    }
    for name in robots.into_iter().filter_map(|(_, token)| token.team) {
        teams.entry(name).or_insert_with_key(new_team).robots += 1;
    }
    teams.retain(|name, _| sees_all || own.covers(name.as_str()));
    Ok(teams)
}

fn registry_of(control: &Control, actor: &Actor, named: Option<&str>) -> Result<RegistryId> {
    let registry = control.registry_id(named)?;
    let own = actor.caller().account().filter(|_| named.is_none());
    Ok(RegistryId { account: own.cloned().unwrap_or(registry.account), region: registry.region })
}

fn new_team(name: &GrantPattern) -> Team {
    Team { name: name.clone(), leads: Vec::new(), robots: 0 }
}

#[boxed]
pub async fn list(control: &Control, actor: &Actor, query: TeamsQuery) -> Result<Teams> {
    let registry = registry_of(control, actor, query.registry.as_deref())?;
    Ok(Teams { teams: visible_teams(control, actor, &registry.account).await?.into_values().collect() })
}

#[boxed]
pub async fn show(control: &Control, actor: &Actor, query: TeamQuery) -> Result<TeamDetails> {
    let registry = registry_of(control, actor, query.registry.as_deref())?;
    let mut teams = visible_teams(control, actor, &registry.account).await?;
    control.refuse_on_limited_edge()?;
    let with_star = format!("{}/*", query.team).parse().ok();
    let team = teams.remove(&query.team).or_else(|| teams.remove(&with_star?));
    let team =
        team.ok_or(Error::NotFound("there is no such team that you may see: `shoal team list` shows them"))?;

    let scope = ReportScope::Teams(registry.account.clone(), vec![team.name.clone()]);
    let query = UsageQuery { from: None, to: None, registry: Some(registry.to_string()) };
    let usage = usage::report(control, actor, query, scope.clone()).await?;
    let quotas = quotas::of_teams(control, actor, &registry, &scope).await?;
    let reader = control.read().await?;
    let findings = findings(&reader, actor, &registry, &scope)?;
    tokio::task::block_in_place(|| {
        let mut repositories = repositories(
            &reader,
            (&registry, &team.name),
            scope.filter(actor, Ecr::DescribeRepositories),
            (&usage.repositories, &findings),
        )?;
        let (mut totals, repository_count) = (TeamFigures::default(), repositories.len() as u64);
        repositories.iter().for_each(|repository| totals.add(&repository.figures));
        repositories.sort_by_key(|repository| std::cmp::Reverse(repository.figures.size_bytes));
        repositories.truncate(MAX_REPOSITORIES);
        let is_own = |name: &str| {
            team.name.includes(name) || proto::settings::matches_wildcards(name, team.name.as_str())
        };
        let mut uses = quotas::uses(&reader, &registry, |id| is_own(id.name.as_str()))?;
        uses.retain(|one| one.is_nearly_full() && one.repositories != "*" && is_own(&one.repositories));
        Ok(TeamDetails {
            nearly_full: uses.iter().take(MAX_REPOSITORIES).map(ToString::to_string).collect(),
            expiring_robots: expiring_robots(control, &reader, &registry.account, &team.name)?,
            team,
            registry: registry.to_string(),
            totals,
            repositories,
            repository_count,
            days: usage.days,
            quotas,
        })
    })
}

/// Counts the scanned images of each repository.
fn findings(
    reader: &StateReader,
    actor: &Actor,
    registry: &RegistryId,
    scope: &ReportScope,
) -> Result<BTreeMap<String, FindingTotals>> {
    let (mut found, mut after, registry) = (BTreeMap::<_, FindingTotals>::new(), None, registry.to_string());
    loop {
        let page = scans::list_in(reader, actor, scope, after.as_deref())?;
        for scan in page.scans.iter().filter(|scan| scan.registry == registry) {
            found.entry(scan.repository.clone()).or_default().add(scan);
        }
        after = page.next;
        if after.is_none() {
            return Ok(found);
        }
    }
}

fn repositories(
    reader: &StateReader,
    (registry, team): (&RegistryId, &GrantPattern),
    is_visible: impl FnMut(&RepositoryId) -> bool,
    (usage, findings): (&[UsageRow], &BTreeMap<String, FindingTotals>),
) -> Result<Vec<TeamRepository>> {
    let pulls: BTreeMap<&str, u64> = usage.iter().map(|row| (row.name.as_str(), row.pulls)).collect();
    let prefix = team.as_str().split('*').next().unwrap_or_default();
    let search = NameSearch { prefix, substring: "", after: None, limit: usize::MAX };
    let (names, _) = state::repository::search(reader, registry, search, || false)?;
    let describe = |id: RepositoryId| {
        let findings = findings.get(id.name.as_str());
        let figures = TeamFigures {
            size_bytes: state::usage::repository_bytes(reader, &id)?,
            pulls: pulls.get(id.to_string().as_str()).copied().unwrap_or_default(),
            scanned_images: findings.map_or(0, FindingTotals::images),
            findings: findings.map(FindingTotals::by_worst).unwrap_or_default(),
        };
        Ok(TeamRepository { name: id.name.to_string(), figures })
    };
    names
        .into_iter()
        .map(|name| RepositoryId { registry: registry.clone(), name })
        .filter(is_visible)
        .map(describe)
        .collect()
}

/// Returns the tokens that `shoal status` warns about: the team's, and those of users that are limited to it.
fn expiring_robots(
    control: &Control,
    reader: &StateReader,
    account: &AccountId,
    team: &GrantPattern,
) -> Result<Vec<RobotTokenInfo>> {
    let is_in_team = |grant: &Grant| grant.owner == *account && team.includes(grant.repositories.as_str());
    let is_of_team = |token: &RobotTokenRecord| match &token.team {
        Some(owner) => team.includes(owner.as_str()),
        None => {
            let grants = token
                .policy
                .as_deref()
                .filter(|_| token.owner.user().is_some())
                .and_then(Grant::only_ones_in);
            grants.is_some_and(|grants| grants.iter().all(is_in_team))
        }
    };
    let (now_ms, mut found) = (state::log_time(reader)?, Vec::new());
    for (id, token) in robot_token::robot_tokens(reader, account, None, usize::MAX)?.items {
        let is_due =
            user::robot_end_ms(reader, &token)?.is_some_and(|end_ms| needs_warning(&token, end_ms, now_ms));
        if is_due && is_of_team(&token) {
            found.push(robot_info(control, reader, id, token)?);
        }
    }
    found.sort_by_key(|token| token.expires_ms);
    Ok(found)
}

/// Returns the name of a repository to which the caller may push, for examples. It need not exist.
pub fn example_repository(
    control: &Control,
    actor: &Actor,
    registry: &RegistryId,
) -> Result<Option<RepositoryName>> {
    let grants = delegation::grants(&control.metadata.read_local()?, actor.caller())?;
    let granted =
        grants.iter().filter(|grant| grant.right >= Right::Push).map(|grant| grant.repositories.as_str());
    for name in
        ["team/*"].into_iter().chain(granted).filter_map(|pattern| pattern.replace('*', "app").parse().ok())
    {
        let repository = RepositoryId { registry: registry.clone(), name };
        if actor.may(Ecr::PutImage, &repository)? && actor.may(Ecr::CreateRepository, &repository)? {
            return Ok(Some(repository.name));
        }
    }
    Ok(None)
}
