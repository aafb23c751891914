//! Tests the blob cache of an edge: it stays below its limit by deleting the blobs that were not read for the longest
//! time, and pulls still work.

use std::fs;

use tests::blob_files::blob_file;
use tests::cluster::{CLUSTER_TIMEOUT, Cluster};
use tests::content::unique_bytes;
use tests::journal::random;
use tests::server::ServerOptions;
use tests::volume::{FileSystem, Volume};
use tests::wait::wait_for;
use tests::{Server, wait_until};

const REPOSITORY: &str = "cached/blobs";
const LIMIT: u64 = 8 << 20;

/// Pulls `blob` and checks its content.
fn pull(node: &Server, (digest, content): &(String, Vec<u8>)) {
    let answer = node.root().get(format!("/v2/{REPOSITORY}/blobs/{digest}")).send();
    answer.assert_status(200);
    assert!(answer.body == *content, "wrong or missing bytes: {}", answer.body.len());
}

/// Returns the size of all complete blob files on the disk of `node`.
fn cached_bytes(node: &Server, blobs: &[(String, Vec<u8>)]) -> u64 {
    let file = |(digest, _): &(String, Vec<u8>)| blob_file(&node.data_dir(), digest);
    // Ignore files that are deleted meanwhile.
    blobs.iter().filter_map(file).filter_map(|file| Some(fs::metadata(file).ok()?.len())).sum()
}

#[test]
fn an_edge_keeps_its_cache_within_the_limit_and_what_is_read_most_in_it() {
    let count = if tests::registry::is_full_run() { 400 } else { 40 };
    let mut cluster = Cluster::start(3);
    let limited = cluster.join_edge(&["--cache-size", "8MiB"]);
    let control = cluster.join_edge(&[]);
    let blobs: Vec<(String, Vec<u8>)> = (0..count)
        .map(|number| {
            let content = unique_bytes(512 * 1024 + random() as usize % (512 * 1024));
            (cluster.nodes[number % 3].root().push_blob(REPOSITORY, &content), content)
        })
        .collect();
    let total: u64 = blobs.iter().map(|(_, content)| content.len() as u64).sum();
    cluster.wait_for_status("all copies to be made", |status| {
        if status["blobs_under_copied"] == 0 { Ok(()) } else { Err(status.to_string()) }
    });
    let hot = &blobs[0];
    let mut most = 0;
    for _round in 0..2 {
        for blob in &blobs {
            pull(&limited, blob);
            pull(&limited, hot);
            pull(&control, blob);
            most = most.max(cached_bytes(&limited, &blobs));
        }
        wait_until("the cache to shrink below its limit", CLUSTER_TIMEOUT, || {
            cached_bytes(&limited, &blobs) <= LIMIT && limited.metric("shoal_cache_bytes") <= LIMIT
        });
        // This blob is read between all others, so it must never be the oldest one.
        wait_until("the frequently read blob to be kept", CLUSTER_TIMEOUT, || {
            blob_file(&limited.data_dir(), &hot.0).is_some()
        });
    }
    // For comparison: an edge without a limit keeps everything, and full nodes keep their permanent copies.
    wait_until("the edge without a limit to keep all blobs", CLUSTER_TIMEOUT, || {
        cached_bytes(&control, &blobs) == total
    });
    for node in &cluster.nodes {
        assert_eq!(cached_bytes(node, &blobs), total, "a permanent copy was deleted");
    }
    // The last blob may be stored after the wait above, and the next eviction follows later.
    let left = wait_for("the cache to settle below its limit", CLUSTER_TIMEOUT, || {
        let left = cached_bytes(&limited, &blobs);
        let evicted = limited.metric("shoal_cache_evicted_bytes_total");
        let is_right = left > 0 && left <= LIMIT && evicted + left >= total;
        if is_right { Ok(left) } else { Err(format!("{evicted} bytes evicted, {left} left of {total}")) }
    });
    println!(
        "    cache: {count} blobs of {} MiB pulled twice through {} MiB: at most {} MiB, in the end {} MiB kept",
        total >> 20,
        LIMIT >> 20,
        most >> 20,
        left >> 20
    );
}

#[test]
fn a_copy_counts_as_cached_once_its_blob_has_enough_other_copies() {
    let mut cluster = Cluster::start(3);
    let edge = cluster.join_edge(&[]);
    let follower = (cluster.leader() + 1) % 3;
    let push = |node: &Server, size| {
        let content = unique_bytes(size);
        (node.root().push_blob(REPOSITORY, &content), content)
    };
    let wait_for_cache = |bytes| {
        wait_for("the cache to be counted", CLUSTER_TIMEOUT, || match edge.metric("shoal_cache_bytes") {
            counted if counted == bytes => Ok(()),
            counted => Err(format!("{counted} bytes instead of {bytes}")),
        });
    };
    let complete = push(&cluster.nodes[0], 1000);
    cluster.wait_for_status("all copies to be made", |status| {
        if status["blobs_under_copied"] == 0 { Ok(()) } else { Err(status.to_string()) }
    });
    cluster.nodes[follower].kill();
    let incomplete = push(&cluster.nodes[(follower + 1) % 3], 20_000);
    // The edge may have followed the killed node, and then needs a moment to choose another.
    let path = format!("/v2/{REPOSITORY}/blobs/{}", incomplete.0);
    edge.root().get(path).send_until_available().assert_status(200);
    pull(&edge, &complete);
    wait_for_cache(1000);
    cluster.nodes[follower].restart();
    wait_for_cache(21_000);
}

#[test]
#[ignore = "needs root: tests/run"]
fn an_edge_whose_disk_is_smaller_than_what_it_pulls_serves_all_of_it() {
    let mut cluster = Cluster::start(1);
    let volume = Volume::new(FileSystem::Ext4, 256);
    let arguments =
        ["--join", &cluster.token(&["--edge"]), "--peer-listen", "127.0.0.1:0", "--cache-size", "1TiB"];
    let edge = Server::start(ServerOptions {
        arguments: arguments.map(str::to_owned).to_vec(),
        data: Some(volume.path().join("data")),
        ..ServerOptions::default()
    });
    // Each blob is much larger than the space that is kept free, so others must be deleted for it. The second one needs
    // the space of the first, which has only just arrived.
    let blobs: Vec<(String, Vec<u8>)> = [120, 120, 60, 60, 60, 60]
        .into_iter()
        .map(|mib| {
            let content = unique_bytes(mib << 20);
            (cluster.nodes[0].root().push_blob(REPOSITORY, &content), content)
        })
        .collect();
    for blob in &blobs {
        // Eviction needs a leader. If it comes late, the blob passes through, and the next pull stores it.
        wait_until("the edge to store the blob", CLUSTER_TIMEOUT, || {
            pull(&edge, blob);
            cached_bytes(&edge, std::slice::from_ref(blob)) > 0
        });
    }
    // A push through this edge succeeds; it must not fail with 507 for lack of space.
    edge.root().push_blob(REPOSITORY, &unique_bytes(1 << 20));
    let evicted = edge.metric("shoal_cache_evicted_copies_total");
    assert!(evicted >= 3, "{evicted} copies evicted");
    println!("    cache: 480 MiB pulled through a disk of 256 MiB: {evicted} copies evicted");
}
