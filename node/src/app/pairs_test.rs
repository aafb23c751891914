//! Takes each reason to keep an image against each cause that removes one, on one node in this process.
//!
//! Every pair runs twice: the reason comes before the plan, or between the plan and its entry. `docs/reference/keeping.md` has the
//! same table.

#[path = "pairs_history_test.rs"]
mod history;

use std::time::Duration;

use auth::actor::Actor;
use cluster_core::command::ImageRefusal;
use cluster_core::command::image::{ImageCommand, Provenance};
use cluster_core::command::removal::Removal;
use cluster_core::key::RepositoryId;
use cluster_core::record::{Cause, Expiry, Source, StorageClass};
use cluster_core::{document, state};
use control::documents::Mode;
use control::repositories::immutable_tags;
use control::{Control, caches};
use futures::future::join_all;
use node_core::images;
use node_core::images::Images;
use proto::digest::{Algorithm, Digest};
use proto::import::Import;
use proto::manifest::{Manifest, OCI_INDEX};
use proto::name::Reference;
use proto::settings::{Mutability, TagMutability};
use serde_json::{Value, json};
use store::image_deletion::{ImageDeletion, delete_planned};
use store::system_files::store_blob;
use store::{ManifestPut, PutSource, keep_settings};

use super::one_node::{input, silent_upstream, with_monitored_node};

const OCI_IMAGE: &str = "application/vnd.oci.image.manifest.v1+json";
const CONFIG: &[u8] = b"{}";

/// A cause, and the source of the image that it removes.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Column {
    User,
    Rule,
    Archive,
    /// Repeats the deletion of a user.
    Replication,
    /// Repeats the deletion of a rule.
    Expiry,
    Import,
    UserInCache,
    RuleInCache,
    Upstream,
    Eviction,
}

const COLUMNS: [Column; 10] = [
    Column::User,
    Column::Rule,
    Column::Archive,
    Column::Replication,
    Column::Expiry,
    Column::Import,
    Column::UserInCache,
    Column::RuleInCache,
    Column::Upstream,
    Column::Eviction,
];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Reason {
    Nothing,
    Protected,
    InIndex,
    Tagged,
    Pushed,
    Signed,
    Immutable,
    ImmutableByPattern,
    Pulled,
    Leased,
    Prefetch,
    Pattern,
    /// A mirror selects it as one of the newest versions.
    Mirrored,
    CacheGone,
    Excluded,
    /// A cache of another registry has taken the tag over.
    Adopted,
}

/// `K`: the image stays. The marks are in the order of [`COLUMNS`].
const OF_IMAGES: [(Reason, &str); 10] = [
    (Reason::Nothing, "- - - - - - - - - -"),
    (Reason::Protected, "K K K K K K K K K K"),
    (Reason::InIndex, "K K K K K K K K K K"),
    (Reason::Tagged, "- - - K K K - - K K"),
    (Reason::Pushed, "- - - - - K - - K K"),
    (Reason::Signed, "- - - - - K - - K K"),
    (Reason::Immutable, "- - - - - K - - K K"),
    // The replica copies a registry that has the same pattern.
    (Reason::ImmutableByPattern, "- K K - - K - K K K"),
    (Reason::Pulled, "- K - - K - - K - -"),
    (Reason::Leased, "- K K K K K - K K K"),
];

/// These change the version of the settings, which would refuse the plans of the other rows, too.
const OF_SETTINGS: [(Reason, &str); 6] = [
    (Reason::Prefetch, "- K K - K - - K - K"),
    (Reason::Pattern, "- - - - - - - - - K"),
    (Reason::Mirrored, "- K K - - - - K - -"),
    (Reason::CacheGone, "- - - - - - - - K K"),
    (Reason::Excluded, "- - - - - - - - K K"),
    (Reason::Adopted, "- - - - - - - - K K"),
];

impl Column {
    fn is_in_cache(self) -> bool {
        matches!(self, Self::UserInCache | Self::RuleInCache | Self::Upstream | Self::Eviction)
    }
}

#[derive(Clone)]
struct Built {
    digest: Digest,
    content: Vec<u8>,
    descriptor: Value,
}

fn built(document: &Value) -> Built {
    let content = document.to_string().into_bytes();
    let digest = Digest::of(Algorithm::Sha256, &content);
    let descriptor = json!({"mediaType": document["mediaType"], "digest": digest, "size": content.len()});
    Built { digest, content, descriptor }
}

/// Returns an image without layers, or with a subject a signature.
fn single(name: &str, subject: Option<&Built>) -> Built {
    let kind = if subject.is_some() { "application/vnd.dev.sigstore.bundle" } else { "application/x.app" };
    let config =
        json!({"mediaType": kind, "digest": Digest::of(Algorithm::Sha256, CONFIG), "size": CONFIG.len()});
    let mut document = json!({"schemaVersion": 2, "mediaType": OCI_IMAGE, "config": config, "layers": [], "annotations": {"name": name}});
    if let Some(subject) = subject {
        document["subject"] = subject.descriptor.clone();
    }
    built(&document)
}

fn index(entries: &[&Built]) -> Built {
    let entries = Vec::from_iter(entries.iter().map(|entry| &entry.descriptor));
    built(&json!({"schemaVersion": 2, "mediaType": OCI_INDEX, "manifests": entries}))
}

/// A signed image of two platforms.
struct Release {
    platforms: [Built; 2],
    index: Built,
    signature: Built,
}

impl Release {
    fn new(name: &str) -> Self {
        let platforms = ["amd64", "arm64"].map(|platform| single(&format!("{name} {platform}"), None));
        let index = index(&[&platforms[0], &platforms[1]]);
        Self { signature: single(name, Some(&index)), platforms, index }
    }

    fn manifests(&self) -> [&Built; 4] {
        [&self.platforms[0], &self.platforms[1], &self.signature, &self.index]
    }
}

#[derive(Clone, Copy)]
struct Node<'a> {
    control: &'a Control,
    root: &'a Actor,
    images: &'a Images,
}

impl Node<'_> {
    fn id(&self, name: &str) -> RepositoryId {
        RepositoryId {
            registry: self.control.default_registry().clone(),
            name: name.parse().expect("a name"),
        }
    }

    async fn put(&self, id: &RepositoryId, one: &Built, tags: &[&str], provenance: &Provenance) {
        let source = match &provenance.source {
            cache @ Source::Cache(_) => PutSource::Upstream(cache),
            _ => PutSource::Copy(provenance),
        };
        self.put_as(id, one, tags, source).await;
    }

    async fn put_as(&self, id: &RepositoryId, one: &Built, tags: &[&str], source: PutSource<'_>) {
        let (manifest, content) =
            (Manifest::parse(None, &one.content).expect("a manifest"), one.content.clone());
        let tags = tags.iter().map(|tag| tag.parse().expect("a tag")).collect();
        let put = ManifestPut {
            digest: one.digest,
            content,
            manifest,
            tags,
            condition: None,
            by: self.root.author(),
        };
        images::put(self.images.upstreams(), id, put, source)
            .await
            .expect("an answer")
            .expect("a stored manifest");
    }

    async fn push(&self, id: &RepositoryId, release: &Release, tag: &str, provenance: impl Into<Provenance>) {
        let provenance = provenance.into();
        store_blob(self.images.store(), id, CONFIG.into(), &self.root.author()).await.expect("a stored blob");
        join_all(release.manifests()[..3].iter().map(|part| self.put(id, part, &[], &provenance))).await;
        self.put(id, &release.index, &[tag], &provenance).await;
    }

    fn is_active(&self, id: &RepositoryId, one: &Built) -> bool {
        let found = state::image::image(
            &self.images.store().metadata().read_local().expect("a state"),
            id,
            &one.digest,
        );
        found.expect("a state").is_some_and(|found| found.state.class == StorageClass::Active)
    }

    fn is_whole(&self, id: &RepositoryId, release: &Release) -> bool {
        release.manifests().iter().all(|one| self.is_active(id, one))
    }

    /// Returns the tags whose images are active. Fails unless all their platforms are, too.
    fn tags(&self, id: &RepositoryId) -> Vec<String> {
        let (reader, mut active) =
            (self.images.store().metadata().read_local().expect("a state"), Vec::new());
        for tag in state::tag::tags(&reader, id, None, 100).expect("a list").items {
            let digest = state::tag::tag(&reader, id, &tag).expect("a state").expect("a tag").digest;
            let whole = state::image::whole(&reader, id, &digest, state::image::Extent::Copy);
            let whole = whole.expect("a state").expect("a small image");
            assert_eq!(whole.missing, [], "{id}:{tag}");
            active.extend((!whole.manifests.is_empty()).then(|| tag.to_string()));
        }
        active
    }

    async fn pull(&self, id: &RepositoryId, one: &Built) {
        self.images.store().pulls().record(id, &one.digest, self.images.store().clock().now_ms());
        self.images.store().pulls().report(self.images.store().metadata()).await.expect("a recorded pull");
    }

    async fn protect(&self, id: &RepositoryId, one: &Built) {
        let request =
            json!({"registry": id.registry.to_string(), "target": format!("{}@{}", id.name, one.digest)});
        control::images::protect(self.control, self.root, input(request)).await.expect("a protection");
    }

    async fn prefetch(&self, id: &RepositoryId, tag: &str) {
        let rule = json!({"registry": id.registry.to_string(), "images": format!("{}:{tag}", id.name), "places": {}});
        control::edges::prefetch_rules::set(self.control, self.root, input(rule)).await.expect("a rule");
    }

    async fn add_cache(&self, prefix: &str, upstream: &str) {
        let request = json!({"upstream": upstream, "prefix": prefix});
        caches::create(self.control, self.root, input(request)).await.expect("a cache");
    }

    fn cache_of(&self, id: &RepositoryId) -> Source {
        let settings = keep_settings(&self.images.store().metadata().read_local().expect("a state"), id);
        settings.expect("a state").cache.expect("a cache")
    }
}

async fn wait_until(what: &str, condition: impl Fn() -> bool) {
    let wait = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(120), wait).await.expect(what);
}

struct Pair<'a> {
    node: Node<'a>,
    id: RepositoryId,
    reason: Reason,
    column: Column,
    /// Whether the reason comes between the plan and its entry.
    is_late: bool,
    is_kept: bool,
    source: Source,
}

impl Pair<'_> {
    /// Plans as the cause does. `None`: the planner keeps the image.
    fn plan(&self, release: &Release) -> Option<ImageDeletion> {
        let (from, expiry) =
            (self.id.registry.clone(), Expiry { unpulled_since_ms: Some(0), in_use_since_ms: None });
        let (cause, removal) = match self.column {
            Column::User | Column::UserInCache => (Cause::User, Removal::Trash),
            Column::Rule | Column::RuleInCache => (Cause::Rule(expiry), Removal::Trash),
            Column::Archive => (Cause::Rule(Expiry::default()), Removal::Archive),
            Column::Replication => (Cause::Replication { from, expiry: None }, Removal::Delete),
            Column::Expiry => (Cause::Replication { from, expiry: Some(expiry) }, Removal::Delete),
            Column::Import | Column::Upstream => (Cause::Upstream(self.source.clone()), Removal::Trash),
            Column::Eviction => (Cause::Eviction, Removal::Delete),
        };
        let reader = self.node.images.store().metadata().read_local().expect("a state");
        ImageDeletion::plan(&reader, &self.id, &Reference::Digest(release.index.digest), cause, removal)
            .expect("a state")
            .ok()
    }

    async fn add_reason(&self, release: &Release) {
        let (Self { node, id, .. }, client, image) = (self, &Source::Push.into(), &release.index);
        let prefix = id.name.as_str().split('/').next().expect("a prefix");
        match self.reason {
            Reason::Protected => node.protect(id, image).await,
            Reason::InIndex => node.put(id, &index(&[image]), &["outer"], client).await,
            Reason::Tagged | Reason::Pushed => {
                let tags: &[&str] = if self.reason == Reason::Tagged { &["prod"] } else { &[] };
                node.put(id, image, tags, client).await;
            }
            Reason::Signed => node.put(id, &single("signed here", Some(image)), &[], client).await,
            Reason::Immutable => {
                let immutable = Mutability::new(TagMutability::Immutable, Vec::new()).expect("a setting");
                let set =
                    control::repositories::settings::set_mutability(node.control, node.root, id, immutable);
                set.await.expect("immutable tags");
            }
            Reason::ImmutableByPattern => {
                let pattern = json!({"pattern": id.name, "tags": ["v*"]});
                immutable_tags::set(node.control, node.root, Mode::Store, input(pattern))
                    .await
                    .expect("a pattern");
            }
            // The pull of a platform counts for its index.
            Reason::Pulled => node.pull(id, &release.platforms[1]).await,
            Reason::Leased => {
                let lease = ImageCommand::Lease {
                    repository: id.clone(),
                    digest: image.digest,
                    holder: 1,
                    duration_ms: 600_000,
                };
                node.images.store().metadata().propose(lease.into()).await.expect("a lease");
            }
            Reason::Prefetch => node.prefetch(id, "v1").await,
            Reason::Pattern => node.prefetch(id, "v*").await,
            Reason::Mirrored => {
                let mirror: Import = input(json!({
                    "url": silent_upstream().await, "selection": {"repositories": [id.name]}, "newest": 1, "every_seconds": 3600
                }));
                let name = id.name.as_str().replace('/', "-").parse().expect("a name");
                let put = document::put(&id.registry, &name, &mirror);
                node.images.store().metadata().propose(put).await.expect("a mirror");
            }
            // All columns of a row share one cache.
            Reason::CacheGone | Reason::Adopted if self.column == Column::Eviction => {
                caches::remove(node.control, node.root, input(json!({"prefix": prefix})))
                    .await
                    .expect("no cache");
                if self.reason == Reason::Adopted {
                    let other = json!({"upstream": silent_upstream().await, "prefix": prefix, "adopt": true});
                    caches::create(node.control, node.root, input(other)).await.expect("another cache");
                }
            }
            Reason::Excluded if self.column == Column::Eviction => {
                let update = input(json!({"name": prefix, "changes": {"deny": ["*"]}}));
                caches::changes::update(node.control, node.root, Mode::Store, update)
                    .await
                    .expect("a change");
            }
            Reason::Nothing | Reason::CacheGone | Reason::Excluded | Reason::Adopted => {}
        }
    }

    /// Returns what is wrong after the plan was executed.
    async fn finish(&self, release: &Release, mut plan: Option<ImageDeletion>) -> Option<String> {
        let Self { node, id, reason, column, is_late, is_kept, .. } = self;
        while let Some(planned) = plan.take() {
            let result =
                delete_planned(node.images.store(), planned, &node.root.author()).await.expect("an answer");
            if result.is_err_and(|refusal| refusal == ImageRefusal::Changed) {
                plan = self.plan(release);
            }
        }
        let has_tag = node.tags(id).contains(&"v1".to_owned());
        let active = release.manifests().map(|one| node.is_active(id, one));
        let is_right = has_tag == *is_kept && active == [*is_kept; 4];
        (!is_right).then(|| {
            format!("{reason:?} against {column:?}, late: {is_late}: tag {has_tag}, manifests {active:?}")
        })
    }
}

/// Returns the pairs that do not end as `rows` say.
async fn run_pairs(node: Node<'_>, rows: &[(Reason, &str)], upstream: &str) -> Vec<String> {
    let (release, mut pairs) = (&Release::new("app"), Vec::new());
    for (&(reason, marks), is_late) in rows.iter().flat_map(|row| [(row, false), (row, true)]) {
        let row = format!("{reason:?}-{is_late}").to_lowercase();
        node.add_cache(&format!("c-{row}"), upstream).await;
        for (column, mark) in COLUMNS.into_iter().zip(marks.split(' ')) {
            let start = if column.is_in_cache() { "c-" } else { "" };
            let id = node.id(&format!("{start}{row}/{column:?}").to_lowercase());
            let source = match column {
                _ if column.is_in_cache() => node.cache_of(&id),
                Column::Replication | Column::Expiry => Source::Replica(Some(id.registry.clone())),
                Column::Import => Source::Import(Some("old".parse().expect("a name"))),
                _ => Source::Push,
            };
            pairs.push(Pair { node, id, reason, column, is_late, is_kept: mark == "K", source });
        }
    }
    join_all(pairs.iter().map(|pair| node.push(&pair.id, release, "v1", pair.source.clone()))).await;
    join_all(pairs.iter().filter(|pair| !pair.is_late).map(|pair| pair.add_reason(release))).await;
    let plans = Vec::from_iter(pairs.iter().map(|pair| pair.plan(release)));
    join_all(pairs.iter().filter(|pair| pair.is_late).map(|pair| pair.add_reason(release))).await;
    let results = join_all(pairs.iter().zip(plans).map(|(pair, plan)| pair.finish(release, plan))).await;
    results.into_iter().flatten().collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn each_reason_holds_against_its_causes_and_no_others() {
    with_monitored_node(async |control, root, _, registry| {
        let (node, upstream) = (Node { control, root, images: registry }, silent_upstream().await);
        let mut wrong = run_pairs(node, &OF_IMAGES, &upstream).await;
        wrong.append(&mut run_pairs(node, &OF_SETTINGS, &upstream).await);
        assert!(wrong.is_empty(), "{wrong:#?}");
    })
    .await;
}
