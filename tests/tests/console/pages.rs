//! Runs the scripts below this folder in Chromium. One browser serves all of them.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};
use tests::cluster::run_shoal;
use tests::console::{plain_text, sign_in_at};
use tests::content;
use tests::layout::tar;
use tests::process::run_command;
use tests::registry::unique_repository;
use tests::sandbox::{built_clients, program_path};
use tests::server::workspace;
use tests::{Server, ServerOptions};

use crate::console::node;

/// Time after which the browser counts as hung. Four browsers on two slow cores need five minutes.
const TIMEOUT: Duration = Duration::from_secs(900);

fn folder() -> PathBuf {
    workspace().join("tests/tests/console")
}

/// Runs all scripts of a folder at each of the nodes, which are of one cluster.
pub(crate) fn run_scripts(scripts: &str, nodes: &[&Server], repository: &str) {
    run_in_browser(json!({
        "urls": nodes.iter().map(|node| node.url()).collect::<Vec<_>>(), "scripts": scripts,
        "user": nodes[0].user(), "password": nodes[0].password(), "repository": repository,
    }));
}

/// `facts` has the folder of the `scripts`, the `urls` at which each runs, and all else that they need to know.
pub(crate) fn run_in_browser(mut facts: Value) {
    facts["chromium"] = json!(program_path("chromium"));
    let mut node_js = Command::new("node");
    node_js.arg(folder().join("run.js")).env("NODE_PATH", built_clients().with_file_name("node_modules"));
    let result = run_command(&mut node_js, facts.to_string().as_bytes(), TIMEOUT);
    let result = result.expect("Node.js runs").assert_success();
    assert!(result.text().contains("scripts passed"), "{}", result.all_output());
}

/// Pushes an image with all that its page can show, and with texts that try to be markup.
fn push_described_image(repository: &str, tag: &str) {
    let root = node().root();
    let config = content::json_bytes(&json!({
        "architecture": "amd64", "os": "linux", "created": "2026-01-02T03:04:05Z",
        "config": {
            "Entrypoint": ["/app/server"], "Cmd": ["--port", "8080"], "User": "1000", "WorkingDir": "/app",
            "ExposedPorts": {"8080/tcp": {}}, "Env": ["PATH=/usr/bin", "<b>=</td>\u{202e}"],
            "Labels": {"org.opencontainers.image.source": "javascript:alert(1)", "long": "x".repeat(900 << 10)},
        },
        "history": [
            {"created_by": "/bin/sh -c #(nop) ADD file:1 in / "},
            {"created_by": "CMD [\"sh\"]", "empty_layer": true},
            {"created_by": "RUN /bin/sh -c make <script>alert(1)</script> # buildkit"},
            {"created_by": "COPY . /app # buildkit"},
        ],
    }));
    let layers = [3 << 20, 2 << 20, 1 << 20].map(content::unique_bytes);
    root.push_layers(repository, Some(tag), &config, &layers.each_ref().map(Vec::as_slice));
}

#[test]
#[ignore = "needs Chromium: tests/run"]
fn a_node_serves_the_whole_console_without_another_process() {
    let repository = unique_repository("browser");
    for tag in ["v1", "latest", "latest", "v2"] {
        node().root().push_image(&repository, tag);
    }
    run_shoal(node(), &["job", "run", "--wait", "collection"]);
    push_described_image(&repository, "described");
    run_scripts("scripts", &[node()], &repository);
}

#[test]
#[ignore = "needs Chromium: tests/run"]
fn the_packages_of_a_scanned_image_are_listed() {
    let server = Server::start(ServerOptions::default());
    let advisories = workspace().join("node/advisories/tests/real/all.zip");
    assert!(run_shoal(&server, &["vulndb", "import", &advisories.to_string_lossy()]).status.success());
    let status =
        b"Package: <b>shoaltest\nStatus: install ok installed\nArchitecture: amd64\nVersion: 1.0-1\n\n";
    let release = b"ID=debian\nVERSION_ID=\"12\"\n";
    let layer = tar(&[
        ("etc/os-release", 0o644, release),
        ("var/lib/dpkg/status", 0o644, status),
        ("opt/urllib3-1.24.1.dist-info/METADATA", 0o644, b"Name: urllib3\nVersion: 1.24.1\n"),
        ("opt/damaged.jar", 0o644, b"PK\x03\x04 and nothing else"),
    ]);
    for blob in [&layer[..], b"{}"] {
        server.root().push_blob("team/app", blob);
    }
    server.root().put_image("team/app", "v1", &content::json_bytes(&content::image(b"{}", &[&layer])));
    let cookie = sign_in_at(&server.anonymous(), server.user(), server.password());
    let page = |view: &str| {
        server
            .anonymous()
            .get(format!("/repositories/team/app:v1?view={view}"))
            .header("cookie", &cookie)
            .send()
    };
    assert!(page("packages").assert_status(200).text().contains("not scanned yet"));
    assert!(run_shoal(&server, &["scan", "run", "team/app:v1"]).status.success());
    let listed = page("packages").assert_status(200).text();
    for text in ["2 packages<", "shoaltest", "1.0-1", "var/lib/dpkg/status"] {
        assert!(listed.contains(text), "{text}: {listed}");
    }
    assert!(!listed.contains("<b>"), "{listed}");
    let image = page("").assert_status(200).text();
    assert!(image.contains("partly scanned"), "{image}");
    let all = page("findings&format=csv").assert_status(200).text();
    assert!(all.contains(r#""urllib3","'1.24.1""#), "{all}");
    assert_eq!(page("findings&format=csv&q=no-such-package").text().lines().count(), 1);
    assert!(page("findings&q=no-such-package").text().contains("0 of "));
    let overview = server.anonymous().get("/").header("cookie", &cookie).send().text();
    assert!(overview.contains("of 1 scanned image") && !overview.contains("unknown"), "{overview}");
    let newer = tar(&[("opt/urllib3-2.0.7.dist-info/METADATA", 0o644, b"Name: urllib3\nVersion: 2.0.7\n")]);
    server.root().push_layers("team/app", Some("v2"), b"{}", &[&newer]);
    assert!(run_shoal(&server, &["scan", "run", "team/app:v2"]).status.success());
    let compared = plain_text(&page("compare&with=v2").assert_status(200).text());
    for text in
        ["new CVE-2023-43804 high urllib3 1.24.1", "changed urllib3 2.0.7 1.24.1", "v1 is partly scanned"]
    {
        assert!(compared.contains(text), "{text}: {compared}");
    }
    run_scripts("scan_scripts", &[&server], "team/app");
}
