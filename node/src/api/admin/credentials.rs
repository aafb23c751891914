//! `/api/v1/credentials`: user names and passwords for other registries. Only for callers that may create pull-through
//! cache rules. No request returns a password.

use axum::Json;
use cluster_core::command::repository::{DocumentCondition, PutRegistryDocument};
use cluster_core::record::RegistryDocument;
use cluster_core::state;
use outgoing::{Login, Url};
use proto::admin::credential::{CredentialInfo, Credentials, NewCredential};
use proto::identity::RegistryId;
use proto::settings::DocumentId;
use proto::upstream::upstream_url;
use serde::Deserialize;

use super::admin_state::AdminState;
use super::problem::{AdminError, AdminResult};
use super::request::{AdminRequest, JsonBody, JsonResponse};
use node_core::registry::credential;

const WRITE_ACTION: &str = "ecr:CreatePullThroughCacheRule";
const READ_ACTION: &str = "ecr:DescribePullThroughCacheRules";
/// Maximum length of a name, password or realm in bytes.
const MAX_LENGTH: usize = 8 << 10;
const KIND: RegistryDocument = RegistryDocument::Credential;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct CredentialQuery {
    registry: Option<String>,
    name: Option<String>,
}

/// `GET /api/v1/credentials`.
pub(super) async fn list(admin: AdminRequest) -> JsonResponse<Credentials> {
    let query: CredentialQuery = admin.query()?;
    let registry = admin.authorize_registry(query.registry.as_deref(), READ_ACTION).await?;
    list_credentials(&admin, &registry).await
}

/// `POST /api/v1/credentials`: creates or replaces a credential.
pub(super) async fn set(admin: AdminRequest, request: JsonBody<NewCredential>) -> JsonResponse<Credentials> {
    let Json(request) = request?;
    let registry = admin.authorize_registry(request.registry.as_deref(), WRITE_ACTION).await?;
    store(&admin, &registry, request).await?;
    list_credentials(&admin, &registry).await
}

/// Encrypts the password of a credential and stores it. Replaces a credential with the same name.
pub(super) async fn store(admin: &AdminState, registry: &RegistryId, new: NewCredential) -> AdminResult<()> {
    let id: DocumentId = new.name.parse().map_err(AdminError::invalid)?;
    let is_too_long = [&new.server, &new.user, &new.password]
        .into_iter()
        .chain(&new.realm)
        .any(|text| text.len() > MAX_LENGTH);
    if id.as_str().is_empty() || new.user.contains(':') || is_too_long {
        return Err(AdminError::invalid(
            "a credential needs a name, and a user without a colon; each value may have up to 8 KiB",
        ));
    }
    let server = upstream_url(&new.server);
    if !server.parse::<Url>().is_ok_and(|url| matches!(url.path(), "" | "/") && url.has_host()) {
        return Err(AdminError::invalid(
            "a credential is for one server, such as docker.io or https://registry.example:5000",
        ));
    }
    let login = Login { user: new.user, password: new.password, realm: new.realm };
    let stored = credential::seal(&admin.secrets, (registry, &id), Some(server), &login).await?;
    let text = serde_json::to_string(&stored).map_err(AdminError::invalid)?;
    let (condition, jobs) = (DocumentCondition::Any, Vec::new());
    let document = PutRegistryDocument { registry: registry.clone(), kind: KIND, id, text, condition, jobs };
    admin.put_document(document, "credential").await
}

/// `DELETE /api/v1/credentials`.
pub(super) async fn remove(admin: AdminRequest) -> JsonResponse<Credentials> {
    let query: CredentialQuery = admin.query()?;
    let registry = admin.authorize_registry(query.registry.as_deref(), WRITE_ACTION).await?;
    let id = query.name.as_deref().unwrap_or_default().parse().map_err(AdminError::invalid)?;
    if !admin.delete_document(&registry, KIND, id).await? {
        return Err(AdminError::NotFound("there is no such credential"));
    }
    list_credentials(&admin, &registry).await
}

async fn list_credentials(admin: &AdminState, registry: &RegistryId) -> JsonResponse<Credentials> {
    let reader = admin.metadata.read().await?;
    let mut credentials = Vec::new();
    for (id, document) in state::document::documents(&reader, registry, KIND, None, usize::MAX)?.items {
        let login = credential::find(&reader, registry, &id).ok().flatten();
        credentials.extend(login.map(|login| CredentialInfo {
            arn: credential::arn(registry, &id),
            name: id.to_string(),
            server: login.server.unwrap_or_default(),
            user: login.user,
            realm: login.realm,
            changed_ms: document.changed_ms,
        }));
    }
    Ok(Json(Credentials { credentials }))
}
