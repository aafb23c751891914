//! Tokens with which nodes join the cluster.

use auth::actor::Actor;
use cluster_core::access::Action;
use cluster_core::command::node::CreateJoinToken;
use cluster_core::command::{Command, NodeCommand, Response};
use cluster_core::record::{JoinTokenRecord, NodeKind};
use cluster_core::state;
use gates::scan::ADVISORIES_REPOSITORY;
use macros::boxed;
use member::join::token_members;
use proto::admin::{self, IssuedJoinToken, JoinTokenInfo, JoinTokenRequest, JoinTokenRevoked, JoinTokens};
use proto::digest::{Algorithm, Digest};
use proto::identity::RegistryId;
use proto::join::JoinToken;
use proto::repository_pattern::RepositoryPattern;

use crate::error::UNEXPECTED_RESPONSE;
use crate::names::kind_document;
use crate::nodes::tls_names;
use crate::random::random;
use crate::{Control, Error, Result};

/// Maximum lifetime of a join token, in seconds.
const MAX_TTL: u64 = 7 * 24 * 3600;
/// Maximum number of repository patterns for one edge.
const MAX_REPOSITORIES: usize = 32;

/// Creates a token for one node. It contains the addresses of some members.
#[boxed]
pub async fn create(control: &Control, actor: &Actor, request: JoinTokenRequest) -> Result<IssuedJoinToken> {
    actor.require_on_cluster(Action::ManageCluster)?;
    if !(1..=MAX_TTL).contains(&request.ttl_seconds) {
        return Err(Error::Invalid(format!("the lifetime of a token is 1 to {MAX_TTL} seconds")));
    }
    // The expiry is in log time, which lags in an idle cluster. Without this tick, the token would expire too early.
    control.metadata.tick().await?;
    let expires_ms = state::log_time(&control.metadata.read().await?)? + request.ttl_seconds * 1000;
    let (token_id, secret): (_, [u8; 32]) = (random()?, random()?);
    let mut secret_hash = [0; 32];
    secret_hash.copy_from_slice(Digest::of(Algorithm::Sha256, &secret).hash());
    let kind = match request.kind {
        admin::NodeKind::Full => NodeKind::Full,
        admin::NodeKind::Edge => NodeKind::Edge,
    };
    let repositories = repositories(control, &request)?;
    if !request.tls_names.is_empty() {
        tls_names::check(kind, &request.tls_names)?;
    }
    let withholds_admin_passwords = !repositories.is_empty() && !request.admin_passwords;
    let command = CreateJoinToken {
        token: token_id,
        secret_hash,
        expires_ms,
        kind,
        repositories,
        withholds_admin_passwords,
        tls_names: request.tls_names,
    };
    let command = Command::Node(Box::new(NodeCommand::CreateToken(command)));
    match control.propose(command).await? {
        Response::JoinTokenCreated => {}
        _ => return Err(UNEXPECTED_RESPONSE),
    }
    let members = token_members(&control.metadata, &control.node.own_address);
    let token = JoinToken { cluster_id: control.node.cluster_id, token_id, secret, members };
    let id = token_text(token_id);
    tracing::info!(token = id, ttl_seconds = request.ttl_seconds, "join token created");
    Ok(IssuedJoinToken { id, token: token.to_string(), expires_ms })
}

/// Parses the patterns that limit an edge to some repositories. Empty: no limit.
fn repositories(control: &Control, request: &JoinTokenRequest) -> Result<Vec<RepositoryPattern>> {
    if request.repositories.is_empty() {
        return Ok(Vec::new());
    }
    if request.kind != admin::NodeKind::Edge || request.repositories.len() > MAX_REPOSITORIES {
        let rule = format!(
            "only an edge can be limited to some repositories, with up to {MAX_REPOSITORIES} patterns"
        );
        return Err(Error::Invalid(rule));
    }
    let default = control.default_registry();
    let parse = |text: &String| text.parse().or_else(|_| RepositoryPattern::of(default.clone(), text));
    // Gates need the advisories, so every edge receives them.
    let advisories =
        RepositoryPattern::of(RegistryId::system(default.account.clone()), ADVISORIES_REPOSITORY);
    let all = request.repositories.iter().map(parse).chain([advisories]);
    all.collect::<Result<_, _>>().map_err(Error::invalid)
}

/// Lists the tokens. A used token stays in the list, with its node, until some time after its
/// expiry.
#[boxed]
pub async fn list(control: &Control, actor: &Actor) -> Result<JoinTokens> {
    actor.require_on_cluster(Action::ManageCluster)?;
    let reader = control.metadata.read().await?;
    let now = state::log_time(&reader)?;
    let all = state::join_token::tokens(&reader, None, usize::MAX)?.items;
    let to_info = |(id, record): ([u8; 16], JoinTokenRecord)| JoinTokenInfo {
        id: token_text(id),
        kind: kind_document(record.kind),
        created_ms: record.created_ms,
        expires_ms: record.expires_ms,
        is_expired: now > record.expires_ms,
        used_by: record.used_by.map(|node| node.to_string()),
        repositories: record.repositories,
        withholds_admin_passwords: record.withholds_admin_passwords,
        tls_names: record.tls_names,
    };
    Ok(JoinTokens { tokens: all.into_iter().map(to_info).collect() })
}

/// Revokes a token. A node that has joined with it stays a member.
#[boxed]
pub async fn revoke(control: &Control, actor: &Actor, id: String) -> Result<JoinTokenRevoked> {
    actor.require_on_cluster(Action::ManageCluster)?;
    let not_found = || Error::NotFound("there is no such token");
    let is_id = id.len() == 32 && id.bytes().all(|byte| byte.is_ascii_hexdigit());
    let token = u128::from_str_radix(&id, 16).ok().filter(|_| is_id).ok_or_else(not_found)?.to_be_bytes();
    match control.propose(Command::Node(Box::new(NodeCommand::RevokeToken { token }))).await? {
        Response::Revoked => {
            tracing::info!(token = id, "join token revoked");
            Ok(JoinTokenRevoked { id: token_text(token) })
        }
        Response::NotFound => Err(not_found()),
        _ => Err(UNEXPECTED_RESPONSE),
    }
}

fn token_text(token: [u8; 16]) -> String {
    format!("{:032x}", u128::from_be_bytes(token))
}
