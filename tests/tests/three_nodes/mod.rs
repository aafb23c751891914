//! One short test of a whole cluster, so that `cargo test` notices when nodes cannot work together. The suite `cluster`
//! has the details.

use tests::cluster::{CLUSTER_TIMEOUT, Cluster};
use tests::content::sha256;
use tests::wait_until;

#[test]
fn an_edge_serves_what_was_pushed_before_and_after_the_leader_was_lost() {
    let mut cluster = Cluster::start(3);
    let edge = cluster.join_edge(&[]);
    let leader = cluster.leader();
    let before = cluster.nodes[leader].root().push_image("team/app", "before");
    cluster.nodes[leader].kill();
    let after = cluster.nodes[(leader + 1) % 3].root().push_image("team/app", "after");
    for (tag, image) in [("before", before), ("after", after)] {
        let layer = format!("blobs/{}", sha256(&image.layer));
        for (path, bytes) in [(format!("manifests/{tag}"), image.manifest), (layer, image.layer)] {
            wait_until(&format!("the edge to serve {path}"), CLUSTER_TIMEOUT, || {
                let answer = edge.root().get(format!("/v2/team/app/{path}")).send();
                answer.status == 200 && answer.body == bytes
            });
        }
    }
}
