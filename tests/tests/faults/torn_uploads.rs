//! The files of unfinished uploads are damaged while the node is stopped. The node must start. Each upload may then be
//! missing, shorter or unchanged, but completing it must never create a blob with wrong content.

use std::fs;
use std::path::Path;

use tests::content::{sha256, unique_bytes};
use tests::registry::with_query;

use crate::faults::file_damage::{FileDamage, apply_damage, copy_all};
use crate::faults::node::NodeSetup;
use crate::faults::{report, size};

const REPOSITORY: &str = "torn/uploads";
/// Bytes that each hash in a piece list covers.
const LEAF_SIZE: u64 = 256 << 10;
/// Sizes of the uploads: more than two pieces, less than one, and empty.
const LENGTHS: [usize; 3] = [700 << 10, 9000, 0];

/// An unfinished upload, as its client knows it.
struct Upload {
    location: String,
    content: Vec<u8>,
    sent: usize,
}

#[test]
fn damaged_files_of_open_uploads_never_lead_to_wrong_blobs() {
    let place = NodeSetup::new();
    let (node, root) = (place.start(), place.root());
    let sessions: Vec<Upload> = LENGTHS
        .iter()
        .map(|sent| {
            let (location, content) = (root.start_upload(REPOSITORY), unique_bytes(sent + 5000));
            if *sent > 0 {
                root.patch(&location).body(&content[..*sent]).send().assert_status(202);
            }
            Upload { location, content, sent: *sent }
        })
        .collect();
    let kept = root.push_blob(REPOSITORY, b"kept");
    node.kill();

    let (mut points, mut finished, mut gone) = (0, 0, 0);
    for (file, wound) in wounds(&place.data.join("blobs/uploads")) {
        let copy = NodeSetup::new();
        copy_all(&place.data, &copy.data);
        apply_damage(&copy.data.join("blobs/uploads").join(&file), wound);
        points += 1;
        let node = copy.start();
        for session in &sessions {
            if finish(&copy, session, wound) { finished += 1 } else { gone += 1 }
        }
        copy.root().get(format!("/v2/{REPOSITORY}/blobs/{kept}")).send().assert_status(200);
        assert!(!node.log().contains("panicked"), "{file} {wound:?}: {}", node.log());
    }
    report(
        "torn uploads",
        &format!(
            "uploads: {points} points: {finished} uploads completed with the right content, {gone} missing or refused, 0 wrong"
        ),
    );
    // Most damage affects only one of the three uploads.
    assert!(finished > points && gone > 0, "{finished} finished, {gone} gone");
}

/// Returns each file of an upload with each kind of damage.
fn wounds(uploads: &Path) -> Vec<(String, FileDamage)> {
    let mut wounds = Vec::new();
    for file in fs::read_dir(uploads).expect("the uploads").flatten() {
        let name = file.file_name().to_string_lossy().into_owned();
        let len = file.metadata().expect("a file").len();
        let step = (len / size(3, 60) as u64).max(1);
        let places = (0..len).step_by(step as usize).chain([
            32,
            LEAF_SIZE - 1,
            LEAF_SIZE,
            LEAF_SIZE + 1,
            len.saturating_sub(1),
        ]);
        let at_places =
            places.filter(|at| *at < len).flat_map(|at| [FileDamage::Flip(at), FileDamage::Cut(at)]);
        let all = at_places.chain([FileDamage::Append(1), FileDamage::Append(5000), FileDamage::Remove]);
        wounds.extend(all.map(|wound| (name.clone(), wound)));
    }
    wounds.into_iter().step_by(size(3, 1)).collect()
}

/// Continues an upload where the node says that it stopped, and completes it. Returns false if the node refuses. Panics
/// if the node reports a wrong state.
fn finish(place: &NodeSetup, session: &Upload, wound: FileDamage) -> bool {
    let root = place.root();
    let status = root.get(&session.location).send();
    if status.status != 204 {
        status.assert_refused(&[404, 503]);
        return false;
    }
    let range = status.header("range").unwrap_or_default();
    let last: usize = range.rsplit('-').next().and_then(|text| text.parse().ok()).expect("a range");
    // `0-0` means both an empty upload and one with a single byte. Start at 0; the node may then refuse.
    let offset = if last == 0 { 0 } else { last + 1 };
    // Appended garbage counts as received until the digest is checked. A crash never leaves any.
    let is_true = offset <= session.sent || matches!(wound, FileDamage::Append(_));
    assert!(is_true, "{range}, but only {} were sent", session.sent);
    let digest = sha256(&session.content);
    let rest = &session.content[offset..];
    let chunk = root
        .patch(&session.location)
        .header("Content-Range", format!("{offset}-{}", session.content.len() - 1));
    let appended = chunk.body(rest).send();
    let closed = match appended.status {
        202 => root.put(with_query(&session.location, &format!("digest={digest}"))).send(),
        _ => appended,
    };
    if closed.status != 201 {
        closed.assert_refused(&[400, 404, 416, 503]);
        return false;
    }
    let pulled = root.get(format!("/v2/{REPOSITORY}/blobs/{digest}")).send();
    pulled.assert_status(200);
    assert!(pulled.body == session.content, "the blob does not match its digest");
    true
}
