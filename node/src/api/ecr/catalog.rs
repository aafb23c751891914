//! Public descriptions of registries and repositories: DescribeRegistries and the operations on catalog data.

use cluster_core::command::repository::{DocumentCondition, MAX_DOCUMENT_BYTES, RepositoryCommand};
use cluster_core::record::{RegistryDocument, RepositoryDocument};
use cluster_core::state;
use proto::digest::Digest;
use proto::ecr::{Exception, Failure, Input, Output};
use proto::name::RepositoryName;
use serde_json::{Map, Value, json};

use super::document::{self, DocumentKey};
use super::failure::{EcrResult, server_failure};
use super::request::EcrRequest;
use super::{repository_change, upload};

/// Request member with the catalog data.
pub(super) const CATALOG_DATA: &str = "catalogData";
/// Member with the logo's digest. In responses, AWS has the logo's URL instead.
const LOGO: &str = "logo";

/// `DescribeRegistries`: returns the caller's registry, which has no alias.
pub(super) fn registries(call: &EcrRequest<'_>) -> EcrResult<Output> {
    if call.input.has("nextToken") {
        return Err(Failure::invalid_parameter("nextToken", "there is only one page"));
    }
    let account = &call.registry.account;
    let registry = call
        .registry_output()
        .with("registryArn", format!("arn:aws:ecr-public::{account}:registry/{account}"))
        .with("registryUri", call.registry_host()?)
        .with("verified", false)
        .with("aliases", Vec::<Value>::new())
        .with("premiumStatus", "DISABLED");
    Ok(Output::new().with_list("registries", [registry]))
}

/// `GetRegistryCatalogData`.
pub(super) async fn get_registry_data(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let stored = document::get(call, &DocumentKey::singleton(RegistryDocument::CatalogData)).await?;
    Ok(Output::new()
        .with("registryCatalogData", stored.map_or_else(|| json!({}), |stored| stored.members.into())))
}

/// `PutRegistryCatalogData`.
pub(super) async fn put_registry_data(call: &EcrRequest<'_>) -> EcrResult<Output> {
    if call.input.has("logoImageBlob") {
        let reason = "a registry has no logo here: give its repositories one";
        return Err(Failure::invalid_parameter("logoImageBlob", reason));
    }
    let members = call.input.to_value();
    let key = DocumentKey::singleton(RegistryDocument::CatalogData);
    let put = document::put(call, &key, members.clone(), DocumentCondition::Any).await?;
    put.map_err(|_| Failure::server())?;
    Ok(Output::new().with("registryCatalogData", members))
}

/// `GetRepositoryCatalogData`.
pub(super) async fn get(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let name = call.repository()?;
    let members = stored_data(call, &name).await?.ok_or_else(|| {
        let text = format!("The repository with name '{name}' has no catalog data");
        Failure::new(Exception::RepositoryCatalogDataNotFound, text)
    })?;
    Ok(Output::new().with(CATALOG_DATA, catalog_output(call, &name, members)?))
}

/// `PutRepositoryCatalogData`.
pub(super) async fn set(call: &mut EcrRequest<'_>) -> EcrResult<Output> {
    let name = call.repository()?;
    call.check_exists(&name).await?;
    let data = call.input.take_structure(CATALOG_DATA).ok_or_else(Failure::server)?;
    Ok(Output::new().with(CATALOG_DATA, store(call, &name, data).await?))
}

/// Replaces the catalog data of a repository, and returns it for the response. The logo is stored as a blob of the
/// repository, because blobs of public repositories are readable by everyone. The previous logo is deleted. After a
/// crash in between, a blob remains that nothing uses.
pub(super) async fn store(
    call: &EcrRequest<'_>,
    name: &RepositoryName,
    mut data: Input<'_>,
) -> EcrResult<Output> {
    let logo = data.take_blob("logoImageBlob");
    let Value::Object(mut members) = data.to_value() else { return Err(Failure::server()) };
    let before = stored_data(call, name).await?.and_then(|members| logo_of(&members));
    let logo = if logo.is_empty() { None } else { Some(upload::store_blob(call, name, logo).await?) };
    if let Some(digest) = &logo {
        members.insert(LOGO.to_owned(), digest.to_string().into());
    }
    let text = Value::Object(members.clone()).to_string();
    if text.len() > MAX_DOCUMENT_BYTES {
        return Err(Failure::invalid_parameter(CATALOG_DATA, "the texts are too long"));
    }
    let (repository, kind) = (call.repository_id(name), RepositoryDocument::CatalogData);
    repository_change::propose_change(call, name, RepositoryCommand::SetDocument { repository, kind, text })
        .await?;
    if let Some(before) = before.filter(|before| Some(*before) != logo) {
        // The blob stays if an image uses it too.
        call.use_cases().delete_blob(&call.repository_id(name), before).await.map_err(server_failure)?;
    }
    catalog_output(call, name, members)
}

/// Returns the stored catalog data. Fails if the repository does not exist.
async fn stored_data(call: &EcrRequest<'_>, name: &RepositoryName) -> EcrResult<Option<Map<String, Value>>> {
    let reader = call.read_existing(name).await?;
    let record =
        state::repository::document(&reader, &call.repository_id(name), RepositoryDocument::CatalogData)
            .map_err(server_failure)?;
    record.map(|record| serde_json::from_str(&record.text).map_err(|_| Failure::server())).transpose()
}

fn logo_of(members: &Map<String, Value>) -> Option<Digest> {
    members.get(LOGO).and_then(Value::as_str).and_then(|text| text.parse().ok())
}

/// Builds a `RepositoryCatalogData`.
fn catalog_output(
    call: &EcrRequest<'_>,
    name: &RepositoryName,
    mut members: Map<String, Value>,
) -> EcrResult<Output> {
    let url = match logo_of(&members) {
        Some(digest) => {
            Some(format!("{}/v2/{name}/blobs/{digest}", call.registry_url(&call.registry.account)?))
        }
        None => None,
    };
    members.remove(LOGO);
    let output = members.into_iter().fold(Output::new(), |output, (name, value)| output.with(&name, value));
    Ok(output.with("logoUrl", url))
}
