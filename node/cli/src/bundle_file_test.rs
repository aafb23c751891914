use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use proto::bundle::{BUNDLE_TYPE, BundledContent, BundledImage, Statement};
use proto::digest::Algorithm;

use super::*;
use crate::signing::{SigningKey, TrustedKey};

fn part(algorithm: Algorithm, bytes: &[u8]) -> SizedDigest {
    SizedDigest { digest: Digest::of(algorithm, bytes), size: bytes.len() as u64 }
}

/// Returns two entries: one whose size is a whole number of tar blocks, and one whose name is too long for a tar
/// header.
fn contents() -> [(SizedDigest, Vec<u8>); 2] {
    let (blob, manifest) = (vec![7; 1024], b"{\"schemaVersion\":2}".to_vec());
    [(part(Algorithm::Sha512, &blob), blob), (part(Algorithm::Sha256, &manifest), manifest)]
}

fn statement(index: &[u8]) -> Statement {
    let app = BTreeSet::from(["app".parse().unwrap()]);
    let [blob, manifest] = contents().map(|(part, _)| part);
    let content = |part: SizedDigest| BundledContent {
        digest: part.digest,
        size: part.size,
        media_type: None,
        manifest_of: BTreeSet::new(),
        blob_of: BTreeSet::new(),
        earlier: None,
        delta: None,
    };
    let media_type = Some("application/vnd.oci.image.manifest.v1+json".to_owned());
    Statement {
        media_type: BUNDLE_TYPE.to_owned(),
        created_ms: 1,
        source: "registry.example".to_owned(),
        index: part(Algorithm::Sha256, index),
        images: vec![BundledImage {
            repository: "app".parse().unwrap(),
            tag: Some("v1".parse().unwrap()),
            digest: manifest.digest,
            replaces: Vec::new(),
        }],
        contents: vec![
            BundledContent { blob_of: app.clone(), ..content(blob) },
            BundledContent { manifest_of: app, media_type, ..content(manifest) },
        ],
        earlier: Vec::new(),
    }
}

fn bundle(key: Option<&SigningKey>) -> Vec<u8> {
    let index = b"{\"manifests\":[]}";
    let statement = statement(index).write().unwrap();
    let signature = key.map(|key| key.sign(&statement).unwrap()).unwrap_or_default();
    let mut out = Vec::new();
    let mut writer = BundleWriter::start(&mut out, &statement, signature.as_bytes(), index).unwrap();
    for (part, bytes) in contents() {
        writer.write_content(part, bytes.as_slice()).unwrap();
    }
    writer.finish().unwrap();
    out
}

/// Checks contents and signature. The signature comes last because it takes longest, and the contents reveal most
/// altered bytes.
fn check(path: &Path, keys: &[TrustedKey]) -> Result<(), Option<BundleFileError>> {
    UnverifiedBundle::open(path)?.into_bundle()?.verify()?;
    UnverifiedBundle::open(path)?.signer(keys).map(drop).ok_or(None)
}

#[test]
fn a_bundle_is_read_as_it_was_written() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("bundle");
    fs::write(&path, bundle(None)).unwrap();
    let bundle = UnverifiedBundle::open(&path).unwrap();
    assert!(!bundle.is_signed());
    let bundle = bundle.into_bundle().unwrap();
    bundle.verify().unwrap();
    for (place, (part, bytes)) in bundle.contents().unwrap().into_iter().zip(contents()) {
        let (mut from, mut found) = (bundle.read(place).unwrap(), Vec::new());
        from.read_to_end(&mut found).unwrap();
        assert_eq!((place.part, found), (part, bytes));
        assert_eq!(from.check().unwrap(), ContentCheck::Valid);
        assert_eq!(bundle.read(place).unwrap().check().unwrap(), ContentCheck::Incomplete);
    }
}

/// Readers compare the file with the headers that they would write, so the `tar` library must keep writing the same
/// bytes.
#[test]
fn archives_stay_as_they_are() {
    let digest = Digest::of(Algorithm::Sha256, &bundle(None));
    assert_eq!(digest.to_string(), "sha256:235ac244dbc9736dc0c3817ef1e9f342fb0ce59050e87ce9b95641da4c7613ef");
    let large = entry_header("blobs/sha256/a", 20 << 30).unwrap();
    assert_eq!(
        Digest::of(Algorithm::Sha256, &large).to_string(),
        "sha256:2180cc411fa45cf5527d5caeeded067a928c528f3210cd8084f1ad2589afc7a7"
    );
}

#[test]
fn tar_finds_the_same_in_it() {
    let bytes = bundle(None);
    let mut archive = tar::Archive::new(bytes.as_slice());
    let entries = archive.entries().unwrap().map(|entry| {
        let entry = entry.unwrap();
        (entry.path().unwrap().to_string_lossy().into_owned(), entry.size())
    });
    let found: Vec<_> = entries.collect();
    let [blob, manifest] = contents().map(|(part, _)| (entry_name(&part.digest), part.size));
    assert_eq!(
        found.iter().map(|(name, _)| name.as_str()).take(4).collect::<Vec<_>>(),
        ["oci-layout", "shoal-bundle.json", "shoal-bundle.sig", "index.json"]
    );
    assert_eq!(found[4..], [blob, manifest]);
}

#[test]
fn any_altered_byte_is_found() {
    let dir = tempfile::tempdir().unwrap();
    let (path, key) = (dir.path().join("bundle"), dir.path().join("key"));
    let public = crate::signing::create_key_pair(&key).unwrap();
    let keys = [TrustedKey::read(&public).unwrap()];
    let mut bytes = bundle(Some(&SigningKey::read(&key).unwrap()));
    fs::write(&path, &bytes).unwrap();
    assert!(check(&path, &keys).is_ok());
    for at in 0..bytes.len() {
        bytes[at] ^= 1 << (at % 8);
        fs::write(&path, &bytes).unwrap();
        assert!(check(&path, &keys).is_err(), "byte {at}");
        bytes[at] ^= 1 << (at % 8);
    }
}

#[test]
fn a_bundle_that_is_cut_or_goes_on_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("bundle");
    let whole = bundle(None);
    let opened = |bytes: &[u8]| {
        fs::write(&path, bytes).unwrap();
        UnverifiedBundle::open(&path)?.into_bundle()?.contents()
    };
    assert!(opened(&whole).is_ok());
    for end in 0..whole.len() {
        assert!(opened(&whole[..end]).is_err(), "cut at {end}");
    }
    assert!(matches!(opened(&whole[..whole.len() - 1]), Err(BundleFileError::Cut { .. })));
    assert!(opened(&[&whole[..], &[0]].concat()).is_err());
    assert!(UnverifiedBundle::open(dir.path()).is_err(), "a directory");
}

#[test]
fn only_the_bytes_of_a_digest_become_a_part_of_it() {
    let [(part, bytes), (other, _)] = contents();
    for (part, bytes) in [(part, &bytes[1..]), (part, &[8; 1024][..]), (other, &bytes[..])] {
        let mut writer = BundleWriter::start(Vec::new(), b"", b"", b"").unwrap();
        assert!(writer.write_content(part, bytes).is_err());
    }
}
