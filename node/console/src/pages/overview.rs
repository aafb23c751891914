//! The first page: whether clients can push and pull, problems with their remedies, the user's recent pushes and expiring
//! tokens, how to push, and the last changes.

use askama::Template;
use proto::admin::event::EventInfo;
use proto::admin::finding_totals::FindingTotals;
use proto::admin::images::RecentPushes;
use proto::admin::repositories::RepositoryList;
use proto::admin::usage::Usage;
use proto::admin::{ClusterProblem, Health, Status};

use super::fetch::node_name;
use super::image::TextLink;
use super::image_row::worst_findings;
use super::recent_pushes::{self, PushRow};
use super::totals::{self, Tile};
use crate::commands::{FirstPush, RegistryAddress};
use crate::frame::Frame;
use crate::text::{DisplayTime, author, short_digest, shorten, visible};

/// Maximum number of problems on a page. The most urgent ones come first.
const MAX_PROBLEMS: usize = 10;

#[derive(Template)]
#[template(path = "overview.html")]
pub struct OverviewPage {
    frame: Frame,
    state: ServiceState,
    problems: Vec<ProblemRow>,
    /// Names and ends.
    tokens: Vec<(String, DisplayTime)>,
    own_pushes: Vec<PushRow>,
    other_pushes: Vec<PushRow>,
    /// Time before which no pushes were searched.
    searched_since: Option<DisplayTime>,
    tiles: Vec<Tile>,
    first_push: FirstPush,
    changes: Option<Vec<ChangeRow>>,
    all_events: String,
}

/// Documents that the page shows.
pub struct OverviewFacts<'a> {
    /// Reasons why this node is not ready, as at `/readyz`.
    pub obstacles: &'a [String],
    /// `None`: the user may not see it.
    pub status: Option<&'a Status>,
    /// Verdict of this node's last check, for users who may not see `status`.
    pub last_health: Option<Health>,
    /// The newest first. `None`: the user may not see them.
    pub events: Option<&'a [EventInfo]>,
    /// The last 30 days. `None`: the user may not see them.
    pub usage: Option<&'a Usage>,
    /// Repositories of a user who may not see the usage.
    pub repositories: Option<&'a RepositoryList>,
    pub findings: Option<&'a FindingTotals>,
    pub pushes: &'a RecentPushes,
    pub tokens: &'a [ExpiringToken],
    pub address: &'a RegistryAddress,
    pub now_ms: u64,
}

/// A token of the user that ends soon.
pub struct ExpiringToken {
    pub name: String,
    pub ends_ms: u64,
}

/// Whether clients can push and pull, for `health.html`.
pub(super) struct ServiceState {
    /// Further CSS classes, each after a space.
    pub(super) class: &'static str,
    pub(super) text: String,
    pub(super) reasons: Vec<String>,
    /// Number of all problems, also those that the page leaves out.
    pub(super) problems: usize,
}

/// A problem with its remedy, for `health.html`.
pub(super) struct ProblemRow {
    pub(super) summary: String,
    pub(super) effect: String,
    pub(super) remedy: String,
    pub(super) command: String,
    pub(super) since: Option<DisplayTime>,
    /// The node that has the problem. `summary` names it by its id.
    pub(super) node: Option<TextLink>,
}

pub(super) struct ChangeRow {
    pub(super) time: DisplayTime,
    pub(super) place: String,
    pub(super) address: String,
    pub(super) text: String,
    pub(super) author: String,
}

impl OverviewPage {
    pub fn new(frame: Frame, facts: &OverviewFacts<'_>) -> Self {
        let OverviewFacts {
            obstacles,
            status,
            last_health,
            events,
            usage,
            repositories,
            findings,
            pushes,
            tokens,
            address,
            now_ms,
        } = facts;
        let mut tiles: Vec<Tile> = usage.iter().flat_map(|usage| totals::of_usage(&frame, usage)).collect();
        let repositories = repositories.filter(|list| !list.repositories.is_empty());
        tiles.extend(repositories.map(|list| totals::of_repositories(&frame, list)));
        tiles.extend(findings.map(|findings| totals::of_findings(&frame, findings)));
        Self {
            state: ServiceState::new(obstacles, *status, *last_health),
            problems: status.map(|status| problem_rows(&frame, status, *now_ms)).unwrap_or_default(),
            tokens: tokens
                .iter()
                .map(|token| (shorten(&token.name), DisplayTime::new(token.ends_ms, *now_ms)))
                .collect(),
            own_pushes: recent_pushes::rows(&frame, &pushes.own, *now_ms),
            other_pushes: recent_pushes::rows(&frame, &pushes.of_others, *now_ms),
            searched_since: pushes.since_ms.map(|since_ms| DisplayTime::new(since_ms, *now_ms)),
            tiles,
            first_push: address.first_push(&frame),
            changes: events
                .map(|events| events.iter().map(|event| change_row(&frame, event, *now_ms)).collect()),
            all_events: frame.link("/events", &[]),
            frame,
        }
    }
}

impl ServiceState {
    /// `obstacles` are the reasons why this node is not ready. `status` is `None` if the user may not see it.
    pub(super) fn new(obstacles: &[String], status: Option<&Status>, last_health: Option<Health>) -> Self {
        let health = status.map(|status| status.health).or(last_health);
        let (class, verdict) = match health {
            Some(Health::Failing) => (" bad", "Failing."),
            Some(Health::Degraded) => (" warning", "Degraded."),
            // The cluster may be healthy while this node starts or stops.
            _ if !obstacles.is_empty() => (" bad", ""),
            Some(Health::Healthy) => ("", "Healthy."),
            None => ("", "This node is ready."),
        };
        let lacks_quorum = status.is_some_and(|status| !status.quorum);
        let detail = match status {
            _ if lacks_quorum => {
                "Nobody can push: too few voters respond. Pulls by digest still work.".to_owned()
            }
            _ if !obstacles.is_empty() => "This node is not ready for all requests.".to_owned(),
            Some(status) if status.blobs_damaged > 0 => "Some images cannot be pulled.".to_owned(),
            Some(status) if health == Some(Health::Degraded) => {
                format!("See below. {}", tolerated_failures(status))
            }
            Some(status) => tolerated_failures(status),
            None if health > Some(Health::Healthy) => "An administrator can see why.".to_owned(),
            None => String::new(),
        };
        Self {
            class,
            text: format!("{verdict} {detail}").trim().to_owned(),
            reasons: if lacks_quorum { Vec::new() } else { obstacles.to_vec() },
            problems: status.map_or(0, |status| status.problems.len()),
        }
    }
}

/// Says how many nodes can fail before pushes stop.
fn tolerated_failures(status: &Status) -> String {
    let quorum = status.voters.saturating_sub(status.voters_spare);
    let nodes = match status.voters_responding.saturating_sub(quorum) {
        0 => return "If one more node fails, pushes may stop.".to_owned(),
        1 => "Any 1 node may fail".to_owned(),
        spare => format!("Any {spare} nodes may fail"),
    };
    if status.zone_spare {
        format!("{nodes}, or any 1 zone.")
    } else {
        format!("{nodes}, but not every zone.")
    }
}

pub(super) fn problem_rows(frame: &Frame, status: &Status, now_ms: u64) -> Vec<ProblemRow> {
    let row = |problem: &ClusterProblem| ProblemRow {
        summary: shorten(&problem.summary),
        effect: shorten(&problem.effect),
        remedy: visible(&problem.remedy),
        command: problem.command.clone(),
        since: problem.since_ms.map(|since_ms| DisplayTime::new(since_ms, now_ms)),
        node: status.nodes.iter().find(|node| problem.subject.as_ref() == Some(&node.id)).map(|node| {
            TextLink { text: node_name(node), address: frame.link(&format!("/nodes/{}", node.id), &[]) }
        }),
    };
    status.problems.iter().take(MAX_PROBLEMS).map(row).collect()
}

pub(super) fn change_row(frame: &Frame, event: &EventInfo, now_ms: u64) -> ChangeRow {
    let digest = |digest: &Option<String>| digest.as_deref().map(short_digest).unwrap_or_default();
    let image = digest(&event.digest);
    let text = match event.kind.as_str() {
        "repository.created" => "repository created".to_owned(),
        "repository.deleted" => "repository deleted".to_owned(),
        "tag.moved" | "image.pushed" if event.from_trash => format!("{image} restored"),
        "image.pushed" => format!("{image} pushed"),
        "image.pulled" => format!("{image} pulled"),
        "image.scanned" => match &event.findings {
            Some(counts) => format!("{image} scanned; findings: {}", worst_findings(counts)),
            None => format!("{image} scanned"),
        },
        "image.deleted" => format!("{image} deleted"),
        "image.archived" => format!("{image} archived"),
        "image.restored" => format!("{image} restored"),
        "tag.deleted" => format!("tag deleted; it was {}", digest(&event.previous)),
        "tag.moved" if event.previous.is_none() => format!("new tag of {image}"),
        "tag.moved" => format!("moved from {} to {image}", digest(&event.previous)),
        "tag.held" => format!("{image} waits for its cool-down"),
        "image.recalled" => format!("{image} recalled"),
        "recall.removed" => format!("{image} is no longer recalled"),
        other => shorten(other),
    };
    let tag = event.tag.as_ref().map(|tag| format!(":{tag}")).unwrap_or_default();
    // The page where a moved tag can be put back.
    let history = event.tag.as_ref().map(|tag| [("view", "history"), ("tag", tag.as_str())]);
    let parameters = history.as_ref().map(|history| history.as_slice()).unwrap_or_default();
    ChangeRow {
        time: DisplayTime::new(event.time_ms, now_ms),
        place: shorten(&format!("{}{tag}", event.repository)),
        address: frame.link(&format!("/repositories/{}", event.repository), parameters),
        text,
        // The cluster records a scan, whoever has asked for it.
        author: if event.kind == "image.scanned" && event.actor.is_empty() {
            "scanner".to_owned()
        } else {
            author(&event.actor)
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(obstacles: &[String], events: Option<&[EventInfo]>) -> String {
        let address = RegistryAddress::new("http://registry.example:5000");
        let facts = OverviewFacts {
            obstacles,
            status: None,
            events,
            last_health: Some(Health::Healthy),
            usage: None,
            repositories: None,
            findings: None,
            pushes: &RecentPushes::default(),
            tokens: &[],
            address: &address,
            now_ms: 60_000,
        };
        let frame = Frame {
            user: Some("build".to_owned()),
            example_repository: Some("team/app".to_owned()),
            ..Frame::default()
        };
        OverviewPage::new(frame, &facts).render().expect("a page")
    }

    #[test]
    fn a_new_user_sees_how_to_push() {
        let html = page(&[], Some(&[]));
        for text in [
            "Healthy.",
            "docker login registry.example:5000 --username build",
            "docker push registry.example:5000/team/app:v1",
            "insecure-registries",
            "Nothing has been pushed yet.",
        ] {
            assert!(html.contains(text), "{text}: {html}");
        }
        assert!(!page(&["the disk is full".to_owned()], None).contains("Healthy"));
    }

    #[test]
    fn events_are_plain_text() {
        let event = EventInfo {
            kind: "tag.moved".to_owned(),
            repository: "team/app".to_owned(),
            tag: Some("latest".to_owned()),
            digest: Some(format!("sha256:{}", "a".repeat(64))),
            actor: "<script>\u{202e}".to_owned(),
            ..EventInfo::default()
        };
        let html = page(&[], Some(&[event]));
        assert!(
            html.contains("team/app:latest") && html.contains("new tag of sha256:aaaaaaaaaaaa<"),
            "{html}"
        );
        assert!(html.contains("[U+202E]") && !html.contains("<script>"), "{html}");
    }
}
