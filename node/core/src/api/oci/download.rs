//! `GET /download/<token>`: serves layers at the URLs that GetDownloadUrlForLayer returns.

use std::sync::Arc;

use auth::Download;
use auth::authorizer::AccessResult;
use axum::extract::{Path, Request, State};
use axum::response::Response;
use cluster::ReadError;
use cluster_core::access::{Action, Permission, Resource};

use super::error::{Code, OciError};
use super::request::{OciRequest, OciState};
use super::{blob, metering, reply};

/// Serves a layer to any client that has its URL.
pub(super) async fn serve_layer(
    State(api): State<Arc<OciState>>,
    Path(token): Path<String>,
    request: Request,
) -> Response {
    let (parts, _) = request.into_parts();
    let work = async {
        let oci_request = OciRequest::begin(&api, &parts)?;
        let verified = api.authenticator.verify_download(&token, oci_request.connection.into()).await;
        let Download { repository, digest, requester: (identity, client) } = verified?;
        let permission = Permission::for_action(Action::ReadBlob, Resource::Repository(repository.clone()));
        let result = api.authorizer.authorize(
            &api.images.store().metadata().read_local()?,
            &identity,
            client,
            &permission,
        );
        if result.map_err(ReadError::from)? != AccessResult::Allowed {
            return Err(OciError::new(
                Code::Denied,
                "the caller that asked for this address may no longer read the layer",
            ));
        }
        let result = blob::download(&oci_request, &repository, digest).await;
        metering::count_response(&oci_request, &repository, false, &result);
        result
    };
    // The path contains the token, so it must not appear in logs.
    reply::respond(&api, &parts, "DownloadLayer", "/download", work).await
}
