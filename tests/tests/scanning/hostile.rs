//! Tests layers that attack the scanner. Each scan must end with a defined status and keep the packages found before,
//! while the node still serves other clients.

use std::fs;
use std::io::{self, Read, Write};

use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::Value;
use tests::cluster::CLUSTER_TIMEOUT;
use tests::content::{image, json_bytes};
use tests::wait::wait_for;

use crate::scanning::image::{Layer, SITE, checked_in, unzipped};
use crate::scanning::registry::{Scanning, zips};

/// Number of entries in the layer with too many entries.
const ENTRIES: u32 = 1_000_000;

/// Maximum resident memory of the node during the whole test, in KiB.
const MAX_MEMORY_KIB: u64 = 700 << 10;

fn peak_kib(pid: u32) -> u64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).expect("the node runs");
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.trim().strip_suffix(" kB"));
    peak.and_then(|peak| peak.parse().ok()).expect("a number")
}

/// A valid package with a vulnerability. All layers begin with it.
fn valid_layer() -> Layer {
    Layer::new().file(&format!("{SITE}/idna-2.7.dist-info/METADATA"), "Name: idna\nVersion: 2.7\n\n")
}

/// Returns the layer with the valid package, without the end of its archive.
fn valid_tar_start() -> Vec<u8> {
    let mut tar = valid_layer().plain();
    tar.truncate(tar.len() - 1024);
    tar
}

/// Returns the header of a file with this size.
fn header(name: &str, size: u64) -> tar::Header {
    let mut header = tar::Header::new_gnu();
    header.set_path(name).expect("a name");
    header.set_mode(0o644);
    header.set_size(size);
    header.set_cksum();
    header
}

/// Writes a layer with a file of zeros that compresses to a thousandth of its size.
fn bomb(mut to: impl Write) {
    let size = 256 << 20;
    to.write_all(&valid_tar_start()).expect("memory");
    to.write_all(header("zeros", size).as_bytes()).expect("memory");
    io::copy(&mut io::repeat(0).take(size), &mut to).expect("memory");
}

fn gzip_bomb() -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    bomb(&mut encoder);
    encoder.finish().expect("memory")
}

fn zstd_bomb() -> Vec<u8> {
    let mut encoder = zstd::Encoder::new(Vec::new(), 1).expect("zstd");
    bomb(&mut encoder);
    encoder.finish().expect("memory")
}

/// Returns a layer with too many entries. The scanner cannot skip them, because their names could belong to programs.
fn layer_with_many_entries() -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(&valid_tar_start()).expect("memory");
    // The headers differ only in seven digits of the name and in the checksum.
    let mut header = header("usr/bin/0000000", 0);
    let sum = header.cksum().expect("a number");
    for number in 0..ENTRIES {
        let digits = format!("{number:07}");
        header.as_mut_bytes()[8..15].copy_from_slice(digits.as_bytes());
        let more: u32 = digits.bytes().map(|digit| u32::from(digit - b'0')).sum();
        header.as_mut_bytes()[148..155].copy_from_slice(format!("{:07o}", sum + more).as_bytes());
        encoder.write_all(header.as_bytes()).expect("memory");
    }
    encoder.finish().expect("memory")
}

fn truncate_to_half(mut bytes: Vec<u8>) -> Vec<u8> {
    bytes.truncate(bytes.len() / 2);
    bytes
}

/// Returns the layers, each with a part of the expected reason.
fn layers() -> [(&'static str, Vec<u8>, &'static str); 9] {
    let database = unzipped(&checked_in("scanner/tests/data/rpm-bdb-libuuid.Packages.gz"));
    let endless = format!("Package: a\nStatus: {}\n", "x".repeat(1 << 20));
    let deep = checked_in("scanner/src/language/testdata/itself.jar");
    [
        ("gzip-bomb", gzip_bomb(), "it unpacks to more than 200 times its size"),
        ("zstd-bomb", zstd_bomb(), "it unpacks to more than 200 times its size"),
        ("entries", layer_with_many_entries(), "its inventory has more than"),
        ("half", truncate_to_half(Layer::new().python("idna", "2.7").gzip()), "its compression is broken"),
        ("no-tar", [valid_tar_start(), vec![b'x'; 4096]].concat(), "it is no tar archive"),
        (
            "half-database",
            valid_layer().file("var/lib/rpm/Packages", truncate_to_half(database)).gzip(),
            "it ends too early",
        ),
        ("line", valid_layer().file("var/lib/dpkg/status", endless).gzip(), "a line is longer than"),
        ("itself", valid_layer().file("a.jar", deep).gzip(), "the archives are nested too deeply"),
        (
            "deep",
            valid_layer().file(&("folder/".repeat(300) + "file"), "").gzip(),
            "its path has too many components",
        ),
    ]
}

#[test]
fn layers_that_are_made_to_harm_end_in_a_named_state_while_others_are_served() {
    let node = Scanning::start();
    node.import(&zips(), &[]);
    let root = node.server.root();
    let names = layers().map(|(name, layer, reason)| {
        let repository = format!("hostile/{name}");
        let config = b"{\"architecture\":\"amd64\",\"os\":\"linux\"}";
        root.push_blob(&repository, config);
        root.push_blob(&repository, &layer);
        root.put_image(&repository, "v1", &json_bytes(&image(config, &[&layer])));
        (repository, reason)
    });
    let waiting = || -> Vec<String> {
        let scans = node.shoal(&["scan", "list"]);
        let scans = scans.as_array().expect("a list").iter();
        let waiting = scans.filter(|scan| scan["status"] == "IN_PROGRESS");
        let names = waiting.filter_map(|scan| scan["repository"].as_str());
        // Other tests push images all the time.
        names.filter(|name| name.starts_with("hostile/")).map(str::to_owned).collect()
    };
    wait_for("all scans to end", CLUSTER_TIMEOUT * 2, || {
        root.assert_serves();
        let waiting = waiting();
        if waiting.is_empty() { Ok(()) } else { Err(waiting.join(", ")) }
    });
    for (repository, reason) in names {
        let result = node.shoal(&["scan", "show", &format!("{repository}:v1")]);
        // The scanner does not read all entries of these layers.
        let is_cut = ["gzip-bomb", "zstd-bomb", "entries", "half", "no-tar", "deep"]
            .iter()
            .any(|name| repository.ends_with(name));
        let status = if is_cut { "LIMIT_EXCEEDED" } else { "COMPLETE" };
        assert_eq!(result["scan"]["status"], status, "{repository}: {result}");
        let skipped = result["report"]["coverage"]["skipped"].as_array().expect("a list");
        let has_reason =
            |skipped: &Value| skipped["reason"].as_str().is_some_and(|text| text.contains(reason));
        assert!(skipped.iter().any(has_reason), "{repository}: {skipped:?}");
        let findings = result["report"]["findings"].as_array().expect("a list");
        assert!(repository == "hostile/half" || findings.len() == 1, "{repository}: {findings:?}");
    }
    let peak = peak_kib(node.server.pid());
    assert!(peak < MAX_MEMORY_KIB, "the node used up to {} MiB of memory", peak >> 10);
}
