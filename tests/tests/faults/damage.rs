//! Bytes of stored blobs change, either through the file or directly in the volume. The node must never send wrong
//! bytes. It treats the blob as missing until it is pushed again.

use std::fs;
use std::io;
use std::ops::Range;
use std::path::PathBuf;

use tests::blob_files::blob_file;
use tests::content::unique_bytes;
use tests::http::Client;
use tests::journal::random;
use tests::raw::HttpResponse;

use crate::faults::kill::log_tail;
use crate::faults::node::NodeSetup;
use crate::faults::{report, size};
use tests::volume::{FileSystem, Volume, drop_from_page_cache, flip_bit};

const REPOSITORY: &str = "damaged/blobs";
/// Bytes that the node verifies together. It verifies the first such block of a range before it responds.
const VERIFY_BLOCK_SIZE: usize = 1 << 20;
/// Number of ranges in which each blob is read.
const RANGE_COUNT: usize = 4;

/// A stored blob of which one byte is changed.
struct Blob {
    content: Vec<u8>,
    digest: String,
    file: PathBuf,
    /// Offset of the byte that is changed.
    hit: usize,
    /// Whether the blob was read before the change, so that the node had verified it.
    was_read: bool,
}

/// Number of responses of each kind.
#[derive(Default)]
struct ResponseCounts {
    whole: usize,
    cut: usize,
    unavailable: usize,
}

#[test]
fn no_changed_byte_of_a_blob_leaves_the_node_and_a_push_heals_it() {
    let count = size(20, 1000);
    let volume = Volume::new(FileSystem::Ext4, 4096);
    let place = NodeSetup::at(&volume.path().join("data"));
    let (node, root) = (place.start(), place.root());
    let blobs: Vec<Blob> = (0..count).map(|number| store(&place, &root, number)).collect();
    for (number, blob) in blobs.iter().enumerate() {
        if number.is_multiple_of(2) {
            flip_bit(&blob.file, blob.hit as u64);
        } else {
            volume.flip_bit_in_image(&blob.file, blob.hit as u64);
        }
        assert_ne!(fs::read(&blob.file).expect("the blob's file"), blob.content, "the file was not changed");
        drop_from_page_cache(&blob.file);
    }
    let mut answers = ResponseCounts::default();
    for blob in &blobs {
        pull(&root, blob, &mut answers);
        assert_gone(&root, blob);
    }
    assert!(answers.unavailable > 0, "the node noticed no change");
    // After a restart, the node still knows about the damage.
    node.kill();
    let node = place.start();
    for blob in &blobs {
        assert_gone(&root, blob);
        assert_eq!(root.push_blob(REPOSITORY, &blob.content), blob.digest);
        let healed = root.get(target(blob)).send();
        healed.assert_status(200);
        assert!(healed.body == blob.content, "the blob is wrong after the second push");
    }
    let read = blobs.iter().filter(|blob| blob.was_read).count();
    report(
        "damage",
        &format!(
            "{count} changed bytes ({} beneath the file system, {read} in blobs checked before): 0 wrong bytes sent; {} responses 503, {} cut off, {} complete (other parts of the blob); all repaired by a push",
            count / 2,
            answers.unavailable,
            answers.cut,
            answers.whole,
        ),
    );
    assert!(!node.log().contains("panicked"), "{}", log_tail(&node));
}

/// Pushes a blob of 10 KiB to 3 MiB. Reads some of the blobs that are later changed through their files, so that only
/// the time stamps can reveal the change. Reads none that is changed beneath the file system: a check is valid for a
/// minute, and nothing reveals such damage meanwhile.
fn store(place: &NodeSetup, root: &Client, number: usize) -> Blob {
    let content = unique_bytes((10 << 10) + (random() as usize) % (3 << 20));
    let digest = root.push_blob(REPOSITORY, &content);
    let was_read = number.is_multiple_of(4);
    let file = blob_file(&place.data, &digest).expect("the blob's file");
    let hit = (random() as usize) % content.len();
    let blob = Blob { content, digest, file, hit, was_read };
    if was_read {
        root.get(target(&blob)).send().assert_status(200);
    }
    blob
}

fn target(blob: &Blob) -> String {
    format!("/v2/{REPOSITORY}/blobs/{}", blob.digest)
}

/// Reads the blob in ranges and as a whole. The order is random.
fn pull(root: &Client, blob: &Blob, answers: &mut ResponseCounts) {
    let whole = |answers: &mut ResponseCounts| {
        answers.check_response(blob, 0..blob.content.len(), root.get(target(blob)).try_send(), 200);
    };
    if random().is_multiple_of(2) {
        whole(answers);
    }
    let part = blob.content.len().div_ceil(RANGE_COUNT);
    for start in (0..blob.content.len()).step_by(part) {
        let range = start..blob.content.len().min(start + part);
        let header = format!("bytes={start}-{}", range.end - 1);
        answers.check_response(blob, range, root.get(target(blob)).header("Range", header).try_send(), 206);
    }
    whole(answers);
}

impl ResponseCounts {
    /// Checks the response to a request for `range`.
    fn check_response(
        &mut self,
        blob: &Blob,
        range: Range<usize>,
        answer: io::Result<HttpResponse>,
        status: u16,
    ) {
        let expected = &blob.content[range.clone()];
        // If the first block is damaged, the node must respond with an error. Later damage can only cut off the
        // response, which may also lose bytes before the damage.
        let is_seen_first = range.start / VERIFY_BLOCK_SIZE == blob.hit / VERIFY_BLOCK_SIZE;
        match answer {
            Ok(answer) if answer.status == status => {
                assert!(expected.starts_with(&answer.body), "wrong bytes left the node");
                assert!(
                    answer.complete == (answer.body.len() == expected.len()),
                    "an incomplete response was marked as complete"
                );
                assert!(!is_seen_first, "{} bytes and no error", answer.body.len());
                if answer.complete { self.whole += 1 } else { self.cut += 1 }
            }
            Ok(answer) => {
                answer.assert_refused(&[503]);
                self.unavailable += 1;
            }
            Err(error) => {
                assert!(!is_seen_first, "no response: {error}");
                self.cut += 1;
            }
        }
    }
}

/// Checks that the node reports the blob as missing, so that the next push sends it again.
fn assert_gone(root: &Client, blob: &Blob) {
    root.get(target(blob)).send().assert_refused(&[503]);
    root.head(target(blob)).send().assert_bodyless(404);
}
