//! Pull-through caches.

use proto::admin::caches::CacheInfo;

use super::form::{DELETION, Form, Input, OF_ROW, OFFERED, field, hidden};
use super::table::{Cell, Row, Table, action};
use super::{Listing, TopicTexts};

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
                field("password", "Password or token")
                    .input(Input::Line("password"))
                    .argument("--upstream-password-file FILE"),
                field("allow", "Only repositories like")
                    .input(Input::Words)
                    .argument("--allow {}")
                    .example("library/*"),
            ],
            button: "Add cache",
            done: "The cache is added.",
            ..OFFERED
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
        Row {
            cells: vec![
                Cell::code(&cache.prefix),
                Cell::marked(&cache.upstream, &[(cache.credential.is_some(), "", "with login")]),
                Cell::lines(limits.map(|(word, list)| format!("{word} {}", list.join(", ")))),
                Cell::time(cache.created_ms, now_ms),
            ],
            actions: vec![action("Test", "test", &prefix), action("Delete", "delete", &prefix)],
        }
    };
    let (columns, rows) =
        (&["Prefix", "Registry", "Repositories", "Created"], caches.iter().map(row).collect());
    Listing::new(
        "shoal cache list",
        vec![Table { title: "", columns, rows, empty: "There are no caches yet." }],
    )
}
