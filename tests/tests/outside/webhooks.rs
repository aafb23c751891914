//! Tests webhooks: after failures, the receiver gets all events in the order of each repository, with valid signatures.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use tests::cluster::{CLUSTER_TIMEOUT, run_shoal};
use tests::content::media_type;
use tests::mock_server::{MockServer, ReceivedRequest, respond};
use tests::wait::wait_until;

use crate::outside::Fixture;

/// Returns the requests that contain an event, with this event.
fn events_in(asked: Vec<ReceivedRequest>) -> Vec<(ReceivedRequest, Value)> {
    let read = |asked: ReceivedRequest| Some((asked.clone(), serde_json::from_slice(&asked.body).ok()?));
    asked.into_iter().filter_map(read).collect()
}

#[test]
fn a_receiver_that_fails_for_a_while_misses_nothing_and_sees_the_order_of_each_repository() {
    let (requests, taken) = (AtomicU32::new(0), Arc::new(Mutex::new(Vec::new())));
    let took = taken.clone();
    let receiver = MockServer::start(move |asked, stream| match requests.fetch_add(1, Relaxed) {
        // The first request gets no response, the second one an error, and the others succeed.
        0 => Ok(()),
        1 => respond(stream, "503 Service Unavailable", &[], b"later"),
        _ => {
            took.lock().expect("no panic").push(asked.clone());
            respond(stream, "204 No Content", &[], b"")
        }
    });
    let ground = Fixture::new(3, &[]);
    let url = format!("http://{}/events?of=shoal", receiver.host());
    let set = ["webhook", "set", "chat", &url, "--except-repository", "quiet/*", "--kind", "tag.moved"];
    let set = run_shoal(ground.node(), &[&set[..], &["--output", "json"]].concat());
    let set: Value = serde_json::from_slice(&set.stdout).expect("it is set");
    let secret = set["secret"].as_str().and_then(|text| text.strip_prefix("whsec_")).expect("a secret");

    let mut pushed = BTreeMap::new();
    for round in 0..5 {
        for repository in ["a", "b", "c", "quiet/d"] {
            let image = ground.root(round % 3).push_image(repository, "latest");
            pushed.entry(repository).or_insert_with(Vec::new).push(image.digest);
        }
    }
    let taken = || {
        let mut seen = BTreeMap::<String, Vec<String>>::new();
        for (_, event) in events_in(taken.lock().expect("no panic").clone()) {
            let text = |name: &str| event["data"][name].as_str().expect("a text").to_owned();
            seen.entry(text("repository")).or_default().push(text("digest"));
        }
        seen
    };
    wait_until("all events to be delivered", CLUSTER_TIMEOUT, || {
        taken().values().map(Vec::len).sum::<usize>() >= 15
    });
    for (repository, digests) in taken() {
        assert_eq!(digests, pushed[repository.as_str()], "{repository}");
    }
    let key = hmac::Key::new(hmac::HMAC_SHA256, &STANDARD.decode(secret).expect("base64"));
    for (asked, event) in events_in(receiver.requests()) {
        let header = |name: &str| asked.header(name).expect("a header");
        let signed = [header("webhook-id"), header("webhook-timestamp")].join(".") + ".";
        let signature = header("webhook-signature").strip_prefix("v1,").expect("a version");
        let signature = STANDARD.decode(signature).expect("base64");
        assert!(hmac::verify(&key, &[signed.as_bytes(), &asked.body].concat(), &signature).is_ok());
        assert_eq!((&event["type"], &event["id"]), (&"shoal.tag.moved".into(), &header("webhook-id").into()));
    }
}

#[test]
fn what_is_refused_for_good_holds_up_nothing_and_can_be_told_again() {
    let is_strict = Arc::new(AtomicU32::new(1));
    let strict = is_strict.clone();
    let receiver = MockServer::start(move |asked, stream| {
        let is_wrong = strict.load(Relaxed) == 1 && String::from_utf8_lossy(&asked.body).contains(":odd");
        respond(stream, if is_wrong { "422 Unprocessable Entity" } else { "200 OK" }, &[], b"")
    });
    let ground = Fixture::new(1, &[]);
    let run = |arguments: &[&str]| run_shoal(ground.node(), arguments);
    let url = format!("http://{}/", receiver.host());
    assert!(run(&["webhook", "set", "chat", &url, "--tag", "o*", "--kind", "tag.moved"]).status.success());
    assert!(run(&["webhook", "test", "chat"]).status.success());
    let image = ground.root(0).push_image("app", "odd");
    ground.root(0).put_manifest("app", "other", media_type::IMAGE, &image.manifest).assert_status(201);
    ground.root(0).put_manifest("app", "unheard", media_type::IMAGE, &image.manifest).assert_status(201);
    let subjects = || -> Vec<String> {
        let told = events_in(receiver.requests()).into_iter().skip(1);
        told.map(|(_, event)| event["subject"].as_str().expect("a subject").to_owned()).collect()
    };
    wait_until("both events to be sent", CLUSTER_TIMEOUT, || subjects() == ["app:odd", "app:other"]);
    let dead = || String::from_utf8(run(&["webhook", "dead", "chat"]).stdout).expect("text");
    wait_until("the refused event to be listed", CLUSTER_TIMEOUT, || dead().contains("app:odd"));
    assert!(dead().contains("status 422") && !dead().contains("app:other"), "{}", dead());

    is_strict.store(0, Relaxed);
    let again = run(&["job", "run", "webhook/000000000000/local/chat", "--wait"]);
    assert!(again.status.success(), "{}", String::from_utf8_lossy(&again.stderr));
    wait_until("the refused event to be delivered", CLUSTER_TIMEOUT, || {
        subjects().len() == 3 && !dead().contains("app:odd")
    });
    assert!(run(&["webhook", "remove", "chat"]).status.success());
    assert!(!run(&["webhook", "test", "chat"]).status.success());
}
