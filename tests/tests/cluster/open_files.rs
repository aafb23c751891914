//! Tests what a node reports about its file descriptors.

use std::net::TcpStream;

use rustix::process::{Pid, Resource, Rlimit, prlimit};
use tests::cluster::{CLUSTER_TIMEOUT, run_shoal};
use tests::{Server, ServerOptions, wait_until};

const LIMIT: u64 = 100;

#[test]
fn a_lack_of_file_descriptors_is_a_problem_with_few_log_lines() {
    let node = Server::start(ServerOptions::default());
    let pid = Pid::from_raw(node.pid().try_into().expect("a pid")).expect("not 0");
    prlimit(Some(pid), Resource::Nofile, Rlimit { current: Some(LIMIT), maximum: Some(LIMIT) })
        .expect("a limit");
    let clients: Vec<_> = (0..4 * LIMIT).map(|_| TcpStream::connect(node.host()).expect("queued")).collect();
    // The second line stands for all failures since the first one.
    let is_summary =
        |line: &str| line.contains("raise its limit of open files") && !line.contains("times=1 ");
    wait_until("one line for many failures", CLUSTER_TIMEOUT, || node.log().lines().any(is_summary));
    drop(clients);
    let log = node.log();
    assert!(log.matches("open files").count() < 10, "{log}");
    wait_until("the problem to be shown", CLUSTER_TIMEOUT, || {
        let shown = run_shoal(&node, &["status"]).stdout;
        String::from_utf8_lossy(&shown).contains("runs out of file descriptors: its limit is 100 open files")
    });
    assert!(node.root().get("/metrics").send().text().contains("shoal_open_files_limit 100\n"));
    node.root().assert_serves();
}
