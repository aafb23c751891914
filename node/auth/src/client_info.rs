//! The client's connection, and the values that it provides for the conditions of policies.

use std::net::IpAddr;
use std::time::{Duration, UNIX_EPOCH};

use cluster_core::access::Context;
use proto::policy::key::ConditionKey;
use runtime::telemetry::request_id::RequestId;

/// The client's connection and the id of its request, for conditions and the audit log.
#[derive(Clone, Copy, Debug)]
pub struct ClientInfo {
    pub address: IpAddr,
    /// Whether the connection uses TLS.
    pub tls: bool,
    pub request_id: RequestId,
}

impl ClientInfo {
    /// Adds the values of the time and the connection to the condition keys of a request.
    pub(super) fn context(self, context: Context, now_ms: u64) -> Context {
        let mut context = with_time(context, now_ms);
        context.insert(ConditionKey::SecureTransport, self.tls.to_string());
        // Policies contain IPv4 addresses in their own form, so an IPv4 address mapped to IPv6 is converted back.
        context.insert(ConditionKey::SourceIp, self.address.to_canonical().to_string());
        context
    }
}

/// Adds the values of `aws:CurrentTime` and `aws:EpochTime`.
pub(super) fn with_time(mut context: Context, now_ms: u64) -> Context {
    let now = UNIX_EPOCH + Duration::from_millis(now_ms);
    context.insert(ConditionKey::CurrentTime, humantime::format_rfc3339_seconds(now).to_string());
    context.insert(ConditionKey::EpochTime, (now_ms / 1000).to_string());
    context
}
