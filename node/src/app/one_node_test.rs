//! Runs one node in the process of a test.

use std::net::Ipv4Addr;

use auth::actor::Actor;
use auth::client_info::ClientInfo;
use auth::{AuthMethod, Identity};
use clap::Parser;
use cluster_core::access::Caller;
use control::Control;
use control::nodes::status::Monitors;
use node_core::images::Images;
use runtime::telemetry::request_id::RequestId;
use serde::de::DeserializeOwned;

use super::*;
use crate::config::Flags;

#[derive(Parser)]
struct Line {
    #[command(flatten)]
    flags: Flags,
}

/// Starts a new cluster of one node, runs `test` with its operations and its root, and stops the node.
pub(super) async fn with_node(test: impl AsyncFnOnce(&Control, &Actor)) {
    with_monitored_node(async |control, root, _, _| test(control, root).await).await;
}

pub(super) async fn with_monitored_node(test: impl AsyncFnOnce(&Control, &Actor, Monitors, &Images)) {
    let folder = tempfile::tempdir().expect("a folder");
    let data = folder.path().join("data");
    let data = data.to_str().expect("a path in UTF-8");
    let line = ["shoal", "--data-dir", data, "--listen", "127.0.0.1:0", "--peer-listen", "127.0.0.1:0"];
    let config =
        Config::load(&Line::parse_from(line.into_iter().chain(["--outgoing-networks=127.0.0.1"])).flags)
            .expect("valid settings");
    let (send, built) = tokio::sync::oneshot::channel();
    let serving = serve(config, |node, stop| drop(send.send((node.operations.clone(), stop.clone()))));
    let testing = async {
        let Ok(((control, monitors, registry), stop)) = built.await else { return };
        test(
            &control,
            &actor(&control, Caller::Root(control.default_registry().account.clone())),
            monitors,
            &registry,
        )
        .await;
        stop.cancel();
    };
    tokio::join!(Box::pin(serving), testing).0.expect("the node runs and stops");
}

pub(super) fn actor(control: &Control, caller: Caller) -> Actor {
    let client =
        ClientInfo { address: Ipv4Addr::LOCALHOST.into(), tls: false, request_id: RequestId::next() };
    control.actor(Identity::of(caller, AuthMethod::Password), client)
}

pub(super) fn input<T: DeserializeOwned>(document: serde_json::Value) -> T {
    serde_json::from_value(document).expect("a valid input")
}

/// Returns the URL of a registry that closes each connection.
pub(super) async fn silent_upstream() -> String {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    tokio::spawn(async move { while listener.accept().await.is_ok() {} });
    url
}
