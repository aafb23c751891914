//! Tests each protection against each way into a repository and out of it. The rules are set for patterns, before any of
//! their repositories exists.

use serde_json::{Value, json};
use tests::advice::{follow_advice, problem};
use tests::amazon::access_key;
use tests::cluster::{CLUSTER_TIMEOUT, Cluster, run_shoal};
use tests::content::{descriptor, json_bytes, media_type, sha256, unique_number};
use tests::http::Client;
use tests::principal::{DEFAULT_ACCOUNT, allow, command_output, create_user, put_policy, write_file};
use tests::registry::Image;
use tests::signing_client::SigningClient;
use tests::wait::wait_for;
use tests::{Server, ServerOptions, wait_until};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    Push,
    EcrApi,
    Copy,
    Undo,
    Cache,
    Import,
    Bundle,
    /// From the region `before`.
    Replication,
    /// To the region `after`.
    Replica,
    Edge,
}

/// Number of the image that a tag names, after the first and then the second came in by one way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Outcome {
    stored: Option<usize>,
    /// The image that leaves by the same way.
    taken_out: Option<usize>,
    without_login: Option<usize>,
}

/// The first part of a repository's name, and the outcome under its rule.
const PROTECTIONS: [(&str, Outcome); 5] = [
    ("plain", Outcome { stored: Some(2), taken_out: Some(2), without_login: None }),
    ("immutable", Outcome { stored: Some(1), taken_out: Some(1), without_login: None }),
    ("gated", Outcome { stored: Some(2), taken_out: None, without_login: None }),
    ("public", Outcome { stored: Some(2), taken_out: Some(2), without_login: Some(2) }),
    ("full", Outcome { stored: None, taken_out: None, without_login: None }),
];

fn run(node: &Server, line: &str) -> String {
    command_output(node, DEFAULT_ACCOUNT, &Vec::from_iter(line.split(' ')))
}

/// Runs a command that a protection may refuse.
fn attempt(node: &Server, line: &str) -> bool {
    let output = run_shoal(node, &Vec::from_iter(line.split(' ')));
    assert!(matches!(output.status.code(), Some(0 | 1)), "{line}: {output:?}");
    output.status.success()
}

fn in_region(client: &Client, region: &str) -> Client {
    client.with_host_header(&format!("{DEFAULT_ACCOUNT}.dkr.ecr.{region}.example"))
}

fn pulled(client: &Client, repository: &str) -> Option<String> {
    let response = client.get(format!("/v2/{repository}/manifests/v1")).send_until_available();
    (response.status == 200).then(|| sha256(&response.body))
}

fn offer_blobs(client: &Client, repository: &str, image: &Image) {
    for blob in [&image.config, &image.layer] {
        let target = format!("/v2/{repository}/blobs/uploads/?digest={}", sha256(blob));
        client.post(target).body(blob.clone()).send_until_available();
    }
}

/// Pushes an image as `v1`, and returns the status.
fn offer(client: &Client, repository: &str, image: &Image) -> u16 {
    offer_blobs(client, repository, image);
    client.put_manifest(repository, "v1", media_type::IMAGE, &image.manifest).status
}

fn replicate(node: &Server, from: &str, to: &str, prefixes: &[String]) {
    let filters = prefixes.iter().map(|prefix| json!({"filter": prefix, "filterType": "PREFIX_MATCH"}));
    let destinations = json!([{"region": to, "registryId": DEFAULT_ACCOUNT}]);
    let rule = json!({"destinations": destinations, "repositoryFilters": Vec::from_iter(filters)});
    let (ecr, input) = (
        SigningClient::new(&access_key(node)).in_region(from),
        json!({"replicationConfiguration": {"rules": [rule]}}),
    );
    ecr.call(node.host(), "PutReplicationConfiguration", &input).assert_status(200);
}

/// Returns the file of a public key that has signed nothing.
fn unused_key(node: &Server) -> String {
    let key = node.file("key").display().to_string();
    let mut command = std::process::Command::new(tests::server::shoal_binary());
    assert!(command.args(["bundle", "key", &key]).output().expect("a result").status.success());
    format!("{key}.pub")
}

struct Ways<'a> {
    node: &'a Server,
    edge: &'a Server,
    /// Another registry, which is open to everybody.
    hub: &'a Server,
    pusher: Client,
    puller: Client,
    ecr: SigningClient,
    pullers_ecr: SigningClient,
}

impl Ways<'_> {
    /// Tries to make `v1` of `PREFIX/app` name the first image, and then the second.
    fn bring_in(&self, way: Way, prefix: &str, [first, second]: &[Image; 2]) {
        let (Self { node, hub, pusher, .. }, repository) = (self, &format!("{prefix}/app"));
        let each = |bring: &dyn Fn(&Image)| [first, second].into_iter().for_each(bring);
        match way {
            Way::Push => each(&|image| _ = offer(pusher, repository, image)),
            Way::Edge => each(&|image| _ = offer(&pusher.with_host(self.edge.host()), repository, image)),
            Way::EcrApi => each(&|image| {
                attempt(node, &format!("repo create {repository}"));
                offer_blobs(pusher, repository, image);
                let manifest = String::from_utf8_lossy(&image.manifest);
                let input =
                    json!({"repositoryName": repository, "imageTag": "v1", "imageManifest": manifest});
                self.ecr.call(node.host(), "PutImage", &input);
            }),
            Way::Copy => each(&|image| {
                offer(pusher, "source", image);
                attempt(node, &format!("image copy source:v1 {repository}"));
            }),
            Way::Undo => {
                offer(pusher, repository, second);
                attempt(node, &format!("image delete {repository}:v1 --yes"));
                offer(pusher, repository, first);
                attempt(node, &format!("image undo {repository}@{}", second.digest));
                attempt(node, &format!("image undo {repository}:v1 --to {}", second.digest));
            }
            Way::Cache => {
                run(node, &format!("cache add {} --prefix {prefix}", hub.url()));
                each(&|image| {
                    offer(&hub.root(), "app", image);
                    attempt(node, &format!("cache refresh {repository}:v1"));
                });
            }
            Way::Import => each(&|image| {
                offer(&hub.root(), "app", image);
                let (name, url) = (prefix.replace('/', "-"), hub.url());
                attempt(
                    node,
                    &format!("import set {name} {url} --prefix {prefix} --repository app --every 1h --wait"),
                );
            }),
            Way::Bundle => each(&|image| {
                offer(&hub.root(), repository, image);
                let file = node.file(&unique_number().to_string()).display().to_string();
                run(hub, &format!("bundle export {file} --repository {repository}"));
                attempt(node, &format!("bundle import {file} --insecure-unsigned"));
            }),
            Way::Replication | Way::Replica => each(&|image| {
                let regions = if way == Way::Replica { ["local", "after"] } else { ["before", "local"] };
                let ([from, to], marker) =
                    (regions.map(|region| in_region(pusher, region)), Image::new("marker"));
                offer(&from, repository, image);
                offer(&from, "marker", &marker);
                wait_until("the replication", CLUSTER_TIMEOUT, || {
                    pulled(&to, "marker").as_ref() == Some(&marker.digest)
                });
            }),
        }
    }

    fn take_out(&self, way: Way, repository: &str) -> Option<String> {
        let Self { node, hub, puller, .. } = self;
        match way {
            Way::Push | Way::Undo | Way::Cache | Way::Import | Way::Replication => pulled(puller, repository),
            Way::Edge => pulled(&puller.with_host(self.edge.host()), repository),
            Way::Replica => pulled(&in_region(puller, "after"), repository),
            Way::EcrApi => {
                let input = json!({"repositoryName": repository, "imageIds": [{"imageTag": "v1"}]});
                let found = self.pullers_ecr.call(node.host(), "BatchGetImage", &input).json();
                found["images"][0]["imageId"]["imageDigest"].as_str().map(str::to_owned)
            }
            Way::Copy => {
                attempt(node, &format!("image copy {repository}:v1 out/{repository}"));
                pulled(puller, &format!("out/{repository}"))
            }
            Way::Bundle => {
                let file = node.file(&unique_number().to_string()).display().to_string();
                run(hub, &format!("repo delete {repository} --yes"));
                if attempt(node, &format!("bundle export {file} --image {repository}:v1")) {
                    attempt(hub, &format!("bundle import {file} --insecure-unsigned"));
                }
                pulled(&hub.root(), repository)
            }
        }
    }

    fn see(&self, way: Way, repository: &str, images: &[Image; 2]) -> Outcome {
        let number = |digest: Option<String>| {
            Some(images.iter().position(|image| Some(&image.digest) == digest.as_ref())? + 1)
        };
        let input = json!({"repositoryName": repository, "imageIds": [{"imageTag": "v1"}]});
        let stored = self.ecr.call(self.node.host(), "DescribeImages", &input).json();
        let anonymous = match way {
            Way::Edge => self.edge.anonymous(),
            Way::Replica => in_region(&self.node.anonymous(), "after"),
            _ => self.node.anonymous(),
        };
        Outcome {
            stored: number(stored["imageDetails"][0]["imageDigest"].as_str().map(str::to_owned)),
            taken_out: number(self.take_out(way, repository)),
            without_login: number(pulled(&anonymous, repository)),
        }
    }
}

/// Returns the clients of a new user with a right on all repositories.
fn user_with(node: &Server, right: &str) -> (Client, SigningClient) {
    let client = create_user(node, DEFAULT_ACCOUNT, right);
    run(node, &format!("grant {right} {right} *"));
    let key: Value =
        serde_json::from_str(&run(node, &format!("access-key create --of {right} -o json"))).expect("JSON");
    (client, SigningClient::new(&key))
}

#[test]
fn each_protection_holds_on_each_way_in_and_out() {
    use Way::{Bundle, Cache, Copy, EcrApi, Edge, Import, Push, Replica, Replication, Undo};
    let reach = ["--outgoing-networks", "127.0.0.1"].map(str::to_owned);
    let mut cluster = Cluster::start_with(1, |_, options| options.arguments.extend(reach.clone()));
    let login = write_file(&cluster.nodes[0], "login", "push:the password of push");
    let [(pusher, ecr), (puller, pullers_ecr)] =
        ["push", "pull"].map(|right| user_with(&cluster.nodes[0], right));
    let edge = cluster.join_edge(&["--outbox", "64MiB", "--outbox-login-file", &login]);
    let hub = Server::start(ServerOptions {
        arguments: vec!["--anonymous-pull".to_owned()],
        ..ServerOptions::default()
    });
    let node = &cluster.nodes[0];
    run(node, "repo update immutable/* --immutable-tags --tag v*");
    run(node, &format!("gate set gated/* --all-regions --key {}", unused_key(node)));
    run(node, "grant all:anonymous pull public/*");
    run(node, "quota set bytes 1 --repository full/*");
    for (from, to, way) in [("before", "local", "replication"), ("local", "after", "replica")] {
        let prefixes =
            PROTECTIONS.iter().map(|(name, _)| format!("{name}/{way}/")).chain(["marker".to_owned()]);
        replicate(node, from, to, &Vec::from_iter(prefixes));
    }

    let ways = Ways { node, edge: &edge, hub: &hub, pusher: pusher.clone(), puller, ecr, pullers_ecr };
    for way in [Push, EcrApi, Copy, Undo, Cache, Import, Bundle, Replication, Replica, Edge] {
        for (protection, expected) in PROTECTIONS {
            let prefix = format!("{protection}/{way:?}").to_lowercase();
            let (repository, images) = (format!("{prefix}/app"), [(); 2].map(|()| Image::new("app")));
            ways.bring_in(way, &prefix, &images);
            // A cache without room serves what it cannot store.
            let taken_out = if (way, protection) == (Cache, "full") { Some(2) } else { expected.taken_out };
            // Replicas and edges follow a moment later.
            wait_for(&repository, CLUSTER_TIMEOUT, || match ways.see(way, &repository, &images) {
                seen if seen == (Outcome { taken_out, ..expected }) => Ok(()),
                seen if matches!(way, Replication | Replica | Edge) => Err(format!("{seen:?}")),
                seen => panic!("{repository}: {seen:?}"),
            });
        }
    }

    cluster.nodes[0].kill();
    let cut_off = pusher.with_host(edge.host());
    let statuses =
        ["plain", "immutable"].map(|name| offer(&cut_off, &format!("{name}/edge/app"), &Image::new("app")));
    assert_eq!(statuses, [201, 400], "in the outbox");
}

#[test]
fn a_gate_on_a_public_repository_asks_for_a_login_and_no_attachment_opens_its_layers() {
    let node = Server::start(ServerOptions::default());
    run(&node, &format!("gate set * --key {}", unused_key(&node)));
    run(&node, "grant all:anonymous pull *");
    let image = Image::with_layer("app", b"\x1f\x8b\x08".to_vec());
    node.root().push(&image, "v1");
    let (anonymous, path) = (node.anonymous(), "/v2/app/manifests/v1");
    let with_token = Client::bearer(node.host(), &anonymous.token(&["repository:app:pull"]));
    let statuses = [anonymous.head(path), anonymous.get(path), with_token.head(path)]
        .map(|request| request.send().status);
    assert_eq!(statuses, [401, 403, 403]);

    node.root().push_blob("app", b"{}");
    let attachment = json_bytes(&json!({
        "schemaVersion": 2, "mediaType": media_type::IMAGE, "config": descriptor("application/x-other", &image.layer),
        "layers": [descriptor("text/plain", b"{}")], "subject": descriptor(media_type::IMAGE, &image.manifest),
    }));
    node.root().put_image("app", &sha256(&attachment), &attachment);
    anonymous.get(format!("/v2/app/blobs/{}", sha256(&image.layer))).send().assert_status(403);
}

#[test]
fn only_an_admin_removes_a_tag_that_a_pattern_makes_immutable() {
    let node = Server::start(ServerOptions::default());
    let (dev, ecr) = user_with(&node, "push");
    for action in [
        "BatchDeleteImage",
        "DeleteRepository",
        "GetLifecyclePolicy",
        "PutLifecyclePolicy",
        "StartLifecyclePolicyPreview",
        "GetLifecyclePolicyPreview",
    ] {
        put_policy(&node, DEFAULT_ACCOUNT, "user/push", action, &allow(&format!("ecr:{action}"), "*"));
    }
    run(&node, "repo update pay/* --immutable-tags --tag v*");
    let as_dev = |line: &str| {
        let mut command = std::process::Command::new(tests::server::shoal_binary());
        command.args(line.split(' ')).args(["--user", "push", "--url", &node.url()]);
        let output = command.env("SHOAL_PASSWORD", "the password of push").output().expect("a result");
        String::from_utf8_lossy(&output.stderr).into_owned()
    };
    as_dev("repo create pay/api");
    let [release, _] = ["v1", "nightly"].map(|tag| dev.push_image("pay/api", tag));
    let delete = |reference: &str| dev.delete(format!("/v2/pay/api/manifests/{reference}")).send();
    let batch = json!({"repositoryName": "pay/api", "imageIds": [{"imageTag": "v1"}]});
    for refusal in [
        delete("v1").text(),
        delete(&release.digest).text(),
        ecr.call(node.host(), "BatchDeleteImage", &batch).text(),
        as_dev("image delete pay/api:v1 --yes"),
        as_dev("image move pay/api:v1 other"),
        as_dev("repo delete pay/api --yes"),
    ] {
        assert!(refusal.contains("a pattern makes immutable"), "{refusal}");
    }
    // A rule can take neither the image, nor the tag alone.
    dev.put_image("pay/api", "stable", &release.manifest);
    dev.push_image("pay/api", "v2");
    for rules in ["--keep-last 1 --tags v*", "--keep-last 1"] {
        let said = as_dev(&format!("lifecycle set pay/api {rules} --yes"));
        assert!(!said.contains("ecr:"), "{said}");
        assert!(run(&node, "lifecycle preview pay/api").contains("a pattern makes its tag v1 immutable"));
        run(&node, "lifecycle run pay/api --yes");
    }
    delete("nightly").assert_status(404);
    assert_eq!(offer(&dev, "pay/api", &Image::new("pay/api")), 400);
    wait_until("the refusal in the audit log", CLUSTER_TIMEOUT, || {
        let denied = run(&node, "audit --denied");
        denied.lines().any(|line| line.contains("ecr:PutImage") && line.contains("cannot be overwritten"))
    });
    run(&node, "grant push admin pay/api");
    // This is what `skopeo delete` sends for the tag `stable`.
    assert!(delete(&release.digest).text().contains("its tag v1 is immutable, and it has other tags"));
    delete("v1").assert_status(202);
}

#[test]
fn a_deletion_in_an_unprotected_region_does_not_reach_an_immutable_tag() {
    let node = Server::start(ServerOptions::default());
    let (here, there) = (node.root(), in_region(&node.root(), "there"));
    let destinations = json!([{"region": "local", "registryId": DEFAULT_ACCOUNT}]);
    let rules = json!([{"destinations": destinations, "deleteReplication": {"enabled": true}}]);
    let ecr = SigningClient::new(&access_key(&node)).in_region("there");
    ecr.call(
        node.host(),
        "PutReplicationConfiguration",
        &json!({"replicationConfiguration": {"rules": rules}}),
    )
    .assert_status(200);
    run(&node, "repo update here/* --immutable-tags");
    run(&node, "repo update both/* --immutable-tags --all-regions");
    for name in ["here/app", "both/app"] {
        let image = there.push_image(name, "v1");
        wait_until("the replica", CLUSTER_TIMEOUT, || pulled(&here, name).is_some());
        there.delete(format!("/v2/{name}/manifests/v1")).send().assert_status(202);
        there.delete(format!("/v2/{name}/manifests/{}", image.digest)).send().assert_status(202);
    }
    wait_until("the deletion", CLUSTER_TIMEOUT, || pulled(&here, "both/app").is_none());
    assert!(pulled(&here, "here/app").is_some());

    // Only attachments can move under a tag that looks like theirs.
    let (tag, image) = (format!("sha256-{}.sig", "a".repeat(64)), here.push_image("here/app", "v2"));
    here.push_image("here/app", &tag);
    here.put_manifest("here/app", &tag, media_type::IMAGE, &image.manifest).assert_status(400);
    let tag = format!("{}.sig", image.digest.replace(':', "-"));
    here.push_signatures("here/app", &tag, &[b"{}"]);
    here.push_signatures("here/app", &tag, &[b"{}", b"[]"]);
}

#[test]
fn a_replica_without_the_gate_of_its_source_is_a_problem_until_it_covers_all_regions() {
    let node = Server::start(ServerOptions::default());
    let there = in_region(&user_with(&node, "pull").0, "there");
    replicate(&node, "local", "there", &["prod/".to_owned()]);
    node.root().push_image("prod/app", "v1");
    wait_until("the replica", CLUSTER_TIMEOUT, || pulled(&there, "prod/app").is_some());
    let key = unused_key(&node);
    run(&node, &format!("gate set dev/* --key {key}"));
    assert_eq!(problem(&node, "replica-without-gate"), None);
    let set = run_shoal(&node, &["gate", "set", "prod/*", "--key", &key]);
    let said = String::from_utf8_lossy(&[set.stdout, set.stderr].concat()).into_owned();
    assert!(said.contains("only local") && said.contains("000000000000/there lacks the gate"), "{said}");
    assert!(pulled(&there, "prod/app").is_some());
    follow_advice(&node, "replica-without-gate");
    assert_eq!(pulled(&there, "prod/app"), None);

    // A permission for one region does not reach the others.
    let local = create_user(&node, DEFAULT_ACCOUNT, "local");
    let condition = json!({"StringEquals": {"aws:RequestedRegion": "local"}});
    let policy =
        json!({"Statement": {"Effect": "Allow", "Action": "ecr:*", "Resource": "*", "Condition": condition}});
    put_policy(&node, DEFAULT_ACCOUNT, "user/local", "local", &policy.to_string());
    let remove = |pattern: &str| local.delete(format!("/api/v1/gates?pattern={pattern}")).send().status;
    assert_eq!([remove("prod/*"), remove("dev/*")], [403, 200]);
    // The region's own gate of the same pattern decides.
    run(&node, &format!("gate set prod/* --mode warn --key {key} --registry 000000000000/there"));
    assert!(pulled(&there, "prod/app").is_some());
}

#[test]
fn grants_and_policies_neither_replace_nor_hide_each_other() {
    let node = Server::start(ServerOptions::default());
    let (puller, ecr) = (user_with(&node, "pull").0, SigningClient::new(&access_key(&node)));
    replicate(&node, "local", "there", &["prod/".to_owned()]);
    for name in ["open/app", "prod/app"] {
        node.root().push_image(name, "v1");
    }
    run(&node, "grant all:anonymous pull open/*");
    let user = format!("arn:aws:iam::{DEFAULT_ACCOUNT}:user/pull");
    let mut deny =
        json!({"Sid": "No", "Effect": "Deny", "Principal": {"AWS": user}, "Action": "ecr:BatchGetImage"});
    let policy = |statement: &Value| json!({"Version": "2012-10-17", "Statement": [statement]}).to_string();
    let input = json!({"repositoryName": "prod/app", "policyText": policy(&deny)});
    ecr.call(node.host(), "SetRepositoryPolicy", &input).assert_status(200);
    deny["Resource"] = format!("arn:aws:ecr:local:{DEFAULT_ACCOUNT}:repository/secret").into();
    ecr.call(node.host(), "PutRegistryPolicy", &json!({"policyText": policy(&deny)})).assert_status(200);
    assert!(pulled(&node.anonymous(), "open/app").is_some());
    assert_eq!(ecr.call(node.host(), "GetRegistryPolicy", &json!({})).json()["policyText"], policy(&deny));

    wait_until("the replica", CLUSTER_TIMEOUT, || pulled(&in_region(&puller, "there"), "prod/app").is_some());
    let listed = run(&node, "who-can pull prod/app");
    let line = listed.lines().find(|line| line.starts_with("user/pull"));
    assert!(line.is_some_and(|line| line.contains("only at the replica in there")), "{listed}");
    let note = run_shoal(&node, &["who-can", "pull", "prod/app"]).stderr;
    assert!(String::from_utf8_lossy(&note).contains("--anonymous-pull"));

    let narrower = run_shoal(&node, &["grant", "pull", "pull", "prod/app"]);
    assert!(
        String::from_utf8_lossy(&narrower.stderr).contains("still has a wider grant: pull *"),
        "{narrower:?}"
    );
}

#[test]
fn commands_and_pushes_need_what_the_api_of_ecr_needs() {
    let node = Server::start(ServerOptions::default());
    let (lead, key) = (user_with(&node, "admin").0, access_key(&node));
    let public = SigningClient::new(&key).for_public_registries();
    public.call(node.host(), "CreateRepository", &json!({"repositoryName": "app"})).assert_status(200);
    node.root().push_image("app", "v1");
    let registry = format!("{DEFAULT_ACCOUNT}/ecr-public");
    let copy = |client: &Client| {
        let request = json!({"from": "app:v1", "to": "app", "to_registry": registry});
        client
            .post("/api/v1/copies")
            .header("content-type", "application/json")
            .body(json_bytes(&request))
            .send()
            .status
    };
    assert_eq!([copy(&lead), copy(&node.root())], [403, 200]);
    lead.delete(format!("/api/v1/images?image=app:v1&registry={registry}")).send().assert_status(403);

    let deny = json!({"Statement": {"Effect": "Deny", "Action": "ecr:CreateRepository", "Resource": "*"}});
    put_policy(&node, DEFAULT_ACCOUNT, "user/admin", "no-new", &deny.to_string());
    assert_eq!(
        ["app", "new"].map(|name| lead.post(format!("/v2/{name}/blobs/uploads/")).send().status),
        [202, 403]
    );

    run(&node, "user create corp/alex");
    let alex = format!("arn:aws:iam::{DEFAULT_ACCOUNT}:user/alex");
    let deny = json!({"Statement": {"Effect": "Deny", "Principal": {"AWS": alex}, "Action": "ecr:*"}});
    let input = json!({"repositoryName": "app", "policyText": deny.to_string()});
    let refusal = SigningClient::new(&key).call(node.host(), "SetRepositoryPolicy", &input).text();
    assert!(refusal.contains("write user/corp/alex"), "{refusal}");
}
