//! Repositories: CreateRepository, DeleteRepository, DescribeRepositories, PutImageTagMutability,
//! PutImageScanningConfiguration.

use cluster_core::record::RepositorySettings;
use control::Error;
use control::repositories::{self, IfNotEmpty, catalog_data};
use control::scans::on_push;
use proto::arn::Arn;
use proto::ecr::{Failure, Output};
use proto::name::RepositoryName;

use super::failure::EcrResult;
use super::request::EcrRequest;
use super::{catalog, settings};

const DEFAULT_PAGE_SIZE: i64 = 100;

/// `CreateRepository`.
pub(super) async fn create(call: &mut EcrRequest<'_>) -> EcrResult<Output> {
    let (repository, tags) = (call.repository()?, settings::resource_tags(&call.input, "tags")?);
    let settings = if call.registry.is_public() {
        RepositorySettings { tags, ..RepositorySettings::default() }
    } else {
        let (mutability, encryption) =
            (settings::mutability(&call.input)?, settings::encryption(&call.input)?);
        RepositorySettings { mutability, scans_on_push: scans_on_push(call), encryption, tags }
    };
    let (created_ms, data) = match catalog::take_data(call) {
        Some(data) => {
            let create = catalog_data::create_repository(
                call.control,
                &call.actor,
                &repository,
                settings.clone(),
                data,
            );
            let (created_ms, data) = call.run(create).await?;
            (created_ms, Some(catalog::catalog_output(call, &repository.name, data)?))
        }
        None => {
            let create =
                repositories::create_with_settings(call.control, &call.actor, &repository, settings.clone());
            (call.run(create).await?, None)
        }
    };
    let created = repository_output(call, &repository.name, created_ms, &settings)?;
    Ok(Output::new().with("repository", created).with(catalog::CATALOG_DATA, data))
}

/// `DeleteRepository`.
pub(super) async fn delete(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let repository = call.repository()?;
    let if_not_empty = if call.input.flag("force") { IfNotEmpty::DeleteImages } else { IfNotEmpty::Refuse };
    let record = call.run(repositories::remove(call.control, &call.actor, &repository, if_not_empty)).await?;
    Ok(Output::new()
        .with("repository", repository_output(call, &repository.name, record.created_ms, &record.settings)?))
}

/// `DescribeRepositories`: returns the named repositories, which must all exist, or a page of all.
pub(super) async fn describe(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let names: Vec<RepositoryName> = call.parse_texts("repositoryNames")?;
    if names.is_empty() {
        return repository_page(call).await;
    }
    if call.input.has("nextToken") || call.input.has("maxResults") {
        return Err(Failure::invalid_parameter("nextToken", "cannot be combined with repositoryNames"));
    }
    let mut described = Vec::new();
    for name in names {
        let record = repositories::record(call.control, &call.actor, &call.repository_id(&name)).await;
        let record = record.map_err(|error| match error {
            Error::NoRepository => Failure::repository_not_found(&name, &call.registry.account),
            error => call.failure(error),
        })?;
        described.push(repository_output(call, &name, record.created_ms, &record.settings)?);
    }
    Ok(Output::new().with_list("repositories", described))
}

async fn repository_page(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let tokens = call.page_tokens(&[]);
    let (after, limit) = (call.position(&tokens)?, call.limit(DEFAULT_PAGE_SIZE));
    let page = call
        .run(repositories::records(call.control, &call.actor, &call.registry, after.as_deref(), limit))
        .await?;
    let described: EcrResult<Vec<Output>> = page
        .records
        .iter()
        .map(|(name, record)| repository_output(call, name, record.created_ms, &record.settings))
        .collect();
    let next = page.next.map(|last| tokens.encode(&last));
    Ok(Output::new().with_list("repositories", described?).with("nextToken", next))
}

/// `PutImageTagMutability`.
pub(super) async fn set_mutability(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let (repository, mutability) = (call.repository()?, settings::mutability(&call.input)?);
    call.run(repositories::settings::set_mutability(
        call.control,
        &call.actor,
        &repository,
        mutability.clone(),
    ))
    .await?;
    Ok(settings::with_mutability(call.repository_output(&repository.name), &mutability))
}

/// `PutImageScanningConfiguration`.
pub(super) async fn set_scanning(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let (repository, scans_on_push) = (call.repository()?, scans_on_push(call));
    call.run(on_push::set_of_repository(call.control, &call.actor, &repository, scans_on_push)).await?;
    let scanning = Output::new().with("scanOnPush", scans_on_push);
    Ok(call.repository_output(&repository.name).with("imageScanningConfiguration", scanning))
}

fn scans_on_push(call: &EcrRequest<'_>) -> bool {
    let configuration = call.input.optional_structure("imageScanningConfiguration");
    configuration.is_some_and(|configuration| configuration.flag("scanOnPush"))
}

pub(super) fn arn(call: &EcrRequest<'_>, name: &RepositoryName) -> String {
    Arn::repository(call.operation.service().as_str(), &call.registry, name).as_str().to_owned()
}

/// Builds a `Repository`.
fn repository_output(
    call: &EcrRequest<'_>,
    name: &RepositoryName,
    created_ms: u64,
    settings: &RepositorySettings,
) -> EcrResult<Output> {
    let output = call
        .repository_output(name)
        .with("repositoryArn", arn(call, name))
        .with("repositoryUri", format!("{}/{name}", call.registry_host()?))
        .with_time("createdAt", created_ms);
    if call.registry.is_public() {
        return Ok(output);
    }
    let output = output
        .with("imageScanningConfiguration", Output::new().with("scanOnPush", settings.scans_on_push))
        .with("encryptionConfiguration", settings::encryption_output(&settings.encryption));
    Ok(settings::with_mutability(output, &settings.mutability))
}
