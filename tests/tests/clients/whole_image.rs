//! Tests that an image arrives whole on every way to another repository or registry: an index of many images and a
//! cached layer, with a signature and an SBOM.

use std::process::Command;
use std::time::Duration;

use serde_json::json;
use tests::amazon::access_key;
use tests::cluster::run_shoal;
use tests::content::{self, descriptor, descriptor_of, json_bytes, media_type, sha256, unique_bytes};
use tests::distribution::Distribution;
use tests::http::Client;
use tests::process::run_command;
use tests::sandbox::Sandbox;
use tests::server::shoal_binary;
use tests::signing_client::SigningClient;
use tests::wait::wait_until;
use tests::{Server, ServerOptions};

use crate::clients::cosign::{TAG_MODE, prepare, sign, verify_arguments};

const COMMAND_TIMEOUT: Duration = Duration::from_secs(180);

/// Everything that belongs to the image `team/app:v1`.
struct WholeImage {
    index: String,
    /// Digests of all manifests; the index is last.
    manifests: Vec<String>,
    cached_layer: String,
    /// Client with the key that signed the image.
    sandbox: Sandbox,
}

impl WholeImage {
    fn push(node: &Server) -> Self {
        let (root, sandbox) = (node.root(), Sandbox::new(node));
        let (config, layer, cached) = (b"{}".as_slice(), unique_bytes(100), unique_bytes(100));
        for blob in [config, layer.as_slice(), cached.as_slice()] {
            root.push_blob("team/app", blob);
        }
        let (mut entries, mut manifests) = (vec![descriptor(media_type::LAYER, &cached)], Vec::new());
        // At full size more than one page of each list.
        let images = if tests::registry::is_full_run() { 1200 } else { 150 };
        for number in 0..images {
            let mut manifest = content::image(config, &[&layer]);
            manifest["annotations"] = json!({"number": number.to_string()});
            let bytes = json_bytes(&manifest);
            manifests.push(root.put_image("team/app", &sha256(&bytes), &bytes));
            entries.push(descriptor_of(&manifest));
        }
        let index = content::index(&entries);
        let bytes = json_bytes(&index);
        root.put_manifest("team/app", "v1", media_type::INDEX, &bytes).assert_status(201);
        let mut sbom = content::image(config, &[&layer]);
        sbom["subject"] = descriptor_of(&index);
        let sbom = json_bytes(&sbom);
        manifests.push(root.put_image("team/app", &sha256(&sbom), &sbom));
        let index = sha256(&bytes);
        manifests.push(index.clone());
        prepare(&sandbox);
        sign(&sandbox, TAG_MODE, &sandbox.image_name(&format!("team/app@{index}")));
        Self { index, manifests, cached_layer: sha256(&cached), sandbox }
    }

    /// Returns the status of each manifest in a repository.
    fn statuses(&self, client: &Client, repository: &str) -> Vec<u16> {
        let accept = [media_type::IMAGE, media_type::INDEX].join(", ");
        let status = |digest: &String| {
            let target = format!("/v2/{repository}/manifests/{digest}");
            client.get(target).header("accept", accept.as_str()).send().status
        };
        self.manifests.iter().map(status).collect()
    }

    /// Checks that all parts can be pulled.
    fn assert_whole(&self, client: &Client, repository: &str) {
        let missing = self.statuses(client, repository).into_iter().filter(|status| *status != 200).count();
        assert_eq!(missing, 0, "manifests are missing in {repository}");
        client.get(format!("/v2/{repository}/blobs/{}", self.cached_layer)).send().assert_status(200);
    }

    /// Checks that all parts can be pulled, and that cosign accepts the signature.
    fn assert_whole_and_signed(&self, client: &Client, repository: &str) {
        self.assert_whole(client, repository);
        let (user, password) = (self.sandbox.user(), self.sandbox.password());
        self.sandbox.run("cosign", &["login", client.host(), "-u", user, "-p", password]);
        let image = format!("{}/{repository}@{}", client.host(), self.index);
        let verified = self.sandbox.run("cosign", &verify_arguments(TAG_MODE, &image));
        assert!(verified.contains(&self.index), "{verified}");
    }
}

fn start() -> Server {
    let arguments = ["--outgoing-networks", "127.0.0.1"].map(str::to_owned).into();
    Server::start(ServerOptions { arguments, anonymous_pull: true, ..ServerOptions::default() })
}

#[track_caller]
fn run(node: &Server, arguments: &[&str]) {
    let done = run_shoal(node, arguments);
    assert!(done.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&done.stderr));
}

/// Exports the image from the registry at `url` to a file beside the data of `node`.
fn outside_bundle(node: &Server, url: &str) -> String {
    let file = node.file("outside").to_string_lossy().into_owned();
    let mut export = Command::new(shoal_binary());
    export.args(["bundle", "export", &file, "--image", "team/app:v1", "--url", url, "--password-file"]);
    let done = run_command(export.arg(node.file("password")), b"", COMMAND_TIMEOUT);
    done.expect("it ends").assert_success();
    file
}

#[test]
fn an_image_of_many_manifests_is_copied_moved_and_replicated_whole() {
    let node = start();
    let (root, image) = (node.root(), WholeImage::push(&node));
    run(&node, &["image", "copy", "team/app:v1", "prod/app"]);
    image.assert_whole_and_signed(&root, "prod/app");
    run(&node, &["image", "move", "prod/app:v1", "archive/app"]);
    image.assert_whole_and_signed(&root, "archive/app");
    assert!(
        image.statuses(&root, "prod/app").iter().all(|status| *status == 404),
        "the source is still there"
    );
    let signature = format!("/v2/prod/app/manifests/{}.sig", image.index.replace(':', "-"));
    root.get(&signature).send().assert_status(404);

    let destination = json!({"region": "eu-west-1", "registryId": "000000000000"});
    let rules = json!({"replicationConfiguration": {"rules": [{"destinations": [destination]}]}});
    let signed = SigningClient::new(&access_key(&node));
    signed.call(node.host(), "PutReplicationConfiguration", &rules).assert_status(200);
    run(&node, &["image", "copy", "team/app:v1", "prod/app"]);
    let there = root.with_host_header("000000000000.dkr.ecr.eu-west-1.example");
    wait_until("the image to be replicated", COMMAND_TIMEOUT, || {
        there.get("/v2/prod/app/manifests/v1").send().status == 200
    });
    image.assert_whole(&there, "prod/app");
    there.get(signature).send().assert_status(200);
}

#[test]
fn an_image_of_many_manifests_arrives_whole_in_other_registries() {
    let (node, other, outside) = (start(), start(), Distribution::start(false));
    let image = WholeImage::push(&node);
    let file = node.file("bundle");
    let file = file.to_str().expect("a path");
    run(&node, &["bundle", "export", file, "--image", "team/app:v1"]);
    run(&other, &["bundle", "import", file, "--insecure-unsigned"]);
    image.assert_whole_and_signed(&other.root(), "team/app");

    run(&other, &["cache", "add", &node.url(), "--prefix", "hub"]);
    image.assert_whole_and_signed(&other.root(), "hub/team/app");

    let url = format!("http://{}", outside.host());
    run(&node, &["export", "set", "lan", &url, "--repository", "team/*"]);
    run(&node, &["job", "run", "export/000000000000/local/lan", "--wait"]);
    image.assert_whole_and_signed(&outside.client(), "team/app");

    // This registry has no referrers API.
    let (last, file) = (start(), outside_bundle(&node, &url));
    run(&last, &["bundle", "import", &file, "--insecure-unsigned"]);
    image.assert_whole_and_signed(&last.root(), "team/app");
}

#[test]
fn a_bundled_list_of_referrers_goes_to_another_registry_without_deleted_ones() {
    // This registry has no referrers API, and refuses lists with missing entries.
    let (node, outside) = (start(), Distribution::start(false));
    let (root, document) = (node.root(), unique_bytes(100));
    let app = root.push_image("team/app", "v1");
    root.push_blob("team/app", &document);
    let [kept, deleted] = ["kept", "deleted"].map(|name| {
        let mut manifest = content::image(&document, &[&document]);
        manifest["subject"] = descriptor(media_type::IMAGE, &app.manifest);
        manifest["annotations"] = json!({"name": name});
        manifest
    });
    let kept_digest = root.put_image("team/app", &sha256(&json_bytes(&kept)), &json_bytes(&kept));
    let list = json_bytes(&content::index(&[descriptor_of(&deleted), descriptor_of(&kept)]));
    let target = app.digest.replace(':', "-");
    root.put_manifest("team/app", &target, media_type::INDEX, &list).assert_status(201);
    // The deleted referrer does not make the image incomplete.
    run(&node, &["image", "copy", "team/app:v1", "prod/app"]);

    let file = node.file("bundle").to_string_lossy().into_owned();
    run(&node, &["bundle", "export", &file, "--image", "team/app:v1"]);
    for _ in 0..2 {
        let mut import = Command::new(shoal_binary());
        import.args(["bundle", "import", &file, "--insecure-unsigned", "--password-file"]);
        import.arg(node.file("password")).args(["--url", &format!("http://{}", outside.host())]);
        run_command(&mut import, b"", COMMAND_TIMEOUT).expect("it ends").assert_success();
        let there = |reference: &str| {
            let accept = [media_type::IMAGE, media_type::INDEX].join(", ");
            outside
                .client()
                .get(format!("/v2/team/app/manifests/{reference}"))
                .header("accept", accept)
                .send()
        };
        assert_eq!(there("v1").body, app.manifest);
        there(&kept_digest).assert_status(200);
        let listed = there(&target).text();
        assert!(listed.contains(&kept_digest), "{listed}");
        assert!(!listed.contains(&sha256(&json_bytes(&deleted))), "{listed}");
    }
}
