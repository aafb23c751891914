//! Jobs go to nodes that can run them.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;

use tests::cluster::{CLUSTER_TIMEOUT, Cluster};
use tests::issuer::allow_loopback;
use tests::mock_server::{MockServer, respond};
use tests::principal::{DEFAULT_ACCOUNT, command_output};
use tests::wait_until;

const WEBHOOKS: usize = 6;

#[test]
fn a_node_that_is_away_gets_no_job() {
    let mut cluster = Cluster::start_with(3, |_, options| allow_loopback(options));
    let leader = cluster.leader();
    let away = cluster.nodes[(leader + 1) % 3].id();
    cluster.nodes[(leader + 1) % 3].kill();
    let (node, received) = (&cluster.nodes[leader], Arc::new(AtomicUsize::new(0)));
    wait_until("the problem", CLUSTER_TIMEOUT, || {
        node.status()["problems"].to_string().contains("node-away")
    });
    let count = received.clone();
    let receiver = MockServer::start(move |_, stream| {
        count.fetch_add(1, SeqCst);
        respond(stream, "200 OK", &[], b"")
    });
    let url = format!("http://{}", receiver.host());
    for number in 0..WEBHOOKS {
        command_output(
            node,
            DEFAULT_ACCOUNT,
            &["webhook", "set", &number.to_string(), &url, "--kind", "tag.moved"],
        );
    }
    node.root().push_image("team/app", "v1");
    wait_until("all events", CLUSTER_TIMEOUT, || received.load(SeqCst) >= WEBHOOKS);
    let jobs = node.root().get("/api/v1/jobs?prefix=webhook/").send_until_available().text();
    assert!(!jobs.contains(&away), "{jobs}");
}
