//! Tests nodes that find each other with multicast DNS after their addresses have changed.

use tests::blob_files::blob_file;
use tests::cluster::{CLUSTER_TIMEOUT, Cluster};
use tests::content::{sha256, unique_bytes};
use tests::namespace::{Namespace, address};
use tests::{Server, ServerOptions, wait_until};

use crate::network::report;

const REPOSITORY: &str = "team/near";

/// Stops the node. After its next start, it listens for peers on another port.
fn move_away(node: &mut Server) {
    node.stop();
    let arguments = &mut node.options_mut().arguments;
    let listen = arguments.iter().position(|argument| argument == "--peer-listen").expect("it has one") + 1;
    arguments[listen] = arguments[listen].replace(":5001", ":6001");
}

fn has(node: &Server, bytes: &[u8]) -> bool {
    let answer = node.root().get(format!("/v2/{REPOSITORY}/blobs/{}", sha256(bytes))).send();
    answer.status == 200 && answer.body == bytes
}

#[test]
fn edges_that_moved_find_each_other_while_the_cluster_is_away_and_then_the_cluster() {
    let network = Namespace::enter();
    let segment = network.add_multicast_segment(3);
    let options = |place: usize, token: Option<&str>| {
        let mut arguments = vec!["--discover".to_owned(), "--peer-listen".to_owned()];
        arguments.push(format!("{}:5001", segment[place]));
        arguments.extend(token.iter().flat_map(|token| ["--join".to_owned(), (*token).to_owned()]));
        ServerOptions { listen: format!("{}:5000", address(place)), arguments, ..ServerOptions::default() }
    };
    let mut cluster = Cluster { nodes: vec![Server::start(options(0, None))] };
    let mut edges: Vec<Server> = (1..3)
        .map(|place| {
            let token = cluster.token(&["--edge"]);
            Server::start(options(place, Some(&token)))
        })
        .collect();
    let bytes = unique_bytes(3 << 20);
    cluster.nodes[0].root().push_blob(REPOSITORY, &bytes);
    wait_until("an edge to serve the blob", CLUSTER_TIMEOUT, || has(&edges[0], &bytes));
    // A client gets the bytes before they are on the disk.
    wait_until("the edge to store the blob", CLUSTER_TIMEOUT, || {
        blob_file(&edges[0].data_dir(), &sha256(&bytes)).is_some()
    });
    // The other edge must know that the blob exists.
    wait_until("the other edge to know the blob", CLUSTER_TIMEOUT, || {
        let path = format!("/v2/{REPOSITORY}/blobs/{}", sha256(&bytes));
        edges[1].root().head(path).send().status == 200
    });

    move_away(&mut cluster.nodes[0]);
    edges.iter_mut().for_each(move_away);
    edges.iter_mut().for_each(Server::restart);
    let began = std::time::Instant::now();
    wait_until("the other edge to get the blob from the first one", CLUSTER_TIMEOUT, || {
        has(&edges[1], &bytes)
    });
    report("nearby", &format!("two edges found each other after {:?}", began.elapsed()));

    cluster.nodes[0].restart();
    let more = unique_bytes(100_000);
    cluster.nodes[0].root().push_blob(REPOSITORY, &more);
    for edge in &edges {
        wait_until("an edge to find the cluster", CLUSTER_TIMEOUT, || has(edge, &more));
    }
}
