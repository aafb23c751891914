//! Problems of the bucket that is the home of blobs.

use std::collections::BTreeMap;

use proto::admin::bucket::{BucketMode, BucketSummary};
use proto::identity::NodeId;

use super::facts::ClusterFacts;
use super::problem::{Problem, ProblemKind, format_minute};
use crate::node_report::NodeReport;

const MAX_BACKUP_AGE_MS: u64 = 60 * 60 * 1000;

pub(super) fn bucket_problems(facts: &ClusterFacts) -> Vec<Problem> {
    let Some((bucket, set_ms)) = &facts.bucket else { return Vec::new() };
    [fails(bucket, facts), read_only(bucket), old_backup(bucket, *set_ms, facts.now_ms)]
        .into_iter()
        .flatten()
        .collect()
}

/// Returns each reason why nodes cannot use the bucket, with these nodes.
pub fn bucket_failures<'a>(reports: impl Iterator<Item = (NodeId, &'a NodeReport)>) -> Vec<String> {
    let mut nodes: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for (node, reason) in reports.filter_map(|(node, report)| Some((node, report.bucket_failure.as_deref()?)))
    {
        nodes.entry(reason).or_default().push(node.to_string());
    }
    nodes.into_iter().map(|(reason, nodes)| format!("{reason} (at {})", nodes.join(", "))).collect()
}

fn fails(bucket: &BucketSummary, facts: &ClusterFacts) -> Option<Problem> {
    let reason =
        bucket_failures(facts.nodes.iter().map(|node| (node.node, &node.report))).into_iter().next()?;
    let is_full = facts.nodes.iter().any(|node| node.report.is_bucket_full);
    let of_trash = (is_full && facts.trash_bytes > 0).then(|| {
        let (size, command) = (proto::size::format(facts.trash_bytes), super::node::EMPTY_TRASH);
        format!("The trash has {size}, and `{command}` empties it. ")
    });
    let remedy = match is_full {
        true => {
            "Backups keep the blobs of deleted images. They expire after 7 days, but the last good one stays: if that holds the \
             space, delete its object in backups/. This shows how much only backups need:"
        }
        false => "Fix the cause. The nodes try again by themselves; this shows all their failures:",
    };
    Some(Problem {
        kind: ProblemKind::BucketFails,
        subject: None,
        since_ms: None,
        summary: format!("{} fails: {reason}", bucket.url),
        effect: format!(
            "Pulls of blobs that no disk has may fail. Pushes go on until the disks are full. Waiting for the bucket: {}.",
            bucket.waiting
        ),
        remedy: of_trash.unwrap_or_default() + remedy,
        command: "shoal bucket status".to_owned(),
    })
}

fn read_only(bucket: &BucketSummary) -> Option<Problem> {
    (bucket.mode == BucketMode::ReadOnly).then(|| Problem {
        kind: ProblemKind::BucketReadOnly,
        subject: None,
        since_ms: None,
        summary: format!("this cluster was restored, and only reads {}", bucket.url),
        effect: "New blobs stay on the disks, and the metadata is not saved.".to_owned(),
        remedy: "In a rehearsal, leave it so. If this cluster replaces the old one:".to_owned(),
        command: "shoal bucket take-over".to_owned(),
    })
}

fn old_backup(bucket: &BucketSummary, set_ms: u64, now_ms: u64) -> Option<Problem> {
    let saved_ms = bucket.backup.as_ref().map_or(set_ms, |backup| backup.current_ms);
    let deadline_ms = saved_ms.saturating_add(MAX_BACKUP_AGE_MS);
    (bucket.mode == BucketMode::Active && deadline_ms < now_ms).then(|| Problem {
        kind: ProblemKind::OldBackup,
        subject: Some("bucket-backup".to_owned()),
        since_ms: Some(deadline_ms),
        summary: format!("the metadata was not saved in {} since {}", bucket.url, format_minute(saved_ms)),
        effect: "If all disks are lost, so is everything after the newest backup.".to_owned(),
        remedy: "A backup appears only after its blobs. This shows whether they wait, and why:".to_owned(),
        command: "shoal bucket status".to_owned(),
    })
}
