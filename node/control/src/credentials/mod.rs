//! User names and passwords for other registries. Only for callers that may create pull-through
//! cache rules. No request returns a password.

mod bucket;

use crate::documents::{Fields, Format, Setting, Stored, field};
use auth::actor::Actor;
use cluster_core::access::Action;
use macros::boxed;
use outgoing::{Login, Url};
use proto::admin::credential::{CredentialInfo, Credentials, NewCredential};
use proto::admin::setting::Changed;
use proto::identity::RegistryId;
use proto::secret::SecretKind;
use proto::settings::DocumentId;
use proto::upstream::upstream_url;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};
use store::credential;
use store::credential::StoredCredential;

use crate::job_run::settings::note_new_login;
use crate::{Control, Error, Result};
use proto::ecr::OperationName as Ecr;

const WRITE_ACTION: Ecr = Ecr::CreatePullThroughCacheRule;
const READ_ACTION: Ecr = Ecr::DescribePullThroughCacheRules;
/// Maximum length of a name, password or realm in bytes.
const MAX_LENGTH: usize = 8 << 10;
const INVALID: &str =
    "a credential needs a name, and a user without a colon; each value may have up to 8 KiB";

impl Setting for StoredCredential {
    const NOUN: &'static str = "credential";
    const FIELDS: Fields = &[&[
        field("server", "/server"),
        field("login", "/user"),
        field("secret", "/sealed").shown_as(Format::Secret),
        field("realm", "/realm"),
    ]];

    fn compared(&self, _: &DocumentId) -> Value {
        json!({"server": self.server, "user": self.user, "sealed": json!(self)["sealed"], "realm": self.realm})
    }
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CredentialQuery {
    pub registry: Option<String>,
    pub name: Option<String>,
}

#[boxed]
pub async fn list(control: &Control, actor: &Actor, query: CredentialQuery) -> Result<Credentials> {
    let registry = control.authorize_registry(actor, query.registry.as_deref(), READ_ACTION)?;
    list_credentials(control, actor, &registry).await
}

/// Creates or replaces a credential.
#[boxed]
pub async fn set(control: &Control, actor: &Actor, request: NewCredential) -> Result<Changed<Credentials>> {
    let registry = control.authorize_registry(actor, request.registry.as_deref(), WRITE_ACTION)?;
    let secret = request.password.clone();
    let (id, sealed) = seal(control, &registry, request).await?;
    if let Some(location) = bucket::location_with(control, &registry, &id)? {
        actor.require_on_cluster(Action::ManageCluster)?;
        bucket::test_key(control, &location, &sealed, secret).await?;
    }
    let difference = control.documents(actor, &registry).put(&id, sealed).await?.difference;
    note_new_login(&control.metadata, &registry, &id).await?;
    Ok(Changed { result: list_credentials(control, actor, &registry).await?, difference })
}

/// Checks a credential and encrypts its password. Also returns its name.
pub(crate) async fn seal(
    control: &Control,
    registry: &RegistryId,
    new: NewCredential,
) -> Result<(DocumentId, StoredCredential)> {
    // A name with a colon could stand for the machine's role.
    if new.user.contains(':') {
        return Err(Error::invalid(INVALID));
    }
    let login = Login { user: new.user, password: new.password, realm: new.realm };
    seal_login(control, registry, (&new.name, &new.server), &login).await
}

/// Like [`seal`], for a login whose user name the caller has checked.
pub(crate) async fn seal_login(
    control: &Control,
    registry: &RegistryId,
    (name, server): (&str, &str),
    login: &Login,
) -> Result<(DocumentId, StoredCredential)> {
    control.refuse_on_edge()?;
    let id: DocumentId = name.parse().map_err(Error::invalid)?;
    let is_too_long = [server, &login.user, &login.password]
        .into_iter()
        .chain(login.realm.as_deref())
        .any(|text| text.len() > MAX_LENGTH);
    if id.as_str().is_empty() || is_too_long {
        return Err(Error::invalid(INVALID));
    }
    let server = upstream_url(server);
    if !server.parse::<Url>().is_ok_and(|url| matches!(url.path(), "" | "/") && url.has_host()) {
        return Err(Error::invalid(
            "a credential is for one server, such as docker.io or https://registry.example:5000",
        ));
    }
    let owner = SecretKind::Credential.owner(registry, &id);
    let stored = credential::seal(&control.store.outbound().secrets, &owner, Some(server), login).await?;
    Ok((id, stored))
}

#[boxed]
pub async fn remove(control: &Control, actor: &Actor, query: CredentialQuery) -> Result<Credentials> {
    let registry = control.authorize_registry(actor, query.registry.as_deref(), WRITE_ACTION)?;
    let id = query.name.as_deref().unwrap_or_default().parse().map_err(Error::invalid)?;
    if bucket::location_with(control, &registry, &id)?.is_some() {
        return Err(Error::conflict(
            "the cluster reads its blobs with this credential: first name another one with `shoal bucket update --credential`",
        ));
    }
    if !control.documents(actor, &registry).delete::<StoredCredential>(&id).await? {
        return Err(Error::NotFound("there is no such credential"));
    }
    list_credentials(control, actor, &registry).await
}

async fn list_credentials(control: &Control, actor: &Actor, registry: &RegistryId) -> Result<Credentials> {
    let info = |Stored { id, value: login, changed_ms, .. }: Stored<StoredCredential>| CredentialInfo {
        arn: credential::arn(registry, &id),
        name: id.to_string(),
        server: login.server.unwrap_or_default(),
        user: login.user,
        realm: login.realm,
        changed_ms,
    };
    let stored = control.documents(actor, registry).list().await?;
    Ok(Credentials { credentials: stored.into_iter().map(info).collect() })
}
