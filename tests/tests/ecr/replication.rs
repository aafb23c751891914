//! Tests replication of images to other registries by the rules of Amazon ECR.

use serde_json::{Value, json};
use tests::Server;
use tests::advice::{wait_for_problem, wait_for_solution};
use tests::amazon::{access_key, access_key_of};
use tests::cluster::{CLUSTER_TIMEOUT, Cluster, run_shoal};
use tests::content::{image, json_bytes, media_type, sha256, unique_bytes};
use tests::http::Client;
use tests::principal::create_account;
use tests::signing_client::{SigningClient, error_type};
use tests::wait::wait_until;

const OTHER: &str = "111111111111";

/// One node each in the regions `local` and `eu-west-1`, and access keys of two accounts.
struct Fixture {
    cluster: Cluster,
    own: SigningClient,
    other: SigningClient,
}

impl Fixture {
    fn new() -> Self {
        let mut cluster = Cluster::start(1);
        cluster.join_in("eu-west-1");
        let node = &cluster.nodes[0];
        create_account(node, OTHER);
        let own = SigningClient::new(&access_key(node));
        let other = SigningClient::new(&access_key_of(node, OTHER)).in_region("us-east-1");
        Self { cluster, own, other }
    }

    fn node(&self) -> &Server {
        &self.cluster.nodes[0]
    }

    #[track_caller]
    fn call(&self, by: &SigningClient, operation: &str, input: &Value) -> Value {
        let answer = by.call(self.node().host(), operation, input);
        answer.assert_status(200);
        serde_json::from_slice(&answer.body).unwrap_or_default()
    }

    fn replicate(&self, by: &SigningClient, rules: &Value) {
        self.call(
            by,
            "PutReplicationConfiguration",
            &json!({ "replicationConfiguration": { "rules": rules } }),
        );
    }

    /// Returns a client for the default account's registry in this region, on the node at index `place`.
    fn in_region(&self, region: &str, place: usize) -> Client {
        self.cluster.nodes[place].root().with_host_header(&format!("000000000000.dkr.ecr.{region}.example"))
    }

    /// Waits until the replications of an image have these results, given as region, status and failure code.
    fn wait_for_statuses(&self, repository: &str, digest: &str, expected: &[(&str, &str, Option<&str>)]) {
        let expected: Vec<Value> =
            expected.iter().map(|(region, status, code)| json!([region, status, code])).collect();
        let input = json!({ "repositoryName": repository, "imageId": { "imageDigest": digest } });
        wait_until(&format!("{repository} is as {expected:?}"), CLUSTER_TIMEOUT, || {
            let answer = self.call(&self.own, "DescribeImageReplicationStatus", &input);
            let statuses = answer["replicationStatuses"].as_array().cloned().unwrap_or_default();
            let found: Vec<Value> = statuses
                .iter()
                .map(|status| json!([status["region"], status["status"], status["failureCode"]]))
                .collect();
            found == expected
        });
    }
}

fn destination(region: &str, account: &str) -> Value {
    json!({ "region": region, "registryId": account })
}

/// Lets the other account's registry policy allow the replication.
fn allow_replication(ground: &Fixture, more: &[&str]) {
    let policy = json!({ "Version": "2012-10-17", "Statement": [{
        "Sid": "in", "Effect": "Allow", "Principal": { "AWS": "arn:aws:iam::000000000000:root" },
        "Action": ([&["ecr:ReplicateImage", "ecr:CreateRepository"], more].concat()),
        "Resource": format!("arn:aws:ecr:us-east-1:{OTHER}:repository/*"),
    }] });
    ground.call(&ground.other, "PutRegistryPolicy", &json!({ "policyText": policy.to_string() }));
}

#[test]
fn images_go_one_hop_where_the_rules_say_and_so_do_their_deletions() {
    let mut ground = Fixture::new();
    let root = ground.node().root();
    let before = root.push_image("prod/app", "old");
    ground.replicate(
        &ground.own,
        &json!([
            { "destinations": [destination("eu-west-1", "000000000000")], "deleteReplication": { "enabled": true },
              "repositoryFilters": [{ "filter": "prod", "filterType": "PREFIX_MATCH" }] },
            { "destinations": [destination("us-east-1", OTHER)] },
        ]),
    );
    // Replicated images are not replicated further.
    let onward = ground.own.clone().in_region("eu-west-1");
    ground.replicate(&onward, &json!([{ "destinations": [destination("ap-south-1", "000000000000")] }]));
    let image = root.push_image("production/app", "v1");
    let beside = root.push_image("dev/app", "v1");
    let refused = ("us-east-1", "FAILED", Some("AccessDenied"));
    ground.wait_for_statuses("production/app", &image.digest, &[("eu-west-1", "COMPLETE", None), refused]);
    ground.wait_for_statuses("dev/app", &beside.digest, &[refused]);
    ground.wait_for_statuses("prod/app", &before.digest, &[]);
    let europe = ground.in_region("eu-west-1", 0);
    europe.get("/v2/production/app/manifests/v1").send_until_available().assert_status(200);
    europe.get("/v2/prod/app/manifests/old").send_until_available().assert_error(404, "MANIFEST_UNKNOWN");
    // An image that was pushed there is replicated further. Once it has arrived, the other image would have arrived
    // too.
    let onward = ground.in_region("ap-south-1", 0);
    europe.push_image("own/app", "v1");
    wait_until("the pushed image to be replicated", CLUSTER_TIMEOUT, || {
        onward.get("/v2/own/app/manifests/v1").send().status == 200
    });
    onward
        .get("/v2/production/app/manifests/v1")
        .send_until_available()
        .assert_error(404, "MANIFEST_UNKNOWN");

    allow_replication(&ground, &[]);
    let next = root.push_image("production/app", "v1");
    let both = [("eu-west-1", "COMPLETE", None), ("us-east-1", "COMPLETE", None)];
    ground.wait_for_statuses("production/app", &next.digest, &both);
    let there = json!({ "repositoryName": "production/app" });
    let there = ground.call(&ground.other, "DescribeImages", &there);
    assert_eq!(there["imageDetails"][0]["imageTags"], json!(["v1"]), "{there}");

    wait_until("the replication to have no lag", CLUSTER_TIMEOUT, || {
        root.get("/metrics").send().text().contains("shoal_replication_lag_seconds 0")
    });

    // Deletions are replicated only where the rule says so.
    root.delete(format!("/v2/production/app/manifests/{}", next.digest))
        .send_until_available()
        .assert_status(202);
    wait_until("the deletion to be replicated", CLUSTER_TIMEOUT, || {
        europe.get(format!("/v2/production/app/manifests/{}", next.digest)).send().status == 404
    });
    europe
        .get(format!("/v2/production/app/manifests/{}", image.digest))
        .send_until_available()
        .assert_status(200);
    let there = ground.call(&ground.other, "DescribeImages", &json!({ "repositoryName": "production/app" }));
    assert_eq!(there["imageDetails"].as_array().map(Vec::len), Some(1), "{there}");

    // The blobs were also copied to the region.
    ground.cluster.nodes[0].kill();
    let alone = ground.in_region("eu-west-1", 1);
    for blob in [&image.layer, &image.config] {
        alone
            .get(format!("/v2/production/app/blobs/{}", sha256(blob)))
            .send_until_available()
            .assert_status(200);
    }
}

#[test]
fn a_replication_that_keeps_another_sbom_is_reported_as_failed() {
    let ground = Fixture::new();
    let (root, europe) = (ground.node().root(), ground.in_region("eu-west-1", 0));
    let app = root.push_image("prod/app", "v1");
    let tag = format!("{}.sbom", app.digest.replace(':', "-"));
    let [_, theirs] = [&root, &europe].map(|client| {
        let (config, document) = (b"{}".as_slice(), unique_bytes(100));
        client.push_blob("prod/app", config);
        client.push_blob("prod/app", &document);
        let sbom = json_bytes(&image(config, &[&document]));
        client.put_image("prod/app", &tag, &sbom);
        sbom
    });
    ground.replicate(&ground.own, &json!([{ "destinations": [destination("eu-west-1", "000000000000")] }]));
    root.put_image("prod/app", "v2", &app.manifest);
    let failed = ("eu-west-1", "FAILED", Some("UnableToReplicate"));
    ground.wait_for_statuses("prod/app", &app.digest, &[failed]);
    assert_eq!(
        europe.get("/v2/prod/app/manifests/v2").send_until_available().assert_status(200).body,
        app.manifest
    );
    assert_eq!(europe.get(format!("/v2/prod/app/manifests/{tag}")).send().body, theirs);
}

#[test]
fn an_image_that_is_replicated_after_a_failure_gets_all_its_tags() {
    let ground = Fixture::new();
    let root = ground.node().root();
    ground.replicate(&ground.own, &json!([{ "destinations": [destination("us-east-1", OTHER)] }]));
    let app = root.push_image("prod/app", "v1");
    ground.wait_for_statuses("prod/app", &app.digest, &[("us-east-1", "FAILED", Some("AccessDenied"))]);
    allow_replication(&ground, &[]);
    root.put_image("prod/app", "stable", &app.manifest);
    ground.wait_for_statuses("prod/app", &app.digest, &[("us-east-1", "COMPLETE", None)]);
    let there = ground.call(&ground.other, "DescribeImages", &json!({ "repositoryName": "prod/app" }));
    assert_eq!(there["imageDetails"][0]["imageTags"], json!(["stable", "v1"]), "{there}");
}

#[test]
fn a_backfill_copies_what_was_there_before_and_tells_of_each_image() {
    let ground = Fixture::new();
    let root = ground.node().root();
    for number in 0..5 {
        root.push_image("prod/app", &format!("v{number}"));
    }
    let wish = json!({ "destination": destination("eu-west-1", "000000000000") });
    let refused = ground.own.call(ground.node().host(), "StartReplicationBackfill", &wish);
    assert_eq!(error_type(&refused), "400 ValidationException");
    ground.replicate(&ground.own, &json!([{ "destinations": [destination("eu-west-1", "000000000000")] }]));
    let started = ground.call(&ground.own, "StartReplicationBackfill", &wish);
    assert_eq!(started["status"], "PREPARING", "{started}");
    let id = json!({ "replicationBackfillId": started["replicationBackfillId"] });
    let results = || ground.call(&ground.own, "DescribeReplicationBackfillResults", &id);
    wait_until("the backfill to be complete", CLUSTER_TIMEOUT, || results()["status"] == "COMPLETE");
    let done = results();
    assert_eq!(done["progress"]["completedReplicationCount"], 5, "{done}");
    assert_eq!(done["results"].as_array().map(Vec::len), Some(5), "{done}");
    let mut page = id.clone();
    page["maxResults"] = json!(2);
    let first = ground.call(&ground.own, "DescribeReplicationBackfillResults", &page);
    page["nextToken"] = first["nextToken"].clone();
    let second = ground.call(&ground.own, "DescribeReplicationBackfillResults", &page);
    assert_eq!(first["results"][1], done["results"][1]);
    assert_eq!(second["results"][0], done["results"][2]);
    assert_eq!(ground.in_region("eu-west-1", 1).tags("prod/app").len(), 5);
    let late = ground.own.call(ground.node().host(), "StopReplicationBackfill", &id);
    assert_eq!(error_type(&late), "400 ReplicationBackfillInvalidStatusException");
    let list = ground.call(&ground.own, "ListReplicationBackfills", &json!({}));
    assert_eq!(list["backfills"].as_array().map(Vec::len), Some(1), "{list}");
    let jobs = run_shoal(ground.node(), &["job", "list"]);
    assert!(
        !String::from_utf8_lossy(&jobs.stdout).contains("backfill"),
        "the job must be deleted after the backfill"
    );
}

#[test]
fn a_replica_that_is_tagged_or_protected_in_its_region_stays_whole() {
    let ground = Fixture::new();
    let rule = json!({ "destinations": [destination("eu-west-1", "000000000000")], "deleteReplication": { "enabled": true } });
    ground.replicate(&ground.own, &json!([rule]));
    let (root, europe) = (ground.node().root(), ground.in_region("eu-west-1", 0));
    let images = ["tagged", "protected", "plain"].map(|tag| {
        let [index, platform, _] = root.push_platforms("app", tag);
        let signature = format!("{}.sig", index.replace(':', "-"));
        let signed = root.push_image("app", &signature);
        ground.wait_for_statuses("app", &signed.digest, &[("eu-west-1", "COMPLETE", None)]);
        [index, platform, signature]
    });
    let index = europe.get("/v2/app/manifests/tagged").send().body;
    europe.put_manifest("app", "in-production", media_type::INDEX, &index).assert_status(201);
    let shoal =
        |arguments: &[&str]| assert!(run_shoal(ground.node(), arguments).status.success(), "{arguments:?}");
    shoal(&["image", "protect", "app:protected", "--registry", "000000000000/eu-west-1"]);

    shoal(&["image", "delete", "app:tagged", "app:protected", "app:plain", "--yes"]);
    wait_until("the deletions to be replicated", CLUSTER_TIMEOUT, || {
        images[2].iter().all(|name| !europe.has_manifest("app", name))
    });
    for name in images[..2].iter().flatten() {
        assert!(europe.has_manifest("app", name), "{name}");
    }
    assert_eq!(["in-production", "tagged"].map(|tag| europe.has_manifest("app", tag)), [true, false]);
}

#[test]
fn another_account_loses_images_only_if_its_policy_allows_deletions() {
    let ground = Fixture::new();
    let rule = json!({ "destinations": [destination("us-east-1", OTHER)], "deleteReplication": { "enabled": true } });
    ground.replicate(&ground.own, &json!([rule]));
    let push = |tag| {
        let digest = ground.node().root().push_image("app", tag).digest;
        ground.wait_for_statuses("app", &digest, &[("us-east-1", "COMPLETE", None)]);
        digest
    };
    let delete = |tag| {
        _ = ground.node().root().delete(format!("/v2/app/manifests/{}", push(tag))).send().assert_status(202)
    };
    let is_there = |tag| {
        ground
            .call(&ground.other, "ListImages", &json!({ "repositoryName": "app" }))
            .to_string()
            .contains(tag)
    };
    allow_replication(&ground, &[]);
    delete("first");
    // Once this image counts as complete, the job has passed the deletion.
    push("v1");
    assert!(is_there("first"));
    assert!(
        wait_for_problem(ground.node(), "deletions-denied").to_string().contains("ecr:ReplicateImageDelete")
    );
    allow_replication(&ground, &["ecr:ReplicateImageDelete"]);
    wait_for_solution(ground.node(), "deletions-denied");
    delete("second");
    wait_until("the deletion to arrive", CLUSTER_TIMEOUT, || !is_there("second"));
}

#[test]
fn a_signature_that_the_source_withdraws_goes_from_an_immutable_replica() {
    let ground = Fixture::new();
    let rule = json!({ "destinations": [destination("eu-west-1", "000000000000")], "deleteReplication": { "enabled": true } });
    ground.replicate(&ground.own, &json!([rule]));
    let immutable = json!({ "repositoryName": "app", "imageTagMutability": "IMMUTABLE" });
    ground.call(&ground.own.clone().in_region("eu-west-1"), "CreateRepository", &immutable);
    let (root, europe) = (ground.node().root(), ground.in_region("eu-west-1", 0));
    let tag = format!("{}.sig", root.push_image("app", "v1").digest.replace(':', "-"));
    for count in [2, 1] {
        let list = root.push_signatures("app", &tag, &[b"kept".as_slice(), b"withdrawn"][..count]);
        wait_until("the list to arrive", CLUSTER_TIMEOUT, || {
            let copy = europe.get(format!("/v2/app/manifests/{tag}")).send();
            copy.status == 200 && copy.json() == list
        });
    }
}
