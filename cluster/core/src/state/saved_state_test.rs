//! Tests that a contradictory state is described, and that one repository can be taken out of a state.

use proto::copied::Copied;
use proto::digest::Algorithm;
use proto::identity::NodeId;
use proto::upload::UploadId;

use super::*;
use crate::record::{BlobRecord, Copies, LinkRecord};
use crate::view::Pair;

fn digest(content: &str) -> Digest {
    Digest::of(Algorithm::Sha256, content.as_bytes())
}

fn id(name: &str) -> RepositoryId {
    format!("000000000001/home/{name}").parse().unwrap()
}

/// Returns a state with an image that has one layer and the tag `v1`, in each of these repositories.
fn state(names: &[&str]) -> Vec<Pair> {
    let (mut view, layer, image) = (MemoryView::default(), digest("layer"), digest("image"));
    let blob = BlobRecord {
        size: 5,
        generation: UploadId::new(NodeId::new(1).unwrap(), 1),
        pieces_root: [0; 32],
        links: names.len() as u64,
        lease_until_ms: 0,
        created_ms: 0,
        copies: Copies::default(),
        regions: std::collections::BTreeMap::new(),
        region_loss_links: 0,
    };
    view.put(key::blob(&layer), blob.encode());
    let manifest = ManifestRecord {
        route: None,
        media_type: "type".to_owned(),
        size: 5,
        pushed_ms: 0,
        blobs: vec![layer],
        children: Vec::new(),
        foreign_layers: Vec::new(),
        subject: None,
        artifact_type: None,
        origin: None,
        first_pushed_ms: None,
        source: None,
    };
    let v1 = "v1".parse().unwrap();
    let tag = TagRecord {
        digest: image,
        media_type: "type".to_owned(),
        size: 5,
        pushed_ms: 0,
        updated_index: 1,
        origin: None,
        source: None,
    };
    for name in names {
        view.put(
            key::link(&id(name), &layer),
            LinkRecord { references: 1, ..LinkRecord::default() }.encode(),
        );
        view.put(key::manifest(&id(name), &image), manifest.encode());
        view.put(key::manifest_content(&id(name), &image), b"image".to_vec());
        view.put(key::tag(&id(name), &v1), tag.encode());
        view.put(key::tag_of_manifest(&id(name), &image, &v1), Vec::new());
    }
    view.iter().map(|(key, value)| (key.to_vec(), value.to_vec())).collect()
}

fn check(pairs: &[Pair]) -> Vec<String> {
    let mut check = SavedStateCheck::default();
    check.add_listed_blob(digest("layer"));
    pairs.iter().for_each(|(key, value)| check.add_pair(key, value));
    let found = check.finish();
    assert_eq!(found.count, found.examples.len());
    found.examples
}

#[test]
fn every_contradiction_is_described() {
    let whole = state(&["a"]);
    assert_eq!(check(&whole), Vec::<String>::new());
    let without = |kind: u8| {
        let left = whole.iter().filter(|(key, _)| key[0] != kind).cloned();
        check(&left.collect::<Vec<_>>())
    };
    let (repository, layer, image) = (id("a"), digest("layer"), digest("image"));
    assert_eq!(without(b'b'), [format!("the record of the layer {layer} of {repository} is missing")]);
    assert_eq!(
        without(b'l'),
        [format!("{repository}@{image} needs the layer {layer}, which {repository} lacks")]
    );
    assert_eq!(without(b'M'), [format!("the content of the manifest {repository}@{image} is missing")]);
    assert_eq!(without(b'm'), [format!("the tag {repository}:v1 leads to {image}, which is missing")]);

    let mut doubled = whole.clone();
    doubled.insert(1, whole[0].clone());
    assert!(check(&doubled)[0].ends_with("occurs twice"), "{:?}", check(&doubled));
    let mut appended = whole.clone();
    appended.push(whole[0].clone());
    assert!(check(&appended)[0].ends_with("occurs twice or in the wrong place"));
    assert_eq!(check(&[]), [format!("the record of the blob {layer} is missing")]);
}

#[test]
fn a_repository_is_found_among_others_with_similar_names() {
    let mut saved = SavedRepository::new(id("a"));
    for (key, value) in state(&["a", "a/b", "ab", "b"]) {
        saved.add_pair(key, value);
    }
    let image = SavedManifest {
        digest: digest("image"),
        media_type: "type".to_owned(),
        content: b"image".to_vec(),
        blobs: vec![digest("layer")],
        tags: vec!["v1".parse().unwrap()],
        pushes: Copied { first_push_ms: 0, last_push_ms: 0 },
        protected_until_ms: None,
        protected_tags: Vec::new(),
    };
    assert_eq!(saved.manifests().unwrap(), [image]);
    assert_eq!(saved.rows.iter().count(), 5);
}
