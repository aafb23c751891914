//! Converts events to the form that the API and webhooks show, and back.

use cluster_core::key::RepositoryId;
use cluster_core::record::{Change, EventRecord};
use gates::scan::{counts_by_severity, to_record_counts};
use proto::admin::event::EventInfo;
use proto::digest::Digest;

/// Parts of an event that a reader may see. Each value includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum EventDetail {
    /// The change itself.
    Change,
    /// The user who made the change, and the registry from which the change was replicated.
    Actor,
    /// The address of the client.
    Source,
}

/// Converts an event, without the fields that `detail` excludes.
pub fn to_event_info(id: u64, event: EventRecord, detail: EventDetail) -> EventInfo {
    let EventRecord { time_ms, repository, change, actor, address, replicated_from, is_restore, .. } = event;
    let shows_actors = detail >= EventDetail::Actor;
    let findings = match &change {
        Change::ImageScanned(_, counts) => Some(counts_by_severity(counts).collect()),
        _ => None,
    };
    let (reason, release_ms) = match &change {
        Change::ImageRecalled(_, reason) => (Some(reason.clone()), None),
        Change::TagHeld { release_ms, .. } => (None, Some(*release_ms)),
        _ => (None, None),
    };
    let (kind, digest, tag, previous) = match change {
        Change::RepositoryCreated => ("repository.created", None, None, None),
        Change::RepositoryDeleted => ("repository.deleted", None, None, None),
        Change::ImagePushed(digest) => ("image.pushed", Some(digest), None, None),
        Change::ImageDeleted(digest) => ("image.deleted", Some(digest), None, None),
        Change::ImageArchived(digest) => ("image.archived", Some(digest), None, None),
        Change::ImageRestored(digest) => ("image.restored", Some(digest), None, None),
        Change::ImagePulled(digest) => ("image.pulled", Some(digest), None, None),
        Change::ImageScanned(digest, _) => ("image.scanned", Some(digest), None, None),
        Change::TagMoved { tag, from, to: None } => ("tag.deleted", None, Some(tag), from),
        Change::TagMoved { tag, from, to } => ("tag.moved", to, Some(tag), from),
        Change::TagHeld { tag, served, waiting, .. } => ("tag.held", Some(waiting), Some(tag), served),
        Change::ImageRecalled(digest, _) => ("image.recalled", Some(digest), None, None),
        Change::RecallRemoved(digest) => ("recall.removed", Some(digest), None, None),
    };
    let text = |digest: Option<Digest>| digest.map(|digest| digest.to_string());
    EventInfo {
        id,
        time_ms,
        kind: kind.to_owned(),
        registry: repository.registry.to_string(),
        repository: repository.name.to_string(),
        digest: text(digest),
        tag: tag.map(|tag| tag.to_string()),
        tags: Vec::new(),
        previous: text(previous),
        findings,
        reason,
        release_ms,
        actor: if shows_actors { actor } else { String::new() },
        source: address.filter(|_| detail >= EventDetail::Source).map(|address| address.to_string()),
        replicated_from: replicated_from.filter(|_| shows_actors).map(|from| from.to_string()),
        from_trash: is_restore,
    }
}

/// Converts back what [`to_event_info`] returned. `None`: another release wrote an unknown kind of event.
pub(crate) fn from_event_info(info: &EventInfo) -> Option<EventRecord> {
    let digest = |text: &Option<String>| text.as_ref().and_then(|text| text.parse::<Digest>().ok());
    let named = digest(&info.digest);
    let change = match info.kind.as_str() {
        "repository.created" => Change::RepositoryCreated,
        "repository.deleted" => Change::RepositoryDeleted,
        "image.pushed" => Change::ImagePushed(named?),
        "image.deleted" => Change::ImageDeleted(named?),
        "image.archived" => Change::ImageArchived(named?),
        "image.restored" => Change::ImageRestored(named?),
        "image.pulled" => Change::ImagePulled(named?),
        "image.scanned" => Change::ImageScanned(named?, to_record_counts(info.findings.as_ref()?)),
        "tag.moved" | "tag.deleted" => {
            let tag = info.tag.as_ref()?.parse().ok()?;
            Change::TagMoved { tag, from: digest(&info.previous), to: named }
        }
        "tag.held" => Change::TagHeld {
            tag: info.tag.as_ref()?.parse().ok()?,
            served: digest(&info.previous),
            waiting: named?,
            release_ms: info.release_ms?,
        },
        "image.recalled" => Change::ImageRecalled(named?, info.reason.clone()?),
        "recall.removed" => Change::RecallRemoved(named?),
        _ => return None,
    };
    Some(EventRecord {
        time_ms: info.time_ms,
        repository: RepositoryId {
            registry: info.registry.parse().ok()?,
            name: info.repository.parse().ok()?,
        },
        change,
        actor: info.actor.clone(),
        address: info.source.as_ref().and_then(|address| address.parse().ok()),
        replicated_from: info.replicated_from.as_ref().and_then(|from| from.parse().ok()),
        cause: None,
        route: None,
        is_restore: info.from_trash,
        source: None,
    })
}

/// Whether `event`, about an image, is redundant because `other` reports the same change for one of its tags. Amazon
/// sends one event for each tag, or a single event for an image without tags.
pub(crate) fn is_covered_by(event: &EventRecord, other: &EventRecord) -> bool {
    let is_same = match (&event.change, &other.change) {
        (Change::ImagePushed(image), Change::TagMoved { to: Some(named), .. })
        | (Change::ImageDeleted(image), Change::TagMoved { from: Some(named), to: None, .. }) => {
            image == named
        }
        _ => false,
    };
    is_same && (event.time_ms, &event.repository) == (other.time_ms, &other.repository)
}

#[cfg(test)]
mod tests {
    use proto::admin::event::EVENT_KINDS;

    use super::*;

    #[test]
    fn what_is_told_leads_back_to_its_event() {
        let digest = Digest::of(proto::digest::Algorithm::Sha256, b"x");
        let tag = |to| Change::TagMoved { tag: "v1".parse().expect("a tag"), from: Some(digest), to };
        let changes = [
            Change::RepositoryCreated,
            Change::RepositoryDeleted,
            Change::ImagePushed(digest),
            Change::ImagePulled(digest),
            Change::ImageScanned(digest, [0, 1, 0, 0, 0, 2]),
            Change::ImageDeleted(digest),
            Change::ImageArchived(digest),
            Change::ImageRestored(digest),
            tag(Some(digest)),
            tag(None),
            Change::TagHeld {
                tag: "v1".parse().expect("a tag"),
                served: Some(digest),
                waiting: digest,
                release_ms: 9,
            },
            Change::ImageRecalled(digest, "steals tokens".to_owned()),
            Change::RecallRemoved(digest),
        ];
        for (change, kind) in changes.into_iter().zip(EVENT_KINDS) {
            let repository = "000000000000/local/team/app".parse().expect("a repository");
            let (actor, address, replicated_from) = ("x".to_owned(), Some([10, 0, 0, 1].into()), None);
            let record = EventRecord {
                is_restore: false,
                time_ms: 7,
                repository,
                change,
                actor,
                address,
                replicated_from,
                cause: None,
                route: None,
                source: None,
            };
            let told = to_event_info(3, record.clone(), EventDetail::Source);
            assert_eq!((told.kind.as_str(), from_event_info(&told)), (kind, Some(record.clone())));
            let told = to_event_info(3, record.clone(), EventDetail::Actor);
            assert_eq!((told.actor.as_str(), told.source), ("x", None));
            assert_eq!(to_event_info(3, record, EventDetail::Change).actor, "");
        }
    }
}
