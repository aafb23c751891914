//! Tests gates: an image can be pulled only if it was scanned, has no severe findings and is signed. Scans, commands
//! and signatures are real.
//!
//! The tests use a package that exists in no distribution, and an advisory about it.

mod artifacts;
mod findings;
mod keyless;
mod managed;
mod protections;
mod search;
mod signatures;

use serde_json::{Value, json};
use tests::Server;
use tests::cluster::{CLUSTER_TIMEOUT, run_shoal};
use tests::content::{self, json_bytes, sha256};
use tests::http::Client;
use tests::layout::tar;
use tests::principal::{DEFAULT_ACCOUNT, allow, command_output, create_user, put_policy};
use tests::registry::Image;
use tests::wait::wait_for;

/// Vulnerability in the advisory.
const VULNERABILITY: &str = "CVE-2026-0001";
const RELEASE: &[u8] = b"ID=debian\nVERSION_ID=\"12\"\n";

/// Imports an advisory: all versions of `shoaltest` before 2.0-1 have a critical vulnerability.
fn import(node: &Server) {
    let advisory = json!({
        "schema_version": "1.7.0", "id": format!("DEBIAN-{VULNERABILITY}"), "modified": "2026-12-10T00:00:00Z",
        "upstream": [VULNERABILITY],
        "severity": [{"type": "CVSS_V3", "score": "CVSS:3.1/AV:N/AC:L/PR:N/UI:N/S:U/C:H/I:H/A:H"}],
        "affected": [{"package": {"ecosystem": "Debian:12", "name": "shoaltest"},
            "ranges": [{"type": "ECOSYSTEM", "events": [{"introduced": "0"}, {"fixed": "2.0-1"}]}]}],
    });
    let zip = node.file("all.zip");
    std::fs::write(&zip, content::advisory_archive(&advisory)).expect("a file");
    command_output(node, DEFAULT_ACCOUNT, &["vulndb", "import", &zip.display().to_string()]);
}

/// Pushes an image of Debian 12 with this version of the package. Returns its digest.
fn push(client: &Client, repository: &str, tag: &str, version: &str) -> String {
    client.push(&Image::with_layer(repository, layer(version)), tag)
}

/// Creates a layer with Debian 12 and this version of the package.
fn layer(version: &str) -> Vec<u8> {
    let status = format!(
        "Package: shoaltest\nStatus: install ok installed\nMaintainer: A <a@debian.org>\nArchitecture: amd64\nVersion: {version}\n\n"
    );
    tar(&[("etc/os-release", 0o644, RELEASE), ("var/lib/dpkg/status", 0o644, status.as_bytes())])
}

/// Creates a user who may pull from all repositories, but do nothing else.
fn puller(node: &Server) -> Client {
    let client = create_user(node, DEFAULT_ACCOUNT, "puller");
    for action in ["BatchGetImage", "GetDownloadUrlForLayer"] {
        put_policy(node, DEFAULT_ACCOUNT, "user/puller", action, &allow(&format!("ecr:{action}"), "*"));
    }
    client
}

/// Pulls a manifest. Returns the error message if it is refused, or `None` if it is not.
fn refusal(client: &Client, repository: &str, reference: &str) -> Option<String> {
    let answer = client.get(format!("/v2/{repository}/manifests/{reference}")).send_until_available();
    if answer.status == 200 {
        return None;
    }
    answer.assert_error(403, "DENIED");
    answer.json()["errors"][0]["message"].as_str().map(str::to_owned)
}

/// Waits until the manifest is refused with a message that contains `words`, or allowed if `words` is `None`.
fn wait_for_refusal(client: &Client, repository: &str, reference: &str, words: Option<&str>) {
    wait_for("the gate to decide", CLUSTER_TIMEOUT, || {
        match (refusal(client, repository, reference), words) {
            (None, None) => Ok(()),
            (Some(said), Some(words)) if said.contains(words) => Ok(()),
            (said, _) => Err(format!("{said:?}")),
        }
    });
}

/// Runs `shoal gate`. Returns its output, or its error message.
fn gate(node: &Server, arguments: &[&str]) -> Result<String, String> {
    let output = run_shoal(node, &[&["gate"], arguments].concat());
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

/// Pushes a document that refers to an image. Returns the digest of its manifest.
fn attach(client: &Client, repository: &str, subject: &str, kind: &str, document: &Value) -> String {
    let (config, document) = (b"{}", document.to_string());
    client.push_blob(repository, config);
    client.push_blob(repository, document.as_bytes());
    let image = client.get(format!("/v2/{repository}/manifests/{subject}")).send();
    let manifest = json!({
        "schemaVersion": 2, "mediaType": content::media_type::IMAGE, "artifactType": kind,
        "config": content::descriptor(content::media_type::EMPTY, config),
        "layers": [content::descriptor(kind, document.as_bytes())],
        "subject": {"mediaType": content::media_type::IMAGE, "digest": subject, "size": image.body.len()},
    });
    let manifest = json_bytes(&manifest);
    client.put_image(repository, &sha256(&manifest), &manifest)
}
