//! Tests that unused links and blobs are found in steps of any size, and deleted as soon as their leases are over.

use proto::digest::Algorithm;
use proto::identity::{NodeId, RegistryId};

use super::*;
use crate::command::CommitBlob;
use crate::state::blob::LEASE_MS;
use crate::state::state_test::{new_cluster, receipt};
use crate::view::MemoryView;

const LATER: ApplyContext = ApplyContext::for_test(LEASE_MS + 1, 2);

fn id(name: &str) -> RepositoryId {
    let registry = RegistryId { account: "000000000001".parse().unwrap(), region: "home".parse().unwrap() };
    RepositoryId { registry, name: name.parse().unwrap() }
}

fn generation() -> UploadId {
    UploadId::new(NodeId::new(1).unwrap(), 1)
}

fn upload(view: &mut MemoryView, name: &str, content: &str) -> Digest {
    let digest = Digest::of(Algorithm::Sha256, content.as_bytes());
    let commit = CommitBlob {
        repository: id(name),
        digest,
        size: content.len() as u64,
        generation: generation(),
        pieces_root: [0; 32],
        staging_deadline_ms: 0,
        known_rewind: 0,
        copies: vec![receipt()],
        required_copies: 0,
        required_zones: 0,
    };
    let response = link::commit(view, ApplyContext::for_test(0, 1), &commit).unwrap();
    assert_eq!(response, Response::BlobLinked { generation: generation() });
    digest
}

/// Returns all unused links, found in steps of `max_rows` rows.
fn links(view: &MemoryView, max_rows: usize, now_ms: u64) -> Vec<(RepositoryId, Digest)> {
    let (mut links, mut from) = (Vec::new(), None);
    loop {
        let swept = unused_links(view, from, max_rows, now_ms).unwrap();
        links.extend(swept.unused.into_iter().map(|link| (link.repository, link.digest)));
        match swept.next {
            None => return links,
            next => from = next,
        }
    }
}

#[test]
fn blobs_that_nothing_needs_go_link_by_link() {
    let mut view = new_cluster(&["a", "b/c"]);
    let (needed, unused) = (upload(&mut view, "a", "needed"), upload(&mut view, "a", "unused"));
    upload(&mut view, "b/c", "unused");
    link::reference(&mut view, &id("a"), &needed).unwrap();
    for max_rows in 1..5 {
        assert_eq!(links(&view, max_rows, LEASE_MS), [], "the leases are not over");
        assert_eq!(links(&view, max_rows, LATER.now_ms), [(id("a"), unused), (id("b/c"), unused)]);
    }
    assert_eq!(release_link(&mut view, &id("a"), &unused, LEASE_MS).unwrap(), Response::Unlinked);
    assert!(unused_blobs(&view, None, 9, LATER.now_ms).unwrap().unused.is_empty(), "b/c links it");
    assert_eq!(release_link(&mut view, &id("b/c"), &unused, LEASE_MS).unwrap(), Response::Unlinked);
    assert!(
        unused_blobs(&view, None, 9, blob::STAGING_MS).unwrap().unused.is_empty(),
        "it still has a lease"
    );
    let swept = unused_blobs(&view, None, 9, LATER.now_ms).unwrap();
    assert_eq!(swept, SweepStep { unused: vec![(unused, generation(), 6)], next: None });
    let other = UploadId::new(NodeId::new(1).unwrap(), 2);
    assert_eq!(drop_blob(&mut view, LATER, &unused, other).unwrap(), Response::Unchanged);
    assert_eq!(drop_blob(&mut view, LATER, &needed, generation()).unwrap(), Response::Unchanged);
    assert_eq!(drop_blob(&mut view, LATER, &unused, generation()).unwrap(), Response::Dropped);
    assert!(blob::blob(&view, &unused).unwrap().is_none());
    assert!(blob::linked_blob(&view, &id("a"), &needed).unwrap().is_some());
}

#[test]
fn a_link_is_released_at_once_unless_the_blob_was_used_meanwhile() {
    let mut view = new_cluster(&["a", "b/c"]);
    let (needed, unused) = (upload(&mut view, "a", "needed"), upload(&mut view, "a", "unused"));
    upload(&mut view, "b/c", "unused");
    link::reference(&mut view, &id("a"), &needed).unwrap();
    let links = unused_links(&view, None, 9, u64::MAX).unwrap().unused;
    let link = |name| UnusedLink { repository: id(name), digest: unused, lease_until_ms: LEASE_MS };
    assert_eq!(links, [link("a"), link("b/c")], "the leases are not over");

    const EARLY: ApplyContext = ApplyContext::for_test(5, 2);
    link::renew_lease(&mut view, EARLY, &unused).unwrap();
    assert_eq!(
        release_link(&mut view, &id("a"), &unused, LEASE_MS).unwrap(),
        Response::Unchanged,
        "a push has used the blob"
    );
    assert_eq!(
        release_link(&mut view, &id("a"), &needed, LEASE_MS).unwrap(),
        Response::Unchanged,
        "a manifest needs the blob"
    );
    assert_eq!(release_link(&mut view, &id("a"), &unused, LEASE_MS + 5).unwrap(), Response::Unlinked);
    assert_eq!(
        release_link(&mut view, &id("a"), &unused, LEASE_MS + 5).unwrap(),
        Response::Unchanged,
        "the link is deleted"
    );
    assert_eq!(
        drop_blob(&mut view, EARLY, &unused, generation()).unwrap(),
        Response::Unchanged,
        "b/c links it"
    );
    assert_eq!(release_link(&mut view, &id("b/c"), &unused, LEASE_MS + 5).unwrap(), Response::Unlinked);
    // Until then, the blob's commit could be applied again.
    let staged = ApplyContext::for_test(blob::STAGING_MS + 5, 3);
    assert_eq!(drop_blob(&mut view, staged, &unused, generation()).unwrap(), Response::Unchanged);
    let later = ApplyContext::for_test(staged.now_ms + 1, 3);
    assert_eq!(drop_blob(&mut view, later, &unused, generation()).unwrap(), Response::Dropped);
}
