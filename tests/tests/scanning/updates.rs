//! Tests an import that changes a few advisories of many images. All results must be updated without reading a layer
//! again. `SHOAL_TEST_FULL=1` uses as many images as the specification.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write as _;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tempfile::TempDir;
use tests::content::{image, json_bytes, media_type, sha256};
use tests::registry::is_full_run;
use tests::wait::try_wait_for;

use crate::scanning::image::Layer;
use crate::scanning::registry::Scanning;

const CONFIG: &[u8] = b"{\"architecture\":\"amd64\",\"os\":\"linux\"}";
const REPOSITORY: &str = "many/images";
/// Number of different packages. Each image has some of them.
const PACKAGES: usize = 2000;
const OF_IMAGE: usize = 20;
/// Number of advisories that the import changes.
const CHANGED: usize = 100;
const PUSHERS: usize = 4;

/// Returns the packages of an image with their minor versions.
fn packages(image: usize) -> BTreeMap<usize, usize> {
    (0..OF_IMAGE).map(|place| ((image * 37 + place * 101) % PACKAGES, (image + place) % 10)).collect()
}

fn layer(image: usize) -> Vec<u8> {
    let mut locked = json!({ "": { "name": "app", "version": "1.0.0" } });
    for (package, minor) in packages(image) {
        locked[format!("node_modules/package-{package}")] = json!({ "version": format!("1.{minor}.0") });
    }
    let lock = json!({ "lockfileVersion": 3, "packages": locked });
    // The second file makes all layers different.
    Layer::new().file("app/package-lock.json", lock.to_string()).file("number", image.to_string()).gzip()
}

/// Returns the first minor version without the vulnerability.
fn fixed_version(package: usize, is_later: bool) -> usize {
    if is_later && package.is_multiple_of(PACKAGES / CHANGED) { 9 } else { 3 }
}

fn advisories(is_later: bool) -> TempDir {
    let folder = tempfile::tempdir().expect("a folder");
    for package in 0..PACKAGES {
        let fixed = format!("1.{}.0", fixed_version(package, is_later));
        let modified = if is_later { "2026-02-01T00:00:00Z" } else { "2026-01-01T00:00:00Z" };
        let record = json!({ "id": format!("X-{package}"), "modified": modified, "affected": [{
            "package": { "ecosystem": "npm", "name": format!("package-{package}") },
            "ranges": [{ "type": "SEMVER", "events": [{ "introduced": "0" }, { "fixed": fixed }] }] }] });
        fs::write(folder.path().join(format!("{package}.json")), record.to_string()).expect("a file");
    }
    folder
}

/// Waits until the number of findings of each image matches the advisories.
fn wait_for_numbers(node: &Scanning, digests: &[String], is_later: bool) {
    let expected: BTreeMap<&str, u64> = digests
        .iter()
        .enumerate()
        .map(|(image, digest)| {
            let affected = |(package, minor): &(usize, usize)| *minor < fixed_version(*package, is_later);
            (digest.as_str(), packages(image).into_iter().filter(affected).count() as u64)
        })
        .collect();
    let timeout = Duration::from_secs(60 + digests.len() as u64 / 10);
    let right = try_wait_for("the number of findings of all images", timeout, || {
        let scans = node.shoal(&["scan", "list"]);
        let is_right = |scan: &&Value| {
            let counts = scan["counts"].as_object().into_iter().flat_map(|counts| counts.values());
            let sum: u64 = counts.filter_map(Value::as_u64).sum();
            let digest = scan["digest"].as_str().unwrap_or_default();
            scan["status"] == "COMPLETE" && expected.get(digest) == Some(&sum)
        };
        let right = scans.as_array().into_iter().flatten().filter(is_right).count();
        if right == digests.len() { Ok(()) } else { Err(format!("{right} are right")) }
    });
    right.unwrap_or_else(|error| panic!("{error}"));
}

#[test]
fn an_import_reaches_all_images_and_reads_no_layer() {
    let images = if is_full_run() { 10_000 } else { 300 };
    let node = Scanning::start();
    node.shoal(&["vulndb", "import", &advisories(false).path().to_string_lossy()]);
    let (root, next, began) = (node.server.root(), AtomicUsize::new(0), Instant::now());
    root.push_blob(REPOSITORY, CONFIG);
    let push = || {
        loop {
            let number = next.fetch_add(1, Relaxed);
            if number >= images {
                break;
            }
            let layer = layer(number);
            root.push_blob(REPOSITORY, &layer);
            let manifest = json_bytes(&image(CONFIG, &[&layer]));
            let tag = format!("v{number}");
            root.put_manifest(REPOSITORY, &tag, media_type::IMAGE, &manifest).assert_status(201);
        }
    };
    thread::scope(|scope| (0..PUSHERS).for_each(|_| drop(scope.spawn(push))));
    let digests: Vec<String> =
        (0..images).map(|number| sha256(&json_bytes(&image(CONFIG, &[&layer(number)])))).collect();
    wait_for_numbers(&node, &digests, false);
    let (scanned, read) = (began.elapsed(), node.layers_read());
    assert_eq!(read, images);

    let began = Instant::now();
    node.shoal(&["vulndb", "import", &advisories(true).path().to_string_lossy()]);
    wait_for_numbers(&node, &digests, true);
    let followed = began.elapsed();
    assert_eq!(node.layers_read(), read);
    let job = node.shoal(&["job", "show", "matching"]);
    // `eprintln!` would not do, because the test runner captures it.
    let _ = writeln!(
        std::io::stderr(),
        "    {images} images pushed and scanned in {scanned:.1?}; right {followed:.1?} after an import that changed {CHANGED} of \
         {PACKAGES} advisories: {}",
        job["ended"]
    );
}
