//! Problems of the cluster as a whole.

use std::collections::BTreeSet;

use super::facts::{ClusterFacts, FailedJob, ObservedNode, ScheduledBackups};
use super::problem::{Problem, ProblemKind, format_minute};
use crate::record::NodeKind;

/// Number of intervals without a backup after which the last one is too old.
const MAX_BACKUP_INTERVALS: u64 = 2;

/// Returns the problems of the cluster, without those of its nodes.
pub(super) fn cluster_problems(facts: &ClusterFacts) -> Vec<Problem> {
    let problems = [
        no_quorum(facts),
        no_spare_voter(facts),
        too_few_copies(facts),
        damaged_blobs(facts),
        different_releases(facts),
        old_backup(facts),
        no_recovery_key(facts),
        paused_by_restore(&facts.paused_by_restore),
    ];
    problems.into_iter().flatten().chain(facts.failed_jobs.iter().map(failed_job)).collect()
}

fn no_quorum(facts: &ClusterFacts) -> Option<Problem> {
    if facts.has_quorum {
        return None;
    }
    // An edge cannot tell a broken link from stopped voters, so it must not suggest a recovery. The nodes of a
    // restored cluster have new keys, so these are silent for it, too.
    if facts.is_observed_by_edge {
        return Some(Problem {
            kind: ProblemKind::NoQuorum,
            subject: None,
            since_ms: None,
            summary: "this edge is cut off: it reaches no majority of the voters".to_owned(),
            effect: "It serves the images that its site has. With `--stale-tags` it also answers pulls by tag, \
                     and with an outbox it accepts pushes.".to_owned(),
            remedy: "Check the link of this site, and that the disk has space: the edge connects again by itself. \
                     If the full nodes show another cluster id than this edge, they were restored or recovered. \
                     Only then, or if they were started from a snapshot, empty the edge's data directory and let it join again. \
                     If it has an outbox, delete only the folder metadata there: the edge then delivers its pushes to the new cluster. \
                     Check the cluster and its id:"
                .to_owned(),
            command: "shoal status".to_owned(),
        });
    }
    let voters = facts.nodes.iter().filter(|node| node.is_voter).count();
    let silent = facts.nodes.iter().filter(|node| node.is_voter && node.silent_since_ms.is_some());
    let silent: Vec<&ObservedNode> = silent.collect();
    let stopped = silent.iter().filter(|node| !facts.is_blocked(node.node));
    let stopped: Vec<String> = stopped.map(|node| node.node.to_string()).collect();
    let (remedy, command) = match &stopped[..] {
        [] if !silent.is_empty() => (
            "These nodes run, but the network blocks them. Open the ports that the other problems name, then check:"
                .to_owned(),
            "shoal status",
        ),
        [] => (
            "All voters respond, but elect no leader. Their logs tell why:".to_owned(),
            "journalctl -u shoal",
        ),
        _ => (
            format!(
                "Start these nodes, each on its machine: {}. If they run at new addresses, restart this node with those \
                 as `--peers`. If their disks are lost, see `shoal recover --help`:",
                stopped.join(", ")
            ),
            "systemctl start shoal",
        ),
    };
    Some(Problem {
        kind: ProblemKind::NoQuorum,
        subject: None,
        since_ms: None,
        summary: format!("no majority of the voters agrees: {} of {voters} do not respond", silent.len()),
        effect: "Pushes, pulls by tag and all changes fail. Pulls by digest still work.".to_owned(),
        remedy,
        command: command.to_owned(),
    })
}

fn no_spare_voter(facts: &ClusterFacts) -> Option<Problem> {
    let full_nodes = facts.nodes.iter().filter(|node| node.kind == NodeKind::Full).count();
    let is_responding =
        |node: &&ObservedNode| node.is_voter && !node.is_away(facts.now_ms) && !node.report.cannot_append;
    let responding = facts.nodes.iter().filter(is_responding).count();
    // The operator of a cluster of one node knows that no other node can take over.
    if !facts.has_quorum || full_nodes < 2 || responding > facts.quorum {
        return None;
    }
    let is_blocked = |node: &ObservedNode| node.is_away(facts.now_ms) && facts.is_blocked(node.node);
    let first_step = if facts.nodes.iter().any(is_blocked) {
        "Open the ports that the other problems name."
    } else if facts.nodes.iter().any(|node| node.is_voter && node.report.cannot_append) {
        "Free space on the voters whose disks are full."
    } else {
        "Start the nodes that are away."
    };
    Some(Problem {
        kind: ProblemKind::NoSpareVoter,
        subject: None,
        since_ms: None,
        summary: format!("no voter may fail: {responding} respond, and {} must agree", facts.quorum),
        effect: "If one more node fails, pushes and pulls by tag stop.".to_owned(),
        remedy: format!("{first_step} Or let another node join, with a token:"),
        command: "shoal join-token create".to_owned(),
    })
}

fn too_few_copies(facts: &ClusterFacts) -> Option<Problem> {
    let blobs = facts.blobs.overdue;
    let remedy = match &facts.bucket {
        Some((bucket, _)) if bucket.disk_copies > 0 => {
            "The nodes make the copies by themselves, but fill no disk with those of the bucket's blobs. \
             If the number stays, add nodes, or lower `shoal bucket update --disk-copies`. Watch it:"
        }
        _ => "The nodes make the copies by themselves. Watch the number fall:",
    };
    (blobs > 0).then(|| Problem {
        kind: ProblemKind::TooFewCopies,
        subject: None,
        since_ms: None,
        summary: format!("blobs with fewer than {} copies: {blobs}", facts.wanted_copies),
        effect: "If more disks fail, images may be lost.".to_owned(),
        remedy: remedy.to_owned(),
        command: "shoal status --watch".to_owned(),
    })
}

fn damaged_blobs(facts: &ClusterFacts) -> Option<Problem> {
    let blobs = facts.blobs.lost;
    (blobs > 0).then(|| Problem {
        kind: ProblemKind::DamagedBlobs,
        subject: None,
        since_ms: None,
        summary: format!("blobs that no node can read: {blobs}"),
        effect: "Pulls of the images that need them fail.".to_owned(),
        remedy: "Push these images again, or pull them if they are from a cache. This lists the blobs, and the repositories that need them:"
            .to_owned(),
        command: "shoal blob damaged".to_owned(),
    })
}

fn different_releases(facts: &ClusterFacts) -> Option<Problem> {
    // Two builds of one version can support different levels.
    let release = |node: &ObservedNode| format!("{} (level {})", node.release, node.newest_level);
    let releases: BTreeSet<String> = facts.nodes.iter().map(release).collect();
    (releases.len() > 1).then(|| Problem {
        kind: ProblemKind::DifferentReleases,
        subject: None,
        since_ms: None,
        summary: format!("the nodes run different releases: {}", Vec::from_iter(releases).join(", ")),
        effect: "New features wait until all nodes have the newest release.".to_owned(),
        remedy: "Install the newest release on the other nodes. Then restart them, one after the other:"
            .to_owned(),
        command: "systemctl restart shoal".to_owned(),
    })
}

fn failed_job(job: &FailedJob) -> Problem {
    let FailedJob { name, failures, since_ms, reason } = job;
    let times = if *failures == 1 { "once".to_owned() } else { format!("{failures} times") };
    Problem {
        kind: ProblemKind::FailedJob,
        subject: Some(name.clone()),
        since_ms: Some(*since_ms),
        summary: format!("the job {name} failed {times}: {reason}"),
        effect: "Its work waits until a run succeeds.".to_owned(),
        remedy: "Fix the cause, then start the job again:".to_owned(),
        command: format!("shoal job run '{name}'"),
    }
}

fn paused_by_restore(jobs: &[String]) -> Option<Problem> {
    const MAX_NAMED: usize = 5;
    let (named, others) = jobs.split_at(jobs.len().min(MAX_NAMED));
    let others = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
    (!jobs.is_empty()).then(|| Problem {
        kind: ProblemKind::PausedByRestore,
        subject: None,
        since_ms: None,
        summary: format!("this cluster was restored, and these jobs wait: {}{others}", named.join(", ")),
        effect: "They send, copy and delete nothing.".to_owned(),
        remedy: "In a rehearsal, leave it so. If this cluster replaces the old one:".to_owned(),
        command: "shoal backup resume".to_owned(),
    })
}

fn no_recovery_key(facts: &ClusterFacts) -> Option<Problem> {
    facts.backups?.lacks_recovery_key.then(|| Problem {
        kind: ProblemKind::NoRecoveryKey,
        subject: None,
        since_ms: None,
        summary: "the scheduled backups have no recovery key".to_owned(),
        effect:
            "They lack the keys of stored secrets, so access keys and logins would not work after a restore."
                .to_owned(),
        remedy: "Make a key, and keep it outside the cluster:".to_owned(),
        command: "shoal backup update --new-recovery-key".to_owned(),
    })
}

fn old_backup(facts: &ClusterFacts) -> Option<Problem> {
    let ScheduledBackups { last_ms, interval_ms, .. } = facts.backups?;
    let deadline_ms = last_ms.saturating_add(interval_ms.saturating_mul(MAX_BACKUP_INTERVALS));
    (deadline_ms < facts.now_ms).then(|| Problem {
        kind: ProblemKind::OldBackup,
        subject: None,
        since_ms: Some(deadline_ms),
        summary: format!("no backup was completed since {}", format_minute(last_ms)),
        effect: "If a majority of the disks is lost, newer images and permissions are lost, too.".to_owned(),
        remedy: "`shoal backup status` shows why. Fix the cause, then make a backup:".to_owned(),
        command: "shoal job run backup".to_owned(),
    })
}
