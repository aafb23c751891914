//! Tests gates that check scan results, and VEX documents about findings.

use serde_json::{Value, json};
use tests::cluster::{CLUSTER_TIMEOUT, Cluster};
use tests::content::{image, index, json_bytes, media_type, sha256};
use tests::http::Client;
use tests::mock_server::{MockServer, respond};
use tests::principal::{DEFAULT_ACCOUNT, command_error, command_output};
use tests::registry::Image;
use tests::signing_client::SigningClient;
use tests::wait::wait_for;
use tests::{Server, ServerOptions};

use crate::gate::{VULNERABILITY, attach, gate, import, layer, puller, push, refusal, wait_for_refusal};

const OPEN_VEX: &str = "application/vnd.openvex+json";

#[test]
fn severe_findings_are_refused_at_every_node_until_they_are_repaired_or_passed_over() {
    let mut cluster = Cluster::start(3);
    let token = cluster.token(&["--edge", "--repositories", "prod/*"]);
    let edge = cluster.join_edge_with_token(&token);
    let (node, root) = (&cluster.nodes[0], cluster.nodes[0].root());
    let puller = puller(node);
    import(node);
    let bad = push(&root, "prod/app", "v1", "1.0-1");
    gate(node, &["set", "prod/*", "--severity", "high"]).expect("a gate");
    // The first pull starts the scan.
    let said = refusal(&puller, "prod/app", "v1").expect("a refusal");
    assert!(said.starts_with("gate prod/*: ") && said.contains("not scanned yet"), "{said}");
    wait_for_refusal(&puller, "prod/app", "v1", Some(VULNERABILITY));
    for node in cluster.nodes.iter().chain([&edge]) {
        let puller = puller.with_host(node.host());
        for reference in ["v1", &bad] {
            wait_for_refusal(
                &puller,
                "prod/app",
                reference,
                Some("(CRITICAL) in shoaltest 1.0-1, fixed in 2.0-1"),
            );
            let head = puller.head(format!("/v2/prod/app/manifests/{reference}"));
            head.send_until_available().assert_bodyless(403);
        }
    }
    let said = gate(node, &["check", "prod/app:v1"]).expect_err("a refusal");
    assert!(said.contains("cannot be pulled") && said.contains(VULNERABILITY), "{said}");
    // Images without the vulnerability, and other repositories, can still be pulled.
    push(&root, "prod/app", "v2", "2.0-1");
    push(&root, "dev/app", "v1", "1.0-1");
    // An edge starts scans, too.
    wait_for_refusal(&puller.with_host(edge.host()), "prod/app", "v2", None);
    assert_eq!(refusal(&puller, "dev/app", "v1"), None);
    let except = ["except", "prod/*", "--vulnerability", VULNERABILITY];
    let terms = ["--reason", "not reachable", "--owner", "ann", "--until", "2999-12-31"];
    let listed = gate(node, &[&except[..], &terms].concat()).expect("an exception");
    assert!(listed.contains("not reachable") && listed.contains("2999-12-31"), "{listed}");
    for node in cluster.nodes.iter().chain([&edge]) {
        wait_for_refusal(&puller.with_host(node.host()), "prod/app", &bad, None);
    }
    gate(node, &[&except[..], &["--remove"]].concat()).expect("no exception");
    wait_for_refusal(&puller, "prod/app", &bad, Some(VULNERABILITY));
}

#[test]
fn a_layer_that_cannot_be_read_to_its_end_passes_only_if_the_gate_fails_open() {
    let node = Server::start(ServerOptions::default());
    let (root, puller) = (node.root(), puller(&node));
    import(&node);
    // The package has no findings. After it follows a header with a wrong checksum.
    let mut damaged = layer("2.0-1");
    damaged.truncate(damaged.len() - 1024);
    damaged.extend([b'x'; 512]);
    root.push(&Image::with_layer("app", damaged), "v1");
    gate(&node, &["set", "*", "--severity", "low"]).expect("a gate");
    wait_for_refusal(&puller, "app", "v1", Some("a layer could not be scanned to its end"));
    gate(&node, &["set", "*", "--severity", "low", "--fail-open"]).expect("a gate");
    wait_for_refusal(&puller, "app", "v1", None);
}

/// Returns the digests of an image's configuration and layer.
fn blobs(root: &Client, repository: &str, digest: &str) -> Vec<String> {
    let manifest = root.get(format!("/v2/{repository}/manifests/{digest}")).send().json();
    let digest = |descriptor: &Value| descriptor["digest"].as_str().expect("a digest").to_owned();
    vec![digest(&manifest["config"]), digest(&manifest["layers"][0])]
}

#[test]
fn blobs_and_ecrs_api_give_no_more_than_manifests() {
    let node = Server::start(ServerOptions::default());
    let (root, puller) = (node.root(), puller(&node));
    import(&node);
    let bad = push(&root, "app", "bad", "1.0-1");
    let good = push(&root, "app", "good", "2.0-1");
    let (of_bad, of_good) = (blobs(&root, "app", &bad), blobs(&root, "app", &good));
    gate(&node, &["set", "*", "--severity", "low"]).expect("a gate");
    wait_for_refusal(&puller, "app", "bad", Some(VULNERABILITY));
    wait_for_refusal(&puller, "app", "good", None);
    for blob in &of_bad {
        puller.get(format!("/v2/app/blobs/{blob}")).send().assert_error(403, "DENIED");
    }
    for blob in &of_good {
        puller.get(format!("/v2/app/blobs/{blob}")).send().assert_status(200);
    }
    let signed = SigningClient::new(&tests::amazon::access_key(&node));
    let ids = json!([{"imageTag": "bad"}, {"imageTag": "good"}]);
    let answer =
        signed.call(node.host(), "BatchGetImage", &json!({"repositoryName": "app", "imageIds": ids})).json();
    assert_eq!(answer["images"].as_array().map(Vec::len), Some(1), "{answer}");
    assert!(
        answer["failures"][0]["failureReason"].as_str().is_some_and(|why| why.contains(VULNERABILITY)),
        "{answer}"
    );
    // A client that pushes reads the tag first, so the gate allows HEAD with a push token.
    let push = Client::bearer(node.host(), &root.token(&["repository:app:pull,push"]));
    push.head("/v2/app/manifests/bad").send().assert_bodyless(200);
    // cosign reads the manifest with a token for pulls, before it signs or attests.
    let pull = Client::bearer(node.host(), &root.token(&["repository:app:pull"]));
    pull.head("/v2/app/manifests/bad").send().assert_bodyless(200);
    let answer = pull.get(format!("/v2/app/manifests/{bad}")).send();
    assert!(answer.assert_status(200).header("warning").is_some_and(|text| text.contains(VULNERABILITY)));
    let [configuration, layer] = [0, 1].map(|at| pull.get(format!("/v2/app/blobs/{}", of_bad[at])).send());
    configuration.assert_status(200);
    layer.assert_error(403, "DENIED");
    let pull = Client::bearer(node.host(), &puller.token(&["repository:app:pull,push"]));
    pull.get("/v2/app/manifests/bad").send().assert_error(403, "DENIED");
    // A gate in warn mode adds a `Warning` header and allows everything.
    gate(&node, &["set", "app", "--severity", "low", "--mode", "warn"]).expect("a gate");
    let answer = puller.get("/v2/app/manifests/bad").send();
    assert!(answer.assert_status(200).header("warning").is_some_and(|text| text.contains(VULNERABILITY)));
    puller.get(format!("/v2/app/blobs/{}", of_bad[0])).send().assert_status(200);
    let metrics = root.get("/metrics").send().text();
    assert!(metrics.contains("shoal_gate_refused_total ") && !metrics.contains("shoal_gate_refused_total 0"));
}

#[test]
fn blobs_of_images_behind_many_newer_ones_get_the_decision_of_their_image() {
    let node = Server::start(ServerOptions::default());
    let (root, puller) = (node.root(), puller(&node));
    import(&node);
    let (bad, good) = (push(&root, "app", "bad", "1.0-1"), push(&root, "app", "good", "2.0-1"));
    let (of_bad, of_good) = (blobs(&root, "app", &bad), blobs(&root, "app", &good));
    let mut newer: Value = serde_json::from_slice(&root.push_image("app", "newer").manifest).expect("JSON");
    // The gate reads 500 images at a time.
    for number in 0..500 {
        newer["annotations"] = json!({"number": number.to_string()});
        root.put_image("app", "newer", &json_bytes(&newer));
    }
    gate(&node, &["set", "*", "--severity", "low"]).expect("a gate");
    wait_for_refusal(&puller, "app", "bad", Some(VULNERABILITY));
    wait_for_refusal(&puller, "app", "good", None);
    // A changed gate forgets the blobs of the image that has just passed.
    gate(&node, &["set", "*", "--severity", "medium"]).expect("a gate");
    puller.get(format!("/v2/app/blobs/{}", of_good[1])).send().assert_status(200);
    puller.get(format!("/v2/app/blobs/{}", of_bad[1])).send().assert_error(403, "DENIED");
}

#[test]
fn the_deletion_of_a_refused_image_opens_none_of_its_layers() {
    let node = Server::start(ServerOptions::default());
    let (root, puller) = (node.root(), puller(&node));
    import(&node);
    let bad = push(&root, "app", "bad", "1.0-1");
    let layer = blobs(&root, "app", &bad).remove(1);
    gate(&node, &["set", "app", "--severity", "low"]).expect("a gate");
    let assert_refused = |client: &Client, words: &str| {
        let answer = client.get(format!("/v2/app/blobs/{layer}")).send();
        assert!(answer.assert_error(403, "DENIED").text().contains(words), "{}", answer.text());
    };
    let delete = ["image", "delete", &format!("app@{bad}"), "--yes"];
    command_output(&node, DEFAULT_ACCOUNT, &delete);
    assert_refused(&root, "in the trash");
    assert_refused(&puller, "in the trash");
    root.post(format!("/v2/open/blobs/uploads/?mount={layer}&from=app")).send().assert_status(202);
    command_output(&node, DEFAULT_ACCOUNT, &[&delete[..], &["--permanent"]].concat());
    assert_refused(&puller, "no image has this layer");
    // A push can read what it has sent.
    let sent = root.push_blob("app", b"a layer before its manifest");
    root.get(format!("/v2/app/blobs/{sent}")).send().assert_status(200);
    puller.get(format!("/v2/app/blobs/{}", sha256(b"missing"))).send().assert_status(404);
}

#[test]
fn an_index_of_layers_opens_no_layer_of_a_refused_image() {
    let node = Server::start(ServerOptions::default());
    let (root, puller) = (node.root(), puller(&node));
    import(&node);
    let bad = push(&root, "app", "bad", "1.0-1");
    let manifest = root.get(format!("/v2/app/manifests/{bad}")).send().json();
    let layer = format!("/v2/app/blobs/{}", blobs(&root, "app", &bad)[1]);
    let cache = json_bytes(&index(&[manifest["layers"][0].clone()]));
    root.put_manifest("app", "cache", media_type::INDEX, &cache).assert_status(201);
    gate(&node, &["set", "*", "--severity", "low"]).expect("a gate");
    wait_for_refusal(&puller, "app", "cache", Some("the index lists layers"));
    puller.get(&layer).send().assert_error(403, "DENIED");
    gate(&node, &["set", "*", "--severity", "low", "--fail-open"]).expect("a gate");
    wait_for_refusal(&puller, "app", "cache", None);
}

/// Returns a VEX document that gives the vulnerability this status.
fn statement(status: &str, time: &str) -> Value {
    json!({"@context": "https://openvex.dev/ns/v0.2.0", "@id": "https://example.com/1", "author": "ann", "timestamp": time,
        "version": 1, "statements": [{"vulnerability": {"name": VULNERABILITY}, "status": status,
        "justification": "vulnerable_code_not_in_execute_path",
        "products": [{"@id": "pkg:deb/debian/shoaltest"}]}]})
}

#[test]
fn a_statement_about_one_repository_does_not_count_in_another() {
    let node = Server::start(ServerOptions::default());
    let (root, puller) = (node.root(), puller(&node));
    import(&node);
    let mut document = statement("not_affected", "2026-12-11T00:00:00Z");
    document["statements"][0]["products"] = json!([{"@id": "pkg:oci/app?tag=v1"}]);
    let (config, layer) = (json_bytes(&json!({"architecture": "amd64", "os": "linux"})), layer("1.0-1"));
    let manifest = json_bytes(&image(&config, &[&layer]));
    for repository in ["app", "other"] {
        root.push_blob(repository, &config);
        root.push_blob(repository, &layer);
        let digest = root.put_image(repository, "v1", &manifest);
        attach(&root, repository, &digest, OPEN_VEX, &document);
    }
    gate(&node, &["set", "*", "--severity", "low"]).expect("a gate");
    wait_for_refusal(&puller, "app", "v1", None);
    wait_for_refusal(&puller, "other", "v1", Some(VULNERABILITY));
    root.put_image("app", "v2", &manifest);
    root.delete("/v2/app/manifests/v1").send().assert_status(202);
    wait_for_refusal(&puller, "app", "v2", Some(VULNERABILITY));
}

#[test]
fn an_edge_that_is_cut_off_judges_a_prefetched_image_that_nobody_has_pulled() {
    let mut cluster = Cluster::start(1);
    let edge = cluster.join_edge(&["--stale-tags"]);
    let node = &mut cluster.nodes[0];
    import(node);
    let puller = puller(node).with_host(edge.host());
    gate(node, &["set", "*", "--severity", "low"]).expect("a gate");
    push(&node.root(), "app", "v1", "9.0-1");
    for line in ["scan run app:v1", "prefetch set app:v1 --edges", "prefetch wait app:v1"] {
        command_output(node, DEFAULT_ACCOUNT, &Vec::from_iter(line.split(' ')));
    }
    wait_for("the advisories", CLUSTER_TIMEOUT, || match edge.metric("shoal_prefetch_missing_bytes") {
        0 => Ok(()),
        missing => Err(missing.to_string()),
    });
    node.kill();
    wait_for_refusal(&puller, "app", "v1", None);
    assert!(!edge.log().contains("layer scanned"), "the packages of the layer are prefetched, too");
}

#[test]
fn an_edge_that_is_cut_off_judges_the_images_that_it_served_before_the_gate_as_the_cluster_does() {
    let mut cluster = Cluster::start(1);
    let edge = cluster.join_edge(&["--stale-tags"]);
    let node = &mut cluster.nodes[0];
    import(node);
    let (root, puller) = (node.root(), puller(node));
    let at_edge = puller.with_host(edge.host());
    let expected = [("open", Some(VULNERABILITY)), ("waived", None)];
    for (name, refusal) in expected {
        let image = push(&root, name, "v1", "1.0-1");
        command_output(node, DEFAULT_ACCOUNT, &["scan", "run", &format!("{name}:v1")]);
        if refusal.is_none() {
            attach(&root, name, &image, OPEN_VEX, &statement("not_affected", "2026-12-11T00:00:00Z"));
        }
        wait_for_refusal(&at_edge, name, "v1", None);
    }
    let has_more_than = |bytes| {
        wait_for("what the gate needs", CLUSTER_TIMEOUT, || match edge.metric("shoal_prefetch_bytes") {
            kept if kept > bytes && edge.metric("shoal_prefetch_missing_bytes") == 0 => Ok(kept),
            kept => Err(kept),
        })
    };
    let of_statement = has_more_than(0);
    gate(node, &["set", "*", "--severity", "low"]).expect("a gate");
    has_more_than(of_statement);
    expected.into_iter().for_each(|(name, refusal)| wait_for_refusal(&puller, name, "v1", refusal));
    node.kill();
    expected.into_iter().for_each(|(name, refusal)| wait_for_refusal(&at_edge, name, "v1", refusal));
}

#[test]
fn a_statement_about_an_index_covers_its_platforms() {
    let node = Server::start(ServerOptions::default());
    let (root, puller) = (node.root(), puller(&node));
    import(&node);
    let platform = push(&root, "app", "amd64", "1.0-1");
    let platform = root.get(format!("/v2/app/manifests/{platform}")).send().body;
    let multi = json_bytes(&index(&[tests::content::descriptor(media_type::IMAGE, &platform)]));
    root.put_manifest("app", "v1", media_type::INDEX, &multi).assert_status(201);
    gate(&node, &["set", "*", "--severity", "low"]).expect("a gate");
    wait_for_refusal(&puller, "app", "v1", Some(VULNERABILITY));
    let mut document = statement("not_affected", "2026-12-11T00:00:00Z");
    document["statements"][0]["products"] = json!([{"@id": format!("pkg:oci/app@{}", sha256(&multi))}]);
    attach(&root, "app", &sha256(&multi), OPEN_VEX, &document);
    wait_for_refusal(&puller, "app", "v1", None);
}

#[test]
fn what_a_pusher_says_about_a_finding_counts() {
    let node = Server::start(ServerOptions::default());
    let (root, puller) = (node.root(), puller(&node));
    import(&node);
    let image = push(&root, "app", "v1", "1.0-1");
    gate(&node, &["set", "*", "--severity", "low"]).expect("a gate");
    wait_for_refusal(&puller, "app", "v1", Some(VULNERABILITY));
    let count = || {
        let listed = command_output(&node, DEFAULT_ACCOUNT, &["scan", "list", "--output", "json"]);
        let listed: Value = serde_json::from_str(&listed).expect("JSON");
        listed[0]["counts"]["CRITICAL"].as_u64().unwrap_or_default()
    };
    assert_eq!(count(), 1);
    attach(&root, "app", &image, OPEN_VEX, &statement("not_affected", "2026-12-11T00:00:00Z"));
    wait_for_refusal(&puller, "app", "v1", None);
    wait_for(
        "the number of findings",
        CLUSTER_TIMEOUT,
        || if count() == 0 { Ok(()) } else { Err("still 1") },
    );
    let shown = command_output(&node, DEFAULT_ACCOUNT, &["scan", "show", "--all", "app:v1"]);
    assert!(shown.contains("not affected"), "{shown}");
    // The newest VEX document applies until it is deleted.
    let newest = attach(&root, "app", &image, OPEN_VEX, &statement("affected", "2026-12-12T00:00:00Z"));
    wait_for_refusal(&puller, "app", "v1", Some(VULNERABILITY));
    wait_for(
        "the number of findings",
        CLUSTER_TIMEOUT,
        || if count() == 1 { Ok(()) } else { Err("still 0") },
    );
    root.delete(format!("/v2/app/manifests/{newest}")).send().assert_status(202);
    wait_for_refusal(&puller, "app", "v1", None);
    wait_for(
        "the number of findings",
        CLUSTER_TIMEOUT,
        || if count() == 0 { Ok(()) } else { Err("still 1") },
    );
}

/// Both repositories have the same image and the same document.
#[test]
fn a_statement_about_an_image_counts_in_the_repository_that_it_names() {
    let node = Server::start(ServerOptions::default());
    let root = node.root();
    import(&node);
    let image = push(&root, "app", "v1", "1.0-1");
    for blob in blobs(&root, "app", &image) {
        root.push_blob("web", &root.get(format!("/v2/app/blobs/{blob}")).send().body);
    }
    root.put_image("web", "v1", &root.get(format!("/v2/app/manifests/{image}")).send().body);
    let mut document = statement("not_affected", "2026-12-11T00:00:00Z");
    document["statements"][0]["products"] = json!([{"@id": "pkg:oci/app"}]);
    for (repository, state) in [("app", "not_affected"), ("web", "fixed")] {
        attach(&root, repository, &image, OPEN_VEX, &document);
        let name = format!("{repository}:v1");
        command_output(&node, DEFAULT_ACCOUNT, &["scan", "run", &name]);
        let arguments = ["scan", "show", "--all", &name, "--output", "json"];
        let shown: Value =
            serde_json::from_str(&command_output(&node, DEFAULT_ACCOUNT, &arguments)).expect("JSON");
        assert_eq!(shown["report"]["findings"][0]["state"], state, "{shown}");
    }
}

/// The list of referrers brings the document's manifest, but not its layer.
#[test]
fn a_cache_scans_what_has_arrived_and_an_unscanned_platform_stops_no_other() {
    let upstream = Server::start(ServerOptions { anonymous_pull: true, ..ServerOptions::default() });
    let platforms = ["amd64", "arm64"].map(|tag| push(&upstream.root(), "app", tag, &format!("9.0-{tag}")));
    let entries = platforms.each_ref().map(|digest| {
        tests::content::descriptor(
            media_type::IMAGE,
            &upstream.root().get(format!("/v2/app/manifests/{digest}")).send().body,
        )
    });
    upstream
        .root()
        .put_manifest("app", "v1", media_type::INDEX, &json_bytes(&index(&entries)))
        .assert_status(201);
    let missing = blobs(&upstream.root(), "app", &platforms[1]).pop().expect("a layer");
    std::fs::remove_file(tests::blob_files::blob_file(&upstream.data_dir(), &missing).expect("a layer"))
        .expect("removed");

    let arguments = ["--outgoing-networks", "127.0.0.1"].map(str::to_owned).into();
    let node = Server::start(ServerOptions { arguments, ..ServerOptions::default() });
    import(&node);
    command_output(&node, DEFAULT_ACCOUNT, &["cache", "add", &upstream.url(), "--prefix", "lan"]);
    gate(&node, &["set", "lan/*", "--severity", "low"]).expect("a gate");
    let root = node.root();
    assert_eq!(refusal(&root, "lan/app", "v1"), None);
    assert!(refusal(&root, "lan/app", &platforms[0]).is_some());
    wait_for("a scan without another pull", CLUSTER_TIMEOUT, || {
        let shown = tests::cluster::run_shoal(&node, &["scan", "show", &format!("lan/app@{}", platforms[0])]);
        if String::from_utf8_lossy(&shown.stdout).contains("0 findings") {
            Ok(())
        } else {
            Err(format!("{shown:?}"))
        }
    });
    wait_for_refusal(&root, "lan/app", &platforms[0], None);
    assert!(refusal(&root, "lan/app", &platforms[1]).is_some());
    assert_eq!(refusal(&root, "lan/app", "v1"), None);
}

#[test]
fn a_cache_that_goes_by_a_statement_fetches_the_one_that_takes_it_back() {
    let upstream = Server::start(ServerOptions { anonymous_pull: true, ..ServerOptions::default() });
    let image = push(&upstream.root(), "app", "v1", "1.0-1");
    let publish = |status, time| attach(&upstream.root(), "app", &image, OPEN_VEX, &statement(status, time));
    let first = publish("not_affected", "2026-12-11T00:00:00Z");
    let arguments = ["--outgoing-networks", "127.0.0.1"].map(str::to_owned).into();
    let node = Server::start(ServerOptions { arguments, ..ServerOptions::default() });
    import(&node);
    command_output(
        &node,
        DEFAULT_ACCOUNT,
        &["cache", "add", &upstream.url(), "--prefix", "lan", "--tag-ttl", "0s"],
    );
    let root = node.root();
    for manifest in [&image, &first] {
        for blob in blobs(&root, "lan/app", manifest) {
            root.get(format!("/v2/lan/app/blobs/{blob}")).send().assert_status(200);
        }
    }
    gate(&node, &["set", "lan/*", "--severity", "low"]).expect("a gate");
    wait_for_refusal(&root, "lan/app", "v1", None);
    publish("affected", "2026-12-12T00:00:00Z");
    wait_for_refusal(&root, "lan/app", "v1", Some(VULNERABILITY));
}

#[test]
fn a_webhook_for_some_tags_gets_the_scans_of_their_platforms() {
    let receiver = MockServer::start(|_, stream| respond(stream, "204 No Content", &[], b""));
    let arguments = ["--outgoing-networks", "127.0.0.1"].map(str::to_owned).into();
    let node = Server::start(ServerOptions { arguments, ..ServerOptions::default() });
    import(&node);
    let platform = push(&node.root(), "app", "amd64", "1.0-1");
    let platform = node.root().get(format!("/v2/app/manifests/{platform}")).send().body;
    let multi = json_bytes(&index(&[tests::content::descriptor(media_type::IMAGE, &platform)]));
    node.root().put_manifest("app", "v1", media_type::INDEX, &multi).assert_status(201);
    let set = format!("webhook set chat http://{} --kind image.scanned --tag v*", receiver.host());
    for line in [&set, "scan run app:v1"] {
        command_output(&node, DEFAULT_ACCOUNT, &Vec::from_iter(line.split(' ')));
    }
    tests::wait_until("the event", CLUSTER_TIMEOUT, || {
        receiver.requests().iter().any(|request| String::from_utf8_lossy(&request.body).contains(r#""v1""#))
    });
}

#[test]
fn an_import_replaces_advisories_that_are_lost() {
    let mut node = Server::start(ServerOptions::default());
    import(&node);
    let status = command_output(&node, DEFAULT_ACCOUNT, &["vulndb", "status", "-o", "json"]);
    let status: Value = serde_json::from_str(&status).expect("JSON");
    let digest = status["current"]["digest"].as_str().expect("a digest");
    std::fs::remove_file(tests::blob_files::blob_file(&node.data_dir(), digest).expect("a file"))
        .expect("removed");
    node.stop();
    node.restart();
    wait_for("the loss to be known", CLUSTER_TIMEOUT, || {
        let shown = tests::cluster::run_shoal(&node, &["vulndb", "status"]);
        if shown.status.success() { Ok(()) } else { Err(format!("{shown:?}")) }
    });
    import(&node);
    push(&node.root(), "app", "v1", "9.0-1");
    gate(&node, &["set", "*", "--severity", "low"]).expect("a gate");
    wait_for_refusal(&puller(&node), "app", "v1", None);
}

#[test]
fn a_gate_for_an_official_image_covers_both_of_its_names() {
    let node = Server::start(ServerOptions::default());
    let rule = json!({"ecrRepositoryPrefix": "hub", "upstreamRegistryUrl": "registry-1.docker.io"});
    let ecr = SigningClient::new(&tests::amazon::access_key(&node));
    ecr.call(node.host(), "CreatePullThroughCacheRule", &rule).assert_status(200);
    import(&node);
    gate(&node, &["set", "hub/library/*", "--severity", "low"]).expect("a gate");
    // Nothing is pulled, so Docker Hub is not asked.
    let rules = |name: &str| node.root().get(format!("/api/v1/repositories/rules?name={name}")).send().text();
    for (name, is_covered) in [("hub/nginx", true), ("hub/team/app", false)] {
        command_output(&node, DEFAULT_ACCOUNT, &["repo", "create", name]);
        assert_eq!(rules(name).contains("hub/library/*"), is_covered, "{}", rules(name));
    }
}

#[test]
fn a_statement_from_upstream_counts_once_its_layer_is_here() {
    let upstream = Server::start(ServerOptions { anonymous_pull: true, ..ServerOptions::default() });
    let image = push(&upstream.root(), "app", "v1", "1.0-1");
    let document = statement("not_affected", "2026-12-11T00:00:00Z");
    attach(&upstream.root(), "app", &image, OPEN_VEX, &document);

    let arguments = ["--outgoing-networks", "127.0.0.1"].map(str::to_owned).into();
    let node = Server::start(ServerOptions { arguments, ..ServerOptions::default() });
    let root = node.root();
    import(&node);
    command_output(&node, DEFAULT_ACCOUNT, &["cache", "add", &upstream.url(), "--prefix", "lan"]);
    let pull = |blob: &str| {
        root.get(format!("/v2/lan/app/blobs/{blob}")).send().assert_status(200);
    };
    for blob in blobs(&root, "lan/app", "v1") {
        pull(&blob);
    }
    command_output(&node, DEFAULT_ACCOUNT, &["scan", "run", "lan/app:v1"]);
    assert_eq!(root.referrers("lan/app", &image).len(), 1);
    let show = || command_output(&node, DEFAULT_ACCOUNT, &["scan", "show", "--all", "lan/app:v1"]);
    let shown = show();
    assert!(shown.contains(VULNERABILITY) && !shown.contains("not affected"), "{shown}");
    gate(&node, &["set", "lan/*", "--severity", "low", "--mode", "warn"]).expect("a gate");
    let wait_for_warning = |is_expected: bool| {
        wait_for("the decision of the gate", CLUSTER_TIMEOUT, || {
            let said = gate(&node, &["check", "lan/app:v1"])?;
            if said.contains(VULNERABILITY) == is_expected { Ok(()) } else { Err(said) }
        });
    };
    wait_for_warning(true);
    pull(&sha256(document.to_string().as_bytes()));
    let shown = show();
    assert!(shown.contains("not affected"), "{shown}");
    wait_for_warning(false);
}

#[test]
fn gates_that_make_no_sense_are_refused() {
    let node = Server::start(ServerOptions::default());
    let wrong = |arguments: &[&str]| command_error(&node, DEFAULT_ACCOUNT, &[&["gate"], arguments].concat());
    for (arguments, words) in [
        (&["set", "*"][..], "needs a condition"),
        (&["set", "Prod", "--severity", "high"], "a pattern has"),
        (&["set", "*", "--severity", "worst"], "low, medium, high or critical"),
        (&["set", "*", "--key", "/dev/null"], "a key is PEM"),
        (&["remove", "*"], "no gate of this pattern"),
        (
            &["except", "*", "--package", "x", "--reason", "r", "--owner", "o", "--until", "soon"],
            "2026-12-31",
        ),
        (
            &["except", "*", "--package", "x", "--reason", "r", "--owner", "o", "--until", "2999-12-31"],
            "no gate",
        ),
        (&["check", "app:v1"], "no such image"),
    ] {
        let said = wrong(arguments);
        assert!(said.contains(words), "{arguments:?}: {said}");
    }
}

#[test]
fn an_image_that_docker_runs_despite_its_media_types_is_no_artifact() {
    let node = Server::start(ServerOptions::default());
    let (root, puller) = (node.root(), puller(&node));
    import(&node);
    let (config, layer) = (br#"{"os":"linux"}"#.as_slice(), layer("1.0-1"));
    root.push_blob("prod/app", config);
    root.push_blob("prod/app", &layer);
    gate(&node, &["set", "prod/*", "--severity", "high"]).expect("a gate");
    for (tag, kind) in [("bytes", "application/octet-stream"), ("json", "application/json")] {
        let mut manifest = image(config, &[&layer]);
        manifest["config"]["mediaType"] = kind.into();
        manifest["layers"][0]["mediaType"] = "application/octet-stream".into();
        root.put_image("prod/app", tag, &json_bytes(&manifest));
        wait_for_refusal(&puller, "prod/app", tag, Some(VULNERABILITY));
    }
}

#[test]
fn copies_and_checks_request_the_missing_scan_and_ecr_rescans_after_it_deletes_a_vex_document() {
    let node = Server::start(ServerOptions::default());
    let (root, signed) = (node.root(), SigningClient::new(&tests::amazon::access_key(&node)));
    import(&node);
    let image = push(&root, "app", "v1", "1.0-1");
    gate(&node, &["set", "*", "--severity", "low"]).expect("a gate");
    let wait_for_count = |expected: u64| {
        wait_for("the number of findings", CLUSTER_TIMEOUT, || {
            let scan = root.get("/api/v1/scans").send().json()["scans"][0].clone();
            let count = scan["counts"]["CRITICAL"].as_u64().unwrap_or_default();
            if scan["status"] == "COMPLETE" && count == expected { Ok(()) } else { Err(scan.to_string()) }
        });
    };
    assert!(
        command_error(&node, DEFAULT_ACCOUNT, &["image", "copy", "app:v1", "other"])
            .contains("not scanned yet")
    );
    wait_for_count(1);
    let document = attach(&root, "app", &image, OPEN_VEX, &statement("not_affected", "2026-12-11T00:00:00Z"));
    wait_for_count(0);
    let input = json!({ "repositoryName": "app", "imageIds": [{ "imageDigest": document }] });
    signed.call(node.host(), "BatchDeleteImage", &input).assert_status(200);
    wait_for_count(1);

    push(&root, "app", "v2", "2.0-1");
    wait_for("the scan that a check requests", CLUSTER_TIMEOUT, || gate(&node, &["check", "app:v2"]));
}
