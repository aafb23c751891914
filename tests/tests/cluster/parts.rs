//! Tests edges that only see some repositories, and labels of nodes.

use peer::{PeerAddress, Protocol};
use prost::Message as _;
use proto::digest::{Algorithm, Digest};
use proto::upload::UploadId;
use proto::wire::exchange as wire;
use serde_json::Value;
use tests::Server;
use tests::blob_files::blob_file;
use tests::cluster::{CLUSTER_TIMEOUT, Cluster, node_id, run_shoal};
use tests::content::sha256;
use tests::file_search::is_in_files;
use tests::malicious_peer::{self, MaliciousPeer};
use tests::wait::wait_until;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

/// Asks `node` whether it has a small blob. The blob's generation is read from the file in the data directory of
/// `server`.
fn request_status(thief: &MaliciousPeer, node: &PeerAddress, server: &Server, bytes: &[u8]) -> wire::Status {
    let (size, root) = (bytes.len() as u64, *blake3::hash(bytes).as_bytes());
    request_status_with(thief, node, server, bytes, (size, root))
}

/// Like [`holding`], but requests the blob with another size or root hash.
fn request_status_with(
    thief: &MaliciousPeer,
    node: &PeerAddress,
    server: &Server,
    bytes: &[u8],
    copy: (u64, [u8; 32]),
) -> wire::Status {
    let header = request_blob(thief, node, server, bytes, (copy, wire::request::What::Have(wire::Have {})));
    wire::Header::decode(header.as_slice()).expect("a header").status()
}

/// Sends a request about a blob, and returns the first frame of the response.
pub(crate) fn request_blob(
    thief: &MaliciousPeer,
    node: &PeerAddress,
    server: &Server,
    bytes: &[u8],
    ((size, root), what): ((u64, [u8; 32]), wire::request::What),
) -> Vec<u8> {
    let file = blob_file(&server.data_dir(), &sha256(bytes)).expect("a copy");
    let generation = file.extension().and_then(|text| text.to_str()?.parse::<UploadId>().ok());
    let request = wire::Request {
        version: 1,
        digest: Digest::of(Algorithm::Sha256, bytes).to_bytes(),
        generation: generation.expect("a generation").to_bytes().to_vec(),
        size,
        pieces_root: root.to_vec(),
        what: Some(what),
    };
    let message = request.encode_to_vec();
    let mut stream = thief.open(node, Protocol::Blob).expect("a stream");
    thief.run(async {
        stream.write_u32(message.len() as u32).await.expect("sent");
        stream.write_all(&message).await.expect("sent");
        stream.flush().await.expect("sent");
        let mut header = vec![0; stream.read_u32().await.expect("a header") as usize];
        stream.read_exact(&mut header).await.expect("a header");
        header
    })
}

#[test]
fn an_edge_knows_no_repositories_but_its_own_and_gets_no_others_bytes() {
    let mut cluster = Cluster::start(1);
    let [own, other] =
        ["team/app", "secret/app"].map(|repository| cluster.nodes[0].root().push_image(repository, "v1"));
    let token = cluster.token(&["--edge", "--repositories", "team/*", "--admin-passwords"]);
    let mut edge = cluster.join_edge_with_token(&token);
    let get = |edge: &Server, path: String| edge.root().get(path).send_until_available();
    wait_until("the edge to receive its repositories", CLUSTER_TIMEOUT, || {
        get(&edge, format!("/v2/team/app/manifests/{}", own.digest)).status == 200
    });
    assert_eq!(get(&edge, format!("/v2/team/app/blobs/{}", sha256(&own.layer))).body, own.layer);
    for path in [format!("manifests/{}", other.digest), format!("blobs/{}", sha256(&other.layer))] {
        get(&edge, format!("/v2/secret/app/{path}")).assert_status(404);
    }
    get(&edge, "/v2/secret/app/manifests/v1".to_owned()).assert_status(404);
    assert_eq!(get(&edge, "/v2/_catalog".to_owned()).json()["repositories"], serde_json::json!(["team/app"]));

    // The edge follows changes of its own repositories, also after a restart. It forwards pushes to all repositories
    // that its clients may push to.
    for round in 0..10 {
        let moved = cluster.nodes[0].root().push_image("team/app", "moving");
        cluster.nodes[0].root().push_image("secret/other", "v1");
        assert_eq!(get(&edge, "/v2/team/app/manifests/moving".to_owned()).body, moved.manifest, "{round}");
        if round == 5 {
            edge.restart();
        }
    }
    let pushed = edge.root().push_image("team/new", "v1");
    assert_eq!(get(&edge, "/v2/team/new/manifests/v1".to_owned()).body, pushed.manifest);
    edge.root().push_image("secret/pushed", "v1");
    get(&cluster.nodes[0], "/v2/secret/pushed/manifests/v1".to_owned()).assert_status(200);
    get(&edge, "/v2/secret/pushed/manifests/v1".to_owned()).assert_status(404);

    let id = node_id(&edge).expect("an id");
    let shown = cluster.run_shoal(&["node", "show", &id, "--output", "json"]);
    let shown: Value = serde_json::from_slice(&shown.stdout).expect("a document");
    assert_eq!(
        shown["repositories"],
        serde_json::json!(["000000000000/local/team/*", "000000000000/system/advisories"])
    );
    edge.root().get("/api/v1/backup").send().assert_status(409);

    // Someone who steals the edge's disk finds nothing of other repositories, and the cluster sends nothing more to the
    // stolen key.
    edge.stop();
    for hidden in ["secret/app", "secret/other"] {
        assert!(!is_in_files(&edge.data_dir(), hidden), "{hidden}");
    }
    assert!(is_in_files(&edge.data_dir(), "team/app"));
    let thief = MaliciousPeer::with_key(malicious_peer::stolen_key(&edge));
    let node = malicious_peer::peer_address(&cluster.nodes[0]);
    thief.set_members([node.key()]);
    assert_eq!(request_status(&thief, &node, &cluster.nodes[0], &own.layer), wire::Status::Here);
    assert_eq!(request_status(&thief, &node, &cluster.nodes[0], &other.layer), wire::Status::Missing);
    // A request with a wrong size or hash must not make the node treat its good copy as damaged.
    let (size, root) = (own.layer.len() as u64, *blake3::hash(&own.layer).as_bytes());
    for wrong in [(size + 1, root), (size, [7; 32])] {
        let said = request_status_with(&thief, &node, &cluster.nodes[0], &own.layer, wrong);
        assert_eq!(said, wire::Status::Missing);
    }
    assert_eq!(get(&cluster.nodes[0], format!("/v2/team/app/blobs/{}", sha256(&own.layer))).body, own.layer);
    let wrong = run_shoal(&cluster.nodes[0], &["token", "create", "--repositories", "team/*"]);
    assert!(String::from_utf8_lossy(&wrong.stderr).contains("--edge"), "{wrong:?}");
}

#[test]
fn rules_are_for_nodes_with_a_label() {
    let mut cluster = Cluster::start(1);
    let edges = [cluster.join_edge(&[]), cluster.join_edge(&[])];
    let [first, second] = edges.each_ref().map(|edge| node_id(edge).expect("an id"));
    cluster.nodes[0].root().push_image("shop/till", "v1");
    let run = |cluster: &mut Cluster, arguments: &[&str]| {
        let answer = cluster.run_shoal(&[arguments, &["--output", "json"]].concat());
        assert!(answer.status.success(), "{answer:?}");
        serde_json::from_slice::<Value>(&answer.stdout).expect("a document")
    };
    let meant = |cluster: &mut Cluster| -> Vec<String> {
        let rule = ["prefetch", "set", "shop/*:v*", "--label", "pilot", "--label", "size=small", "--dry-run"];
        let nodes = run(cluster, &rule)["nodes"].as_array().expect("nodes").clone();
        nodes.iter().map(|node| node["id"].as_str().expect("an id").to_owned()).collect()
    };
    assert_eq!(meant(&mut cluster), [""; 0]);
    let labelled = run(&mut cluster, &["node", "label", &first, "pilot", "old"]);
    assert_eq!(labelled["labels"], serde_json::json!(["old", "pilot"]));
    assert_eq!(meant(&mut cluster), [first.as_str()]);
    run(&mut cluster, &["node", "label", &second, "size=small"]);
    run(&mut cluster, &["node", "label", &first, "--remove", "pilot"]);
    assert_eq!(meant(&mut cluster), [second.as_str()]);
    let many: Vec<String> = (0..16).map(|number| format!("l{number}")).collect();
    let many: Vec<&str> =
        ["node", "label", &first].into_iter().chain(many.iter().map(String::as_str)).collect();
    for wrong in [&many[..], &["node", "label", &first, "no label"], &["node", "label", &first]] {
        assert!(!cluster.run_shoal(wrong).status.success(), "{wrong:?}");
    }
}
