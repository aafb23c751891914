//! Tests `shoal scan enable` and the updates of advisories, against a server with the published formats only.

mod advice;
mod failures;
mod offline;
mod reports;
mod updates;

use std::io::{Cursor, Read as _, Write as _};

use serde_json::{Value, json};
use tests::cluster::CLUSTER_TIMEOUT;
use tests::content::json_bytes;
use tests::feeds::{FeedServer, advisory};
use tests::http::Client;
use tests::layout::tar;
use tests::principal::{DEFAULT_ACCOUNT, allow, command_error, command_output, create_user, put_policy};
use tests::server::workspace;
use tests::wait::wait_for;
use tests::{Server, ServerOptions};

const LOG4SHELL: &str = "CVE-2021-44228";
/// A vulnerability of Go 1.17. Its record has no severity, as all of Go's.
const OF_GO: &str = "CVE-2022-23806";

fn allow_loopback(options: &mut ServerOptions) {
    options.arguments.extend(["--outgoing-networks", "127.0.0.0/8"].map(str::to_owned));
}

fn start_node() -> Server {
    let mut options = ServerOptions::default();
    allow_loopback(&mut options);
    Server::start(options)
}

/// Starts a server with Log4Shell, real advisories of Go, and `others` advisories of PyPI.
fn start_feeds(others: usize) -> FeedServer {
    let mut log4shell = advisory("GHSA-jfh8-c2jp-5v3q", "Maven", "org.apache.logging.log4j:log4j-core");
    log4shell["affected"][0]["ranges"][0]["events"] = json!([{"introduced": "2.13.0"}, {"fixed": "2.15.0"}]);
    (log4shell["aliases"], log4shell["database_specific"]) =
        (json!([LOG4SHELL]), json!({"severity": "CRITICAL"}));
    let mut records = vec![log4shell];
    let real =
        std::fs::read(workspace().join("tests/tests/scanning/known/advisories.zip")).expect("advisories");
    let mut real = zip::ZipArchive::new(Cursor::new(real)).expect("an archive");
    for index in 0..real.len() {
        let record: Value =
            serde_json::from_reader(std::io::BufReader::new(real.by_index(index).expect("a record")))
                .expect("JSON");
        records.extend(record["id"].as_str().is_some_and(|id| id.starts_with("GO-")).then_some(record));
    }
    records.extend(
        (0..others).map(|number| advisory(&format!("PYSEC-{number}"), "PyPI", &format!("other{number}"))),
    );
    let feeds = FeedServer::start();
    feeds.publish(&records);
    feeds.publish_feeds(&[LOG4SHELL], &[OF_GO]);
    feeds
}

fn shoal(node: &Server, arguments: &[&str]) -> String {
    command_output(node, DEFAULT_ACCOUNT, arguments)
}

fn shoal_error(node: &Server, arguments: &[&str]) -> String {
    command_error(node, DEFAULT_ACCOUNT, arguments)
}

fn shoal_json(node: &Server, arguments: &[&str]) -> Value {
    serde_json::from_str(&shoal(node, &[arguments, &["-o", "json"]].concat())).expect("JSON")
}

/// Returns the kinds and summaries of the cluster's problems, one in each line.
fn problems(node: &Server) -> String {
    let status = node.root().get("/api/v1/status").send_until_available().json();
    let problems = status["problems"].as_array().into_iter().flatten();
    problems.map(|problem| format!("{} {}\n", problem["kind"], problem["summary"])).collect()
}

fn push(node: &Server, repository: &str, (path, file): (&str, Vec<u8>)) {
    let (root, layer) = (node.root(), tar(&[(path, 0o755, &file)]));
    let config = json_bytes(&json!({"architecture": "amd64", "os": "linux"}));
    root.push_layers(repository, Some("v1"), &config, &[&layer]);
}

fn log4j() -> (&'static str, Vec<u8>) {
    let mut jar = zip::ZipWriter::new(Cursor::new(Vec::new()));
    let name = "META-INF/maven/org.apache.logging.log4j/log4j-core/pom.properties";
    jar.start_file(name, zip::write::SimpleFileOptions::default()).expect("an entry");
    jar.write_all(b"groupId=org.apache.logging.log4j\nartifactId=log4j-core\nversion=2.14.1\n")
        .expect("written");
    ("app/log4j-core-2.14.1.jar", jar.finish().expect("a jar").into_inner())
}

fn old_go_program() -> (&'static str, Vec<u8>) {
    let packed = std::fs::read(workspace().join("node/scanner/src/language/testdata/go1.17-linux.gz"));
    let mut program = Vec::new();
    flate2::read::GzDecoder::new(&packed.expect("a file")[..]).read_to_end(&mut program).expect("a program");
    ("app/esbuild", program)
}

fn python_package() -> (&'static str, Vec<u8>) {
    ("lib/cart-1.0.dist-info/METADATA", b"Name: cart\nVersion: 1.0\n".to_vec())
}

/// Creates a user who may only pull.
fn puller(node: &Server) -> Client {
    let client = create_user(node, DEFAULT_ACCOUNT, "puller");
    put_policy(node, DEFAULT_ACCOUNT, "user/puller", "pull", &allow("ecr:BatchGetImage", "*"));
    client
}

/// Waits until `v1` is refused with a message that contains `words`, or is served if `words` is `None`.
fn wait_for_pull(client: &Client, repository: &str, words: Option<&str>) {
    wait_for(&format!("the gate of {repository} to say {words:?}"), CLUSTER_TIMEOUT, || {
        let answer = client.get(format!("/v2/{repository}/manifests/v1")).send();
        let is_expected = words.map_or(answer.status == 200, |words| answer.text().contains(words));
        if is_expected { Ok(()) } else { Err(answer.text()) }
    });
}

/// Waits for the end of the scan of `v1`, and returns its result.
fn scan_of(node: &Server, repository: &str) -> Value {
    wait_for("the scan", CLUSTER_TIMEOUT, || {
        let result = shoal_json(node, &["scan", "show", &format!("{repository}:v1")]);
        if result["scan"]["status"] == "IN_PROGRESS" { Err(result) } else { Ok(result) }
    })
}
