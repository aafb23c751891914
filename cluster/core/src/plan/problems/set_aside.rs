//! Work that jobs have given up for now.

use super::problem::{Problem, ProblemKind};
use crate::record::Job;

/// Items that a job has set aside.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetAside {
    /// One scan stands for all of its registry.
    pub job: Job,
    pub count: usize,
    /// Time and name of the oldest item, and why it has failed.
    pub since_ms: u64,
    pub item: String,
    pub reason: String,
}

/// Import whose last pass could not copy everything.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IncompleteImport {
    pub name: String,
    pub registry: String,
    /// Number of images and repositories.
    pub refused: u64,
    /// One of them, and why it has failed.
    pub example: Option<(String, String)>,
}

pub(super) fn set_aside(SetAside { job, count, since_ms, item, reason }: &SetAside) -> Problem {
    use ProblemKind::{IncompleteExport, IncompleteJob, IncompleteReplication};
    let (kind, what, effect) = match job {
        Job::Export(_, name) => (
            IncompleteExport,
            format!("changes that the export {name} could not send"),
            "The other registry lacks images, or still has deleted ones.",
        ),
        Job::Replication(_, to) => (
            IncompleteReplication,
            format!("images that cannot be replicated to {to}"),
            "The other region lacks these images.",
        ),
        Job::Webhook(_, name) => (
            IncompleteJob,
            format!("events that the webhook {name} could not send"),
            "Its receiver has not learned of them.",
        ),
        Job::Scan(..) => {
            (IncompleteJob, "images whose scan has failed".to_owned(), "Gates may refuse these images.")
        }
        Job::Signing(_) => {
            (IncompleteJob, "images that cannot be signed".to_owned(), "Gates may refuse these images.")
        }
        _ => (
            IncompleteJob,
            format!("items that the job {job} has set aside"),
            "The job goes on without them.",
        ),
    };
    let list = match job {
        Job::Export(registry, name) => {
            format!("`shoal export dead {name} --registry {registry}` lists them. ")
        }
        Job::Webhook(registry, name) => {
            format!("`shoal webhook dead {name} --registry {registry}` lists them. ")
        }
        Job::Scanner(registry, name) => {
            format!("`shoal scanner dead {name} --registry {registry}` lists them. ")
        }
        _ => String::new(),
    };
    let action = match job {
        Job::Export(..) => "try again. This also sends the selected images that are older than the export",
        _ => "try again",
    };
    let (subject, command) = match job {
        Job::Scan(repository, _) => (
            format!("scan/{}", repository.registry),
            format!("shoal scan run {item} --registry {}", repository.registry),
        ),
        _ => (job.to_string(), format!("shoal job run '{job}'")),
    };
    Problem {
        kind,
        subject: Some(subject),
        since_ms: Some(*since_ms),
        summary: format!("{what}: {count}, first {item}: {reason}"),
        effect: effect.to_owned(),
        remedy: format!("{list}Fix the cause, then {action}:"),
        command,
    }
}

pub(super) fn incomplete_import(
    IncompleteImport { name, registry, refused, example }: &IncompleteImport,
) -> Problem {
    let example =
        example.as_ref().map(|(item, reason)| format!(", such as {item}: {reason}")).unwrap_or_default();
    Problem {
        kind: ProblemKind::IncompleteImport,
        subject: Some(format!("import/{registry}/{name}")),
        since_ms: None,
        summary: format!("images or repositories that the import {name} could not copy: {refused}{example}"),
        effect: "This registry lacks them, or has older ones.".to_owned(),
        remedy: format!(
            "`shoal import dead {name} --registry {registry}` lists them. Each pass tries them again. To start one:"
        ),
        command: format!("shoal job run 'import/{registry}/{name}'"),
    }
}
