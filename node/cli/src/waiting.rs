//! Says on standard error what a command waits for, and which problems may hold it up, once it makes no progress.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use proto::admin::{ClusterProblem, Status};

use crate::client::{Client, ClientError};
use crate::progress::warn_over_progress;

/// Time without progress after which the status is read, and between two such reads.
const STALL_TIME: Duration = Duration::from_secs(10);
/// Only so many of the most urgent problems are shown.
const MAX_PROBLEMS: usize = 5;
/// Beginnings of the kinds of problems that hold up no work.
const UNRELATED_KINDS: [&str; 8] =
    ["certificate-", "cool-down-", "different-releases", "gate-", "old-", "password-", "quota-", "robot-"];

/// Problems of the cluster. The inner error may pass; the outer one stays, such as a denial.
type StatusProblems = Result<Result<Vec<ClusterProblem>, ClientError>, ClientError>;

/// One wait of a command. Each line is printed once.
pub(crate) struct Waiting {
    awaited: String,
    /// Time of the last progress, or of the last explanation.
    since: Instant,
    /// Lines that were printed, and the kinds and subjects of problems, whose texts can change.
    shown: BTreeSet<String>,
    may_read_status: bool,
}

impl Waiting {
    pub(crate) fn new() -> Self {
        Self { awaited: String::new(), since: Instant::now(), shown: BTreeSet::new(), may_read_status: true }
    }

    /// Sleeps until the next poll. `awaited` completes "waiting for …"; each change of it counts as progress.
    pub(crate) fn sleep(&mut self, client: &Client, awaited: &str, interval: Duration) {
        let problems = || Ok(client.get_if_available::<Status>("status")?.map(|status| status.problems));
        self.explain(awaited, Instant::now(), problems).iter().for_each(|line| warn_over_progress(line));
        std::thread::sleep(interval);
    }

    /// Prints a cause of delay that the command knows by itself.
    pub(crate) fn report(&mut self, cause: String) {
        self.once(cause).inspect(|line| warn_over_progress(line));
    }

    fn once(&mut self, line: String) -> Option<String> {
        self.shown.insert(line.clone()).then_some(line)
    }

    /// Returns the lines to print at `now`.
    fn explain(
        &mut self,
        awaited: &str,
        now: Instant,
        problems: impl FnOnce() -> StatusProblems,
    ) -> Vec<String> {
        if self.awaited != awaited {
            (self.awaited, self.since) = (awaited.to_owned(), now);
        }
        if now.duration_since(self.since) < STALL_TIME {
            return Vec::new();
        }
        self.since = now;
        let mut lines = Vec::from_iter(self.once(format!("still waiting for {awaited}")));
        match self.may_read_status.then(problems) {
            Some(Ok(Ok(problems))) => lines.extend(self.describe_new(&problems)),
            Some(Err(_)) => {
                // Each denial would be an entry in the audit log.
                self.may_read_status = false;
                lines.push(
                    "if this lasts, an administrator may find the cause with `shoal status`".to_owned(),
                );
            }
            Some(Ok(Err(_))) | None => {}
        }
        lines
    }

    fn describe_new(&mut self, problems: &[ClusterProblem]) -> Vec<String> {
        let is_related =
            |problem: &&ClusterProblem| !UNRELATED_KINDS.iter().any(|kind| problem.kind.starts_with(kind));
        let describe = |ClusterProblem { kind, subject, summary, remedy, command, .. }: &ClusterProblem| {
            let is_new = self.shown.insert(format!("{kind} {subject:?}"));
            is_new.then(|| format!("a possible cause: {summary}. {remedy} `{command}`"))
        };
        problems.iter().filter(is_related).take(MAX_PROBLEMS).filter_map(describe).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn problems(kinds: &[&str]) -> StatusProblems {
        let problem = |kind: &&str| ClusterProblem {
            kind: (*kind).to_owned(),
            subject: None,
            since_ms: None,
            summary: (*kind).to_owned(),
            effect: String::new(),
            remedy: "Look:".to_owned(),
            command: "df".to_owned(),
        };
        Ok(Ok(kinds.iter().map(problem).collect()))
    }

    #[test]
    fn a_wait_without_progress_names_each_cause_once() {
        let (mut waiting, start) = (Waiting::new(), Instant::now());
        let mut at = |seconds, awaited, kinds: &[&str]| {
            waiting.explain(awaited, start + Duration::from_secs(seconds), || problems(kinds))
        };
        for (seconds, awaited) in [(0, "3 copies"), (9, "2 copies"), (18, "2 copies")] {
            assert_eq!(at(seconds, awaited, &["bucket-fails"]), [""; 0]);
        }
        assert_eq!(
            at(19, "2 copies", &["bucket-fails", "robot-expires"]),
            ["still waiting for 2 copies", "a possible cause: bucket-fails. Look: `df`"]
        );
        assert_eq!(at(20, "2 copies", &["node-away"]), [""; 0]);
        assert_eq!(
            at(29, "2 copies", &["node-away", "bucket-fails"]),
            ["a possible cause: node-away. Look: `df`"]
        );
    }

    #[test]
    fn the_status_is_read_again_after_an_outage_but_not_after_a_denial() {
        let (mut waiting, start) = (Waiting::new(), Instant::now());
        let mut at = |seconds, answer: fn() -> StatusProblems| {
            waiting.explain("a scan", start + Duration::from_secs(seconds), answer)
        };
        at(0, || panic!("too early"));
        assert_eq!(at(10, || Ok(Err(ClientError::refused("no leader")))), ["still waiting for a scan"]);
        assert!(at(20, || Err(ClientError::refused("denied")))[0].contains("an administrator"));
        assert_eq!(at(30, || panic!("it was denied")), [""; 0]);
    }
}
