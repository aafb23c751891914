//! Lets a command with the cluster key trust this node's certificate, whoever signed it and whatever names it has.

use std::sync::Arc;

use axum::Json;
use axum::extract::{Query, State};
use axum::http::StatusCode;
use member::cluster_key::read_key;
use proto::admin::certificate::CertificateProof;
use proto::cluster_key::KeyKind;
use serde::Deserialize;

use super::request::AdminState;

#[derive(Deserialize)]
pub(super) struct ProofQuery {
    nonce: String,
}

/// 404: the node has no certificate, or no cluster key.
pub(super) async fn prove(
    State(admin): State<Arc<AdminState>>,
    Query(query): Query<ProofQuery>,
) -> Result<Json<CertificateProof>, StatusCode> {
    let prove = async {
        let certificate = admin.certificate.as_ref()?;
        let key = read_key(admin.cluster_key_file.as_ref()?)
            .await
            .ok()
            .filter(|key| key.kind == KeyKind::Cluster)?;
        certificate.prove(&key, &query.nonce)
    };
    prove.await.map(Json).ok_or(StatusCode::NOT_FOUND)
}
