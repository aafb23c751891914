//! `/api/v1/tokens`: tokens with which nodes join the cluster.

use axum::Json;
use axum::extract::Path;
use cluster_core::access::Action;
use cluster_core::command::node::CreateJoinToken;
use cluster_core::command::{Command, NodeCommand, Response};
use cluster_core::record::{JoinTokenRecord, NodeKind};
use cluster_core::state;
use proto::admin::{self, IssuedJoinToken, JoinTokenInfo, JoinTokenRequest, JoinTokenRevoked, JoinTokens};
use proto::digest::{Algorithm, Digest};
use proto::identity::RegistryId;
use proto::join::JoinToken;
use proto::repository_pattern::RepositoryPattern;

use super::admin_state::AdminState;
use super::cluster_view;
use super::problem::{AdminError, AdminResult, UNEXPECTED_RESPONSE};
use super::random::random;
use super::request::{AdminRequest, JsonBody, JsonResponse};
use node_core::adapters::join::token_members;
use node_core::registry::scan::ADVISORIES_REPOSITORY;

/// Maximum lifetime of a token in seconds.
const MAX_TTL: u64 = 7 * 24 * 3600;
/// Maximum number of repository patterns for one edge.
const MAX_REPOSITORIES: usize = 32;

/// `POST /api/v1/tokens`: creates a token for one node. It contains the addresses of some members.
pub(super) async fn create(
    admin: AdminRequest,
    request: JsonBody<JoinTokenRequest>,
) -> JsonResponse<IssuedJoinToken> {
    admin.authorize_cluster(Action::ManageCluster).await?;
    let Json(request) = request?;
    if !(1..=MAX_TTL).contains(&request.ttl_seconds) {
        return Err(AdminError::Invalid(format!("the lifetime of a token is 1 to {MAX_TTL} seconds")));
    }
    // The expiry is in log time, which lags in an idle cluster. Without this tick, the token would expire too early.
    admin.metadata.tick().await?;
    let expires_ms = state::log_time(&admin.metadata.read().await?)? + request.ttl_seconds * 1000;
    let (token_id, secret): (_, [u8; 32]) = (random()?, random()?);
    let mut secret_hash = [0; 32];
    secret_hash.copy_from_slice(Digest::of(Algorithm::Sha256, &secret).hash());
    let kind = match request.kind {
        admin::NodeKind::Full => NodeKind::Full,
        admin::NodeKind::Edge => NodeKind::Edge,
    };
    let repositories = repositories(&admin, &request)?;
    let withholds_admin_passwords = !repositories.is_empty() && !request.admin_passwords;
    let command = CreateJoinToken {
        token: token_id,
        secret_hash,
        expires_ms,
        kind,
        repositories,
        withholds_admin_passwords,
    };
    let command = Command::Node(Box::new(NodeCommand::CreateToken(command)));
    match admin.propose(command).await? {
        Response::JoinTokenCreated => {}
        Response::NotSupportedYet { .. } => {
            return Err(AdminError::conflict(
                "some nodes run a release that sends all password hashes to edges: upgrade them first, or accept \
                 that with --admin-passwords",
            ));
        }
        _ => return Err(UNEXPECTED_RESPONSE),
    }
    let members = token_members(&admin.metadata, &admin.own_address);
    let token = JoinToken { cluster_id: admin.cluster_id, token_id, secret, members };
    let id = token_text(token_id);
    tracing::info!(token = id, ttl_seconds = request.ttl_seconds, "join token created");
    Ok(Json(IssuedJoinToken { id, token: token.to_string(), expires_ms }))
}

/// Parses the patterns that limit an edge to some repositories. Empty: no limit.
fn repositories(admin: &AdminState, request: &JoinTokenRequest) -> AdminResult<Vec<RepositoryPattern>> {
    if request.repositories.is_empty() {
        return Ok(Vec::new());
    }
    if request.kind != admin::NodeKind::Edge || request.repositories.len() > MAX_REPOSITORIES {
        let rule = format!(
            "only an edge can be limited to some repositories, with up to {MAX_REPOSITORIES} patterns"
        );
        return Err(AdminError::Invalid(rule));
    }
    let default = &admin.access_settings.default_registry;
    let parse = |text: &String| text.parse().or_else(|_| RepositoryPattern::of(default.clone(), text));
    // Gates need the advisories, so every edge receives them.
    let advisories =
        RepositoryPattern::of(RegistryId::system(default.account.clone()), ADVISORIES_REPOSITORY);
    let all = request.repositories.iter().map(parse).chain([advisories]);
    all.collect::<Result<_, _>>().map_err(AdminError::invalid)
}

/// `GET /api/v1/tokens`: lists the tokens. A used token stays in the list, with its node, until some time after its
/// expiry.
pub(super) async fn list(admin: AdminRequest) -> JsonResponse<JoinTokens> {
    admin.authorize_cluster(Action::ManageCluster).await?;
    let reader = admin.metadata.read().await?;
    let now = state::log_time(&reader)?;
    let all = state::join_token::tokens(&reader, None, usize::MAX)?.items;
    let to_info = |(id, record): ([u8; 16], JoinTokenRecord)| JoinTokenInfo {
        id: token_text(id),
        kind: cluster_view::kind_document(record.kind),
        created_ms: record.created_ms,
        expires_ms: record.expires_ms,
        is_expired: now > record.expires_ms,
        used_by: record.used_by.map(|node| node.to_string()),
        repositories: record.repositories,
        withholds_admin_passwords: record.withholds_admin_passwords,
    };
    Ok(Json(JoinTokens { tokens: all.into_iter().map(to_info).collect() }))
}

/// `DELETE /api/v1/tokens/{id}`: revokes a token. A node that has joined with it stays a member.
pub(super) async fn revoke(admin: AdminRequest, Path(id): Path<String>) -> JsonResponse<JoinTokenRevoked> {
    admin.authorize_cluster(Action::ManageCluster).await?;
    let not_found = || AdminError::NotFound("there is no such token");
    let is_id = id.len() == 32 && id.bytes().all(|byte| byte.is_ascii_hexdigit());
    let token = u128::from_str_radix(&id, 16).ok().filter(|_| is_id).ok_or_else(not_found)?.to_be_bytes();
    match admin.propose(Command::Node(Box::new(NodeCommand::RevokeToken { token }))).await? {
        Response::Revoked => {
            tracing::info!(token = id, "join token revoked");
            Ok(Json(JoinTokenRevoked { id: token_text(token) }))
        }
        Response::NotFound => Err(not_found()),
        _ => Err(UNEXPECTED_RESPONSE),
    }
}

fn token_text(token: [u8; 16]) -> String {
    format!("{:032x}", u128::from_be_bytes(token))
}
