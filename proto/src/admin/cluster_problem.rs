//! Problems that `shoal status` shows.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Fault that an operator should fix.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterProblem {
    /// Kind for programs, such as `node-away`. New releases add kinds.
    pub kind: String,
    /// Id of the node or robot token, or name of the job, that has the problem. Absent: the cluster.
    pub subject: Option<String>,
    /// Start of the problem. Absent: just now, or unknown.
    pub since_ms: Option<u64>,
    /// Description of the fault.
    pub summary: String,
    /// Consequence for clients or data.
    pub effect: String,
    /// How `command` helps, and where it must run.
    pub remedy: String,
    pub command: String,
}

/// Verdict on a cluster, from the best to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Health {
    /// Everything works. There may be reminders, such as of a token that expires.
    Healthy,
    /// A part has failed, or is about to.
    Degraded,
    /// Pushes or pulls fail at every node.
    Failing,
}

impl Health {
    pub const ALL: [Self; 3] = [Self::Healthy, Self::Degraded, Self::Failing];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Degraded => "degraded",
            Self::Failing => "failing",
        }
    }
}
