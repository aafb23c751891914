//! Tests a bucket that fails: through a proxy in front of MinIO, and with objects that were changed or deleted.

use std::collections::HashSet;
use std::io::{Read as _, Write as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use parking_lot::Mutex;
use tests::bucket_server::{BUCKET, BucketServer, KEY_ID, SECRET, forward};
use tests::cluster::CLUSTER_TIMEOUT;
use tests::content::sha256;
use tests::mock_server::{MockServer, respond};
use tests::principal::{DEFAULT_ACCOUNT, command_error};
use tests::{Server, ServerOptions, wait_until};

use super::{
    NO_CACHE, REPOSITORY, assert_pulls, path, pull, push, total, wait_for_disk_copies, wait_for_problem,
    wait_for_status, wait_for_uploads,
};
use crate::outside::Fixture;
use crate::outside::buckets::{PREFIX, Target, assert_contains, blob_objects, run};

#[derive(Clone, Copy, PartialEq)]
enum Fault {
    None,
    /// Some requests about blobs get 503, a stall before or within the response, or a flipped bit in either direction.
    Unreliable,
    /// Reads with this text in their path get no response.
    Stalls(&'static str),
    /// Requests with this method, and with this text in their path, get this error of S3.
    Refuses(&'static str, &'static str, &'static str, &'static str),
    /// As in Azure, the objects of blobs can be neither read nor overwritten until they are deleted.
    Archived,
}

fn proxy(server: &BucketServer) -> (Target, Arc<Mutex<Fault>>) {
    let (host, fault, count) =
        (server.host().to_owned(), Arc::new(Mutex::new(Fault::None)), AtomicUsize::new(0));
    let (shared, deleted) = (fault.clone(), Mutex::new(HashSet::new()));
    let proxy = MockServer::start(move |request, stream| {
        let (fault, mut request) = (*shared.lock(), request.clone());
        let is_hit = fault == Fault::Unreliable && request.target.contains("/blobs/sha256");
        let (number, is_read) = (is_hit.then(|| count.fetch_add(1, Relaxed)), request.method == "GET");
        let flip = |bytes: &mut [u8]| {
            bytes.last_mut().into_iter().for_each(|byte| *byte ^= 1 << (number.unwrap_or(0) % 8))
        };
        let turn = number.map(|number| number % 13);
        match (fault, turn) {
            (Fault::Refuses(method, path, status, code), _)
                if request.method == method && request.target.contains(path) =>
            {
                return respond(
                    stream,
                    status,
                    &[],
                    format!("<Error><Code>{code}</Code></Error>").as_bytes(),
                );
            }
            (Fault::Archived, _) if request.method == "DELETE" => {
                _ = deleted.lock().insert(request.target.clone())
            }
            (Fault::Archived, _)
                if request.target.contains("/blobs/sha256") && !deleted.lock().contains(&request.target) =>
            {
                return respond(stream, "409 Conflict", &[], b"<Error><Code>BlobArchived</Code></Error>");
            }
            (Fault::Stalls(path), _) if is_read && request.target.contains(path) => {
                return stream.read(&mut [0]).map(drop);
            }
            (_, Some(3)) if is_read => return stream.read(&mut [0]).map(drop),
            (_, Some(0)) => return respond(stream, "503 Slow Down", &[], b""),
            (_, Some(6)) => flip(&mut request.body),
            _ => {}
        }
        let mut response = forward(&host, &request)?;
        match turn.filter(|_| response.starts_with(b"HTTP/1.1 206")) {
            Some(6 | 11) => flip(&mut response),
            Some(9) => {
                stream.write_all(&response[..response.len() - 1])?;
                return stream.read(&mut [0]).map(drop);
            }
            _ => {}
        }
        stream.write_all(&response)
    });
    (Target { url: server.url(PREFIX), endpoint: format!("http://{}", proxy.host()) }, fault)
}

#[test]
fn errors_stalls_and_flipped_bits_fail_no_push_and_reach_no_client() {
    let (server, fixture) = (BucketServer::minio(), Fixture::new(3, &[NO_CACHE]));
    let ((target, fault), nodes) = (proxy(&server), &fixture.cluster.nodes);
    target.make_home(&nodes[0]);
    *fault.lock() = Fault::Unreliable;
    let blobs: Vec<_> = (0..6).map(|number| push(&nodes[number % 3], 100 + number * 300_000)).collect();
    blobs.iter().for_each(|blob| wait_for_disk_copies(nodes, blob, 0));
    // Several stalls in a row give 503.
    for (blob, node) in blobs.iter().zip(nodes.iter().cycle()) {
        assert!(node.root().get(path(blob)).send_until_available().assert_status(200).body == *blob);
    }
    assert!(total(nodes, "shoal_bucket_wrong_reads_total") > 0);
    assert_eq!(total(nodes, "shoal_bucket_lost_objects_total"), 0);
    *fault.lock() = Fault::None;
    assert_eq!(run(&nodes[0], &["bucket", "check", "--read"])["good"]["blobs"], 6);
}

#[test]
fn eviction_goes_on_after_the_check_of_an_object_has_stalled() {
    let (server, fixture) = (BucketServer::minio(), Fixture::new(1, &[NO_CACHE]));
    let ((target, fault), node) = (proxy(&server), fixture.node());
    target.set_key(node, KEY_ID, SECRET);
    run(node, &[&target.home_arguments()[..], &["--disk-copies", "1"]].concat());
    run(node, &["job", "pause", "bucket-sweep"]);
    push(node, 100);
    wait_for_status(node, "the upload", |status| status["bucket"]["stored"]["blobs"] == 1);
    *fault.lock() = Fault::Stalls("/blobs/sha256");
    run(node, &["bucket", "update", "--disk-copies", "0"]);
    wait_for_problem(node, "does not respond in time");
    *fault.lock() = Fault::None;
    wait_for_disk_copies(&fixture.cluster.nodes, &push(node, 100), 0);
}

#[test]
fn an_outage_is_named_and_loses_nothing() {
    let (server, fixture) = (BucketServer::minio(), Fixture::new(3, &[NO_CACHE]));
    let ((target, fault), nodes, node) = (proxy(&server), &fixture.cluster.nodes, fixture.node());
    target.make_home(node);
    let cold = push(node, 2 << 20);
    wait_for_disk_copies(nodes, &cold, 0);
    let assert_unavailable = || {
        std::thread::scope(|scope| {
            for node in nodes {
                scope.spawn(|| assert!(pull(node, &cold).assert_status(503).header("retry-after").is_some()));
            }
        });
        node.root().get("/readyz").send().assert_status(200);
    };
    let faults = [
        (Fault::Refuses("GET", "/blobs/", "403 Forbidden", "InvalidObjectState"), "is archived"),
        (Fault::Refuses("GET", "", "400 Bad Request", "ExpiredToken"), "has expired"),
        (Fault::Refuses("GET", "", "404 Not Found", "NoSuchKey"), "OWNER is missing"),
        (Fault::Stalls(""), "does not respond in time"),
    ];
    for (next, cause) in faults {
        *fault.lock() = next;
        assert_unavailable();
        wait_for_problem(node, cause);
        // So a client that pushes sends its bytes.
        node.root().head(path(&cold)).send().assert_status(404);
    }
    *fault.lock() = Fault::Refuses("PUT", "", "403 Forbidden", "AccessDenied");
    let new = push(node, 1 << 20);
    wait_for_problem(node, "s3:PutObject");
    wait_for_problem(node, "Waiting for the bucket: 1 blob");
    wait_for_disk_copies(nodes, &new, 3);
    assert_pulls(node, &cold);

    *fault.lock() = Fault::None;
    wait_for_disk_copies(nodes, &new, 0);
    assert_pulls(node, &new);
    assert_eq!(total(nodes, "shoal_bucket_lost_objects_total"), 0);
}

#[test]
fn damaged_objects_are_replaced_from_a_disk_or_reported() {
    let (server, fixture) = (BucketServer::minio(), Fixture::new(1, &[NO_CACHE]));
    let (nodes, node) = (&fixture.cluster.nodes, fixture.node());
    Target::new(&server).make_home(node);
    let [wrong, missing] = [600_000, 100].map(|size| push(node, size));
    let object = |blob| blob_objects(&server, blob).remove(0);
    [&wrong, &missing].into_iter().for_each(|blob| wait_for_disk_copies(nodes, blob, 0));
    server.write(&object(&wrong), &[&[!wrong[0]], &wrong[1..]].concat());
    pull(node, &wrong).assert_status(503);
    server.delete(&object(&missing));
    assert_contains(&command_error(node, DEFAULT_ACCOUNT, &["bucket", "check"]), "shoal blob damaged");
    let damaged = run(node, &["blob", "damaged"]).to_string();
    assert!(damaged.contains(&sha256(&wrong)) && damaged.contains(&sha256(&missing)), "{damaged}");

    // One object comes back without its piece list, and the other blob is pushed again.
    server.write(&object(&wrong), &wrong);
    server.delete(&format!("{}.pieces", object(&wrong)));
    node.root().push_blob(REPOSITORY, &missing);
    run(node, &["bucket", "update", "--disk-copies", "1"]);
    wait_for_uploads(node);
    [&wrong, &missing].into_iter().for_each(|blob| wait_for_disk_copies(nodes, blob, 1));

    server.mc(&["rm", "--recursive", "--force", &format!("server/{BUCKET}/{PREFIX}")]);
    wait_for_problem(node, "OWNER is missing");
    assert_pulls(node, &wrong);
    run(node, &["bucket", "take-over"]);
    wait_until("new objects", CLUSTER_TIMEOUT, || server.objects(&format!("{PREFIX}/blobs")).len() == 3);
    wait_for_uploads(node);

    // Only the check before the eviction finds this loss.
    run(node, &["job", "pause", "bucket-sweep"]);
    server.delete(&object(&missing));
    run(node, &["bucket", "update", "--disk-copies", "0"]);
    wait_for_disk_copies(nodes, &missing, 0);
    assert_eq!(node.root().get(path(&missing)).header("Cache-Control", "no-store").send().body, missing);

    [&wrong, &missing].into_iter().for_each(|blob| wait_for_disk_copies(nodes, blob, 0));
    drop(server);
    run(node, &["bucket", "remove", "--accept-data-loss", "--yes"]);
    wait_for_status(node, "the losses", |status| status["blobs_damaged"] == 2);
}

#[test]
fn an_archived_object_and_its_piece_list_are_replaced_before_an_eviction() {
    let (server, fixture) = (BucketServer::minio(), Fixture::new(1, &[NO_CACHE]));
    let ((target, fault), node) = (proxy(&server), fixture.node());
    target.set_key(node, KEY_ID, SECRET);
    run(node, &[&target.home_arguments()[..], &["--disk-copies", "1"]].concat());
    let blob = push(node, 600_000);
    wait_for_status(node, "the upload", |status| status["bucket"]["stored"]["blobs"] == 1);
    *fault.lock() = Fault::Archived;
    run(node, &["bucket", "update", "--disk-copies", "0"]);
    wait_for_disk_copies(&fixture.cluster.nodes, &blob, 0);
    assert_pulls(node, &blob);
}

#[test]
fn a_cache_turns_to_its_upstream_if_the_bucket_fails() {
    let (server, mut fixture) = (BucketServer::minio(), Fixture::new(1, &[NO_CACHE]));
    let edge = fixture.cluster.join_edge(&[]);
    let upstream = Server::start(ServerOptions {
        arguments: vec!["--anonymous-pull".into()],
        ..ServerOptions::default()
    });
    let ((target, fault), node) = (proxy(&server), fixture.node());
    let blob = push(&upstream, 600_000);
    fixture.rule("hub", &upstream.url(), None);
    target.make_home(node);
    let pull = || node.root().get(path(&blob).replace("/v2/", "/v2/hub/")).send();
    pull().assert_status(200);
    wait_for_status(node, "the upload", |status| status["bucket"]["stored"]["blobs"] == 1);
    wait_for_disk_copies(&fixture.cluster.nodes, &blob, 0);

    *fault.lock() = Fault::Refuses("GET", "/blobs/", "403 Forbidden", "AccessDenied");
    assert!(pull().assert_status(200).body == blob);
    let input = serde_json::json!({"repositoryName": format!("hub/{REPOSITORY}"), "layerDigest": tests::content::sha256(&blob)});
    let url = fixture.call("GetDownloadUrlForLayer", &input)["downloadUrl"].take();
    let (_, token) = url.as_str().and_then(|url| url.split_once("/download/")).expect("a URL");
    assert!(node.anonymous().get(format!("/download/{token}")).send().assert_status(200).body == blob);
    *fault.lock() = Fault::None;
    server.delete(&blob_objects(&server, &blob)[0]);
    // The first pull finds the loss, and the second repairs it.
    assert!(pull().assert_status(200).body == blob);
    wait_for_status(node, "the loss", |status| status["blobs_damaged"] == 1);
    assert!(pull().assert_status(200).body == blob);
    wait_for_uploads(node);
    wait_for_disk_copies(&fixture.cluster.nodes, &blob, 0);
    // The edge comes last, because a node keeps a copy for a minute after an edge has asked for it.
    *fault.lock() = Fault::Refuses("GET", "/blobs/", "403 Forbidden", "AccessDenied");
    assert!(edge.root().get(path(&blob).replace("/v2/", "/v2/hub/")).send().assert_status(200).body == blob);
    *fault.lock() = Fault::None;
    drop(upstream);
    assert!(pull().assert_status(200).body == blob);
}

#[test]
fn a_push_at_an_edge_skips_only_layers_that_the_bucket_gives() {
    let (server, Fixture { mut cluster, .. }) = (BucketServer::minio(), Fixture::new(1, &[NO_CACHE]));
    let (edge, node) = (cluster.join_edge(&[]), &cluster.nodes[0]);
    let (target, fault) = proxy(&server);
    let [good, cached, lost] = [2 << 20, 200, 100].map(|size| push(node, size));
    let check = |blob| {
        let latest = node.root().get(format!("/v2/{REPOSITORY}/tags/list")).send();
        let index = latest.header("shoal-index").expect("an index");
        edge.root().head(path(blob)).header("shoal-min-index", index).send_until_available().status
    };
    for blob in [&cached, &lost] {
        assert_eq!(check(blob), 200);
        assert_pulls(&edge, blob);
    }
    target.make_home(node);
    [&good, &cached, &lost].into_iter().for_each(|blob| wait_for_disk_copies(&cluster.nodes, blob, 0));
    server.delete(&blob_objects(&server, &lost)[0]);
    assert_eq!([check(&good), check(&lost)], [200, 404]);
    *fault.lock() = Fault::Refuses("GET", "/blobs/", "403 Forbidden", "AccessDenied");
    assert_eq!([check(&good), check(&cached)], [404, 404]);
    assert_pulls(&edge, &cached);
    *fault.lock() = Fault::None;
    edge.root().push_blob(REPOSITORY, &lost);
    assert_pulls(node, &lost);
}
