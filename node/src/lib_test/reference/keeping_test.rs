//! Generates `keeping.md` from [`KeepReason::holds_against`], and from the comments of the reasons and the causes.

use cluster_core::record::{Cause, Expiry, Source};
use cluster_core::state::image::KeepReason;
use proto::digest::{Algorithm, Digest};
use proto::identity::RegistryId;
use proto::name::Tag;
use proto::prefetch::ImageSelector;

use super::comments::{Item, items, variant};
use super::{assert_is_current, table};

const INTRODUCTION: &str = "\
# Reasons to keep an image

Shoal checks every removal of an image against the table on this page, at the moment when the removal takes effect.
Archiving counts as a removal. `shoal image show` and `shoal lifecycle preview` name the reasons for which an image stays.

Some reasons speak of a *source*. That is whatever has brought an image or set a tag: a push, a replication, an import or
a cache. *Another source* is any but the one that wants to remove the image.
";

fn registry() -> RegistryId {
    "000000000000/local".parse().unwrap()
}

/// Returns a value of each variant, and two where the table tells them apart.
fn reasons() -> Vec<KeepReason> {
    use KeepReason::*;
    let tag = || "v1".parse::<Tag>().unwrap();
    let prefetched = |images| Prefetched(ImageSelector::new(registry(), images).unwrap());
    vec![
        Protected,
        AttachedToProtected(Digest::of(Algorithm::Sha256, b"")),
        AttachedElsewhere,
        InIndex(Digest::of(Algorithm::Sha256, b"")),
        TaggedByOther(tag()),
        SentByOther,
        ImmutableTag(tag()),
        ImmutableByPattern(tag()),
        ImmutableAmongOthers(tag()),
        prefetched("team/app:v1"),
        prefetched("team/*:v*"),
        Mirrored(tag()),
        InUse,
        Leased,
        OnlyCopy,
        TooLarge,
    ]
}

/// Like [`reasons`].
fn causes() -> Vec<Cause> {
    vec![
        Cause::User,
        Cause::Rule(Expiry::default()),
        Cause::Rule(Expiry { unpulled_since_ms: Some(0), in_use_since_ms: None }),
        Cause::Replication { from: registry(), expiry: None },
        Cause::Replication { from: registry(), expiry: Some(Expiry::default()) },
        Cause::Upstream(Source::Cache(None)),
        Cause::Eviction,
    ]
}

fn cell(reason: &Item, cause: &Item) -> String {
    let mut holds = Vec::new();
    for value in reasons().iter().filter(|value| variant(value) == reason.name) {
        let causes = causes().into_iter().filter(|value| variant(value) == cause.name);
        holds.extend(causes.map(|cause| value.holds_against(&cause)));
    }
    match (holds.contains(&true), holds.contains(&false)) {
        (true, false) => "stays".to_owned(),
        (true, true) => "may stay".to_owned(),
        (false, true) => String::new(),
        (false, false) => panic!("{} or {} has no value in this file", reason.name, cause.name),
    }
}

#[test]
fn the_page_of_reasons_to_keep_is_current() {
    let reasons = items("cluster/core/src/state/image/keeping.rs", "pub enum KeepReason {");
    let causes = items("cluster/core/src/record/source.rs", "pub enum Cause {");
    let headings = ["Reason"].into_iter().chain(causes.iter().map(|cause| cause.name.as_str()));
    let headings: [&str; 6] = Vec::from_iter(headings).try_into().unwrap();
    let rows = reasons.iter().map(|reason| {
        let cells = causes.iter().map(|cause| cell(reason, cause));
        Vec::from_iter([reason.paragraphs[0].clone()].into_iter().chain(cells)).try_into().unwrap()
    });
    let mut page = format!("{INTRODUCTION}\n## Causes of a removal\n\n");
    page += &table(
        ["Cause", "Meaning"],
        causes.iter().map(|cause| [cause.name.clone(), cause.paragraphs.join(" ")]),
    );
    page += "\n## What stays\n\nAn empty cell means that the reason does not stop that cause. If the image stays, a \
             user's request is refused.\n\n";
    page += &table(headings, rows);
    page += "\n## The reasons in detail\n\n";
    for Item { paragraphs, .. } in &reasons {
        page += &format!("- **{}** {}\n", paragraphs[0], paragraphs[1..].join(" "));
    }
    assert_is_current("keeping.md", &page);
}
