//! Tests that what real clients push and attach stays whole: through a signature gate, retention, a copy, a bundle, and
//! at an edge that is cut off. The user is not root.

use std::time::Duration;

use serde_json::{Value, json};
use tests::cluster::Cluster;
use tests::content::{self, descriptor, json_bytes, media_type, sha256};
use tests::http::Client;
use tests::principal::{DEFAULT_ACCOUNT, command_output, create_user, write_file};
use tests::sandbox::Sandbox;
use tests::wait::wait_until;
use tests::{Server, ServerOptions};

use crate::clients::cosign::{REFERRERS_MODE, TAG_MODE, prepare, sign, verify_arguments};
use crate::clients::{helm, write_build_context};

const TIMEOUT: Duration = Duration::from_secs(60);
const PASSWORD: &str = "the password of alice";
const STATEMENT: &str = "application/vnd.in-toto+json";

/// Builds two platforms, and pushes their index. buildah makes no attestations, so the index gets one as buildx's.
fn push_platforms(sandbox: &Sandbox, alice: &Client, tag: &str) {
    let (context, list) = (write_build_context(sandbox), sandbox.image_name(&format!("team/app:{tag}")));
    let label = format!("version={tag}");
    let platforms = "linux/amd64,linux/arm64";
    sandbox.run(
        "buildah",
        &["bud", "-q", "--platform", platforms, "--label", &label, "--manifest", &list, &context],
    );
    sandbox.run(
        "buildah",
        &["manifest", "push", "-q", "--tls-verify=false", "--all", &list, &format!("docker://{list}")],
    );
    let mut index = alice.get(format!("/v2/team/app/manifests/{tag}")).send().json();
    let built = sha256(&alice.get(format!("/v2/team/app/manifests/{tag}")).send().body);
    let platform = index["manifests"][0]["digest"].clone();
    let statement =
        json_bytes(&json!({"_type": "https://in-toto.io/Statement/v1", "subject": [{"name": platform}]}));
    let config = json_bytes(&json!({"architecture": "unknown", "os": "unknown"}));
    let mut attestation = content::image(&config, &[]);
    attestation["layers"] = json!([descriptor(STATEMENT, &statement)]);
    let attestation = json_bytes(&attestation);
    for blob in [&config, &statement] {
        alice.push_blob("team/app", blob);
    }
    alice.put_image("team/app", &sha256(&attestation), &attestation);
    let mut entry = descriptor(media_type::IMAGE, &attestation);
    entry["platform"] = json!({"architecture": "unknown", "os": "unknown"});
    entry["annotations"] =
        json!({"vnd.docker.reference.type": "attestation-manifest", "vnd.docker.reference.digest": platform});
    index["manifests"].as_array_mut().expect("entries").push(entry);
    alice.put_manifest("team/app", tag, media_type::INDEX, &json_bytes(&index)).assert_status(201);
    alice.delete(format!("/v2/team/app/manifests/{built}")).send().assert_status(202);
}

/// Signs and attests in both formats of cosign, and attaches an SBOM. Returns the image's digest.
fn attach_all(sandbox: &Sandbox, name: &str) -> String {
    let digest = sandbox.run("crane", &["digest", &sandbox.image_name(name)]).trim().to_owned();
    let image = sandbox.image_name(&format!("{name}@{digest}"));
    std::fs::write(sandbox.path("work/sbom.json"), json!({"name": name}).to_string()).expect("a file");
    for mode in [TAG_MODE, REFERRERS_MODE] {
        sign(sandbox, mode, &image);
        let attest =
            ["attest", "--key", "cosign.key", "--allow-http-registry", "-y", "--predicate", "sbom.json"];
        sandbox.run("cosign", &[&attest, mode[0], &[&image]].concat());
    }
    // By digest, oras would lease the image, and no rule could delete it for an hour.
    let (image, kind) = (sandbox.image_name(name), "application/spdx+json");
    sandbox.run(
        "oras",
        &["attach", "--plain-http", "--artifact-type", kind, &image, &format!("sbom.json:{kind}")],
    );
    digest
}

/// Pulls a manifest with all that it names, and returns the number of manifests.
#[track_caller]
fn pull(client: &Client, repository: &str, reference: &str) -> usize {
    let manifest =
        client.get(format!("/v2/{repository}/manifests/{reference}")).send().assert_status(200).json();
    let digests = |list: &Value| {
        let listed = list.as_array().into_iter().flatten();
        Vec::from_iter(listed.filter_map(|entry| entry["digest"].as_str().map(str::to_owned)))
    };
    for blob in digests(&manifest["layers"]).into_iter().chain(digests(&json!([manifest["config"]]))) {
        let served = client.get(format!("/v2/{repository}/blobs/{blob}")).send();
        assert_eq!(sha256(&served.assert_status(200).body), blob);
    }
    1 + digests(&manifest["manifests"]).iter().map(|entry| pull(client, repository, entry)).sum::<usize>()
}

struct Release {
    name: &'static str,
    tag: &'static str,
    digest: String,
    /// Number of its manifests, without attachments.
    manifests: usize,
}

impl Release {
    /// Checks, as a user who may only pull, that the image and its five attachments are served.
    #[track_caller]
    fn assert_whole(&self, node: &Server, team: &str) {
        let (reader, repository) =
            (Client::basic(node.host(), "reader", "the password of reader"), format!("{team}/{}", self.name));
        assert_eq!(pull(&reader, &repository, self.tag), self.manifests);
        for ending in ["sig", "att"] {
            pull(&reader, &repository, &format!("{}.{ending}", self.digest.replace(':', "-")));
        }
        let referrers = reader.referrers(&repository, &self.digest);
        assert_eq!(referrers.len(), 3, "{referrers:?}");
        for referrer in referrers {
            pull(&reader, &repository, referrer["digest"].as_str().expect("a digest"));
        }
    }

    fn assert_verified(&self, sandbox: &Sandbox, node: &Server, team: &str) {
        let image = format!("{}/{team}/{}@{}", node.host(), self.name, self.digest);
        sandbox.run("cosign", &["login", node.host(), "-u", "alice", "-p", PASSWORD]);
        for mode in [TAG_MODE, REFERRERS_MODE] {
            sandbox.run("cosign", &verify_arguments(mode, &image));
        }
    }
}

fn add_users(node: &Server) -> Client {
    create_user(node, DEFAULT_ACCOUNT, "reader");
    let alice = create_user(node, DEFAULT_ACCOUNT, "alice");
    for (user, right) in [("reader", "pull"), ("alice", "admin")] {
        command_output(node, DEFAULT_ACCOUNT, &["grant", user, right, "*"]);
    }
    alice
}

#[track_caller]
fn run_as_alice(node: &Server, arguments: &[&str]) -> String {
    let mut command = std::process::Command::new(tests::server::shoal_binary());
    command.args(arguments).args(["--url", &node.url(), "--user", "alice", "--password-file"]);
    let password = write_file(node, "alice", PASSWORD);
    let done = tests::process::run_command(command.arg(password), b"", TIMEOUT);
    done.expect("it ends").assert_success().text()
}

#[test]
fn images_and_charts_keep_their_platforms_and_attachments_on_every_way() {
    let mut cluster = Cluster::start(1);
    let edge = cluster.join_edge(&["--stale-tags"]);
    let (node, other) = (&cluster.nodes[0], Server::start(ServerOptions::default()));
    let (alice, _) = (add_users(node), add_users(&other));
    let sandbox = Sandbox::of_user(node, "alice", PASSWORD);
    prepare(&sandbox);
    sandbox.log_in("buildah");
    sandbox.log_in("helm");
    let [old, new] = ["1.0.0", "2.0.0"].map(|tag| {
        push_platforms(&sandbox, &alice, tag);
        let charts = format!("oci://{}", sandbox.image_name("team"));
        sandbox.run("helm", &["push", "--plain-http", &helm::package(&sandbox, tag), &charts]);
        [("app", 4), ("greeter", 1)].map(|(name, manifests)| Release {
            name,
            tag,
            digest: String::new(),
            manifests,
        })
    });
    // The old ones are signed last, so that their attachments are the newest manifests.
    let [new, old] = [new, old].map(|releases| {
        releases.map(|release| Release {
            digest: attach_all(&sandbox, &format!("team/{}:{}", release.name, release.tag)),
            ..release
        })
    });
    let (key, bundle) = (sandbox.path_text("work/cosign.pub"), sandbox.path_text("bundle"));
    for site in [node, &other] {
        command_output(site, DEFAULT_ACCOUNT, &["gate", "set", "*", "--key", &key]);
    }
    command_output(node, DEFAULT_ACCOUNT, &["quota", "set", "in-use-days", "0"]);
    for (old, new) in old.iter().zip(&new) {
        let (repository, image) = (format!("team/{}", new.name), format!("team/{}:{}", new.name, new.tag));
        old.assert_whole(node, "team");
        run_as_alice(node, &["lifecycle", "set", &repository, "--keep-last", "1"]);
        run_as_alice(node, &["lifecycle", "run", &repository, "--yes"]);
        let tags = alice.tags(&repository);
        assert_eq!(tags.len(), 3, "one release with cosign's two tags: {tags:?}");
        assert_eq!(alice.referrers(&repository, &old.digest), Vec::<Value>::new());
        new.assert_whole(node, "team");

        run_as_alice(node, &["image", "copy", &image, &format!("prod/{}", new.name)]);
        new.assert_whole(node, "prod");
        new.assert_verified(&sandbox, node, "prod");
        wait_until("the edge to know the copy", TIMEOUT, || {
            edge.root().head(format!("/v2/prod/{}/manifests/{}", new.name, new.tag)).send().status == 200
        });
        new.assert_whole(&edge, "prod");
    }
    run_as_alice(node, &["bundle", "export", &bundle, "--repository", "prod/*"]);
    run_as_alice(&other, &["bundle", "import", &bundle, "--insecure-unsigned"]);
    for release in &new {
        release.assert_whole(&other, "prod");
        release.assert_verified(&sandbox, &other, "prod");
    }

    cluster.nodes[0].kill();
    for release in &new {
        release.assert_whole(&edge, "prod");
        release.assert_verified(&sandbox, &edge, "prod");
    }
}
