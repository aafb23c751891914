//! Tests two edges in one region that are behind different NAT routers. They must still share blobs with each other.

use tests::cluster::{CLUSTER_TIMEOUT, Cluster};
use tests::content::{sha256, unique_bytes};
use tests::http::Client;
use tests::namespace::{Namespace, NatSite};
use tests::{Server, ServerOptions, wait_until};

use crate::network::report;

const REPOSITORY: &str = "team/shared";
const SIZE: usize = 40 << 20;
/// Number of blobs. On a busy machine, the edges may find each other only after they have fetched the first one.
const BLOBS: usize = 5;

/// Returns how many bytes of blobs the node received from nodes of this locality.
fn received(client: &Client, class: &str) -> u64 {
    let metrics = client.get("/metrics").send().text();
    let name = format!("shoal_exchange_{class}_received_bytes_total ");
    metrics.lines().find_map(|line| line.strip_prefix(&name)?.parse().ok()).unwrap_or(0)
}

/// Pushes a blob and pulls it through one edge after the other. Returns how many bytes the second edge received over
/// the wide area, and how many from its neighbour.
fn share_blob(holder: &Client, edges: &[Server; 2], sites: &[NatSite; 2]) -> [u64; 2] {
    let bytes = unique_bytes(SIZE);
    holder.push_blob(REPOSITORY, &bytes);
    let path = format!("/v2/{REPOSITORY}/blobs/{}", sha256(&bytes));
    let count =
        || sites[1].run_inside(|| ["wide_area", "region"].map(|class| received(&edges[1].root(), class)));
    let before = count();
    for (edge, site) in edges.iter().zip(sites) {
        site.run_inside(|| {
            wait_until("the edge to serve the blob", CLUSTER_TIMEOUT, || {
                let answer = edge.root().get(&path).send();
                answer.status == 200 && answer.body == bytes
            });
        });
    }
    let after = count();
    [after[0] - before[0], after[1] - before[1]]
}

#[test]
fn neighbours_behind_address_translators_share_what_came_over_the_wide_area() {
    let network = Namespace::enter();
    let place = network.add_multicast_segment(1)[0];
    let sites = [network.add_nat_site(1), network.add_nat_site(2)];
    let listen = |place: &str| ["--peer-listen".to_owned(), format!("{place}:5001")];
    let options = ServerOptions { arguments: listen(&place.to_string()).into(), ..ServerOptions::default() };
    let mut cluster = Cluster { nodes: vec![Server::start(options)] };
    let mut edge = |number: usize, site: &NatSite| {
        let mut arguments = listen(&format!("192.168.{number}.2")).to_vec();
        let token = cluster.token(&["--edge"]);
        let zone = format!("site-{number}");
        arguments.extend(["--join", &token, "--region", "far", "--zone", &zone].map(str::to_owned));
        site.run_inside(|| Server::start(ServerOptions { arguments, ..ServerOptions::default() }))
    };
    let edges = [edge(1, &sites[0]), edge(2, &sites[1])];
    let is_shared = (0..BLOBS).any(|_| {
        let [wide, near] = share_blob(&cluster.nodes[0].root(), &edges, &sites);
        report(
            "meeting",
            &format!("of {SIZE} bytes, {wide} came over the wide area, {near} from the neighbour"),
        );
        near > SIZE as u64 * 9 / 10
    });
    assert!(is_shared, "the second edge got none of the blobs from the first one");
    assert!(edges.iter().all(|edge| !edge.log().contains("panicked")));
}
