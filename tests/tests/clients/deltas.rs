//! Tests deltas with the layers that real clients write, with real clients at an edge, and in bundles.

use std::fs;
use std::io::{Cursor, Read as _};

use serde_json::Value;
use tests::Server;
use tests::blob_files::blob_file;
use tests::cluster::{CLUSTER_TIMEOUT, Cluster};
use tests::content::sha256;
use tests::docker::Docker;
use tests::sandbox::Sandbox;
use tests::update::Application;
use tests::wait::wait_until;

use crate::clients::bundles::Sites;
use crate::clients::cosign::{REFERRERS_MODE, prepare, sign, verify_arguments};
use crate::clients::ctr::{Containerd, credentials};
use crate::clients::setup;

/// Returns the digest of an image, and its only layer.
fn image_at(node: &Server, repository: &str, tag: &str) -> (String, Vec<u8>) {
    let manifest = node.root().get(format!("/v2/{repository}/manifests/{tag}")).send();
    let digest =
        manifest.assert_status(200).json()["layers"][0]["digest"].as_str().expect("a layer").to_owned();
    (sha256(&manifest.body), node.root().get(format!("/v2/{repository}/blobs/{digest}")).send().body)
}

#[test]
fn the_layers_of_all_common_compressors_are_rebuilt_exactly_from_small_deltas() {
    let (server, sandbox) = setup();
    let _docker = Docker::start(&sandbox);
    sandbox.log_in("docker");
    sandbox.log_in("podman");
    let (tar, mut application) = (sandbox.path_text("layer.tar"), Application::new(3));
    let write_layers = |application: &Application, tag: &str| {
        fs::write(&tar, application.tar()).expect("a file");
        let [docker, podman, crane] =
            ["docker", "podman", "crane"].map(|name| sandbox.image_name(&format!("{name}:{tag}")));
        sandbox.run("docker", &["import", &tar, &docker]);
        sandbox.run("docker", &["push", &docker]);
        sandbox.run("podman", &["import", &tar, &podman]);
        sandbox.run("podman", &["push", "--tls-verify=false", &podman]);
        sandbox.run("crane", &["append", "--oci-empty-base", "-f", &tar, "-t", &crane]);
        let pushed = ["docker", "podman", "crane"].map(|name| (name, image_at(&server, name, tag).1));
        let compressed =
            ["gzip -9", "gzip --rsyncable", "pigz", "pigz --independent --rsyncable"].map(|line| {
                let words: Vec<&str> = line.split(' ').chain(["-c", &tar]).collect();
                (line, sandbox.run_with_input(words[0], &words[1..], "").assert_success().stdout)
            });
        [pushed.as_slice(), &compressed].concat()
    };
    let (old, new) = (write_layers(&application, "old"), write_layers(application.change(), "new"));
    for ((name, old), (_, new)) in old.iter().zip(&new) {
        let (rebuilt, is_parsed) = delta::round_trip(new).expect("tokens");
        assert!(is_parsed && rebuilt == *new, "{name}");
        let (mut base, mut delta, mut rebuilt) = (Cursor::new(old), Vec::new(), Vec::new());
        delta::diff(std::slice::from_mut(&mut base), Cursor::new(new), &mut delta).expect("a delta");
        delta::apply(base, delta.as_slice(), new.len() as u64).read_to_end(&mut rebuilt).expect(name);
        println!("    deltas: {name}: {} bytes for {}", delta.len(), new.len());
        assert!(rebuilt == *new && delta.len() < new.len() / 4, "{name}");
    }
}

#[test]
fn docker_containerd_and_podman_pull_updates_at_an_edge_and_cosign_verifies_them() {
    let mut cluster = Cluster::start(1);
    let edge = cluster.join_edge(&["--region", "far", "--wide-area-rate", "4MiB"]);
    let (centre, site) = (Sandbox::new(&cluster.nodes[0]), Sandbox::new(&edge));
    let _daemons = (Docker::start(&centre), Docker::start(&site), Containerd::start(&site));
    centre.log_in("docker");
    site.log_in("docker");
    site.log_in("podman");
    prepare(&centre);
    fs::copy(centre.path("work/cosign.pub"), site.path("work/cosign.pub")).expect("a key");
    let (tar, user, mut application) =
        (centre.path_text("layer.tar"), credentials(&site), Application::new(3));
    let pulls: [(&str, &[&str]); 4] = [
        ("docker", &["pull"]),
        ("docker", &["pull"]),
        ("ctr", &["images", "pull", "--plain-http", "--user", &user]),
        ("podman", &["pull", "--tls-verify=false"]),
    ];
    for (version, (client, arguments)) in pulls.into_iter().enumerate() {
        fs::write(&tar, application.change().tar()).expect("a file");
        let name = format!("team/app:v{version}");
        centre.run("docker", &["import", &tar, &centre.image_name(&name)]);
        centre.run("docker", &["push", &centre.image_name(&name)]);
        let (digest, layer) = image_at(&cluster.nodes[0], "team/app", &format!("v{version}"));
        sign(&centre, REFERRERS_MODE, &centre.image_name(&format!("team/app@{digest}")));

        let counts = || {
            ["received", "received_layer"].map(|name| edge.metric(&format!("shoal_delta_{name}_bytes_total")))
        };
        let before = counts();
        site.run(client, &[arguments, &[&site.image_name(&name)]].concat());
        let [delta, rebuilt] = [0, 1].map(|index| counts()[index] - before[index]);
        println!("    deltas: {client} pulled {name}: {rebuilt} bytes from {delta}");
        assert_eq!(rebuilt, if version == 0 { 0 } else { layer.len() as u64 }, "{client}");
        let verified = site.run("cosign", &verify_arguments(REFERRERS_MODE, &site.image_name(&name)));
        assert!(verified.contains(&digest), "{verified}");
        wait_until("the layer to be stored", CLUSTER_TIMEOUT, || {
            blob_file(&edge.data_dir(), &sha256(&layer)).is_some()
        });
    }
}

#[test]
fn bundles_carry_deltas_and_name_a_missing_base_before_they_change_anything() {
    let sites = Sites::new();
    let (here, there, mut application) = (&sites.here, &sites.there, Application::new(2));
    let files = ["first", "second", "third"].map(|name| sites.file(name));
    let mut export = |index: usize| {
        let image = application.change().push(&here.root(), "team/app");
        let name = format!("team/app:v{}", index + 2);
        let since = index.checked_sub(1).map(|before| ["--deltas", "--since", &files[before]]);
        let arguments: Vec<&str> = ["export", &files[index], "--image", &name]
            .into_iter()
            .chain(since.into_iter().flatten())
            .collect();
        (image, sites.run(here, &arguments))
    };
    let [(first, _), (second, summary), (third, _)] = [0, 1, 2].map(&mut export);
    assert_eq!(summary["deltas"]["layer_bytes"], second.layer.len());
    assert_eq!(summary["needs"][0]["blobs"], 1);
    assert!(fs::metadata(&files[1]).expect("a bundle").len() < second.layer.len() as u64 / 10);

    let import = |index: usize| ["import", &files[index], "--insecure-unsigned"];
    let said = sites.refused(there, &import(1));
    assert!(
        said.contains("nothing was imported") && said.contains(&format!("team/app@{}", sha256(&first.layer))),
        "{said}"
    );
    assert_eq!(there.root().get("/v2/_catalog").send().json()["repositories"], Value::Array(Vec::new()));
    sites.run(there, &import(0));

    let whole = fs::read(&files[1]).expect("a bundle");
    tests::volume::flip_bit(files[1].as_ref(), whole.len() as u64 / 2);
    assert!(sites.refused(there, &import(1)).contains("is damaged"));
    fs::write(&files[1], whole).expect("a file");
    for (index, image) in [(1, &second), (2, &third)] {
        sites.run(there, &import(index));
        there.root().assert_pulls(image);
    }
    assert_eq!(there.root().tags("team/app"), ["v2", "v3", "v4"]);
}
