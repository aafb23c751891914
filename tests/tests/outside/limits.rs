//! Jobs go on where they stopped, after a server has told them to wait and after a restart.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::Value;
use tests::cluster::CLUSTER_TIMEOUT;
use tests::mock_server::{MockServer, respond};
use tests::wait::wait_until;

use crate::outside::Fixture;

#[test]
fn an_import_reads_a_source_that_never_takes_two_requests_in_a_row() {
    let is_limited = AtomicBool::new(false);
    let source = MockServer::start(move |asked, stream| match asked.target.as_str() {
        _ if is_limited.fetch_not(Relaxed) => {
            respond(stream, "429 Too Many Requests", &[("Retry-After", "0")], b"")
        }
        "/v2/" => respond(stream, "200 OK", &[], b"{}"),
        "/v2/_catalog" => {
            let next = ("Link", "</v2/_catalog?last=a>; rel=\"next\"");
            respond(stream, "200 OK", &[next], br#"{"repositories":["a"]}"#)
        }
        "/v2/_catalog?last=a" => respond(stream, "200 OK", &[], br#"{"repositories":["b"]}"#),
        target if target.contains("/tags/list") => respond(stream, "200 OK", &[], br#"{"tags":[]}"#),
        _ => respond(stream, "404 Not Found", &[], b""),
    });
    Fixture::new(1, &[]).run(&format!("import set old http://{} --dry-run", source.host()));
    assert!(source.requests().iter().any(|asked| asked.target.starts_with("/v2/b/tags/list")));
}

#[test]
fn a_webhook_neither_fails_at_a_limit_nor_repeats_an_event_after_a_stop() {
    let (is_limited, accepted) = (AtomicBool::new(true), Arc::new(Mutex::new(Vec::new())));
    let shared = accepted.clone();
    let receiver = MockServer::start(move |asked, stream| {
        let event = serde_json::from_slice::<Value>(&asked.body).unwrap_or_default();
        let subject = event["subject"].as_str().unwrap_or_default();
        if subject == "b:1" && is_limited.swap(false, Relaxed) {
            return respond(stream, "429 Too Many Requests", &[("Retry-After", "1")], b"");
        }
        shared.lock().expect("no panic").push(subject.to_owned());
        // The receiver is slow, so that a:2 begins during the pause and the node stops during a:3.
        let delay_ms = [("a:1", 300), ("a:3", 2000)].into_iter().find(|(slow, _)| *slow == subject);
        std::thread::sleep(Duration::from_millis(delay_ms.map_or(0, |(_, ms)| ms)));
        respond(stream, "200 OK", &[], b"")
    });
    let accepted = || accepted.lock().expect("no panic").clone();
    let mut ground = Fixture::new(1, &[]);
    ground.run(&format!("webhook set chat http://{}/ --kind tag.moved", receiver.host()));
    ground.run("job pause webhook/000000000000/local/chat");
    for (repository, tag) in [("a", "1"), ("b", "1"), ("a", "2")] {
        ground.root(0).push_image(repository, tag);
    }
    ground.run("job resume webhook/000000000000/local/chat");
    wait_until("the first events", CLUSTER_TIMEOUT, || accepted().len() == 3);
    assert!(!ground.node().log().contains("job failed"));

    ground.root(0).push_image("a", "3");
    wait_until("the slow event", CLUSTER_TIMEOUT, || accepted().len() == 4);
    ground.cluster.nodes[0].stop();
    ground.cluster.nodes[0].restart();
    ground.root(0).push_image("a", "4");
    wait_until("the last event", CLUSTER_TIMEOUT, || accepted().contains(&"a:4".to_owned()));
    assert_eq!(accepted()[3..], ["a:3", "a:4"]);
}
