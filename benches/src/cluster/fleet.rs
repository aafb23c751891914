//! Measures a node that has the reports of thousands of edges, and a long audit trail. The edges are generated: each
//! joins and reports once, with a key of its own.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use flate2::Compression;
use flate2::write::DeflateEncoder;
use peer::Protocol;
use proto::admin::edge_report::MAX_ROLLOUTS;
use proto::join::JoinToken;
use serde_json::{Value, json};
use tests::cluster::CLUSTER_TIMEOUT;
use tests::console::sign_in_at;
use tests::content::sha256;
use tests::journal::random;
use tests::malicious_peer::MaliciousPeer;
use tests::{Server, ServerOptions, wait_until};

use super::Bench;
use super::table::{Row, Target};

const REGIONS: u64 = 70;
const PULLS_PER_EDGE: u64 = 500;

/// Measures the section `fleet`.
///
/// # Errors
/// The node refuses a report, or gives a wrong answer.
pub fn measure(bench: &Bench) -> anyhow::Result<(Vec<Row>, Vec<String>)> {
    let (binary, edges) = (Some(bench.shoal.clone()), 10 * bench.scale.edges as u64);
    let work = move || {
        let node = Server::try_start(ServerOptions { binary, ..ServerOptions::default() })?;
        Ok(([reports(&node, edges)?, vec![search(&node, edges)?]].concat(), Vec::new()))
    };
    // Each generated edge has a runtime of its own.
    std::thread::spawn(work).join().ok().context("a check failed")?
}

fn edge(number: u64) -> MaliciousPeer {
    let mut seed = [1; 32];
    seed[..8].copy_from_slice(&number.to_be_bytes());
    MaliciousPeer::with_key(seed)
}

fn join(node: &Server, number: u64) -> anyhow::Result<JoinToken> {
    let (root, body) = (node.root(), json!({"kind": "edge", "ttl_seconds": 600}).to_string());
    let issued =
        root.post("/api/v1/tokens").header("content-type", "application/json").body(body).send().json();
    let (token, edge): (JoinToken, _) =
        (issued["token"].as_str().with_context(|| issued.to_string())?.parse()?, edge(number));
    let mut request = edge.join_request(&token, &format!("store-{number}"));
    request.region = format!("region-{}", number / 3 % REGIONS);
    edge.send_join_request(&token, &request);
    edge.run(edge.peers().shutdown(Duration::from_secs(1)));
    root.delete(format!("/api/v1/tokens/{}", issued["id"].as_str().context("no id")?)).send();
    Ok(token)
}

/// Every fourth edge is soon away, and the others are off as expected.
fn report(number: u64) -> anyhow::Result<Vec<u8>> {
    let bytes = || random() % (100 << 20);
    let rollouts: Vec<Value> = (0..MAX_ROLLOUTS)
        .map(|_| json!({"fingerprint": random(), "cost": {"peer_bytes": bytes()}}))
        .collect();
    let traffic = json!({"disk": 9 * bytes(), "region": bytes(), "other_regions": bytes() / 9});
    let report = json!({"may_be_away": if number.is_multiple_of(4) { "1s" } else { "30d" }, "rollouts": rollouts, "traffic": traffic});
    let mut message = DeflateEncoder::new(vec![1], Compression::default());
    message
        .write_all(json!({"sequence": [1, 1], "received_ms": 0, "report": report}).to_string().as_bytes())?;
    Ok(message.finish()?)
}

/// Returns the least of several samples, because each round of the node's tasks has a peak.
fn heap_mib(node: &Server) -> f64 {
    let sample = |_| {
        std::thread::sleep(Duration::from_secs(1));
        node.metric("shoal_heap_allocated_bytes")
    };
    (0..10).map(sample).min().unwrap_or(0) as f64 / f64::from(1 << 20)
}

fn reports(node: &Server, edges: u64) -> anyhow::Result<Vec<Row>> {
    let address = join(node, 0)?.members.remove(0);
    (1..edges).try_for_each(|number| join(node, number).map(drop))?;
    let before = heap_mib(node);
    for number in 0..edges {
        let edge = edge(number);
        edge.set_members([address.key()]);
        edge.call(&address, Protocol::Report, report(number)?)?;
        edge.run(edge.peers().shutdown(Duration::from_secs(1)));
    }
    let (memory, away) = (heap_mib(node) - before, format!("{} edges are away", edges.div_ceil(4)));
    wait_until(&away, CLUSTER_TIMEOUT, || node.status()["problems"].to_string().contains(&away));
    let series = node
        .root()
        .get("/metrics")
        .send()
        .text()
        .lines()
        .filter(|line| line.starts_with("shoal_edge"))
        .count();
    let cookie = sign_in_at(&node.anonymous(), node.user(), node.password());
    let mut pages = [0; 9].map(|_| {
        let (begin, page) =
            (Instant::now(), node.anonymous().get("/cluster").header("cookie", &cookie).send());
        (begin.elapsed(), page.assert_status(200).body.len())
    });
    pages.sort();
    let (what, (time, size)) = (format!("{edges} reports from {REGIONS} regions"), pages[4]);
    Ok(vec![
        Row::new(&what, "MiB more heap", memory).target(Target::Max(20.0)),
        Row::new(&what, "series", series as f64).target(Target::Max(1000.0)),
        Row::new(&what, "ms for /cluster", time.as_secs_f64() * 1e3).target(Target::Max(200.0)),
        Row::new(&what, "KiB of /cluster", size as f64 / 1024.0).target(Target::Max(150.0)),
    ])
}

/// Writes an old file of the log from a real entry. A tenth of its entries are about the image that is searched.
fn search(node: &Server, edges: u64) -> anyhow::Result<Row> {
    let (root, count) = (node.root(), edges * PULLS_PER_EDGE);
    let image = root.push_image("shop/till", "v1");
    root.get("/v2/shop/till/manifests/v1").send().assert_status(200);
    let newest =
        || root.get("/api/v1/audit/all?last=1&pulls=true&text=pulled").send().json()["entries"][0].clone();
    wait_until("the entry of the pull", CLUSTER_TIMEOUT, || newest().is_object());
    let (mut entry, mut file) =
        (newest(), BufWriter::new(File::create(node.data_dir().join("audit-pulls/1.jsonl"))?));
    for round in 0..PULLS_PER_EDGE {
        entry["digest"] =
            json!(if round % 10 == 0 { image.digest.clone() } else { sha256(&round.to_be_bytes()) });
        let line = entry.to_string();
        (0..edges)
            .try_for_each(|site| writeln!(file, "{}", line.replace("local/", &format!("region-{site}/"))))?;
    }
    file.flush()?;
    let (begin, found) = (Instant::now(), root.get("/api/v1/audit/pulls?image=shop/till:v1").send());
    let seconds = begin.elapsed().as_secs_f64();
    ensure!(
        found.json()["pullers"].as_array().map(|all| all.len() as u64) == Some(edges + 1),
        "not all sites were found"
    );
    Ok(Row::new(format!("image pulls in {count} entries"), "s", seconds).target(Target::Max(5.0)))
}
