//! Commands about jobs. The leader starts runs, the node that executes a run reports on it, and people request, pause
//! and cancel them.

use proto::identity::NodeId;

use crate::record::{Job, Outcome};

/// Maximum length of a run's summary in bytes. The proposer cuts a longer one.
pub const MAX_SUMMARY_BYTES: usize = 1000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobCommand {
    pub job: Job,
    pub change: JobChange,
}

/// Change of a job's state. The fields `number`, `done` and `total` are those of `JobRun`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JobChange {
    /// Starts a run as soon as possible. If one is under way, another follows.
    Request,
    /// As `Request`, for an urgent run: see `JobRun::is_urgent`.
    RequestUrgent,
    /// Makes an idle job due. Unlike after `Request`, the run does not count as a person's.
    Wake,
    /// Starts a run on this node, if the job is due.
    Start(NodeId),
    /// Reports that the run is still under way.
    Report { number: u64, done: u64, total: u64 },
    /// Reports how much disk space the run has freed since it began, counting one copy of each blob.
    ReportFreedBytes { number: u64, bytes: u64 },
    /// Ends the run. The outcome `Lost` is refused until the run's lease has ended. The summary has at most
    /// [`MAX_SUMMARY_BYTES`] bytes.
    End { number: u64, outcome: Outcome, done: u64, summary: String },
    /// Pauses the job (true) or resumes it (false). A run that is under way continues.
    Pause(bool),
    /// Records that the job has processed all events up to this number.
    AdvanceTo { event: u64 },
}

/// Why a command about a job changed nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobRefusal {
    /// The job does not exist, for example because its repository has no lifecycle policy.
    NotFound,
    Paused,
    NotDue,
    Running,
    /// This run has ended, or another one has taken its place.
    NotThisRun,
}
