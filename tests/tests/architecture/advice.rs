//! Lists for each kind of problem the test that applies its advice, or the reason why none can.

use std::fs;
use std::path::Path;

use cluster_core::plan::problems::ProblemKind::{self, *};

use self::Advice::{AppliedBy, NotApplied};

enum Advice {
    /// Name of a test that passes the kind to `tests::advice`, runs the command, and sees the problem end.
    AppliedBy(&'static str),
    NotApplied(&'static str),
}

const SYSTEMCTL: Advice = NotApplied("the command is systemctl");
const LISTS_EDGES: Advice = NotApplied("the command only lists the edges; the remedy is work at their sites");

/// In the order of [`ProblemKind::ALL`].
const ADVICE: &[(ProblemKind, Advice)] = &[
    // At a full node, the command is systemctl or journalctl, or only shows the status.
    (NoQuorum, AppliedBy("an_edge_of_a_restored_cluster_is_told_to_join_again")),
    (DifferentMetadata, NotApplied("the command only lists the nodes, which are to be started or replaced")),
    (DamagedBlobs, AppliedBy("a_blob_without_a_good_copy_is_a_problem_until_it_is_pushed_again")),
    (TimeAhead, AppliedBy("one_wrong_clock_changes_nothing_and_three_are_repaired")),
    (NodeAway, NotApplied("the command is systemctl; `node remove` comes only after ten real minutes")),
    (NetworkBlocked, NotApplied("the command is ufw or ip")),
    (BucketFails, NotApplied("the command only shows the failures; the nodes try again by themselves")),
    (TooManyOpenFiles, SYSTEMCTL),
    (NoSpareVoter, AppliedBy("a_third_node_joins_with_the_advised_token")),
    (DiskFilling, AppliedBy("the_advised_collection_frees_a_full_disk")),
    (TooFewCopies, NotApplied("the command only watches; the nodes make the copies by themselves")),
    (CertificateExpires, NotApplied("the command is certbot")),
    (CertificateNotRenewed, NotApplied("the command only shows when the nodes try again")),
    (CertificateIncomplete, NotApplied("the command is cat, with examples for the names of files")),
    (ClocksApart, NotApplied("the command is timedatectl")),
    (EdgesAway, LISTS_EDGES),
    (EdgeReleases, LISTS_EDGES),
    (EdgeDisks, LISTS_EDGES),
    (EdgeCertificates, LISTS_EDGES),
    (EdgeOutboxes, LISTS_EDGES),
    (EdgeBudgets, LISTS_EDGES),
    (EdgeClocks, LISTS_EDGES),
    (PausedByRestore, AppliedBy("a_restored_cluster_waits_until_it_is_told_to_replace_the_old_one")),
    (BucketReadOnly, AppliedBy("images_users_and_access_keys_survive_the_loss_of_all_disks")),
    // For the backups in the home of blobs, the command only shows the bucket.
    (OldBackup, AppliedBy("an_overdue_backup_is_a_problem_until_there_is_one")),
    (NoRecoveryKey, AppliedBy("a_stored_schedule_without_a_recovery_key_is_a_problem_until_it_gets_one")),
    (
        LoginRefused,
        AppliedBy(
            "a_token_that_a_token_server_refuses_is_not_sent_again_and_is_a_problem_until_it_is_replaced",
        ),
    ),
    (UnreadableSecrets, NotApplied("the command only lists the keys; the remedy is to edit a file")),
    (FailedJob, AppliedBy("a_failed_job_is_a_problem_until_it_succeeds")),
    (IncompleteExport, AppliedBy("older_images_that_cannot_be_exported_are_listed")),
    (IncompleteImport, AppliedBy("a_mirrored_tag_waits_for_a_denied_platform")),
    (
        IncompleteReplication,
        AppliedBy("a_replica_and_a_signature_that_quotas_refuse_come_when_there_is_room"),
    ),
    (IncompleteJob, AppliedBy("only_the_events_of_its_repository_wait_behind_one_that_fails")),
    (CacheDeletionsStopped, AppliedBy("a_cache_stops_after_a_hundred_deletions_until_an_operator_confirms")),
    (CacheFull, AppliedBy("an_eviction_deletes_no_exported_copy_and_a_cache_without_room_is_a_problem")),
    (
        CoolDownStuck,
        AppliedBy("a_tag_whose_images_upstream_deletes_too_early_is_a_problem_until_the_advice_is_followed"),
    ),
    (AbandonedBackup, NotApplied("the command only shows the backups; the reminder ends after a week")),
    (DeletionsDenied, NotApplied("the command is aws, and only shows the policy of the other account")),
    (PrefetchWithoutNodes, AppliedBy("a_prefetch_rule_without_nodes_is_a_problem_until_it_is_removed")),
    (
        QuotaNearlyFull,
        AppliedBy("a_quota_counts_a_shared_layer_once_and_no_trash_and_warns_the_lead_in_time"),
    ),
    (RobotExpires, AppliedBy("an_expiring_token_of_another_account_is_revoked")),
    (PasswordExpires, AppliedBy("the_advice_ends_the_problems_of_a_user_who_no_longer_signs_in")),
    (GateWithoutData, AppliedBy("the_advised_download_brings_what_a_gate_lacks")),
    (
        ReplicaWithoutGate,
        AppliedBy("a_replica_without_the_gate_of_its_source_is_a_problem_until_it_covers_all_regions"),
    ),
    (FailedSource, AppliedBy("a_source_that_fails_keeps_its_data_and_is_named")),
    (OldAdvisories, AppliedBy("the_advised_download_replaces_old_advisories")),
    (DifferentReleases, SYSTEMCTL),
];

#[test]
fn each_kind_of_problem_has_a_test_of_its_advice_or_a_reason() {
    assert_eq!(Vec::from_iter(ADVICE.iter().map(|(kind, _)| *kind)), ProblemKind::ALL);
    let mut files = Vec::new();
    super::sources(&Path::new(env!("CARGO_MANIFEST_DIR")).join("tests"), &mut files);
    let code: String = files.iter().map(|file| fs::read_to_string(file).expect("a readable file")).collect();
    for (kind, advice) in ADVICE {
        let kind = kind.as_str();
        match advice {
            NotApplied(reason) => assert!(!reason.is_empty(), "{kind}"),
            AppliedBy(test) => {
                let (_, rest) =
                    code.split_once(&format!("\nfn {test}(")).unwrap_or_else(|| panic!("no test {test}"));
                let body = rest.split("\n}").next().unwrap_or_default();
                let runs_it = ["follow_advice(", "run_advice(", "run_advised_command("]
                    .iter()
                    .any(|call| body.contains(call));
                assert!(
                    runs_it && body.contains(&format!("\"{kind}\"")),
                    "{test} does not apply the advice for {kind}"
                );
            }
        }
    }
}
