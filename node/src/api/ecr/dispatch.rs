//! Selects the handler of each operation.

use proto::ecr::{Failure, OperationName, Output};

use super::failure::EcrResult;
use super::request::EcrRequest;
use super::{
    authorization, backfill, catalog, image, images, layer, policy, preview, put_image, referrer, registry,
    replication, repository, rule, scan, signing, tag, template, upload,
};

/// Runs the operation. The caller is already authenticated and the input validated.
pub(super) async fn dispatch(call: &mut EcrRequest<'_>) -> EcrResult<Output> {
    use OperationName as N;
    match call.operation.name() {
        N::GetAuthorizationToken => authorization::token(call),
        N::BatchCheckLayerAvailability => layer::availability(call).await,
        N::GetDownloadUrlForLayer => layer::download_url(call).await,
        N::InitiateLayerUpload => upload::initiate(call).await,
        N::UploadLayerPart => upload::upload_part(call).await,
        N::CompleteLayerUpload => upload::complete(call).await,
        N::PutImage => put_image::put(call).await,
        N::BatchGetImage => image::batch_get(call).await,
        N::BatchDeleteImage => image::batch_delete(call).await,
        N::UpdateImageStorageClass => image::set_storage_class(call).await,
        N::ListImages => images::list(call).await,
        N::DescribeImages => images::describe(call).await,
        N::DescribeImageTags => images::describe_tags(call).await,
        N::ListImageReferrers => referrer::list(call).await,
        _ => dispatch_repository(call).await,
    }
}

/// Operations on repositories and their settings.
async fn dispatch_repository(call: &mut EcrRequest<'_>) -> EcrResult<Output> {
    use OperationName as N;
    match call.operation.name() {
        N::CreateRepository => repository::create(call).await,
        N::DeleteRepository => repository::delete(call).await,
        N::DescribeRepositories => repository::describe(call).await,
        N::PutImageTagMutability => repository::set_mutability(call).await,
        N::PutImageScanningConfiguration => repository::set_scanning(call).await,
        N::BatchGetRepositoryScanningConfiguration => scan::configurations(call).await,
        N::GetRepositoryCatalogData => catalog::get(call).await,
        N::PutRepositoryCatalogData => catalog::set(call).await,
        N::TagResource => tag::tag(call).await,
        N::UntagResource => tag::untag(call).await,
        N::ListTagsForResource => tag::list(call).await,
        N::SetRepositoryPolicy => policy::set(call).await,
        N::GetRepositoryPolicy => policy::get(call).await,
        N::DeleteRepositoryPolicy => policy::delete(call).await,
        N::PutLifecyclePolicy => policy::set_lifecycle(call).await,
        N::GetLifecyclePolicy => policy::get_lifecycle(call).await,
        N::DeleteLifecyclePolicy => policy::delete_lifecycle(call).await,
        N::StartLifecyclePolicyPreview => preview::start(call).await,
        N::GetLifecyclePolicyPreview => preview::get(call).await,
        N::StartImageScan => scan::start(call).await,
        N::DescribeImageScanFindings => scan::findings(call).await,
        N::DescribeImageReplicationStatus => replication::image_status(call).await,
        N::DescribeImageSigningStatus => signing::image_status(call).await,
        _ => dispatch_registry(call).await,
    }
}

/// Operations on a whole registry.
async fn dispatch_registry(call: &EcrRequest<'_>) -> EcrResult<Output> {
    use OperationName as N;
    match call.operation.name() {
        N::PutRegistryPolicy => policy::set_registry(call).await,
        N::GetRegistryPolicy => policy::get_registry(call).await,
        N::DeleteRegistryPolicy => policy::delete_registry(call).await,
        N::DescribeRegistries => catalog::registries(call),
        N::GetRegistryCatalogData => catalog::get_registry_data(call).await,
        N::PutRegistryCatalogData => catalog::put_registry_data(call).await,
        N::DescribeRegistry => replication::describe(call).await,
        N::PutReplicationConfiguration => replication::configure(call).await,
        N::StartReplicationBackfill => backfill::start(call).await,
        N::StopReplicationBackfill => backfill::stop(call).await,
        N::DescribeReplicationBackfillResults => backfill::results(call).await,
        N::ListReplicationBackfills => backfill::list(call).await,
        N::GetRegistryScanningConfiguration => registry::scanning(call).await,
        N::PutRegistryScanningConfiguration => registry::set_scanning(call).await,
        N::PutSigningConfiguration => signing::set(call).await,
        N::GetSigningConfiguration => signing::get(call).await,
        N::DeleteSigningConfiguration => signing::delete(call).await,
        N::GetAccountSetting => registry::account_setting(call).await,
        N::PutAccountSetting => registry::set_account_setting(call).await,
        N::RegisterPullTimeUpdateExclusion => registry::register_exclusion(call).await,
        N::DeregisterPullTimeUpdateExclusion => registry::deregister_exclusion(call).await,
        N::ListPullTimeUpdateExclusions => registry::exclusions(call).await,
        N::CreateRepositoryCreationTemplate => template::create(call).await,
        N::UpdateRepositoryCreationTemplate => template::update(call).await,
        N::DeleteRepositoryCreationTemplate => template::delete(call).await,
        N::DescribeRepositoryCreationTemplates => template::describe(call).await,
        N::CreatePullThroughCacheRule => rule::create_cache_rule(call).await,
        N::UpdatePullThroughCacheRule => rule::update_cache_rule(call).await,
        N::DeletePullThroughCacheRule => rule::delete_cache_rule(call).await,
        N::DescribePullThroughCacheRules => rule::describe_cache_rules(call).await,
        N::ValidatePullThroughCacheRule => rule::validate_cache_rule(call).await,
        // All other operations are handled above.
        _ => Err(Failure::server()),
    }
}
