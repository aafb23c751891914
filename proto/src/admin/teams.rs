//! JSON documents of teams. A team is a pattern of repositories, such as `payments/*`. Its leads have `admin` on it.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::iam::{IamEntityRef, RobotTokenInfo};
use super::quota::RepositoryQuota;
use super::usage::UsageRow;
use crate::finding::Severity;
use crate::grant::GrantPattern;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Teams {
    /// Sorted by name.
    pub teams: Vec<Team>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Team {
    pub name: GrantPattern,
    /// Enabled users and groups with `admin` on exactly this pattern. Those with a wider one manage the team too.
    pub leads: Vec<IamEntityRef>,
    /// Number of robot tokens that the team owns.
    pub robots: u64,
}

/// State of a team in one registry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TeamDetails {
    #[serde(flatten)]
    pub team: Team,
    pub registry: String,
    /// Totals of its repositories.
    pub totals: TeamFigures,
    /// The largest first; at most 1000.
    pub repositories: Vec<TeamRepository>,
    /// Number of all its repositories.
    pub repository_count: u64,
    /// Usage on each of the last 30 days.
    pub days: Vec<UsageRow>,
    /// Quotas that were set for its repositories, or for a prefix that has them.
    pub quotas: Vec<RepositoryQuota>,
    /// A sentence for each quota of the team that is nearly used up.
    #[serde(default)]
    pub nearly_full: Vec<String>,
    /// Robot tokens of its repositories that end within 7 days, or have ended that recently.
    pub expiring_robots: Vec<RobotTokenInfo>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TeamRepository {
    pub name: String,
    #[serde(flatten)]
    pub figures: TeamFigures,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TeamFigures {
    /// A layer counts once in each repository.
    pub size_bytes: u64,
    /// In the last 30 days.
    pub pulls: u64,
    pub scanned_images: u64,
    /// Number of scanned images by their most severe finding.
    pub findings: BTreeMap<Severity, u32>,
}

impl TeamFigures {
    pub fn add(&mut self, other: &Self) {
        self.size_bytes += other.size_bytes;
        self.pulls += other.pulls;
        self.scanned_images += other.scanned_images;
        for (severity, images) in &other.findings {
            *self.findings.entry(*severity).or_default() += images;
        }
    }
}
