//! The HTTP API for OCI clients. The other APIs are in the crate `node` and use the same `images` and `layers` modules.

pub mod body;
pub mod observe;
pub mod oci;
pub mod upload_target;

use auth::client_info::ClientInfo;
use cluster_core::access::Caller;
use cluster_core::command::Author;

use crate::http::server::RequestContext;

impl RequestContext {
    /// Returns the author of the changes that `caller` makes by this request.
    pub fn author(&self, caller: &Caller) -> Author {
        Author { address: Some(self.remote.ip()), ..caller.to_string().into() }
    }
}

impl From<&RequestContext> for ClientInfo {
    fn from(connection: &RequestContext) -> Self {
        Self { address: connection.remote.ip(), tls: connection.tls, request_id: connection.request_id }
    }
}
