//! Counts requests, pulls and bytes for billing.

use std::net::IpAddr;

use axum::http::header;
use cluster_core::key::RepositoryId;
use cluster_core::record::Traffic;

use super::error::OciResult;
use super::request::OciRequest;

/// Counts a response to a client, with the size in its `Content-Length`. Forwarded requests are counted by the node
/// that the client called.
pub(super) fn count_response(
    request: &OciRequest<'_>,
    repository: &RepositoryId,
    is_pull: bool,
    result: &OciResult,
) {
    let Ok(response) = result else { return };
    let status = response.status();
    if request.state.forwarder.is_none() || status.is_client_error() || status.is_server_error() {
        return;
    }
    let length =
        response.headers().get(header::CONTENT_LENGTH).and_then(|value| value.to_str().ok()?.parse().ok());
    let bytes = length.filter(|_| !request.is_head()).unwrap_or(0);
    let is_near = is_private(request.connection.remote.ip());
    let (near_bytes, far_bytes) = if is_near { (bytes, 0) } else { (0, bytes) };
    let traffic =
        Traffic { requests: 1, pulls: (is_pull && !request.is_head()).into(), near_bytes, far_bytes };
    request.state.images.store().meter().record(Some(repository), traffic);
}

/// Whether the address belongs to a private network (RFC 1918, 3927, 4193, 6598).
fn is_private(address: IpAddr) -> bool {
    match address.to_canonical() {
        IpAddr::V4(address) => {
            let [first, second, ..] = address.octets();
            let is_shared = first == 100 && (64..128).contains(&second);
            address.is_private() || address.is_loopback() || address.is_link_local() || is_shared
        }
        IpAddr::V6(address) => {
            address.is_unique_local() || address.is_loopback() || address.is_unicast_link_local()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn networks_that_lead_nowhere_are_near() {
        for near in [
            "10.1.2.3",
            "172.16.0.1",
            "192.168.1.1",
            "127.0.0.1",
            "100.100.0.1",
            "::1",
            "fd00::1",
            "::ffff:10.0.0.1",
        ] {
            assert!(is_private(near.parse().unwrap()), "{near}");
        }
        for far in ["8.8.8.8", "100.128.0.1", "172.32.0.1", "2001:db8::1", "::ffff:8.8.8.8"] {
            assert!(!is_private(far.parse().unwrap()), "{far}");
        }
    }
}
