//! Generates `events.md` from the comments of [`EVENT_KINDS`] and [`EventInfo`], and from an event of each kind.

use cluster_core::record::{Change, EventRecord};
use control::events::payload::{EventDetail, to_event_info};
use proto::admin::event::{EVENT_KINDS, EventInfo};
use proto::digest::{Algorithm, Digest};
use proto::name::Tag;
use serde_json::Value;

use super::comments::{comment, items, read};
use super::{assert_is_current, table};

const FILE: &str = "proto/src/admin/event.rs";
const INTRODUCTION: &str = "\
# Events

Every change of a repository, an image or a tag is an event. `shoal events` and `GET /api/v1/events` list them, and
[webhooks](../guides/webhooks.md) send them to other programs. By default, a webhook sends a CloudEvent. Its `type` is
the kind with `shoal.` in front, and its `data` is the event as this page describes it.
";

/// Returns an event of each kind, with all the fields that it can have.
fn examples() -> Vec<EventInfo> {
    let [image, other] = [b"new", b"old"].map(|bytes| Digest::of(Algorithm::Sha256, bytes));
    let tag = || "latest".parse::<Tag>().unwrap();
    let changes = [
        Change::RepositoryCreated,
        Change::RepositoryDeleted,
        Change::ImagePushed(image),
        Change::ImagePulled(image),
        Change::ImageScanned(image, [1; 6]),
        Change::ImageDeleted(image),
        Change::ImageArchived(image),
        Change::ImageRestored(image),
        Change::TagMoved { tag: tag(), from: Some(other), to: Some(image) },
        Change::TagMoved { tag: tag(), from: Some(other), to: None },
        Change::TagHeld { tag: tag(), served: Some(other), waiting: image, release_ms: 1 },
        Change::ImageRecalled(image, "steals tokens".to_owned()),
        Change::RecallRemoved(image),
    ];
    let event = |change| {
        let record = EventRecord {
            actor: "arn:aws:iam::000000000000:user/alice".to_owned(),
            address: Some([10, 0, 0, 9].into()),
            ..EventRecord::new(1_767_225_600_000, "000000000000/local/team/app".parse().unwrap(), change)
        };
        to_event_info(42, record, EventDetail::Source)
    };
    changes.into_iter().map(event).collect()
}

#[test]
fn the_page_of_events_is_current() {
    let (kinds, examples) = (items(FILE, "pub const EVENT_KINDS"), examples());
    assert_eq!(Vec::from_iter(examples.iter().map(|event| &event.kind)), Vec::from_iter(EVENT_KINDS));
    let (schema, code) = (schemars::schema_for!(EventInfo).to_value(), read(FILE));
    let mut fields = Vec::from_iter(schema["properties"].as_object().unwrap());
    fields.sort_by_key(|(name, _)| code.rfind(&format!("pub {name}:")));
    let has = |event: &EventInfo, field: &str| !serde_json::to_value(event).unwrap()[field].is_null();
    let kind_row = |event: &EventInfo| {
        let is_own = |field: &&String| has(event, field) && !examples.iter().all(|other| has(other, field));
        let own = fields.iter().map(|(name, _)| *name).filter(is_own).map(|name| format!("`{name}`"));
        [format!("`{}`", event.kind), comment(&kinds, &event.kind).join(" "), Vec::from_iter(own).join(", ")]
    };
    let field_row = |(name, schema): &(&String, &Value)| {
        let meaning = schema["description"].as_str().unwrap_or_else(|| panic!("{name} needs a comment"));
        [format!("`{name}`"), meaning.to_owned()]
    };
    let example = examples.iter().find(|event| event.kind == "tag.moved").unwrap();
    let page = format!(
        "{INTRODUCTION}\n## Kinds\n\n{}\n## Fields\n\nA field without a value is `null`, or is left out.\n\n{}\n\
         ## Example\n\n```json\n{}\n```",
        table(["Kind", "Meaning", "Fields of this kind"], examples.iter().map(kind_row)),
        table(["Field", "Meaning"], fields.iter().map(field_row)),
        serde_json::to_string_pretty(example).unwrap(),
    );
    assert_is_current("events.md", &page);
}
