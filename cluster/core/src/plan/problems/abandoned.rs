//! Backups that have changes from after the state from which the cluster continues.

use proto::backup::AbandonedBackup;

use super::facts::ClusterFacts;
use super::problem::{Problem, ProblemKind, format_minute};

pub(super) fn abandoned_backups(facts: &ClusterFacts) -> impl Iterator<Item = Problem> {
    let in_bucket = facts.bucket.iter().flat_map(|(bucket, _)| &bucket.abandoned);
    let scheduled =
        facts.abandoned_backups.iter().map(|backup| problem(backup, "backup", "shoal backup status"));
    in_bucket.map(|backup| problem(backup, "bucket", "shoal bucket status")).chain(scheduled)
}

fn problem(AbandonedBackup { name, until_ms }: &AbandonedBackup, place: &str, command: &str) -> Problem {
    Problem {
        kind: ProblemKind::AbandonedBackup,
        subject: Some(format!("{place}/{name}")),
        since_ms: None,
        summary: format!("this cluster does not continue from the backup {name}, but from an earlier state"),
        effect: format!(
            "That backup may have images that the cluster lacks. It stays until {}.",
            format_minute(*until_ms)
        ),
        remedy:
            "Unless it is damaged, bring back what you need with `shoal backup restore-repository`. This shows where the backup is:"
                .to_owned(),
        command: command.to_owned(),
    }
}
