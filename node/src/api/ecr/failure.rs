//! Converts the errors of other modules into error responses.

use auth::DenialCause;
use cluster_core::command::RepositoryRefusal;
use cluster_core::record::RegistryDocument;
use control::{DocumentRefusal, Error};
use proto::ecr::{Exception, Failure, ImageIdDisplay, Input, Model, Operation};
use proto::identity::{AccountId, RegistryId};
use proto::name::RepositoryName;
use proto::settings::{DocumentId, MAX_RESOURCE_TAGS, Quota};
use proto::sigv4::SigV4Error;
use runtime::telemetry::log::error_chain;

pub(super) type EcrResult<T> = Result<T, Failure>;

pub(super) fn sigv4_failure(error: SigV4Error) -> Failure {
    let exception = match error {
        SigV4Error::Missing => Exception::MissingAuthenticationToken,
        SigV4Error::Incomplete(_) => Exception::IncompleteSignature,
        SigV4Error::Unrecognized => Exception::UnrecognizedClient,
        SigV4Error::Invalid(_) => Exception::InvalidSignature,
    };
    Failure::new(exception, error.to_string())
}

/// Logs the error, and returns 500, after which clients try again.
pub(super) fn server_failure(error: impl std::error::Error) -> Failure {
    tracing::warn!(reason = %error_chain(&error), "request failed");
    Failure::server()
}

/// Builds a `TooManyTagsException`.
pub(super) fn too_many_tags() -> Failure {
    Failure::new(Exception::TooManyTags, format!("A resource has at most {MAX_RESOURCE_TAGS} tags"))
}

/// The table from errors of operations to exceptions. Amazon's messages repeat names from the request.
pub(super) fn operation_failure(
    operation: Operation,
    registry: &RegistryId,
    input: &Input<'_>,
    error: Error,
) -> Failure {
    let account = &registry.account;
    match error {
        // The owner of the access key was deleted.
        Error::LoginNeeded | Error::LoginRefused(_) => sigv4_failure(SigV4Error::Unrecognized),
        Error::Denied(missing) => {
            let failure = Failure::access_denied(&missing.caller, &missing.denial.action, &missing.resource);
            match &missing.denial.cause {
                DenialCause::MissingGrant(_)
                | DenialCause::DeniedTags
                | DenialCause::DeniedCreation
                | DenialCause::ImmutableTag
                | DenialCause::ExplicitDeny => Failure::new(
                    Exception::AccessDenied,
                    format!("{} because {}", failure.message(), missing.denial),
                ),
                _ => failure,
            }
        }
        Error::Throttled => Failure::throttling(),
        Error::NoRepository => named_repository(input)
            .map_or_else(Failure::server, |name| Failure::repository_not_found(&name, account)),
        Error::NoImage => match named_repository(input).filter(|_| input.may_have("imageId")) {
            Some(name) => Failure::image_not_found(display(input.structure("imageId")), &name, account),
            None => Failure::server(),
        },
        Error::Repository { name, refusal } => repository_failure(&name, account, refusal),
        Error::Document { kind, noun, id, refusal } => document_failure(registry, (kind, noun, &id), refusal),
        Error::LifecyclePolicy(error) => Failure::invalid_parameter(
            "LifecyclePolicyText",
            format_args!("Lifecycle policy validation failure: {error}"),
        ),
        Error::OverQuota(text) => Failure::new(Exception::LimitExceeded, text),
        Error::InvalidMember { member, reason } => Failure::invalid_parameter(member, reason),
        Error::Invalid(text) | Error::Conflict(text) if Model::allows(operation, Exception::Validation) => {
            Failure::new(Exception::Validation, text)
        }
        Error::Invalid(text) | Error::Conflict(text) => Failure::new(Exception::InvalidParameter, text),
        Error::NotFound(_) | Error::NotFoundWithHint(_) | Error::NotScanned | Error::Unavailable(_) => {
            Failure::server()
        }
    }
}

/// Returns the repository that the request names, by its name or by its ARN.
fn named_repository(input: &Input<'_>) -> Option<RepositoryName> {
    let text = |member| input.may_have(member).then(|| input.optional_text(member)).flatten();
    let of_arn = || Some(text("resourceArn")?.split_once(":repository/")?.1);
    text("repositoryName").or_else(of_arn)?.parse().ok()
}

/// Returns the name of an image in a request, for messages.
pub(super) fn display<'a>(id: &'a Input<'_>) -> ImageIdDisplay<'a> {
    ImageIdDisplay { digest: id.optional_text("imageDigest"), tag: id.optional_text("imageTag") }
}

fn repository_failure(name: &RepositoryName, account: &AccountId, refusal: RepositoryRefusal) -> Failure {
    match refusal {
        RepositoryRefusal::Exists => Failure::repository_already_exists(name, account),
        RepositoryRefusal::NotEmpty => Failure::repository_not_empty(name, account),
        RepositoryRefusal::TooManyTags => too_many_tags(),
        RepositoryRefusal::Protected => {
            let text =
                format!("The repository with name '{name}', or an image in it, is protected from deletion");
            Failure::new(Exception::RepositoryNotEmpty, text)
        }
        _ => Failure::server(),
    }
}

fn document_failure(
    registry: &RegistryId,
    (kind, noun, id): (RegistryDocument, &str, &DocumentId),
    refusal: DocumentRefusal,
) -> Failure {
    use DocumentRefusal::{Changed, Exists, LimitReached, NotFound, TooLong};
    use RegistryDocument::{
        Backfill, CreationTemplate, Policy, PullThroughCacheRule, PullTimeExclusion, Signing,
    };
    let account = &registry.account;
    let (exception, text) = match (kind, refusal) {
        (Policy, NotFound) => return Failure::registry_policy_not_found(account),
        (Policy, TooLong) => return Failure::invalid_parameter("PolicyText", "the policy is too long"),
        (Signing, NotFound) => {
            (Exception::SigningConfigurationNotFound, "The registry has no signing configuration".to_owned())
        }
        (Backfill, NotFound) => {
            (Exception::ReplicationBackfillNotFound, format!("There is no {noun} '{id}'"))
        }
        (CreationTemplate, Exists) => (
            Exception::TemplateAlreadyExists,
            format!("There is a repository creation template with the prefix '{id}' already"),
        ),
        (CreationTemplate, NotFound) => (
            Exception::TemplateNotFound,
            format!("There is no repository creation template with the prefix '{id}'"),
        ),
        (PullThroughCacheRule, NotFound) => return cache_rule_not_found(registry, id.as_str()),
        (PullTimeExclusion, Exists) => {
            (Exception::ExclusionAlreadyExists, format!("The principal '{id}' is excluded already"))
        }
        (PullTimeExclusion, NotFound) => {
            (Exception::ExclusionNotFound, format!("The principal '{id}' is not excluded"))
        }
        (CreationTemplate, LimitReached) => return limit_exceeded(registry, Quota::CreationTemplates),
        (PullTimeExclusion, LimitReached) => return limit_exceeded(registry, Quota::PullTimeExclusions),
        (_, TooLong) => (Exception::Validation, format!("The {noun} is too long")),
        (_, Changed) => return Failure::throttling(),
        _ => return Failure::server(),
    };
    Failure::new(exception, text)
}

pub(super) fn cache_rule_not_found(registry: &RegistryId, prefix: &str) -> Failure {
    let text = format!(
        "The pull through cache rule with the prefix '{prefix}' does not exist in the registry with id '{}'",
        registry.account
    );
    Failure::new(Exception::PullThroughCacheRuleNotFound, text)
}

/// Builds the exception for a registry that has reached `quota`.
pub(super) fn limit_exceeded(registry: &RegistryId, quota: Quota) -> Failure {
    let text = format!(
        "The registry has as many as the quota {quota} allows; an administrator can raise it with: shoal quota set \
         {quota} LIMIT --registry {registry}"
    );
    Failure::new(Exception::LimitExceeded, text)
}
