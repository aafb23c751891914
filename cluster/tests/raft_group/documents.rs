//! Tests the store of documents.

use std::cell::Cell;

use cluster::documents::{DocumentError, DocumentRefusal, Replacing};
use cluster_core::text_document;
use futures::future::try_join_all;
use proto::cache_rule::CacheRule;
use tempfile::TempDir;

use crate::support::{open, repository};

/// A rule as another release writes it.
struct OtherRule(String);

text_document!(OtherRule, PullThroughCacheRule);

#[tokio::test]
async fn updates_at_the_same_moment_all_count_and_keep_what_a_newer_release_has_written() {
    let dir = TempDir::new().unwrap();
    let (metadata, registry) = (open(dir.path()).await, repository("app").registry);
    let (documents, id) = (metadata.documents(&registry), "cache".parse().unwrap());
    let record = async || documents.record::<CacheRule>(&id).await.unwrap().unwrap();
    let store =
        async |text: &str| documents.store(&id, &OtherRule(text.to_owned()), Replacing::Anything).await;
    let calls = Cell::new(0);
    let add = |before: Option<CacheRule>| {
        calls.set(calls.get() + 1);
        let before = before.unwrap_or_default();
        Some(CacheRule { tag_ttl_seconds: Some(before.tag_ttl_seconds.unwrap_or(0) + 1), ..before })
    };

    try_join_all((0..8).map(|_| documents.update(&id, add))).await.unwrap();
    assert_eq!(record().await.text, r#"{"tagTtlSeconds":8,"upstreamRegistryUrl":""}"#);
    assert!(calls.get() > 8, "the updates have not met");

    store(r#"{ "upstreamRegistryUrl": "u", "later": 3 }"#).await.unwrap();
    let before = record().await;
    documents.update::<CacheRule>(&id, |same| same).await.unwrap();
    assert_eq!(record().await, before);
    documents.update(&id, add).await.unwrap();
    assert_eq!(record().await.text, r#"{"later":3,"tagTtlSeconds":1,"upstreamRegistryUrl":"u"}"#);

    store(r#"{"upstreamRegistryUrl": ["u", "v"]}"#).await.unwrap();
    let unreadable = documents.update(&id, add).await;
    assert!(matches!(unreadable, Err(DocumentError::Refused(DocumentRefusal::Unreadable))), "{unreadable:?}");
    assert!(documents.delete::<CacheRule>(&id).await.unwrap());
    assert!(!documents.delete::<CacheRule>(&id).await.unwrap());
}
