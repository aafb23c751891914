//! Pulls with docker, containerd and podman while upstream has a malicious image, and after a recall.

use tests::docker::Docker;
use tests::layout::{Entry, Layout};
use tests::principal::{DEFAULT_ACCOUNT, command_output, write_file};
use tests::sandbox::Sandbox;
use tests::upstream::MockUpstream;
use tests::{Server, ServerOptions, clock};

use crate::clients::ctr::{Containerd, credentials, edge_containerd};

#[test]
fn no_client_gets_an_image_that_was_public_for_three_hours_or_goes_past_a_recall() {
    let (folder, upstream) = (tempfile::tempdir().expect("a folder"), MockUpstream::start());
    let (time, mut options) = (folder.path().join("clock"), ServerOptions::default());
    options.arguments.push("--outgoing-networks=127.0.0.1".to_owned());
    clock::set(&time, "+0");
    clock::use_clock_file(&mut options, &time);
    let node = Server::start(options);
    let run = |line: &str| command_output(&node, DEFAULT_ACCOUNT, &Vec::from_iter(line.split(' ')));
    run(&format!("cache add {} --prefix hub --tag-ttl 0s", upstream.url()));
    let sandbox = Sandbox::new(&node);
    let _daemons = (Docker::start(&sandbox), Containerd::start(&sandbox));
    ["docker", "podman"].into_iter().for_each(|program| sandbox.log_in(program));
    let (secret, hosts) = (write_file(&node, "secret", node.password()), sandbox.path_text("certs.d"));
    // containerd prefers this name of the folder. Its mirror must not become a way past the node.
    let former = sandbox.path("certs.d").join(upstream.server.host().replace(':', "_") + "_");
    std::fs::create_dir_all(&former).expect("a folder");
    std::fs::write(former.join("hosts.toml"), format!("[host.'{}']\n", upstream.url())).expect("a file");
    let install = [
        "install",
        &upstream.url(),
        "--node",
        &node.url(),
        "--login",
        "root",
        "--secret",
        &secret,
        "--no-fallback",
    ];
    assert!(edge_containerd(&sandbox, &install).0);

    let (name, mirrored) =
        (sandbox.image_name("hub/app:latest"), format!("{}/app:latest", upstream.server.host()));
    let (pull, fetch) = (["pull", &name], ["content", "fetch", "--hosts-dir", &hosts, &mirrored]);
    let publish = |name: &str| {
        let layout = Layout::write(&sandbox.path(name), Entry::Image);
        layout.reachable(&layout.image).iter().for_each(|digest| upstream.put(digest, &layout.blob(digest)));
        upstream.put("latest", &layout.blob(&layout.image));
        layout.image
    };
    let assert_all_get = |digest: &str| {
        assert!(sandbox.run("docker", &pull).contains(digest));
        assert!(sandbox.run("ctr", &fetch).contains(digest));
        sandbox.run("podman", &pull);
        assert!(sandbox.run("podman", &["image", "inspect", "--format={{.Digest}}", &name]).contains(digest));
    };
    let good = publish("good");
    assert_all_get(&good);
    run("cache update hub --cool-down 3d");
    let bad = publish("bad");
    assert_all_get(&good);
    clock::advance(&node, &time, "+3h");
    let fix = publish("fix");
    assert_all_get(&good);
    clock::advance(&node, &time, "+73h");
    assert_all_get(&good);
    clock::advance(&node, &time, "+76h");
    assert_all_get(&fix);
    assert_eq!(upstream.count("GET", &bad), 0);

    let (own, login) = (sandbox.image_name("team/app:v1"), credentials(&sandbox));
    run("image copy hub/app:latest team/app:v1");
    run("recall add team/app:v1 --reason steals-tokens --yes");
    for program in ["docker", "podman"] {
        assert!(sandbox.run_refused(program, &pull).contains("steals-tokens"), "{program}");
    }
    assert!(sandbox.run_refused("ctr", &fetch).contains("403"));
    // With a fallback, the former mirror serves the recalled image.
    let (_, said) = edge_containerd(&sandbox, &install[..install.len() - 1]);
    assert!(said.contains("can go past the node again"), "{said}");
    assert!(sandbox.run("ctr", &fetch).contains(&fix));
    // containerd checks the tag before it pushes another image to it.
    let earlier = sandbox.image_name(&format!("hub/app@{good}"));
    sandbox.run("ctr", &["content", "fetch", "--plain-http", "--user", &login, &earlier]);
    sandbox.run("ctr", &["images", "push", "--plain-http", "--user", &login, &own, &earlier]);
    assert!(sandbox.run("docker", &["pull", &own]).contains(&good));
}
