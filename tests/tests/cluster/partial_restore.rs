//! Tests backups that contradict themselves, and the restoration of one repository.

use std::fs;
use std::path::Path;

use proto::backup::{Decoder, Encoder, Frame, blob_path};
use proto::digest::Digest;
use tests::amazon::access_key;
use tests::cluster::Cluster;
use tests::content::sha256;
use tests::signing_client::SigningClient;

use crate::cluster::backup::{run_offline, save, text};

fn frames(file: &Path) -> Vec<Frame> {
    let (mut decoder, mut frames) = (Decoder::default(), Vec::new());
    decoder.push(&fs::read(file).expect("a backup"));
    while let Some(frame) = decoder.next_frame().expect("a whole backup") {
        frames.push(frame);
    }
    frames
}

/// Writes a backup with a valid checksum, whatever its content is.
fn write(file: &Path, frames: &[Frame]) {
    let Some(Frame::Head(header)) = frames.first() else { panic!("no head") };
    let mut encoder = Encoder::new(header);
    for frame in &frames[1..] {
        match frame {
            Frame::Head(_) => panic!("two heads"),
            Frame::Blob(blob) => encoder.blob(blob),
            Frame::Pair(key, value) => encoder.pair(key, value),
        }
    }
    encoder.end();
    fs::write(file, encoder.take()).expect("written");
}

#[test]
fn a_contradictory_backup_and_one_of_a_newer_level_are_refused() {
    let mut cluster = Cluster::start(1);
    let image = cluster.nodes[0].root().push_image("team/app", "v1");
    let dir = tempfile::tempdir().expect("a directory");
    let (file, blobs) = (dir.path().join("whole"), dir.path().join("blobs"));
    save(&mut cluster, &file, &blobs);
    let whole = frames(&file);
    let is_layer = |frame: &Frame| match frame {
        Frame::Pair(key, _) => key[0] == b'b' && sha256(&image.layer).ends_with(&hex(&key[2..])),
        _ => false,
    };
    let lacking: Vec<Frame> = whole.iter().filter(|frame| !is_layer(frame)).cloned().collect();
    assert_eq!(lacking.len() + 1, whole.len());
    let last = whole.last().expect("a pair").clone();
    let doubled = [&whole[..], &[last]].concat();
    let (bad, data) = (dir.path().join("bad"), dir.path().join("data"));
    for (frames, problem) in [(&lacking, sha256(&image.layer)), (&doubled, "occurs twice".to_owned())] {
        write(&bad, frames);
        for command in [
            &["backup", "verify", text(&bad)][..],
            &["backup", "restore", text(&bad), "--data-dir", text(&data)],
        ] {
            let refused = run_offline(command).assert_failure();
            assert!(refused.all_output().contains(&problem), "{}", refused.all_output());
        }
        assert!(!data.exists(), "{problem}");
    }
    let (newer, mut of_newer_release) = (dir.path().join("newer"), whole.clone());
    let Frame::Head(head) = &mut of_newer_release[0] else { panic!("no head") };
    assert_eq!(head.level, cluster_core::format_level::NEXT);
    head.level += 1;
    write(&newer, &of_newer_release);
    for command in [
        &["backup", "verify", text(&newer)][..],
        &["backup", "restore", text(&newer), "--data-dir", text(&data)],
        &["backup", "restore-repository", text(&newer), "team/app"],
    ] {
        let refused = run_offline(command).assert_failure().stderr;
        assert!(refused.contains("use the release that wrote it") && !data.exists(), "{refused}");
    }
    // The images of a contradictory backup can still be pushed.
    let restored = cluster.run_shoal(&["backup", "restore-repository", text(&bad), "team/app"]);
    let said = String::from_utf8_lossy(&restored.stderr).into_owned();
    assert!(restored.status.success() && said.contains("contradicts itself"), "{said}");
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[test]
fn one_repository_is_restored_into_a_running_cluster() {
    let mut cluster = Cluster::start(1);
    let lost = cluster.nodes[0].root().push_image("team/lost", "v1");
    let other = cluster.nodes[0].root().push_image("team/other", "v1");
    let [_, platform, _] = cluster.nodes[0].root().push_platforms("team/multi", "v1");
    let platform = cluster.nodes[0].root().get(format!("/v2/team/multi/manifests/{platform}")).send().json();
    cluster.nodes[0].root().push_image("team/secret", "v1");
    cluster.run_shoal(&["image", "protect", &format!("team/lost@{}", lost.digest)]);
    let deny = r#"{"Statement": {"Effect": "Deny", "Principal": "*", "Action": "ecr:BatchGetImage"}}"#;
    let (node, input) =
        (&cluster.nodes[0], serde_json::json!({"repositoryName": "team/secret", "policyText": deny}));
    SigningClient::new(&access_key(node)).call(node.host(), "SetRepositoryPolicy", &input).assert_status(200);
    let dir = tempfile::tempdir().expect("a directory");
    let (file, blobs) = (dir.path().join("backup"), dir.path().join("blobs"));
    save(&mut cluster, &file, &blobs);

    let mut target = Cluster::start(1);
    let restore =
        |repository| ["backup", "restore-repository", text(&file), repository, "--blobs", text(&blobs)];
    for name in ["team/secret", "team/lost"] {
        let restored = target.run_shoal(&restore(name));
        assert!(restored.status.success(), "{restored:?}");
    }
    target.nodes[0].root().get("/v2/team/secret/manifests/v1").send().assert_status(403);
    assert!(!target.run_shoal(&["image", "delete", "team/lost:v1", "--yes"]).status.success());
    let client = target.nodes[0].root();
    assert_eq!(client.get("/v2/team/lost/manifests/v1").send().body, lost.manifest);
    let layer = client.get(format!("/v2/team/lost/blobs/{}", sha256(&lost.layer))).send();
    assert_eq!(layer.body, lost.layer);
    client.get("/v2/team/other/tags/list").send().assert_status(404);

    // A tag that was moved since then stays, unless the user says otherwise.
    let newer = client.push_image("team/lost", "v1");
    let refused = target.run_shoal(&restore("team/lost"));
    let said = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(!refused.status.success() && said.contains("--force"), "{said}");
    assert_eq!(client.get("/v2/team/lost/manifests/v1").send().body, newer.manifest);
    let forced = target.run_shoal(&[&restore("team/lost")[..], &["--force"]].concat());
    assert!(forced.status.success(), "{}", String::from_utf8_lossy(&forced.stderr));
    assert_eq!(client.get("/v2/team/lost/manifests/v1").send().body, lost.manifest);

    // An image whose layer is damaged in the backup is left out, and the layer is named.
    let layer: Digest = sha256(&other.layer).parse().expect("a digest");
    fs::write(blobs.join(blob_path(&layer)), "damaged").expect("written");
    let partial = target.run_shoal(&restore("team/other"));
    let said = String::from_utf8_lossy(&partial.stdout).into_owned();
    assert!(!partial.status.success() && said.contains(&layer.to_string()), "{said}");
    client.get("/v2/team/other/manifests/v1").send().assert_status(404);

    // So is the index of such a platform.
    let layer: Digest =
        platform["layers"][0]["digest"].as_str().and_then(|text| text.parse().ok()).expect("a digest");
    fs::remove_file(blobs.join(blob_path(&layer))).expect("removed");
    let working = client.push_image("team/multi", "v1");
    assert!(!target.run_shoal(&[&restore("team/multi")[..], &["--force"]].concat()).status.success());
    assert_eq!(client.get("/v2/team/multi/manifests/v1").send().body, working.manifest);

    let unknown = target.run_shoal(&restore("team/unknown"));
    let said = String::from_utf8_lossy(&unknown.stderr).into_owned();
    assert!(!unknown.status.success() && said.contains("no images of team/unknown"), "{said}");
}
