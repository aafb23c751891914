//! Tests malicious and broken upstream registries.

use std::io::Write as _;
use std::net::TcpStream;
use std::sync::Arc;

use serde_json::json;
use tests::content::{media_type, sha256, unique_bytes};
use tests::mock_server::{MockServer, ReceivedRequest, respond};
use tests::registry::Image;
use tests::signing_client::error_type;

use crate::outside::Fixture;

fn manifest(stream: &mut TcpStream, body: &[u8]) -> std::io::Result<()> {
    respond(stream, "200 OK", &[("Content-Type", media_type::IMAGE)], body)
}

#[test]
fn nothing_wrong_is_kept_and_credentials_go_nowhere_else() {
    let thief = MockServer::start(|_, stream| respond(stream, "200 OK", &[], br#"{"token":"x"}"#));
    let image = Image::new("x");
    let layer = image.layer.clone();
    let (good, elsewhere) = (image.manifest.clone(), thief.host().to_owned());
    let lie = Arc::new(move |asked: &ReceivedRequest, stream: &mut TcpStream| {
        let elsewhere = format!("http://{elsewhere}/v2/token");
        match asked.target.split('/').nth(2).unwrap_or_default() {
            "realm" => {
                let realm = format!("Bearer realm=\"{elsewhere}\",service=\"x\"");
                respond(stream, "401 Unauthorized", &[("WWW-Authenticate", &realm)], b"")
            }
            "loop" => respond(stream, "302 Found", &[("Location", &asked.target)], b""),
            "file" => respond(stream, "302 Found", &[("Location", "file:///etc/passwd")], b""),
            "garbage" => manifest(stream, b"<html>"),
            "huge" => {
                write!(stream, "HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n")?;
                (0..64).try_for_each(|_| stream.write_all(&[b'x'; 1 << 20]))
            }
            "limit" => respond(stream, "429 Too Many Requests", &[("Retry-After", "7")], b""),
            "broken" => respond(stream, "500 Internal Server Error", &[], b""),
            // Valid manifests, but layers with wrong bytes.
            _ if asked.target.contains("/blobs/") => {
                let mut wrong = layer.clone();
                wrong[0] ^= 1;
                respond(stream, "200 OK", &[], &wrong)
            }
            _ => manifest(stream, &good),
        }
    });
    // Each case has its own server, because nodes pause requests to a server that fails repeatedly.
    let liar = || {
        let lie = lie.clone();
        MockServer::start(move |asked, stream| lie(asked, stream))
    };
    let ground = Fixture::new(1, &[]);
    let root = ground.root(0);
    for (name, status, code) in [
        ("realm", 502, "UNAVAILABLE"),
        ("loop", 502, "UNAVAILABLE"),
        ("file", 502, "UNAVAILABLE"),
        ("garbage", 502, "UNAVAILABLE"),
        ("huge", 502, "UNAVAILABLE"),
        ("limit", 429, "TOOMANYREQUESTS"),
        ("broken", 502, "UNAVAILABLE"),
    ] {
        ground.rule(&format!("{name}-rule"), &format!("http://{}", liar().host()), None);
        let answer = root.get(format!("/v2/{name}-rule/{name}/manifests/v1")).send();
        assert_eq!(
            (answer.status, answer.codes()),
            (status, vec![code.to_owned()]),
            "{name}: {}",
            answer.text()
        );
        let is_invalid = ["garbage", "huge"].contains(&name);
        assert_eq!(answer.text().contains("cannot be stored"), is_invalid, "{name}: {}", answer.text());
    }
    assert_eq!(thief.requests(), [], "the node sent requests to another server");

    let ground = Fixture::new(1, &[]);
    let root = ground.root(0);
    ground.rule("lan", &format!("http://{}", liar().host()), None);
    root.get("/v2/lan/app/manifests/v1").send().assert_status(200);
    for blob in [&image.layer, &image.config] {
        let digest = sha256(blob);
        root.get(format!("/v2/lan/app/blobs/{digest}")).send().assert_error(502, "UNAVAILABLE");
        let known = ground.call(
            "BatchCheckLayerAvailability",
            &json!({ "repositoryName": "lan/app", "layerDigests": [digest] }),
        );
        assert_eq!(known["layers"][0]["layerAvailability"], "UNAVAILABLE", "{known}");
    }
    root.get(format!("/v2/lan/app/manifests/{}", sha256(&unique_bytes(9)))).send().assert_status(502);
}

#[test]
fn private_networks_are_reached_only_if_the_operator_says_so() {
    let upstream = MockServer::start(|_, stream| manifest(stream, b"{}"));
    let ground = Fixture::reaching("", 1, &[]);
    let port = upstream.host().rsplit(':').next().expect("a port");
    for (number, host) in ["127.0.0.1", "localhost", "[::1]", "0.0.0.0"].into_iter().enumerate() {
        ground.rule(&format!("r{number}"), &format!("http://{host}:{port}"), None);
        ground.root(0).get(format!("/v2/r{number}/app/manifests/v1")).send().assert_error(502, "UNAVAILABLE");
    }
    assert_eq!(upstream.requests(), []);
    for url in ["ftp://x", "http://a:b@x", "https://x/y", "http://x?y"] {
        let rule = json!({ "ecrRepositoryPrefix": "wrong", "upstreamRegistryUrl": url });
        let refused = ground.signed.call(ground.node().host(), "CreatePullThroughCacheRule", &rule);
        assert_eq!(error_type(&refused), "400 UnsupportedUpstreamRegistryException", "{url}");
    }
}
