//! Access keys, which sign requests to the ECR API.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use cluster_core::command::PrincipalCommand;
use cluster_core::command::principal::CreateAccessKey;
use cluster_core::record::{AccessKeyRecord, KeyState};
use cluster_core::state::principal::access_key;
use proto::admin::iam::{AccessKey, AccessKeyInfo, AccessKeys};
use proto::credential::AccessKeyId;
use proto::secret::SecretOwner;

use super::{Error, IamRequest, IamResponse, Result, respond};
use crate::random::random;

/// Random bytes of a secret access key. In Base64 they are 40 characters.
const SECRET_SIZE: usize = 30;

/// Creates an access key. Only this response contains the secret.
pub(super) async fn create(iam: &IamRequest<'_>, user: Option<&str>) -> IamResponse {
    let owner = iam.authorize_owner("iam:CreateAccessKey", user)?;
    let id = AccessKeyId::of(random()?);
    let secret = STANDARD.encode(random::<SECRET_SIZE>()?);
    let encrypted = iam
        .control
        .store
        .outbound()
        .secrets
        .seal(&SecretOwner::access_key(id.as_str()), secret.as_bytes())
        .await?;
    let command = CreateAccessKey { id: id.clone(), owner, secret: encrypted };
    iam.control.change_principal(PrincipalCommand::CreateAccessKey(command)).await?;
    respond(&AccessKey { id: id.to_string(), secret })
}

/// Lists the access keys without their secrets.
pub(super) async fn list(iam: &IamRequest<'_>, user: Option<&str>) -> IamResponse {
    let owner = iam.authorize_owner("iam:ListAccessKeys", user)?;
    let reader = iam.control.metadata.read().await?;
    iam.owner_exists(&reader, &owner)?;
    let keys = access_key::access_keys(&reader, &owner)?;
    let to_info = |(id, record): (AccessKeyId, AccessKeyRecord)| AccessKeyInfo {
        id: id.to_string(),
        is_active: record.state == KeyState::Active,
        created_ms: record.created_ms,
    };
    respond(&AccessKeys { keys: keys.into_iter().map(to_info).collect() })
}

pub(super) async fn set(iam: &IamRequest<'_>, user: Option<&str>, id: &str, is_active: bool) -> IamResponse {
    let id = owned_key(iam, "iam:UpdateAccessKey", user, id).await?;
    let state = if is_active { KeyState::Active } else { KeyState::Inactive };
    iam.change(PrincipalCommand::SetAccessKeyState { id, state }).await
}

pub(super) async fn delete(iam: &IamRequest<'_>, user: Option<&str>, id: &str) -> IamResponse {
    let id = owned_key(iam, "iam:DeleteAccessKey", user, id).await?;
    iam.change(PrincipalCommand::DeleteAccessKey { id }).await
}

/// Returns the id of an access key, if it belongs to the owner and the caller may run `action` on the owner.
async fn owned_key(iam: &IamRequest<'_>, action: &str, user: Option<&str>, id: &str) -> Result<AccessKeyId> {
    let owner = iam.authorize_owner(action, user)?;
    let not_found = || Error::NotFound("there is no such access key");
    let id: AccessKeyId = id.parse().map_err(|_| not_found())?;
    let record = access_key::access_key(&iam.control.metadata.read().await?, &id)?;
    record.filter(|record| record.owner == owner).map(|_| id).ok_or_else(not_found)
}
