//! Public descriptions of registries and repositories: DescribeRegistries and the operations on catalog data.

use control::repositories::catalog_data::{self, CatalogData, NewCatalogData};
use proto::ecr::{Exception, Failure, Output};
use proto::name::RepositoryName;
use serde_json::Value;

use super::failure::EcrResult;
use super::request::EcrRequest;

/// Request member with the catalog data.
pub(super) const CATALOG_DATA: &str = "catalogData";

/// `DescribeRegistries`: returns the caller's registry, which has no alias.
pub(super) fn registries(call: &EcrRequest<'_>) -> EcrResult<Output> {
    call.actor.require(call.operation.name(), &call.registry).map_err(|error| call.failure(error.into()))?;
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
    let members = call.run(catalog_data::of_registry(call.control, &call.actor, &call.registry)).await?;
    Ok(Output::new().with("registryCatalogData", members))
}

/// `PutRegistryCatalogData`.
pub(super) async fn put_registry_data(call: &EcrRequest<'_>) -> EcrResult<Output> {
    if call.input.has("logoImageBlob") {
        let reason = "a registry has no logo here: give its repositories one";
        return Err(Failure::invalid_parameter("logoImageBlob", reason));
    }
    let Value::Object(members) = call.input.to_value() else { return Err(Failure::server()) };
    call.run(catalog_data::set_of_registry(call.control, &call.actor, &call.registry, members.clone()))
        .await?;
    Ok(Output::new().with("registryCatalogData", members))
}

/// `GetRepositoryCatalogData`.
pub(super) async fn get(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let repository = call.repository()?;
    let data =
        call.run(catalog_data::get(call.control, &call.actor, &repository)).await?.ok_or_else(|| {
            let text = format!("The repository with name '{}' has no catalog data", repository.name);
            Failure::new(Exception::RepositoryCatalogDataNotFound, text)
        })?;
    Ok(Output::new().with(CATALOG_DATA, catalog_output(call, &repository.name, data)?))
}

/// `PutRepositoryCatalogData`.
pub(super) async fn set(call: &mut EcrRequest<'_>) -> EcrResult<Output> {
    let (repository, new) = (call.repository()?, take_data(call).ok_or_else(Failure::server)?);
    let data = call.run(catalog_data::set(call.control, &call.actor, &repository, new)).await?;
    Ok(Output::new().with(CATALOG_DATA, catalog_output(call, &repository.name, data)?))
}

/// Takes the catalog data out of the request, so that the logo is not copied.
pub(super) fn take_data(call: &mut EcrRequest<'_>) -> Option<NewCatalogData> {
    let mut data = call.input.take_structure(CATALOG_DATA)?;
    let logo = data.take_blob("logoImageBlob").into();
    let Value::Object(members) = data.to_value() else { return None };
    Some(NewCatalogData { members, logo })
}

/// Builds a `RepositoryCatalogData`.
pub(super) fn catalog_output(
    call: &EcrRequest<'_>,
    name: &RepositoryName,
    data: CatalogData,
) -> EcrResult<Output> {
    let url = match data.logo {
        Some(digest) => {
            Some(format!("{}/v2/{name}/blobs/{digest}", call.registry_url(&call.registry.account)?))
        }
        None => None,
    };
    let output =
        data.members.into_iter().fold(Output::new(), |output, (name, value)| output.with(&name, value));
    Ok(output.with("logoUrl", url))
}
