//! Tests that work which is set aside, and a refused login, are problems until their advice is followed.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};

use serde_json::{Value, json};
use tests::advice::{problem, run_advised_command, wait_for_problem, wait_for_solution};
use tests::blob_files::blob_file;
use tests::cluster::CLUSTER_TIMEOUT;
use tests::content::{advisory_archive, sha256};
use tests::feeds::advisory;
use tests::http::basic;
use tests::mock_server::{MockServer, respond};
use tests::principal::write_file;
use tests::wait::{wait_for, wait_until};

use crate::outside::Fixture;

fn assert_says(problem: &Value, words: &[&str]) {
    let summary = problem["summary"].as_str().expect("a summary");
    assert!(words.iter().all(|word| summary.contains(word)), "{summary}");
}

#[test]
fn a_replica_and_a_signature_that_quotas_refuse_come_when_there_is_room() {
    let ground = Fixture::new(1, &[]);
    let rule = json!({ "destinations": [{ "region": "eu-west-1", "registryId": "000000000000" }] });
    ground.call("PutReplicationConfiguration", &json!({ "replicationConfiguration": { "rules": [rule] } }));
    let rule = json!({ "signingProfileArn": "arn:aws:signer:local:000000000000:/signing-profiles/release" });
    ground.call("PutSigningConfiguration", &json!({ "signingConfiguration": { "rules": [rule] } }));
    ground.run("quota set bytes 1 --registry 000000000000/eu-west-1");
    ground.run("quota set images-per-repository 1");
    let image = ground.root(0).push_image("app", "v1");
    let input = json!({ "repositoryName": "app", "imageId": { "imageTag": "v1" } });
    let signing =
        || ground.call("DescribeImageSigningStatus", &input)["signingStatuses"][0]["status"].clone();
    let problems = ["incomplete-replication", "incomplete-job"]
        .map(|kind| (kind, wait_for_problem(ground.node(), kind)));
    for (_, problem) in &problems {
        assert_says(problem, &[&format!("app@{}", image.digest), "quota"]);
    }
    assert_eq!(signing(), "FAILED");

    ground.run("quota reset bytes --registry 000000000000/eu-west-1");
    ground.run("quota reset images-per-repository");
    for (kind, problem) in problems {
        run_advised_command(ground.node(), &problem, &[]);
        wait_for_solution(ground.node(), kind);
    }
    assert_eq!(signing(), "COMPLETE");
    assert!(ground.run("image list app --registry 000000000000/eu-west-1").contains("v1"));
}

#[test]
fn a_scan_that_keeps_failing_is_a_problem_until_it_succeeds() {
    let ground = Fixture::new(1, &[]);
    let image = ground.root(0).push_image("app", "v1");
    let file = blob_file(&ground.node().data_dir(), &sha256(&image.layer)).expect("a stored layer");
    std::fs::remove_file(file).expect("a removed file");
    ground.call("StartImageScan", &json!({ "repositoryName": "app", "imageId": { "imageTag": "v1" } }));
    let job = format!("scan/000000000000/local/app@{}", image.digest);
    // Each request skips the pause after a failure.
    let root = ground.root(0);
    let problem = wait_for("the scan to be set aside", CLUSTER_TIMEOUT, || {
        let request = root.request("POST", format!("/api/v1/jobs/{job}"));
        let answer = request.header("content-type", "application/json").body(r#"{"action":"run"}"#).send();
        problem(ground.node(), "incomplete-job").ok_or_else(|| answer.text())
    });
    assert_says(&problem, &[&format!("app@{}", image.digest), "could not be fetched"]);

    root.push_blobs_of(&image);
    let advisories = ground.node().file("all.zip");
    std::fs::write(&advisories, advisory_archive(&advisory("PYSEC-0", "PyPI", "other"))).expect("a file");
    ground.run(&format!("vulndb import {}", advisories.display()));
    run_advised_command(ground.node(), &problem, &[]);
    wait_for_solution(ground.node(), "incomplete-job");
}

#[test]
fn only_the_events_of_its_repository_wait_behind_one_that_fails() {
    let (is_broken, accepted) = (Arc::new(AtomicBool::new(true)), Arc::new(Mutex::new(Vec::new())));
    let shared = (is_broken.clone(), accepted.clone());
    let receiver = MockServer::start(move |asked, stream| {
        let subject = serde_json::from_slice::<Value>(&asked.body).unwrap_or_default()["subject"].clone();
        if subject == "a:1" && shared.0.load(Relaxed) {
            return respond(stream, "500 Internal Server Error", &[], b"");
        }
        shared.1.lock().expect("no panic").push(subject);
        respond(stream, "200 OK", &[], b"")
    });
    let ground = Fixture::new(1, &[]);
    ground.run(&format!("webhook set chat http://{}/ --kind tag.moved", receiver.host()));
    ground.root(0).push_image("a", "1");
    let problem = wait_for_problem(ground.node(), "incomplete-job");
    assert_says(&problem, &["chat", "a:1", "500"]);
    ground.root(0).push_image("a", "2");
    ground.root(0).push_image("b", "1");
    let accepted = || accepted.lock().expect("no panic").clone();
    wait_until("the other repository's event", CLUSTER_TIMEOUT, || accepted() == ["b:1"]);

    is_broken.store(false, Relaxed);
    run_advised_command(ground.node(), &problem, &[]);
    wait_for_solution(ground.node(), "incomplete-job");
    wait_until("the events in their order", CLUSTER_TIMEOUT, || accepted() == ["b:1", "a:1", "a:2"]);
}

#[test]
fn a_token_that_a_token_server_refuses_is_not_sent_again_and_is_a_problem_until_it_is_replaced() {
    let upstream = MockServer::start(|asked, stream| {
        let challenge = format!("Bearer realm=\"http://{}/token\"", asked.header("host").unwrap_or_default());
        match (asked.target.starts_with("/token"), asked.header("authorization")) {
            (true, Some(login)) if login == basic("ci", "new") => {
                respond(stream, "200 OK", &[], br#"{"token":"t"}"#)
            }
            (true, _) => respond(stream, "403 Forbidden", &[], b""),
            (false, None) => respond(stream, "401 Unauthorized", &[("WWW-Authenticate", &challenge)], b""),
            (false, _) if asked.target == "/v2/" => respond(stream, "200 OK", &[], b""),
            (false, _) => respond(stream, "404 Not Found", &[], b""),
        }
    });
    let ground = Fixture::new(1, &[]);
    let [old, new] = ["old", "new"].map(|password| write_file(ground.node(), password, password));
    let add = format!(
        "cache add http://{} --prefix up --upstream-user ci --upstream-password-file {old}",
        upstream.host()
    );
    ground.run(&add);
    let (logins, pull) =
        (|| upstream.requests().len(), || ground.root(0).get("/v2/up/app/manifests/1").send());
    pull().assert_status(502);
    let before = logins();
    (0..5).for_each(|_| _ = pull().assert_status(502));
    assert_eq!(logins(), before);

    let mut problem = wait_for_problem(ground.node(), "login-refused");
    assert_says(&problem, &["cache up"]);
    problem["command"] =
        problem["command"].as_str().expect("a command").replace("NAME", "ci").replace("FILE", &new).into();
    run_advised_command(ground.node(), &problem, &[]);
    wait_for_solution(ground.node(), "login-refused");
    pull().assert_status(404);
}

#[test]
fn an_export_follows_a_changed_login_a_changed_filter_and_a_deletion_without_its_pauses() {
    let target = MockServer::start(|asked, stream| match asked.header("authorization") {
        Some(login) if login == basic("ci", "wrong") => respond(stream, "401 Unauthorized", &[], b""),
        Some(_) if asked.target == "/v2/" => respond(stream, "200 OK", &[], b""),
        Some(_) => respond(stream, "403 Forbidden", &[], b""),
        None => respond(stream, "401 Unauthorized", &[("WWW-Authenticate", "Basic realm=\"x\"")], b""),
    });
    let ground = Fixture::new(1, &[]);
    let set_password = |password| {
        let file = write_file(ground.node(), password, password);
        ground.run(&format!("credential set ci http://{} --login ci --secret {file}", target.host()));
    };
    let export = || ground.json("export list")["followers"][0].take();
    set_password("wrong");
    ground.run(&format!("export set out http://{} --credential ci", target.host()));
    ground.root(0).push_image("a", "1");
    ground.root(0).push_image("b", "1");
    wait_until("the refused login", CLUSTER_TIMEOUT, || export()["failure"].is_string());
    set_password("weak");
    assert_eq!(export()["failure"], Value::Null);
    wait_until("both images to be set aside", CLUSTER_TIMEOUT, || export()["refused"] == 2);

    // Their next attempts would otherwise be 15 minutes away.
    set_password("other");
    wait_until("an attempt with the new login", CLUSTER_TIMEOUT, || {
        target.requests().iter().any(|asked| asked.header("authorization") == Some(&basic("ci", "other")))
    });
    ground.run("image delete a:1 --yes");
    ground.run("export update out --except-repository b");
    wait_for_solution(ground.node(), "incomplete-export");
}
