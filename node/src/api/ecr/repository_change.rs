//! Proposes changes of a repository.

use cluster_core::command::repository::{RepositoryCommand, RepositoryRefusal};
use cluster_core::command::{Command, Response};
use proto::ecr::{Exception, Failure};
use proto::name::RepositoryName;
use proto::settings::Quota;

use super::failure::{EcrResult, server_failure};
use super::request::EcrRequest;
use super::settings;

pub(super) fn refusal_failure(
    call: &EcrRequest<'_>,
    name: &RepositoryName,
    refusal: RepositoryRefusal,
) -> Failure {
    let account = &call.registry.account;
    match refusal {
        RepositoryRefusal::Exists => Failure::repository_already_exists(name, account),
        RepositoryRefusal::NotFound => Failure::repository_not_found(name, account),
        RepositoryRefusal::NotEmpty => Failure::repository_not_empty(name, account),
        RepositoryRefusal::LimitReached => {
            let exceeded =
                call.use_cases().exceeded_quota(&call.repository_id(name), Quota::Repositories, None);
            exceeded.map_or_else(server_failure, |exceeded| {
                Failure::new(Exception::LimitExceeded, exceeded.to_string())
            })
        }
        RepositoryRefusal::TooManyTags => settings::too_many_tags(),
        RepositoryRefusal::Protected => {
            let text =
                format!("The repository with name '{name}', or an image in it, is protected from deletion");
            Failure::new(Exception::RepositoryNotEmpty, text)
        }
        // Unexpected here: the handlers that store documents check for these cases themselves.
        RepositoryRefusal::DocumentTooLong
        | RepositoryRefusal::DocumentExists
        | RepositoryRefusal::DocumentNotFound
        | RepositoryRefusal::DocumentChanged => Failure::server(),
    }
}

/// Proposes a change of a repository, and converts a refusal into an exception.
pub(super) async fn propose_change(
    call: &EcrRequest<'_>,
    name: &RepositoryName,
    command: RepositoryCommand,
) -> EcrResult<Response> {
    let command = Command::Repository(Box::new(command)).with_author(call.author());
    match call.use_cases().metadata.propose(command).await.map_err(server_failure)? {
        // Each handler of a document has its own exception for this.
        Response::RepositoryRefused(RepositoryRefusal::DocumentNotFound) => Ok(Response::NotFound),
        Response::RepositoryRefused(refusal) => Err(refusal_failure(call, name, refusal)),
        response => Ok(response),
    }
}
