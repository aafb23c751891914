//! Tests moves from CNCF Distribution and zot, with crane and cosign.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;

use serde_json::json;
use tests::cluster::{CLUSTER_TIMEOUT, Cluster, node_id};
use tests::content::{descriptor, index, json_bytes, media_type, sha256};
use tests::distribution::Distribution;
use tests::http::Client;
use tests::layout::{Compression, Entry, Layout};
use tests::principal::write_file;
use tests::sandbox::Sandbox;
use tests::wait::{wait_for, wait_until};
use tests::zot::Zot;

use crate::imports::{
    assert_has, created_at, days_ago, expiring, first_import, refused, run, start_cluster, start_node,
};

/// cosign's arguments for signing and for verifying: signatures under a tag, and as referrers.
const MODES: [[&[&str]; 2]; 2] = [
    [
        &["--tlog-upload=false", "--use-signing-config=false", "--new-bundle-format=false"],
        &["--new-bundle-format=false"],
    ],
    [&["--signing-config", "services.json", "--trusted-root", "root.json"], &[]],
];
const IMAGES: usize = 16;

/// Pushes an index to `source`, and signs it in both ways.
fn push_signed(sandbox: &Sandbox, source: &str) -> Layout {
    let layout = Layout::write(&sandbox.path("signed"), Entry::Index);
    sandbox.run("crane", &["push", &layout.path(), &format!("{source}/team/signed:v1")]);
    sandbox.run("cosign", &["generate-key-pair"]);
    sandbox.run("cosign", &["signing-config", "create", "--out", "services.json"]);
    sandbox.run("cosign", &["trusted-root", "create", "--out", "root.json"]);
    let image = format!("{source}/team/signed@{}", layout.index);
    for [arguments, _] in MODES {
        sandbox.run(
            "cosign",
            &[&["sign", "--key", "cosign.key", "--allow-http-registry", "-y"], arguments, &[&image]].concat(),
        );
    }
    layout
}

fn verify_signatures(sandbox: &Sandbox, host: &str) {
    let (image, fixed) = (
        format!("{host}/team/signed:v1"),
        ["verify", "--key", "cosign.pub", "--allow-http-registry", "--insecure-ignore-tlog"],
    );
    for [_, arguments] in MODES {
        sandbox.run("cosign", &[&fixed, arguments, &[&image]].concat());
    }
}

/// Moves `source` into a cluster, and kills the job's node. Meanwhile crane pulls and pushes at the other nodes.
fn move_with_clients(source: &str, stop_source: impl FnOnce()) {
    let mut cluster = start_cluster();
    let sandbox = Sandbox::new(&cluster.nodes[0]);
    push_signed(&sandbox, source);
    let write =
        |name: &str| Layout::write_of_size(&sandbox.path(name), Entry::Image, Compression::Gzip, 200 << 10);
    let layouts: Vec<Layout> = (0..IMAGES).map(|number| write(&format!("old{number}"))).collect();
    for (number, layout) in layouts.iter().enumerate() {
        sandbox.run("crane", &["push", &layout.path(), &format!("{source}/team/app{number}:v1")]);
    }
    // At this rate, the pass takes longer than the steps until the kill.
    run(&cluster.nodes[0], &format!("import set old http://{source} --rate 64KiB"));
    let victim = job_node(&cluster);
    let survivors: Vec<usize> = (0..3).filter(|place| *place != victim).collect();
    let hosts: Vec<String> = survivors.iter().map(|place| cluster.nodes[*place].host().to_owned()).collect();
    hosts.iter().for_each(|host| {
        drop(sandbox.run("crane", &["auth", "login", host, "-u", sandbox.user(), "-p", sandbox.password()]))
    });
    let is_done = AtomicBool::new(false);
    thread::scope(|scope| {
        let clients = scope.spawn(|| {
            for round in (0..).take_while(|_| !is_done.load(Relaxed)) {
                let (host, number) = (&hosts[round % 2], IMAGES - 1 - round % IMAGES);
                let (name, pulled) =
                    (format!("{host}/team/app{number}"), sandbox.path(&format!("pulled{round}")));
                sandbox.run(
                    "crane",
                    &["pull", "--format", "oci", &format!("{name}:v1"), &pulled.to_string_lossy()],
                );
                layouts[number].assert_same_in(&pulled, &layouts[number].image);
                sandbox.run(
                    "crane",
                    &["push", &write(&format!("new{round}")).path(), &format!("{name}:new{round}")],
                );
            }
        });
        let moving = scope.spawn(|| {
            wait_until("the clients to work", CLUSTER_TIMEOUT, || sandbox.path("pulled1").exists());
            assert!(
                first_import(&cluster.nodes[0])["last_pass"].is_null(),
                "the pass has ended before the kill"
            );
            cluster.nodes[victim].kill();
            let node = &cluster.nodes[survivors[0]];
            wait_until("another node to end the pass", 4 * CLUSTER_TIMEOUT, || {
                clients.is_finished() || !first_import(node)["last_pass"].is_null()
            });
            clients
        });
        let clients = moving.join();
        is_done.store(true, Relaxed);
        clients.expect("the move").join().expect("no client fails");
    });
    let node = &cluster.nodes[survivors[0]];
    run(node, "import verify old");
    stop_source();
    verify_signatures(&sandbox, &hosts[0]);
    assert_has(&refused(node, "import finish old"), &["no server listens"]);
    run(node, "import remove old");
    verify_signatures(&sandbox, &hosts[1]);
}

/// Returns the place of the node that runs the pass.
fn job_node(cluster: &Cluster) -> usize {
    wait_for("the pass to start", CLUSTER_TIMEOUT, || {
        let import = first_import(&cluster.nodes[0]);
        let place = cluster
            .nodes
            .iter()
            .position(|node| node_id(node).is_some_and(|id| import["job"]["run"]["node"] == id));
        place.ok_or(import)
    })
}

#[test]
#[ignore = "needs docker-registry, crane and cosign: tests/run"]
fn clients_work_throughout_a_move_from_distribution() {
    let mut source = Distribution::start(false);
    let host = source.host().to_owned();
    move_with_clients(&host, || source.kill());
}

#[test]
#[ignore = "needs zot, crane and cosign: tests/run"]
fn clients_work_throughout_a_move_from_zot() {
    let mut source = Zot::start();
    let host = source.host().to_owned();
    move_with_clients(&host, || source.kill());
}

/// Pushes the tags v8 to v11, of which each is younger than the one before, and an SBOM for the last.
fn push_versions(source: &Client, push_blob: impl Fn(&[u8])) -> (String, String) {
    let mut last = Vec::new();
    for (tag, age) in [("v8", 40), ("v9", 30), ("v10", 20), ("v11", 10)] {
        let image = created_at("team/app", days_ago(age));
        [&image.config, &image.layer].into_iter().for_each(|blob| push_blob(blob));
        source.put_manifest("team/app", tag, media_type::IMAGE, &image.manifest).assert_status(201);
        last = image.manifest;
    }
    let (empty, packages) = (b"{}", br#"{"bomFormat": "CycloneDX"}"#);
    push_blob(empty);
    push_blob(packages);
    let kind = "application/vnd.cyclonedx+json";
    let sbom = json_bytes(&json!({
        "schemaVersion": 2,
        "mediaType": media_type::IMAGE,
        "artifactType": kind,
        "config": descriptor(media_type::EMPTY, empty),
        "layers": [descriptor(kind, packages)],
        "subject": descriptor(media_type::IMAGE, &last),
    }));
    let stored = source.put_manifest("team/app", &sha256(&sbom), media_type::IMAGE, &sbom);
    // Without the referrers API, clients list referrers under a tag.
    if stored.assert_status(201).header("oci-subject").is_none() {
        let list = json_bytes(&index(&[descriptor(media_type::IMAGE, &sbom)]));
        source
            .put_manifest("team/app", &sha256(&last).replace(':', "-"), media_type::INDEX, &list)
            .assert_status(201);
    }
    (sha256(&last), sha256(&sbom))
}

fn check_versions(flags: &str, (image, sbom): (String, String), blob_downloads: impl Fn() -> usize) {
    let node = start_node();
    let flags = flags.replace("PASSWORD", &write_file(&node, "password", "secret"));
    assert_has(
        &run(&node, &format!("import set old {flags} --wait")),
        &["4 images in 1 repository, 10 blobs"],
    );
    assert_eq!(expiring(&node, "team/app", "--keep-last 2").0, "v8 v9");
    wait_until("the source to log the downloads", CLUSTER_TIMEOUT, || blob_downloads() == 10);
    assert_has(&run(&node, "import run old"), &["0 blobs"]);
    assert_eq!(first_import(&node)["last_pass"]["stored"], 0);
    run(&node, "import finish old");
    assert_eq!(blob_downloads(), 10);
    assert_eq!(node.root().referrers("team/app", &image)[0]["digest"], sbom);
}

#[test]
#[ignore = "needs zot: tests/run"]
fn the_newest_versions_of_zot_are_kept_and_a_second_pass_fetches_no_blob() {
    let source = Zot::start();
    let pushed = push_versions(&source.client(), |blob| {
        let client = source.client();
        let upload = client.post(format!("/v2/team/app/blobs/uploads/?digest={}", sha256(blob)));
        upload.header("content-type", "application/octet-stream").body(blob).send().assert_status(201);
    });
    check_versions(&format!("http://{}", source.host()), pushed, || source.blob_downloads());
}

#[test]
#[ignore = "needs docker-registry: tests/run"]
fn the_newest_versions_of_distribution_are_kept_and_a_second_pass_fetches_no_blob() {
    let source = Distribution::start(true);
    let pushed = push_versions(&source.client(), |blob| source.push_blob("team/app", blob));
    let flags = format!("http://{} --upstream-user user --upstream-password-file PASSWORD", source.host());
    check_versions(&flags, pushed, || source.request_count("GET /v2/team/app/blobs/"));
}

#[test]
#[ignore = "needs zot: tests/run"]
fn private_repositories_arrive_from_a_zot_that_also_serves_anonymous_clients() {
    let source = Zot::start_with(Some(json!({"repositories": {
        "**": {"defaultPolicy": ["read", "create"]},
        "public/**": {"defaultPolicy": ["read", "create"], "anonymousPolicy": ["read"]},
    }})));
    let (node, user) = (start_node(), Client::basic(source.host(), "user", "secret"));
    let images = ["public/base", "team/app", "team/web"].map(|name| {
        let image = created_at(name, days_ago(1));
        for blob in [&image.config, &image.layer] {
            let upload = user.post(format!("/v2/{name}/blobs/uploads/?digest={}", sha256(blob)));
            upload
                .header("content-type", "application/octet-stream")
                .body(&blob[..])
                .send()
                .assert_status(201);
        }
        user.put_manifest(name, "v1", media_type::IMAGE, &image.manifest).assert_status(201);
        image
    });
    assert_eq!(source.client().get("/v2/_catalog").send().strings("repositories"), ["public/base"]);
    let anonymous = format!("import set old http://{}", source.host());
    let set = |password: &str| {
        let file = write_file(&node, "password", password);
        format!("{anonymous} --upstream-user user --upstream-password-file {file}")
    };
    assert_has(&refused(&node, &set("wrong")), &["refuses the user name or password"]);
    assert!(first_import(&node).is_null());
    run(&node, &set("secret"));
    assert_has(&run(&node, "import finish old"), &["3 images in 3 repositories: nothing is missing"]);
    images.iter().for_each(|image| node.root().assert_pulls(image));
    assert_has(&run(&node, &anonymous), &["only public repositories"]);
    assert_has(&run(&node, "import finish old"), &["had no login"]);
}

/// Moves `source` in and out again to `target`, and compares both with crane and cosign.
fn move_in_and_out(source: &str, target: &str) {
    let node = start_node();
    let sandbox = Sandbox::new(&node);
    let layout = push_signed(&sandbox, source);
    let other = Layout::write(&sandbox.path("other"), Entry::Image);
    sandbox.run("crane", &["push", &other.path(), &format!("{source}/other:v1")]);
    run(&node, &format!("import set old http://{source}"));
    run(&node, "import finish old");
    run(&node, &format!("export set new http://{target}"));
    assert_has(&refused(&node, "export verify new"), &["team/signed:v1", "missing there"]);
    run(&node, "job run export/000000000000/local/new --wait");
    assert_has(&run(&node, "export verify new"), &["nothing is missing"]);
    for name in ["other", "team/signed"] {
        let tags = sandbox.run("crane", &["ls", &format!("{source}/{name}")]);
        for tag in tags.lines() {
            let [before, after] = [source, target]
                .map(|host| sandbox.run("crane", &["digest", &format!("{host}/{name}:{tag}")]));
            assert_eq!(before, after, "{name}:{tag}");
        }
    }
    let pulled = sandbox.path("pulled");
    sandbox.run(
        "crane",
        &["pull", "--format", "oci", &format!("{target}/team/signed:v1"), &pulled.to_string_lossy()],
    );
    layout.assert_same_in(&pulled, &layout.index);
    verify_signatures(&sandbox, target);
}

#[test]
#[ignore = "needs docker-registry, zot, crane and cosign: tests/run"]
fn digests_are_equal_after_moving_in_and_out() {
    move_in_and_out(Distribution::start(false).host(), Zot::start().host());
    move_in_and_out(Zot::start().host(), Distribution::start(false).host());
}

#[test]
#[ignore = "needs docker-registry: tests/run"]
fn all_pages_of_the_catalog_of_distribution_are_read() {
    let (node, source) = (start_node(), Distribution::start(false));
    (0..105).for_each(|number| drop(source.push_image(&format!("team/app{number}"), "v1")));
    assert_has(
        &run(&node, &format!("import set old http://{} --wait", source.host())),
        &["105 images in 105 repositories"],
    );
}
