//! Answers HTTP requests with 503 and a reason, while this node has no cluster that serves clients.

use std::os::fd::AsFd as _;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use axum::Router;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use cluster_core::readiness::{self, NodeFacts, Obstacle};
use control::certificates::NodeCertificate;
use node_core::http::server;
use parking_lot::Mutex;
use runtime::telemetry::metrics::ConnectionMetrics;
use serde_json::json;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::config::Config;

/// Time for running requests to finish before the node serves clients.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
/// Seconds after which clients should try again.
const RETRY_AFTER: &str = "5";

/// Reason why this node does not serve clients. Clones share it.
#[derive(Clone)]
pub(super) struct WaitReason(Arc<Mutex<String>>);

impl WaitReason {
    pub(super) fn new(reason: &str) -> Self {
        Self(Arc::new(Mutex::new(reason.to_owned())))
    }

    /// Replaces the reason. Logs it if it is new.
    pub(super) fn set(&self, reason: String) {
        let mut known = self.0.lock();
        if *known != reason {
            tracing::info!("this node does not serve clients yet: {reason}");
            *known = reason;
        }
    }

    fn get(&self) -> String {
        self.0.lock().clone()
    }
}

/// HTTP server of a node that cannot serve clients yet.
pub(super) struct StartingServer {
    stop: CancellationToken,
    server: JoinHandle<bool>,
}

impl StartingServer {
    /// Serves on the same socket as `listener`, which is used again after [`StartingServer::stop`].
    pub(super) fn start(
        listener: &TcpListener,
        config: &Config,
        certificate: Option<&NodeCertificate>,
        reason: &WaitReason,
    ) -> Result<Self> {
        let socket = std::net::TcpListener::from(listener.as_fd().try_clone_to_owned()?);
        let tls = certificate.map(|certificate| certificate.served.server_config()).transpose()?;
        let stop = CancellationToken::new();
        let server = server::serve(
            TcpListener::from_std(socket)?,
            tls,
            router(reason.clone()),
            config.trusted_proxies.clone(),
            ConnectionMetrics::default(),
            stop.clone(),
            DRAIN_TIMEOUT,
        );
        Ok(Self { stop, server: tokio::spawn(server) })
    }

    /// Stops accepting connections, and closes the open ones.
    pub(super) async fn stop(self) {
        self.stop.cancel();
        // The server ends by itself after the timeout. A panic in it is logged already.
        let _ = self.server.await;
    }
}

/// Responds to probes by the same rules as a node that serves clients, and refuses all other requests.
fn router(reason: WaitReason) -> Router {
    let facts = NodeFacts { is_forming: true, ..NodeFacts::default() };
    let probe = |obstacles: Vec<Obstacle>| {
        let reason = reason.clone();
        get(move || async move { respond(&obstacles, &reason.get()) })
    };
    let router = Router::new()
        .route("/healthz", probe(readiness::restart_reasons(&facts)))
        .route("/readyz", probe(readiness::obstacles(&facts)))
        .route("/readyz/started", probe(readiness::start_obstacles(&facts)))
        .route("/readyz/pulls", probe(readiness::pull_obstacles(&facts)));
    router.fallback(move || async move {
        let message = format!("{}: {}", Obstacle::Forming, reason.get());
        // The first field is for clients of the registry, the second for `shoal` commands.
        let errors = json!([{ "code": "UNAVAILABLE", "message": message }]);
        unavailable(axum::Json(json!({ "errors": errors, "message": message })))
    })
}

fn respond(obstacles: &[Obstacle], reason: &str) -> Response {
    match obstacles {
        [] => "ok\n".into_response(),
        _ => unavailable(
            obstacles.iter().map(|obstacle| format!("{obstacle}: {reason}\n")).collect::<String>(),
        ),
    }
}

fn unavailable(body: impl IntoResponse) -> Response {
    (StatusCode::SERVICE_UNAVAILABLE, [(header::RETRY_AFTER, RETRY_AFTER)], body).into_response()
}
