//! Tests pushes to another registry.

use std::io::{Read as _, Write as _};
use std::net::TcpListener;

use proto::digest::Algorithm;

use super::*;
use crate::client::Client;
use crate::networks::AllowedNetworks;

#[tokio::test]
async fn a_local_layer_that_is_too_short_is_no_error_of_the_registry() {
    let url: Url = "http://127.0.0.1:1/".parse().expect("a URL");
    let client = Client::new(AllowedNetworks::default()).expect("a client");
    let registry = RegistryClient::new(client, url, None);
    let name = "app".parse().expect("a name");
    // The layer is read before anything is sent.
    let request = UploadRequest {
        step: UploadStep::Send,
        method: "PATCH",
        target: "/".into(),
        headers: Vec::new(),
        body: 0..1,
    };
    let pushed =
        registry.send_upload_request(&name, &request, &Bytes::new(), BandwidthLimit::default()).await;
    assert!(matches!(pushed, Err(RemoteError::LocalLayer(_))), "{pushed:?}");
}

/// Answers one request without a body.
fn serve_once(listener: &TcpListener, status: &str) {
    let (mut stream, _) = listener.accept().expect("a connection");
    let (mut request, mut bytes) = (Vec::new(), [0; 4096]);
    while !request.ends_with(b"\r\n\r\n") {
        let count = stream.read(&mut bytes).expect("a request");
        assert!(count > 0, "the request ended early");
        request.extend_from_slice(&bytes[..count]);
    }
    write!(stream, "HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: 0\r\n\r\n").expect("sent");
}

#[tokio::test]
async fn a_registry_that_refuses_head_gets_the_layer() {
    let client = Client::new("127.0.0.1".parse().expect("networks")).expect("a client");
    let (name, digest) = ("app".parse().expect("a name"), Digest::of(Algorithm::Sha256, b"layer"));
    for (status, expected) in [
        ("200 OK", Some(true)),
        ("404 Not Found", Some(false)),
        ("405 Method Not Allowed", Some(false)),
        ("501 Not Implemented", Some(false)),
        ("400 Bad Request", None),
        ("503 Service Unavailable", None),
    ] {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let url = format!("http://{}/", listener.local_addr().expect("an address"));
        let server = std::thread::spawn(move || serve_once(&listener, status));
        let registry = RegistryClient::new(client.clone(), url.parse().expect("a URL"), None);
        assert_eq!(registry.has_blob(&name, &digest).await.ok(), expected, "{status}");
        server.join().expect("the server ends");
    }
}
