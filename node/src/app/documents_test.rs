//! Tests what operations make of stored documents, against one node in this process.

use cluster::Metadata;
use cluster_core::command::repository::{DocumentCondition, PutRegistryDocument};
use cluster_core::command::{Command, RepositoryCommand};
use cluster_core::document::times::{Time, times};
use cluster_core::record::{Job, RegistryDocument};
use cluster_core::state;
use control::documents::Mode;
use control::{caches, credentials, nodes};
use futures::future::join_all;
use proto::identity::RegistryId;
use serde_json::{Value, json};

use super::one_node::{input, with_monitored_node};

const NAME: &str = "name";

/// Stores a text as another release may have.
async fn store(metadata: &Metadata, registry: &RegistryId, kind: RegistryDocument, text: String) {
    let (registry, id) = (registry.clone(), NAME.parse().expect("an id"));
    let jobs = Vec::from_iter((kind == RegistryDocument::Vulndb).then_some(Job::Vulndb));
    let put = PutRegistryDocument { registry, kind, id, text, condition: DocumentCondition::Any, jobs };
    let command = Command::Repository(Box::new(RepositoryCommand::PutRegistryDocument(put)));
    metadata.propose(command).await.expect("stored");
}

async fn stored(metadata: &Metadata, registry: &RegistryId, kind: RegistryDocument) -> String {
    let (reader, id) = (metadata.read().await.expect("a state"), NAME.parse().expect("an id"));
    state::document::document(&reader, registry, kind, &id).expect("readable").expect("a document").text
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_time_repair_no_document_is_dated_in_the_future() {
    with_monitored_node(async |control, root, monitors, images| {
        let (metadata, registry) =
            (images.store().metadata(), "000000000002/far".parse().expect("a registry"));
        let (began_ms, day_ms) = (control.now_ms(), 24 * 3600 * 1000);
        let late_ms = began_ms + 365 * day_ms;
        for kind in RegistryDocument::ALL.into_iter().filter(|kind| !times(*kind).is_empty()) {
            let mut document = json!({"later": late_ms});
            for (path, _) in times(kind) {
                *path[1..].split('/').fold(&mut document, |inner, name| &mut inner[name]) = late_ms.into();
            }
            store(metadata, &registry, kind, document.to_string()).await;
        }
        let repair = async || nodes::time::repair(control, root, monitors.clone()).await.expect("repaired");
        // The rules of caches and of prefetching keep their dates.
        assert_eq!([repair().await, repair().await].map(|time| time.documents_set_back), [Some(10), Some(0)]);
        for kind in RegistryDocument::ALL.into_iter().filter(|kind| !times(*kind).is_empty()) {
            let document: Value = stored(metadata, &registry, kind).await.parse().expect("JSON");
            assert_eq!(document["later"], late_ms, "{kind:?}");
            for (path, time) in times(kind) {
                let number = document.pointer(path).and_then(Value::as_u64).expect(path);
                let expected = match time {
                    Time::Kept => late_ms..=late_ms,
                    Time::PastSeconds => began_ms / 1000..=control.now_ms() / 1000,
                    Time::Past => began_ms..=control.now_ms(),
                    Time::DueWithin(_) | Time::After(_) => began_ms..=control.now_ms() + day_ms,
                };
                assert!(expected.contains(&number), "{kind:?} {path}: {number}");
            }
        }
        let reader = metadata.read_local().expect("a state");
        assert!(state::job::job(&reader, &Job::Vulndb).expect("readable").is_some(), "its job stays");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_update_of_a_cache_keeps_all_other_bytes_of_its_rule() {
    with_monitored_node(async |control, root, _, images| {
        let (metadata, registry) = (images.store().metadata(), control.default_registry());
        let kind = RegistryDocument::PullThroughCacheRule;
        let rule = |tag_ttl_seconds| {
            json!({
                "upstreamRegistryUrl": "127.0.0.1:1", "customRoleArn": "", "coolDownSeconds": 3600, "coolDownStartMs": 5,
                "newImages": "serve", "tagTtlSeconds": tag_ttl_seconds, "later": {"a": 1},
            })
            .to_string()
        };
        store(metadata, registry, kind, rule(1)).await;
        let update = input(json!({"name": NAME, "changes": {"tag_ttl_seconds": 2}}));
        let changed = caches::changes::update(control, root, Mode::Store, update).await.expect("changed");
        assert_eq!(changed.difference.changes.len(), 1, "{:?}", changed.difference);
        assert_eq!(stored(metadata, registry, kind).await, rule(2));
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cache_that_is_refused_leaves_the_login_of_the_one_that_was_faster() {
    with_monitored_node(async |control, root, _, _| {
        let add = async |user: usize| {
            let cache =
                json!({"upstream": "127.0.0.1:1", "prefix": NAME, "user": user.to_string(), "password": "p"});
            caches::create(control, root, input(cache)).await.ok().map(|_| user.to_string())
        };
        let added: Vec<String> = join_all((0..8).map(add)).await.into_iter().flatten().collect();
        let stored = credentials::list(control, root, input(json!({}))).await.expect("a list").credentials;
        assert_eq!(Vec::from_iter(stored.into_iter().map(|credential| credential.user)), added);
    })
    .await;
}
