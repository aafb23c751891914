//! Pull-through caches.

use proto::admin::caches::{CacheInfo, DeletedTag, ShownCache, WaitingTag};
use proto::cool_down::{NewImages, WhenDeleted};

use super::form::{DELETION, Field, Form, Input, OF_ROW, OFFERED, field, hidden};
use super::table::{Cell, Row, Table, action, view};
use super::{Listing, TopicTexts};
use crate::commands::quote;
use crate::text::{DisplayTime, duration, short_digest};

const PASSWORD: Field = field("password", "Password or token")
    .input(Input::Line("password"))
    .argument("--upstream-password-file FILE");
const ALLOW: Field =
    field("allow", "Only repositories like").input(Input::Words).argument("--allow {}").example("library/*");
const COOL_DOWN: Field = field("cool_down", "Cool-down")
    .argument("--cool-down {}")
    .example("3d")
    .hint("A tag keeps its image for this time after the other registry has moved it.");

pub(super) static TEXTS: TopicTexts = TopicTexts {
    name: "caches",
    title: "Caches",
    introduction: "A pull-through cache fetches images from another registry at their first pull, and keeps them.",
    is_of_registry: true,
    forms: &[
        Form {
            name: "add",
            title: "Add cache",
            command: "shoal cache add",
            fields: &[
                field("upstream", "Registry").required().example("docker.io"),
                field("prefix", "Prefix of its repositories here")
                    .argument("--prefix {}")
                    .hint("Empty: the registry's host name."),
                field("user", "User at that registry")
                    .argument("--upstream-user {}")
                    .hint("Empty: pull without a login."),
                PASSWORD,
                ALLOW,
                COOL_DOWN,
            ],
            button: "Add cache",
            done: "The cache is added.",
            ..OFFERED
        },
        Form {
            name: "update",
            title: "Edit the cache {prefix}",
            text: "It keeps its images, and the settings that this form does not have.",
            command: "shoal cache update",
            fields: &[
                hidden("prefix"),
                ALLOW.unset("allow"),
                field("deny", "Never repositories like")
                    .input(Input::Words)
                    .argument("--deny {}")
                    .unset("deny"),
                field("tag_ttl", "Time between two checks of a tag")
                    .argument("--tag-ttl {}")
                    .unset("tag-ttl")
                    .example("10m")
                    .hint("Empty: as the nodes are configured."),
                COOL_DOWN.unset("cool-down"),
                field("user", "New user at that registry")
                    .argument("--upstream-user {}")
                    .hint("Empty: the login stays."),
                PASSWORD,
            ],
            button: "Save cache",
            done: "The cache is saved.",
            ..OF_ROW
        },
        Form {
            name: "test",
            title: "Test the cache {prefix}",
            text: "This sends one small request to the other registry.",
            command: "shoal cache test",
            fields: &[hidden("prefix")],
            button: "Test",
            ..OF_ROW
        },
        Form {
            title: "Delete the cache {prefix}?",
            text: "The images that it has fetched stay.",
            command: "shoal cache remove",
            fields: &[hidden("prefix")],
            done: "The cache is deleted.",
            ..DELETION
        },
    ],
};

pub fn listing(caches: &[CacheInfo], now_ms: u64) -> Listing {
    let row = |cache: &CacheInfo| {
        let prefix = [("prefix", cache.prefix.as_str())];
        let limits =
            [("only", &cache.allow), ("not", &cache.deny)].into_iter().filter(|(_, list)| !list.is_empty());
        let cool_down =
            cache.cool_down_seconds.map(|seconds| format!("cool-down of {}", duration(seconds * 1000)));
        let badges = [
            (cache.credential.is_some(), "", "with login"),
            (cool_down.is_some(), "accent", cool_down.as_deref().unwrap_or_default()),
            (cache.new_images == NewImages::Refuse, "", "refuses new images"),
            (cache.when_deleted == WhenDeleted::Delete, "", "follows deletions"),
        ];
        Row {
            cells: vec![
                Cell::code(&cache.prefix),
                Cell::marked(&cache.upstream, &badges),
                Cell::lines(limits.map(|(word, list)| format!("{word} {}", list.join(", ")))),
                Cell::time(cache.created_ms, now_ms),
            ],
            actions: vec![
                view("Tags", &prefix),
                action("Edit", "update", &prefix),
                action("Test", "test", &prefix),
                action("Delete", "delete", &prefix),
            ],
        }
    };
    let (columns, rows) =
        (&["Prefix", "Registry", "Repositories", "Created"], caches.iter().map(row).collect());
    Listing::new(
        "shoal cache list",
        vec![Table {
            title: "",
            columns,
            rows,
            empty: "There are no caches yet. Add one for docker.io, and builds no longer depend on it.",
        }],
    )
}

/// The page of one cache.
pub fn details(cache: &[CacheInfo], shown: &ShownCache, now_ms: u64) -> Listing {
    let row = |cells| Row { cells, actions: Vec::new() };
    let waiting = |tag: &WaitingTag| {
        let digest = |digest: proto::digest::Digest| Cell::code(short_digest(&digest.to_string()));
        row(vec![
            Cell::code(&tag.image),
            tag.served.map_or_else(|| Cell::badge("bad", "refused"), digest),
            digest(tag.digest),
            Cell::time(tag.first_seen_ms, now_ms),
            Cell::text(DisplayTime::new(tag.release_ms, now_ms).text),
        ])
    };
    let deleted = |tag: &DeletedTag| row(vec![Cell::code(&tag.image), Cell::time(tag.since_ms, now_ms)]);
    let mut listing = listing(cache, now_ms);
    listing.tables.extend([
        Table {
            title: "Deleted upstream",
            columns: &["Image", "Noticed"],
            rows: shown.deleted.iter().map(deleted).collect(),
            empty: "",
        },
        Table {
            title: "Waiting for the cool-down",
            columns: &["Image", "Now", "Next", "First seen", "Release"],
            rows: shown.waiting.iter().map(waiting).collect(),
            empty: "No tag waits.",
        },
    ]);
    let notes = Vec::from_iter((shown.omitted > 0).then(|| format!("{} more are not shown.", shown.omitted)));
    Listing { notes, command: format!("shoal cache show {}", quote(&shown.setting.name)), ..listing }
}
