//! Bytes of stored blobs change, either through the file or directly in the volume. If one copy is damaged, every node
//! still serves the right bytes, and the copy is repaired. If all copies are damaged, no node serves the blob until it
//! is pushed again.

use std::fs;
use std::ops::Range;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use tests::blob_files::blob_file;
use tests::cluster::CLUSTER_TIMEOUT;
use tests::content::unique_bytes;
use tests::http::Client;
use tests::journal::random;
use tests::raw::HttpResponse;
use tests::volume::{FileSystem, flip_bit};
use tests::wait::wait_for;
use tests::{Server, wait_until};

use crate::crashes::rig::{NODES, TestCluster, VOLUME_MIB, random_node};
use crate::crashes::{report, size, time_summary};

const REPOSITORY: &str = "damaged/blobs";
/// Longest time for a repair: ten times the limit in the specification. The test prints the real time.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(50);

struct Blob {
    content: Vec<u8>,
    digest: String,
    /// Offset of the byte that is changed.
    hit: usize,
}

#[test]
fn a_changed_byte_in_one_copy_is_never_served_and_is_repaired_from_a_peer() {
    let count = size(16, 1000);
    let mut rig = TestCluster::on_new_volumes(FileSystem::Ext4, [VOLUME_MIB; NODES]);
    let blobs = store(&mut rig, count);
    let mut repairs = Vec::new();
    let (mut whole, mut refused) = (0, 0);
    for (number, blob) in blobs.iter().enumerate() {
        let victim = random_node();
        damage(&rig, victim, blob, number);
        let began = Instant::now();
        for step in 0..NODES {
            let client = rig.cluster.nodes[(victim + step) % NODES].root();
            pull(&client, blob, &mut whole, &mut refused);
        }
        let data = rig.cluster.nodes[victim].data_dir();
        wait_for("the copy to be repaired", REPAIR_TIMEOUT, || {
            let file = blob_file(&data, &blob.digest).ok_or_else(|| "no file".to_owned())?;
            let found = fs::read(file).map_err(|error| error.to_string())?;
            if found == blob.content { Ok(()) } else { Err("still damaged".to_owned()) }
        });
        repairs.push(began.elapsed());
    }
    rig.wait_for_copies();
    rig.assert_no_panic();
    report(
        "damage",
        &format!(
            "{count} changed bytes (half beneath the file system) in one copy of {NODES}: 0 wrong bytes sent, {whole} complete responses, {refused} refused or cut off; repaired {}",
            time_summary(&repairs),
        ),
    );
    assert_eq!(refused, 0, "a peer has the right bytes");
}

#[test]
fn a_blob_whose_copies_are_all_damaged_is_served_by_nobody_until_it_is_pushed_again() {
    let count = size(6, 200);
    let mut rig = TestCluster::on_new_volumes(FileSystem::Ext4, [VOLUME_MIB; NODES]);
    let blobs = store(&mut rig, count);
    let (mut whole, mut refused, mut healed) = (0, 0, Vec::new());
    for (number, blob) in blobs.iter().enumerate() {
        (0..NODES).for_each(|place| damage(&rig, place, blob, number));
        for client in rig.clients() {
            pull(&client, blob, &mut whole, &mut refused);
            // The last of these requests read the damaged part, so the node now knows about the damage.
            client.get(target(blob)).send().assert_refused(&[503]);
            client.head(target(blob)).send().assert_bodyless(404);
        }
        let began = Instant::now();
        rig.cluster.nodes[random_node()].root().push_blob(REPOSITORY, &blob.content);
        for client in rig.clients() {
            wait_until("the pushed blob to be served by every node", CLUSTER_TIMEOUT, || {
                let answer = client.get(target(blob)).send();
                assert!(blob.content.starts_with(&answer.body) || answer.status != 200, "wrong bytes");
                answer.status == 200 && answer.body == blob.content
            });
        }
        healed.push(began.elapsed());
    }
    rig.wait_for_copies();
    rig.assert_no_panic();
    report(
        "damage",
        &format!(
            "{count} blobs changed in all copies: 0 wrong bytes sent, {refused} responses refused or cut off, {whole} complete (other parts of the blob); served by all nodes after a push {}",
            time_summary(&healed),
        ),
    );
}

/// Pushes blobs of 10 KiB to 3 MiB through all nodes, waits until every node has them, and restarts the nodes.
fn store(rig: &mut TestCluster, count: usize) -> Vec<Blob> {
    let push = |number: usize| {
        let content = unique_bytes((10 << 10) + (random() as usize) % (3 << 20));
        let digest = rig.cluster.nodes[number % NODES].root().push_blob(REPOSITORY, &content);
        let hit = (random() as usize) % content.len();
        Blob { content, digest, hit }
    };
    let blobs: Vec<Blob> = (0..count).map(push).collect();
    rig.wait_for_copies();
    for blob in &blobs {
        rig.cluster.nodes.iter().for_each(|node| drop(wait_for_file(node, blob)));
    }
    // For a minute after verifying a copy, a node checks only its time stamps. A restart clears this cache.
    rig.cluster.nodes.iter_mut().for_each(Server::kill);
    rig.restart_all().expect("the nodes start again");
    blobs
}

fn wait_for_file(node: &Server, blob: &Blob) -> PathBuf {
    wait_for("every node to have a copy", CLUSTER_TIMEOUT, || {
        blob_file(&node.data_dir(), &blob.digest).ok_or("none")
    })
}

/// Changes a byte in one node's copy: through the file for even numbers, directly in the volume for odd ones.
fn damage(rig: &TestCluster, place: usize, blob: &Blob, number: usize) {
    let file = wait_for_file(&rig.cluster.nodes[place], blob);
    if number.is_multiple_of(2) {
        flip_bit(&file, blob.hit as u64);
    } else {
        rig.volumes[place].flip_bit_in_image(&file, blob.hit as u64);
    }
    assert_ne!(fs::read(&file).expect("the blob's file"), blob.content, "the copy was not changed");
}

fn target(blob: &Blob) -> String {
    format!("/v2/{REPOSITORY}/blobs/{}", blob.digest)
}

/// Pulls the whole blob, and ranges with and without the changed byte. None of the responses may have a wrong byte.
fn pull(client: &Client, blob: &Blob, whole: &mut usize, refused: &mut usize) {
    let len = blob.content.len();
    let mut judge = |range: Range<usize>, answer: std::io::Result<HttpResponse>| {
        let expected = &blob.content[range];
        match answer {
            Ok(answer) if matches!(answer.status, 200 | 206) => {
                assert!(expected.starts_with(&answer.body), "wrong bytes left the node");
                let is_whole = answer.body.len() == expected.len();
                assert_eq!(answer.complete, is_whole, "an incomplete response was marked as complete");
                if is_whole { *whole += 1 } else { *refused += 1 }
            }
            Ok(answer) => {
                answer.assert_refused(&[503]);
                *refused += 1;
            }
            Err(_) => *refused += 1,
        }
    };
    judge(0..len, client.get(target(blob)).try_send());
    for range in [0..blob.hit + 1, blob.hit..len, len / 3..len] {
        let header = format!("bytes={}-{}", range.start, range.end - 1);
        judge(range, client.get(target(blob)).header("Range", header).try_send());
    }
}
