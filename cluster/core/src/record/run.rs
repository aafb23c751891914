//! Records of jobs: when a job starts next, its current run, and its past runs.

use proto::identity::NodeId;
use proto::wire::record as wire;

use super::record;
use crate::codec::{choice, message};

/// State of a job.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JobRecord {
    /// Time of the next start. `None`: the job starts after the current run, or when there is work.
    pub due_ms: Option<u64>,
    /// No run starts until a person resumes the job.
    pub is_paused: bool,
    /// A restore has paused the job, and no person has paused or resumed it since.
    pub is_paused_by_restore: bool,
    /// A person requested the next run, see [`JobRun::is_requested`].
    pub is_next_run_requested: bool,
    /// Number of consecutive failed runs.
    pub failures: u32,
    /// Current run.
    pub run: Option<JobRun>,
    /// Past runs, newest last.
    pub ended: Vec<EndedRun>,
    /// Number of the last event that the job has processed. A new job starts with the events after its creation. 0 for
    /// jobs that process no events.
    pub last_event: u64,
    /// Number of events that were deleted before the job could process them.
    pub missed_events: u64,
    /// See [`JobRun::is_urgent`].
    pub is_next_run_urgent: bool,
}

/// One execution of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JobRun {
    /// Index of the log entry that started the run. It is unique among the runs of the job.
    pub number: u64,
    pub node: NodeId,
    pub started_ms: u64,
    /// The run is lost if it does not report before this time.
    pub lease_until_ms: u64,
    /// Images or blobs processed so far, out of `total`.
    pub done: u64,
    /// Images or blobs that the run has to process; 0: not known yet.
    pub total: u64,
    /// A person requested this run. It also repeats work that scheduled runs skip.
    pub is_requested: bool,
    /// An urgent collection also frees blobs before their leases end, if no push can need them.
    pub is_urgent: bool,
    /// Disk space that the run has freed, counting one copy of each blob.
    pub freed_bytes: u64,
}

/// Result of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Outcome {
    /// The run did all its work.
    Done,
    /// More work is left, so the next run starts at once.
    Unfinished,
    /// The run failed and will be retried.
    Failed,
    /// A person cancelled the run. The next one starts at the regular time.
    Cancelled,
    /// The node stopped reporting. The run will be retried.
    Lost,
}

impl Outcome {
    pub const ALL: [Self; 5] = [Self::Done, Self::Unfinished, Self::Failed, Self::Cancelled, Self::Lost];

    /// Returns the name of the outcome in metrics and in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Done => "done",
            Self::Unfinished => "unfinished",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
            Self::Lost => "lost",
        }
    }
}

/// Past run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndedRun {
    /// State of the run at its last report.
    pub run: JobRun,
    pub ended_ms: u64,
    pub outcome: Outcome,
    /// Work done by the run, or the reason of its failure.
    pub summary: String,
}

record!(
    JobRecord = Job {
        due_ms,
        is_paused,
        is_paused_by_restore,
        is_next_run_requested,
        failures,
        run,
        ended,
        last_event,
        missed_events,
        is_next_run_urgent
    }
);
message!(
    JobRun = JobRun {
        number,
        node,
        started_ms,
        lease_until_ms,
        done,
        total,
        is_requested,
        is_urgent,
        freed_bytes
    }
);
message!(EndedRun = EndedJobRun { run, ended_ms, outcome, summary });
choice!(Outcome: i32, u32 => { Done = 1, Unfinished = 2, Failed = 3, Cancelled = 4, Lost = 5 });

#[cfg(test)]
mod tests {
    use super::super::{Record, RecordError};
    use super::*;

    #[test]
    fn records_of_jobs_keep_their_bytes() {
        let node = NodeId::new(7).unwrap();
        let run = JobRun {
            number: 1,
            node,
            started_ms: 2,
            lease_until_ms: 3,
            done: 4,
            total: 5,
            is_requested: false,
            is_urgent: false,
            freed_bytes: 0,
        };
        let ended = Outcome::ALL.map(|outcome| EndedRun { run, ended_ms: 6, outcome, summary: "x".into() });
        let job = JobRecord {
            due_ms: Some(0),
            is_paused: true,
            is_paused_by_restore: false,
            is_next_run_requested: false,
            failures: 8,
            run: Some(run),
            ended: ended.into(),
            last_event: 9,
            missed_events: 0,
            is_next_run_urgent: false,
        };
        assert_eq!(JobRecord::decode(&job.encode()).unwrap(), job);
        let urgent = JobRun { is_urgent: true, freed_bytes: 10, ..run };
        let urgent = JobRecord {
            run: Some(urgent),
            is_next_run_urgent: true,
            is_paused_by_restore: true,
            ..job.clone()
        };
        assert_eq!(JobRecord::decode(&urgent.encode()).unwrap(), urgent);
        let short = JobRecord { ended: vec![job.ended[1].clone()], last_event: 0, missed_events: 0, ..job };
        let run = [8, 1, 16, 7, 24, 2, 32, 3, 40, 4, 48, 5];
        let head = [1, 8, 0, 16, 1, 24, 8, 34, 12];
        let tail = [&[42, 21, 10, 12][..], &run, &[16, 6, 24, 2, 34, 1, b'x']].concat();
        assert_eq!(short.encode(), [&head[..], &run, &tail].concat());
        assert_eq!(JobRecord::default().encode(), [1]);
        assert!(matches!(JobRecord::decode(&[1, 34, 0]), Err(RecordError::InvalidField("node"))));
    }
}
