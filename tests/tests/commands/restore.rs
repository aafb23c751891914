//! Tests that a restored cluster waits, and that all places agree on its health.

use serde_json::Value;
use tests::advice::follow_advice;
use tests::cluster::CLUSTER_TIMEOUT;
use tests::console::sign_in_at;
use tests::mock_server::{MockServer, respond};
use tests::principal::{DEFAULT_ACCOUNT, create_user};
use tests::{Server, ServerOptions, wait_until};

use super::{TestUser, assert_has, with_loopback};

/// Waits until the status, the metric and the console of root and of alice all have this verdict.
fn wait_for_health(node: &Server, shown: &str) {
    let (state, client) = (shown.to_lowercase(), node.anonymous());
    let logins = [("root", node.password()), ("alice", "the password of alice")];
    let cookies = logins.map(|(user, password)| sign_in_at(&client, user, password));
    wait_until(shown, CLUSTER_TIMEOUT, || {
        let page = |cookie: &String| client.get("/").header("cookie", cookie).send().text();
        node.status()["health"] == state.as_str()
            && node
                .root()
                .get("/metrics")
                .send()
                .text()
                .contains(&format!("shoal_health{{state=\"{state}\"}} 1"))
            && cookies.iter().all(|cookie| page(cookie).contains(&format!(">{shown}.")))
    });
}

fn printed_key(said: &str) -> String {
    said.lines().find(|line| line.starts_with("shoal-recovery1.")).expect("a recovery key").to_owned()
}

#[test]
fn a_restored_cluster_waits_until_it_is_told_to_replace_the_old_one() {
    let (mut old, other) = (Server::start(with_loopback()), Server::start(ServerOptions::default()));
    let (root, receiver) =
        (TestUser::root_of(&old), MockServer::start(|_, out| respond(out, "200 OK", &[], b"")));
    let (url, home, hook) = (other.url(), root.home().display().to_string(), receiver.host());
    create_user(&old, DEFAULT_ACCOUNT, "alice");
    old.root().push_image("team/app", "v1");
    for line in [
        format!("credential set c {url} --login root --secret {home}/password"),
        format!("export set out {url} --credential c --deletes --repository team/*"),
        format!("import set in {url} --credential c --every 1h --repository vendor/*"),
        format!("webhook set chat http://{hook} --kind image.deleted"),
        format!("webhook set muted http://{hook}"),
        "job pause webhook/000000000000/local/muted".to_owned(),
        "lifecycle set team/app --keep-last 9".to_owned(),
        "job run export/000000000000/local/out --wait --fail".to_owned(),
    ] {
        root.say(&line);
    }
    let key = root.file(
        "recovery.key",
        &printed_key(&root.say(&format!("backup schedule {home} --keep 28 --node {}", old.id()))),
    );
    root.say(&format!("backup save {home}/saved"));
    old.kill();
    let said =
        root.say(&format!("backup restore {home}/saved --recovery-key-file {key} --data-dir {home}/data"));
    let node = Server::start(ServerOptions { data: Some(root.home().join("data")), ..with_loopback() });
    let new = TestUser::root_of(&node);
    new.say("image delete team/app:v1 --yes");
    new.say("export update out --rate 1MiB");
    let paused = || {
        let jobs: Vec<Value> = serde_json::from_str(&new.say("job list -o json")).expect("jobs");
        jobs.iter().filter(|job| job["paused"] == true && job["run"].is_null()).count()
    };
    assert_eq!(paused(), 6);
    for text in [said, new.say("status"), new.refused(&["backup", "update", &format!("{home}/")]).1] {
        assert_has(&text, "shoal backup resume");
    }
    wait_for_health(&node, "Degraded");
    assert!(other.root().has_manifest("team/app", "v1") && receiver.requests().is_empty());

    assert_eq!(follow_advice(&node, "paused-by-restore").lines().count(), 5);
    assert_eq!(paused(), 1, "a person has paused that one");
    wait_until("the deletion is sent", CLUSTER_TIMEOUT, || {
        !other.root().has_manifest("team/app", "v1") && !receiver.requests().is_empty()
    });
    new.say("job run backup --wait --fail");
    assert_has(&new.say("backup show --json"), "\"keep\": 28");
    wait_for_health(&node, "Healthy");

    other.root().push_image("vendor/app", "v1");
    new.say("quota set repositories 1");
    assert!(!new.run(&["import", "run", "in"]).status.success());
    assert_has(&new.say("status"), "shoal import dead in");
}

#[test]
fn a_restore_without_a_blob_fails_and_so_does_the_health_of_its_cluster() {
    let old = Server::start(ServerOptions::default());
    let (root, image) = (TestUser::root_of(&old), old.root().push_image("team/app", "v1"));
    let (home, hex) = (root.home().display(), tests::content::sha256(&image.layer).replace("sha256:", ""));
    create_user(&old, DEFAULT_ACCOUNT, "alice");
    root.say(&format!("backup save {home}/saved --blobs {home}/blobs"));
    let saved = || std::fs::read(format!("{home}/saved")).expect("a backup");
    let (before, _) = (saved(), create_user(&old, DEFAULT_ACCOUNT, "bob"));
    let failed = root.run(&[
        "backup",
        "save",
        &format!("{home}/saved"),
        "--blobs",
        &format!("{home}/saved/no-folder"),
    ]);
    assert_eq!(failed.status.code(), Some(1));
    assert!(saved() == before, "a failed backup replaces none");
    root.say(&format!("backup save {home}/saved --blobs {home}/blobs"));
    assert!(saved() != before && !root.home().join("incomplete-saved").exists());
    std::fs::remove_file(format!("{home}/blobs/sha256/{hex:.2}/{hex}")).expect("the layer");
    let line = format!("backup restore {home}/saved --blobs {home}/blobs --data-dir {home}/data");
    assert_eq!(root.run(&line.split(' ').collect::<Vec<_>>()).status.code(), Some(1));
    let node =
        Server::start(ServerOptions { data: Some(root.home().join("data")), ..ServerOptions::default() });
    wait_for_health(&node, "Failing");
}

#[test]
fn blobs_that_were_left_out_are_named_and_lost_ones_are_an_error() {
    let node = Server::start(ServerOptions::default());
    let root = TestUser::root_of(&node);
    let home = root.home().display();
    root.say(&format!("backup save {home}/empty"));
    root.say(&format!("backup verify {home}/empty"));
    node.root().push_image("team/app", "v1");
    root.say(&format!("backup save {home}/metadata --no-blobs"));
    assert!(!root.home().join("blobs").exists());
    root.say(&format!("backup save {home}/whole"));
    std::fs::rename(root.home().join("blobs"), root.home().join("moved")).expect("moved");
    let refusal = |line: String| root.refused(&Vec::from_iter(line.split(' '))).1;
    for command in ["verify".to_owned(), format!("restore --data-dir {home}/data")] {
        assert_has(&refusal(format!("backup {command} {home}/whole")), "there is no directory");
        assert!(!root.home().join("data").exists());
        assert_has(&root.say(&format!("backup {command} {home}/metadata")), "was saved with --no-blobs");
    }
    assert_has(&root.say(&format!("backup verify {home}/whole --no-blobs")), "only the metadata");
    assert_has(&root.say(&format!("backup verify {home}/whole --blobs {home}/moved")), "the backup is whole");
}

#[test]
fn a_lost_recovery_key_costs_no_image_and_can_be_replaced() {
    let old = Server::start(ServerOptions::default());
    let (root, image) = (TestUser::root_of(&old), old.root().push_image("team/app", "v1"));
    let home = root.home().display();
    assert_has(&root.refused(&["backup", "save", &format!("{home}/no-folder/saved")]).1, "create it first");
    // A failed backup has shown the key that it made.
    let failed =
        root.run(&["backup", "save", &format!("{home}/first"), "--blobs", &root.file("file", ""), "--json"]);
    assert_eq!(failed.status.code(), Some(1));
    let first = root.file("first.key", &printed_key(&String::from_utf8_lossy(&failed.stderr)));
    let saved: Value =
        root.say(&format!("backup save {home}/saved --new-recovery-key --json")).parse().expect("JSON");
    let second = root.file("second.key", saved["recovery_key"].as_str().expect("a recovery key"));
    root.say(&format!("backup verify {home}/saved --recovery-key-file {second}"));
    let restore = format!("backup restore {home}/saved --data-dir {home}/data");
    let wrong = format!("{restore} --recovery-key-file {first}");
    assert_has(&root.refused(&Vec::from_iter(wrong.split(' '))).1, "leave out --recovery-key-file");
    assert_has(&root.say(&restore), "without the recovery key");

    let node =
        Server::start(ServerOptions { data: Some(root.home().join("data")), ..ServerOptions::default() });
    let layer = format!("/v2/team/app/blobs/{}", tests::content::sha256(&image.layer));
    assert_eq!(node.root().get(layer).send().body, image.layer);
    let new = TestUser::root_of(&node);
    assert!(!new.say("encryption-key list").contains("MISSING"));
    let third = printed_key(&new.say(&format!("backup save {home}/saved")));
    assert_has(&new.say(&format!("backup schedule {home}")), "has printed before");
    assert_ne!(printed_key(&new.say("backup update --new-recovery-key")), third);
}
