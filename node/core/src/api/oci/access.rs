//! Authenticates and authorizes requests. Rejected ones get a challenge that tells the client how to log in.

use auth::authorizer::AccessResult;
use auth::token::SERVICE;
use auth::{AuthError, Identity};
use axum::http::{HeaderMap, HeaderValue, header};
use cluster::{ReadError, StateReader};
use cluster_core::access::{Action, Permission, Verb};
use cluster_core::state;
use member::authority::NoAuthority;
use proto::error_cause::ErrorCause;
use proto::name::{Reference, RepositoryName, Tag};

use super::error::{Code, OciError, OciResult};
use super::mirror;
use super::operation::{MAX_SOURCES, MAX_TAGS_PER_PUSH, Operation, UploadVerb};
use super::request::{OciRequest, host};
use crate::api::observe::{Refusal, record_user};
use crate::http::forwarded::{is_https, recommend_public_url};
use crate::http::registry_host::RequestOrigin;

/// Returns the identity of the caller if it may do `operation`.
pub(super) async fn authorize(request: &OciRequest<'_>, operation: &Operation) -> OciResult<Identity> {
    // Requests that another node forwarded were counted there.
    decide(request, operation, request.state.forwarder.is_none()).await
}

/// Decides again if entries were applied during a read. A follower learns of some only when it asks the leader for the
/// tag, and one of them may have taken the access away before the request began.
pub(super) async fn authorize_again(
    request: &OciRequest<'_>,
    name: &RepositoryName,
    reference: &Reference,
) -> OciResult<()> {
    if request.state.images.store().metadata().applied_index() != request.applied_index {
        let operation = Operation::ReadManifest(name.clone(), reference.clone());
        Box::pin(decide(request, &operation, true)).await?;
    }
    Ok(())
}

async fn decide(request: &OciRequest<'_>, operation: &Operation, is_counted: bool) -> OciResult<Identity> {
    let OciRequest { state: api, parts, connection, registry_id, .. } = request;
    let identity =
        match api.authenticator.authenticate(&parts.headers, (*connection).into(), registry_id).await {
            Ok(identity) => identity,
            Err(AuthError::NoAuthority(NoAuthority::OldPolicies)) if is_public(request, operation)? => {
                Identity::ANONYMOUS
            }
            Err(
                error @ (AuthError::Throttled
                | AuthError::Unavailable(_)
                | AuthError::ProviderDown(_)
                | AuthError::NoAuthority(_)),
            ) => {
                return Err(error.into());
            }
            Err(error) => {
                api.metrics.refused_logins.inc();
                let refusal = challenge(request, operation, Some(("invalid_token", error.to_string())));
                return Err(match error {
                    // Clients replace an expired token by themselves.
                    AuthError::NoLongerValid if has_bearer_token(&parts.headers) => refusal.routine(),
                    AuthError::Disabled => refusal.cause(ErrorCause::UserDisabled),
                    _ => refusal,
                });
            }
        };
    check_access(request, operation, &identity, is_counted).inspect_err(|_| record_user(&identity.name()))?;
    Ok(identity)
}

fn is_public(request: &OciRequest<'_>, operation: &Operation) -> OciResult<bool> {
    let result = request.check_identity(&Identity::ANONYMOUS, action(operation), operation.repository())?;
    Ok(result == AccessResult::Allowed)
}

fn has_bearer_token(headers: &HeaderMap) -> bool {
    let value = headers.get(header::AUTHORIZATION).map(HeaderValue::as_bytes);
    value.and_then(|value| value.get(..7)).is_some_and(|scheme| scheme.eq_ignore_ascii_case(b"bearer "))
}

/// Fails unless `identity` may do `operation` now. `is_counted`: the request quota has been charged already.
fn check_access(
    request: &OciRequest<'_>,
    operation: &Operation,
    identity: &Identity,
    is_counted: bool,
) -> OciResult<()> {
    let OciRequest { state: api, registry_id, .. } = request;
    // Clients learn how to log in from this path only. So it requires a login even where anonymous pulls are allowed.
    if *operation == Operation::Base && *identity == Identity::ANONYMOUS {
        return Err(challenge(request, operation, None));
    }
    if *operation == Operation::Base && identity.grants.is_some() {
        return Ok(());
    }
    let insufficient = |message: String| challenge(request, operation, Some(("insufficient_scope", message)));
    let is_foreign_catalog = *operation == Operation::Catalog
        && identity.caller.account().is_some_and(|account| *account != registry_id.account);
    let (result, permission) = authorize_each_tag(request, operation, identity)?;
    match result {
        // Everybody with a login gets a catalog, so a stranger could otherwise use up the registry's request quota.
        AccessResult::Allowed if is_foreign_catalog => Ok(()),
        AccessResult::Allowed if !is_counted => {
            Ok(api.images.store().count_request(registry_id, &identity.caller)?)
        }
        AccessResult::Allowed => Ok(()),
        AccessResult::LoginNeeded if identity.grants.is_none() => Err(challenge(request, operation, None)),
        AccessResult::LoginNeeded => Err(insufficient(format!("log in to {}", describe(operation)))),
        // Clients get another token by themselves.
        AccessResult::InsufficientScope => {
            Err(insufficient(format!("the token was not issued to {}", describe(operation))).routine())
        }
        AccessResult::Denied => Err(request.denied(identity, &permission, &describe(operation))),
    }
}

/// Completes the messages "may not …" and "log in to …".
fn describe(operation: &Operation) -> String {
    let verb = match action(operation).verb() {
        Some(Verb::Pull) => "pull from",
        Some(Verb::Push) => "push to",
        Some(Verb::Delete) => "delete from",
        Some(Verb::Catalog) | None => "list",
    };
    match operation.repository() {
        Some(name) => format!("{verb} repository {name}"),
        None => "list the repositories".to_owned(),
    }
}

/// Authorizes `operation`. If it moves or removes several tags, each of them must be allowed. Returns the result with
/// the permission that it is about.
fn authorize_each_tag(
    request: &OciRequest<'_>,
    operation: &Operation,
    identity: &Identity,
) -> Result<(AccessResult, Permission), ReadError> {
    let OciRequest { state: api, connection, .. } = request;
    let reader = api.images.store().metadata().read_local()?;
    let permission = request.permission(action(operation), operation.repository());
    let authorize = |permission: &Permission| {
        api.authorizer.authorize(&reader, identity, (*connection).into(), permission)
    };
    // The list is filtered for a caller that may not see all of it. That is no denial, so the audit log has none.
    if *operation == Operation::Catalog
        && api.authorizer.check(&reader, identity, (*connection).into(), &permission)? == AccessResult::Denied
    {
        let result = if identity.covers(&permission) {
            AccessResult::Allowed
        } else {
            AccessResult::InsufficientScope
        };
        return Ok((result, permission));
    }
    let tags = tags(request, &reader, operation)?;
    if tags.is_empty() {
        return Ok((authorize(&permission)?, permission));
    }
    for tag in tags {
        let permission = permission.clone().with_tag(tag);
        let result = authorize(&permission)?;
        if result != AccessResult::Allowed {
            return Ok((result, permission));
        }
    }
    Ok((AccessResult::Allowed, permission))
}

/// Returns the tags that `operation` reads, moves or removes. An image that is read by digest is authorized without its
/// tags.
fn tags(
    request: &OciRequest<'_>,
    reader: &StateReader,
    operation: &Operation,
) -> Result<Vec<Tag>, ReadError> {
    Ok(match operation {
        Operation::ReadManifest(_, Reference::Tag(tag))
        | Operation::DeleteManifest(_, Reference::Tag(tag))
        | Operation::PutManifest(_, Reference::Tag(tag)) => vec![tag.clone()],
        Operation::PutManifest(_, Reference::Digest(_)) => {
            // The push is rejected later if a tag is invalid or there are too many.
            request.query().all("tag").take(MAX_TAGS_PER_PUSH).filter_map(|tag| tag.parse().ok()).collect()
        }
        // This removes all tags of the image. A quota limits their number.
        Operation::DeleteManifest(name, Reference::Digest(digest)) => {
            state::tag::tags_of_manifest(reader, &request.repository(name), digest)?
        }
        _ => Vec::new(),
    })
}

/// Returns the challenge for a mount whose sources the caller may read, but not with this token.
pub(super) fn mount_challenge(request: &OciRequest<'_>, name: &RepositoryName) -> OciError {
    let message = "the token was not issued to pull from the repository that has the blob".to_owned();
    let operation = Operation::StartUpload(name.clone());
    challenge(request, &operation, Some(("insufficient_scope", message))).routine()
}

/// Returns the action for which a policy must allow `operation`.
pub(super) fn action(operation: &Operation) -> Action {
    match operation {
        Operation::Base => Action::Connect,
        Operation::Catalog | Operation::Extensions(None) => Action::ListCatalog,
        Operation::Extensions(Some(_)) | Operation::ListTags(_) => Action::ListTags,
        Operation::ListReferrers(..) => Action::ListReferrers,
        Operation::ReadBlob { head: false, .. } => Action::ReadBlob,
        Operation::ReadBlob { head: true, .. } => Action::StatBlob,
        Operation::ReadManifest(..) => Action::ReadManifest,
        Operation::DeleteBlob(..) => Action::DeleteBlob,
        Operation::DeleteManifest(..) => Action::DeleteManifest,
        Operation::PutManifest(..) => Action::PutManifest,
        Operation::StartUpload(_) => Action::StartUpload,
        Operation::Upload { verb: UploadVerb::Finish, .. } => Action::FinishUpload,
        // A caller that may push may also cancel its uploads.
        Operation::Upload { .. } => Action::WriteUpload,
    }
}

/// Returns the token scope that `operation` needs.
fn scope(operation: &Operation) -> Option<String> {
    let of = |name: &RepositoryName, actions| Some(format!("repository:{name}:{actions}"));
    match (action(operation).verb()?, operation.repository()) {
        (Verb::Catalog, _) => Some("registry:catalog:*".to_owned()),
        (Verb::Pull, Some(name)) => of(name, "pull"),
        (Verb::Push, Some(name)) => of(name, "pull,push"),
        (Verb::Delete, Some(name)) => of(name, "delete"),
        _ => None,
    }
}

/// Returns the URL of the token endpoint, with the host that the client uses.
fn token_url(request: &OciRequest<'_>) -> OciResult<String> {
    let OciRequest { state: api, parts, connection, .. } = request;
    let origin = RequestOrigin { host: host(parts)?, tls: is_https(connection.tls, &parts.headers) };
    let realm = format!("{}/token", api.hosts.url(origin));
    if api.hosts.public_url.is_none() && !connection.tls {
        recommend_public_url(parts, &realm);
    }
    Ok(if request.is_for_other_registry {
        format!("{realm}?{}=true", mirror::TOKEN_PARAMETER)
    } else {
        realm
    })
}

/// Returns a 401 with the token endpoint and the needed scope. `problem` is an error code of RFC 6750 §3.1 with its
/// description, which docker prints.
pub(super) fn challenge(
    request: &OciRequest<'_>,
    operation: &Operation,
    problem: Option<(&'static str, String)>,
) -> OciError {
    let realm = match token_url(request) {
        Ok(realm) => realm,
        Err(error) => return error,
    };
    let mut value = format!("Bearer realm=\"{realm}\",service=\"{SERVICE}\"");
    if let Some(mut scope) = scope(operation) {
        for source in mount_sources(request, operation) {
            scope.push_str(&format!(" repository:{source}:pull"));
        }
        value.push_str(&format!(",scope=\"{scope}\""));
    }
    let mut message = "authentication required".to_owned();
    if let Some((code, description)) = problem {
        value.push_str(&format!(",error=\"{code}\",error_description=\"{description}\""));
        message = description;
    }
    OciError::new(Code::Unauthorized, message).header(header::WWW_AUTHENTICATE, &value)
}

/// Returns the repositories from which a mount reads.
fn mount_sources(request: &OciRequest<'_>, operation: &Operation) -> Vec<RepositoryName> {
    if !matches!(operation, Operation::StartUpload(_)) {
        return Vec::new();
    }
    request.query().all("from").take(MAX_SOURCES).filter_map(|name| name.parse().ok()).collect()
}

impl From<AuthError> for OciError {
    fn from(error: AuthError) -> Self {
        match error {
            AuthError::Throttled => Self::new(Code::TooManyRequests, error.to_string())
                .header(header::RETRY_AFTER, "2")
                .remedy(Refusal::TRUST_PROXY),
            AuthError::Unavailable(error) => error.into(),
            AuthError::ProviderDown(message) => OciError::unavailable(message),
            AuthError::NoAuthority(reason) => OciError::unavailable(reason.message()),
            _ => Self::new(Code::Unauthorized, error.to_string()),
        }
    }
}
