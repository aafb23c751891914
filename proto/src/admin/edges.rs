//! JSON documents of the edges, as a full node sees them.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::edge_report::{ByteCounts, EdgeReport};
use super::time::rounded_duration;
use crate::absence::ExpectedAbsence;
use crate::day::Day;
use crate::size;

/// Ordered from the best state to the worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum EdgeState {
    #[default]
    Connected,
    /// Without contact, as expected.
    Off,
    /// Without contact for longer than expected.
    Away,
}

impl EdgeState {
    pub const ALL: [Self; 3] = [Self::Connected, Self::Off, Self::Away];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Connected => "connected",
            Self::Off => "off",
            Self::Away => "away",
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EdgeInfo {
    pub id: String,
    /// Its name, or else its id.
    pub name: String,
    pub region: String,
    pub zone: String,
    pub release: String,
    pub state: EdgeState,
    /// If no contact is on record: the start of the records.
    pub last_contact_ms: u64,
    /// Index of the last log entry that it had applied then.
    pub applied_index: u64,
    /// From its label, or else from its report.
    pub may_be_away: ExpectedAbsence,
    pub problems: Vec<EdgeProblem>,
    /// Arrival of the report.
    pub reported_ms: Option<u64>,
    /// Absent: it has sent none yet.
    pub report: Option<EdgeReport>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EdgeProblem {
    /// Kind of the cluster's problem, such as `edge-disks`.
    pub kind: String,
    pub text: String,
}

impl EdgeInfo {
    /// Returns the problems in one line.
    pub fn remarks(&self) -> String {
        let problems = self.problems.iter().map(|problem| problem.text.as_str());
        problems.chain(self.report.is_none().then_some("no report")).collect::<Vec<_>>().join("; ")
    }

    /// Describes the report for people, as names and values.
    pub fn facts(&self) -> Vec<(&'static str, String)> {
        let mut facts = vec![("may be away", self.may_be_away.to_string())];
        let Some(report) = &self.report else { return facts };
        let ByteCounts { disk, site, region, other_regions, .. } = report.traffic;
        let [disk, site, region, far] = [disk, site, region, other_regions].map(size::format);
        let complete = report.rollouts.iter().filter(|image| image.delay.is_none()).count();
        let optional = [
            (
                "removed after",
                report
                    .remove_after_seconds
                    .map(|seconds| rounded_duration(seconds.min(u32::MAX.into()) * 1000)),
            ),
            ("cache", Some(size::format(report.cache_bytes))),
            (
                "prefetched",
                (!report.rollouts.is_empty())
                    .then(|| format!("{complete} of the newest {} images", report.rollouts.len())),
            ),
            (
                "outbox",
                report.has_undelivered_pushes().then(|| {
                    format!("{} waiting, {} set aside", report.outbox_waiting, report.outbox_refused)
                }),
            ),
            (
                "budget",
                report.budget_bytes.map(|budget| {
                    format!("{} of {} used", size::format(report.budget_used_bytes), size::format(budget))
                }),
            ),
            ("certificate", report.certificate_expires_ms.map(|ms| format!("until {}", Day::of_ms(ms)))),
            (
                "network",
                (report.network_faults > 0)
                    .then(|| format!("UDP or TCP fails to {} of the full nodes", report.network_faults)),
            ),
            ("open files", report.exhausted_file_limit.map(|limit| format!("near the limit of {limit}"))),
            ("served from disk", Some(disk)),
            (
                "received",
                Some(format!("{site} from its site, {region} from its region, {far} from other regions")),
            ),
        ];
        facts.extend(optional.into_iter().filter_map(|(name, value)| Some((name, value?))));
        facts
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EdgeCounts {
    pub connected: u64,
    pub off: u64,
    pub away: u64,
}

impl EdgeCounts {
    pub fn of(edges: &[EdgeInfo]) -> Self {
        let [connected, off, away] =
            EdgeState::ALL.map(|state| edges.iter().filter(|edge| edge.state == state).count() as u64);
        Self { connected, off, away }
    }
}

impl fmt::Display for EdgeCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { connected, off, away } = self;
        write!(f, "{}: {connected} connected, {off} off as expected, {away} away", connected + off + away)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct EdgeQuery {
    pub region: Option<String>,
    pub zone: Option<String>,
    /// Kind of a problem, such as `edges-away`.
    pub problem: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Edges {
    /// The worst first.
    pub edges: Vec<EdgeInfo>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct EdgeRemovalRequest {
    /// Removes the edges that are away, and have had no contact for this long.
    pub away_seconds: u64,
    /// Only those of them with these ids, as from a dry run.
    pub only: Option<Vec<String>>,
    #[serde(default)]
    pub dry_run: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EdgeRemoval {
    pub removed: Vec<EdgeInfo>,
    /// Edges without contact for that long that are off as expected, or have reported undelivered pushes.
    pub kept: Vec<EdgeInfo>,
}

/// Bytes of blobs at all nodes, by the time at which they were reported.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FleetTraffic {
    /// Regions beyond 50 are added up as `other`.
    pub regions: Vec<RegionTraffic>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RegionTraffic {
    pub region: String,
    pub last_24_hours: ByteCounts,
    /// 90 days in UTC. Today is the last.
    pub days: Vec<ByteCounts>,
}
