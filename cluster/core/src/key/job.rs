//! Keys of jobs, and of the events that they process.

use proto::identity::{AccountId, NodeId, RegistryId};
use proto::name::Tag;

use super::registry::{append, registry_prefix, repository_prefix};
use crate::record::Job;
use crate::repository_id::RepositoryId;

/// Prefix of every [`event`] key.
pub(crate) const EVENTS: &[u8] = b"V";

pub(crate) fn event(number: u64) -> Vec<u8> {
    [EVENTS, &number.to_be_bytes()].concat()
}

/// Numbers of the first event that is still stored, and of the next one.
pub(crate) const EVENT_RANGE: &[u8] = b"E";

/// Prefix of every [`registry_event`] key of a registry.
pub(crate) fn registry_events(registry: &RegistryId) -> Vec<u8> {
    registry_prefix(b'Y', registry)
}

pub(crate) fn registry_event(registry: &RegistryId, number: u64) -> Vec<u8> {
    append(registry_events(registry), &number.to_be_bytes())
}

/// Prefix of every [`repository_event`] key of a repository.
pub(crate) fn repository_events(id: &RepositoryId) -> Vec<u8> {
    repository_prefix(b'3', id)
}

pub(crate) fn repository_event(id: &RepositoryId, number: u64) -> Vec<u8> {
    append(repository_events(id), &number.to_be_bytes())
}

/// Prefix of every [`tag_move_count`] and [`tag_move`] key.
pub(crate) const TAG_MOVES: &[u8] = b"2";

/// Whether this is a [`tag_move_count`] key, which has no zero byte after its tag.
pub(crate) fn is_tag_move_count(key: &[u8]) -> bool {
    key.starts_with(TAG_MOVES) && key.split(|byte| *byte == 0).nth(4).is_none()
}

pub(crate) fn tag_move_count(id: &RepositoryId, tag: &Tag) -> Vec<u8> {
    append(repository_prefix(b'2', id), tag.as_str().as_bytes())
}

/// Prefix of every [`tag_move`] key of a tag.
pub(crate) fn tag_moves(id: &RepositoryId, tag: &Tag) -> Vec<u8> {
    append(tag_move_count(id, tag), b"\0")
}

/// `number` is the number of the event that moved the tag.
pub(crate) fn tag_move(id: &RepositoryId, tag: &Tag, number: u64) -> Vec<u8> {
    append(tag_moves(id, tag), &number.to_be_bytes())
}

/// Prefix of every [`job_of_document`] key.
pub(crate) const JOBS_OF_DOCUMENTS: &[u8] = b"F";

/// Prefix of every [`job_of_document`] key of a registry.
pub(crate) fn jobs_of_documents(registry: &RegistryId) -> Vec<u8> {
    registry_prefix(JOBS_OF_DOCUMENTS[0], registry)
}

pub(crate) fn job_of_document(registry: &RegistryId, job: &Job) -> Vec<u8> {
    [jobs_of_documents(registry), job.to_string().into_bytes()].concat()
}

/// Prefix of every [`job`] key.
pub(crate) const JOBS: &[u8] = b"J";

pub(crate) fn job(job: &Job) -> Vec<u8> {
    [JOBS, job.to_string().as_bytes()].concat()
}

/// Prefix of every [`due_job`] key.
pub(crate) const DUE_JOBS: &[u8] = b"e";

/// Scans have a key range of their own: an account can have a scan job for each image, and these would delay its other
/// jobs.
pub(crate) fn due_job(due_ms: u64, job: &Job) -> Vec<u8> {
    let account = job.account().map_or("", AccountId::as_str);
    let queue = if job.is_scan() { b"/scans\0".as_slice() } else { b"\0" };
    [DUE_JOBS, account.as_bytes(), queue, &due_ms.to_be_bytes(), job.to_string().as_bytes()].concat()
}

/// Prefix of every [`job_of_node`] key.
pub(crate) const JOBS_OF_NODES: &[u8] = b"W";

pub(crate) fn job_of_node(node: NodeId, job: &Job) -> Vec<u8> {
    [JOBS_OF_NODES, &node.get().to_be_bytes(), job.to_string().as_bytes()].concat()
}

/// Returns the job of a [`job`], [`due_job`] or [`job_of_node`] key.
pub(crate) fn job_in(key: &[u8]) -> Option<Job> {
    const NUMBER_SIZE: usize = size_of::<u64>();
    let name = match key.split_at_checked(1)? {
        (JOBS, name) => name,
        (DUE_JOBS, rest) => rest.get(rest.iter().position(|byte| *byte == 0)? + 1 + NUMBER_SIZE..)?,
        (JOBS_OF_NODES, rest) => rest.get(NUMBER_SIZE..)?,
        _ => return None,
    };
    str::from_utf8(name).ok()?.parse().ok()
}
