//! Metrics key: a bearer token that is computed from the cluster key, and allows to read metrics only.

use axum::http::header;
use member::cluster_key::read_key;

use super::request::AdminRequest;

impl AdminRequest {
    /// Returns whether the request has the metrics key. Reads the file with the cluster key.
    pub(super) async fn has_metrics_key(&self) -> bool {
        let value = self.headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
        let token = value.and_then(|value| value.strip_prefix("Bearer "));
        let (Some(token), Some(file)) = (token, &self.cluster_key_file) else { return false };
        read_key(file).await.is_ok_and(|key| key.is_metrics_key(token.trim()))
    }
}
