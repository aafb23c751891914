//! The requests to `/token` that return a sign-in token: for a provider token, or for the code of `shoal login`.

use auth::{Identity, Secret};
use proto::oidc::ID_TOKEN_TYPE;
use serde_json::json;

use super::error::{OciError, OciResult};
use super::query::Query;
use super::request::OciRequest;
use super::token_reply::{not_issued, refuse, token_response};
use crate::api::observe::record_user;

/// Type of a token that is only said to be a JWT (RFC 8693 §3).
const JWT_TYPE: &str = "urn:ietf:params:oauth:token-type:jwt";

/// Exchanges a provider token (RFC 8693 §2.1). `role` and `expires_in` are parameters of our own.
pub(super) async fn exchange(request: &OciRequest<'_>, form: &Query<'_>) -> OciResult {
    let OciRequest { state: api, connection, registry_id, .. } = request;
    let (Some(role), Some(token), Some(ID_TOKEN_TYPE | JWT_TYPE)) =
        (form.get("role"), form.get("subject_token"), form.get("subject_token_type"))
    else {
        let message = format!("an exchange needs role, subject_token and subject_token_type={ID_TOKEN_TYPE}");
        return Err(OciError::bad_request(message));
    };
    let token = Secret::new(token.to_owned());
    let assumed =
        api.authenticator.accept_exchange(role, &token, (*connection).into(), &registry_id.account).await;
    let assumed = assumed.map_err(|error| refuse(api, error))?;
    // A text that is no number counts as 0, which is too short.
    let seconds = assumed.session_seconds(form.get("expires_in").map(|text| text.parse().unwrap_or(0)));
    let seconds = seconds.map_err(|range| OciError::bad_request(format!("expires_in must be {range}")))?;
    issue(request, &assumed.identity(api.authenticator.tokens.now_s() + seconds), request.applied_index)
}

/// Exchanges the code that a browser gave to `shoal login` (RFC 7636 §4.5).
pub(super) async fn redeem(request: &OciRequest<'_>, form: &Query<'_>) -> OciResult {
    let [code, verifier] = ["code", "code_verifier"].map(|name| form.get(name).unwrap_or_default());
    let redeemed = request.state.authenticator.redeem_code(code, verifier).await;
    let (identity, index) = redeemed.map_err(|error| refuse(request.state, error))?;
    issue(request, &identity, index)
}

fn issue(request: &OciRequest<'_>, identity: &Identity, index: u64) -> OciResult {
    let tokens = &request.state.authenticator.tokens;
    record_user(&identity.caller);
    Ok(token_response(&json!({
        "access_token": tokens.issue_sign_in(identity, index).map_err(not_issued)?,
        "issued_token_type": "urn:ietf:params:oauth:token-type:access_token",
        // It is a password, not a bearer token (RFC 8693 §2.2.1).
        "token_type": "N_A",
        "expires_in": tokens.seconds_left(identity),
        "username": identity.login_name(&request.state.access_settings.default_registry.account),
    })))
}
