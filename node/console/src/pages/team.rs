//! The list of teams, and the page of one team.

use askama::Template;
use proto::admin::iam::RobotTokenInfo;
use proto::admin::quota::RepositoryQuota;
use proto::admin::teams::{Team, TeamDetails, TeamRepository};
use proto::grant::GrantPattern;
use proto::settings::Quota;

use super::settings::Topic;
use super::severity::{SeverityBadge, badges};
use super::totals::{self, Tile};
use crate::chart::Bar;
use crate::commands::{FirstPush, RegistryAddress, quote};
use crate::frame::Frame;
use crate::text::{DisplayTime, count, number, shorten, size};

pub(super) fn address(frame: &Frame, team: &GrantPattern) -> String {
    frame.link(&format!("/teams/{team}"), &[])
}

fn leads(team: &Team) -> String {
    shorten(&team.leads.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "))
}

#[derive(Template)]
#[template(path = "teams.html")]
pub struct TeamsPage {
    frame: Frame,
    rows: Vec<TeamRow>,
}

struct TeamRow {
    name: String,
    address: String,
    leads: String,
    robots: String,
}

impl TeamsPage {
    pub fn new(frame: Frame, teams: &[Team]) -> Self {
        let row = |team: &Team| TeamRow {
            name: team.name.to_string(),
            address: address(&frame, &team.name),
            leads: leads(team),
            robots: number(team.robots),
        };
        Self { rows: teams.iter().map(row).collect(), frame }
    }
}

#[derive(Template)]
#[template(path = "team.html")]
pub struct TeamPage {
    frame: Frame,
    name: String,
    all_teams: String,
    nearly_full: Vec<String>,
    summary: String,
    /// Names and addresses of the settings that the user may open.
    links: Vec<(&'static str, String)>,
    tiles: Vec<Tile>,
    robots: Vec<RobotRow>,
    rows: Vec<RepositoryRow>,
    /// Says how many repositories are left out.
    rest: Option<String>,
    first_push: FirstPush,
    command: String,
}

struct RobotRow {
    name: String,
    address: String,
    is_expired: bool,
    ends: DisplayTime,
}

struct RepositoryRow {
    name: String,
    address: String,
    size: String,
    pulls: String,
    is_scanned: bool,
    findings: Vec<SeverityBadge>,
}

impl TeamPage {
    /// `topics` are the settings that the user may open.
    pub fn new(
        frame: Frame,
        details: &TeamDetails,
        topics: &[Topic],
        address: &RegistryAddress,
        now_ms: u64,
    ) -> Self {
        let TeamDetails { team, totals, .. } = details;
        let links = [
            ("Members", Topic::Members),
            ("Robots", Topic::Robots),
            ("Webhooks", Topic::Webhooks),
            ("Retention", Topic::Retention),
        ];
        let links = links.into_iter().filter(|(_, topic)| topics.contains(topic));
        let robot = |token: &RobotTokenInfo| RobotRow {
            name: shorten(&token.name),
            address: Topic::Robots.link(&frame, &[("q", &token.name)]),
            is_expired: token.is_expired,
            ends: DisplayTime::new(token.expires_ms.unwrap_or(now_ms), now_ms),
        };
        let row = |TeamRepository { name, figures }: &TeamRepository| RepositoryRow {
            name: shorten(name),
            address: frame.link(&format!("/repositories/{name}"), &[]),
            size: size(figures.size_bytes),
            pulls: number(figures.pulls),
            is_scanned: figures.scanned_images > 0,
            findings: badges(&figures.findings),
        };
        let led_by = if team.leads.is_empty() {
            "No lead of its own".to_owned()
        } else {
            format!("Led by {}", leads(team))
        };
        let missing = details.repository_count - details.repositories.len() as u64;
        let registry =
            if frame.registry.is_empty() { String::new() } else { format!(" --registry {}", frame.registry) };
        Self {
            name: team.name.to_string(),
            nearly_full: details.nearly_full.clone(),
            all_teams: frame.link("/teams", &[]),
            summary: format!("{led_by}; {}", count(team.robots, "robot")),
            links: links.map(|(name, topic)| (name, topic.link(&frame, &[]))).collect(),
            tiles: vec![
                storage(&frame, details),
                totals::of_pulls(&frame, &details.days),
                totals::of_worst_findings(&frame, &totals.findings, totals.scanned_images, false),
            ],
            robots: details.expiring_robots.iter().map(robot).collect(),
            rows: details.repositories.iter().map(row).collect(),
            rest: (missing > 0).then(|| format!("{} smaller ones are not shown.", number(missing))),
            first_push: address.first_push(&frame),
            command: format!("shoal team show {}{registry}", quote(team.name.as_str())),
            frame,
        }
    }
}

/// Returns the stored bytes, with the quota of a prefix that leaves the least room.
fn storage(frame: &Frame, details: &TeamDetails) -> Tile {
    let limits_team = |quota: &&RepositoryQuota| {
        let prefix = quota.repositories.parse::<GrantPattern>();
        quota.name == Quota::Bytes.as_str()
            && prefix.is_ok_and(|prefix| prefix.includes(details.team.name.as_str()))
    };
    let room = |quota: &&RepositoryQuota| quota.limit.saturating_sub(quota.used.unwrap_or_default());
    let (address, figure) = (frame.link("/usage", &[]), size(details.totals.size_bytes));
    let Some(quota) = details.quotas.iter().filter(limits_team).min_by_key(room) else {
        let tile = totals::of_days("Storage", &details.days, |day| day.byte_days, size);
        return Tile { address, figure, note: "no quota".to_owned(), ..tile };
    };
    let used = quota.used.unwrap_or_default();
    Tile {
        name: "Storage",
        address,
        figure,
        note: format!(
            "{} left of the quota of {} for {}",
            size(room(&quota)),
            size(quota.limit),
            quota.repositories
        ),
        bar: Some(Bar::new("Used part of the quota".to_owned(), quota.limit.max(used), [(size(used), used)])),
        ..Tile::default()
    }
}
