//! Takes every shape of an image through every operation, on one node in this process. `ARCHITECTURE.md` has the rules.

#[path = "shapes_recall_test.rs"]
mod recall;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use auth::actor::Actor;
use cluster_core::command::image::ImageIdentifier;
use cluster_core::key::RepositoryId;
use cluster_core::record::StorageClass;
use cluster_core::state;
use cluster_core::state::image::{Extent, UpstreamImage, whole};
use control::audit_trail::Trail;
use control::images::{batch, deletion, history, list, records};
use control::integrations::signing_rules;
use control::{Control, gates, lifecycle};
use futures::future::join_all;
use node_core::images::{self, Images, Purpose};
use proto::digest::{Algorithm, Digest};
use proto::image_manifests::entries;
use proto::manifest::{Manifest, OCI_INDEX};
use proto::name::{Reference, Tag};
use proto::role::Role::{self, Attachment, Image, Leftover, Part};
use serde_json::{Value, json};
use store::system_files::store_blob;
use store::{ManifestPut, PutSource, keep_settings};

use self::Body::{DockerImage, DockerList, Index, Layers};
use super::one_node::{input, silent_upstream, with_monitored_node};

const TAR: &str = "application/vnd.oci.image.layer.v1.tar+gzip";
/// The type that `oras attach` gives any file.
const UNTYPED: &str = "application/vnd.oci.image.layer.v1.tar";
const CONFIG: &str = "application/vnd.oci.image.config.v1+json";
const EMPTY: &str = "application/vnd.oci.empty.v1+json";
const IN_TOTO: &str = "application/vnd.in-toto+json";
const DSSE: &str = "application/vnd.dsse.envelope.v1+json";
const BUNDLE: &str = "application/vnd.dev.sigstore.bundle.v0.3+json";
const CACHE_CONFIG: &str = "application/vnd.buildkit.cacheconfig.v0";
const CONTAINER: Body = Layers(CONFIG, &[TAR]);
const SIGNATURE: Body = Layers(CONFIG, &["application/vnd.dev.cosign.simplesigning.v1+json"]);
const SOCI: Body = Layers("application/vnd.amazon.soci.index.v2+json", &["application/octet-stream"]);

#[derive(Clone, Copy)]
enum Body {
    /// Types of the configuration and of the layers. The type of a layer decides its content.
    Layers(&'static str, &'static [&'static str]),
    /// Names of the entries, or the types of listed layers.
    Index(&'static [&'static str]),
    DockerImage,
    DockerList(&'static [&'static str]),
}

/// A manifest, and what must happen to it. That with the name `image` is the one that users name.
#[derive(Clone, Copy)]
struct Row {
    name: &'static str,
    body: Body,
    /// `@NAME` stands for the fallback tag of that manifest.
    tag: Option<&'static str>,
    subject: Option<&'static str>,
    role: Role,
    /// A signature gate refuses it without a signature.
    is_judged: bool,
    is_signed: bool,
    is_copied: bool,
    is_deleted: bool,
}

const fn image(body: Body) -> Row {
    Row {
        name: "image",
        body,
        tag: Some("v1"),
        subject: None,
        role: Image,
        is_judged: true,
        is_signed: true,
        is_copied: true,
        is_deleted: true,
    }
}

const fn part(name: &'static str, body: Body) -> Row {
    Row { name, tag: None, role: Part, ..image(body) }
}

const fn referrer(name: &'static str, body: Body) -> Row {
    Row { subject: Some("image"), role: Attachment, is_judged: false, is_signed: false, ..part(name, body) }
}

const fn tagged_for(tag: &'static str, body: Body) -> Row {
    Row { tag: Some(tag), subject: None, ..referrer(tag, body) }
}

const fn leftover(name: &'static str, body: Body) -> Row {
    Row { subject: None, role: Leftover, is_copied: false, is_deleted: false, ..referrer(name, body) }
}

const PLAIN: Row = image(CONTAINER);
const ATTESTATION: Row =
    Row { is_judged: false, is_signed: false, ..part("attestation", Layers(CONFIG, &[IN_TOTO])) };
const COSIGN_3: Row = referrer("bundle", Layers(EMPTY, &[BUNDLE]));

/// Each row comes after those that it names.
const SHAPES: [(&str, &[Row]); 18] = [
    (
        "docker-list",
        &[part("amd64", DockerImage), part("arm64", DockerImage), image(DockerList(&["amd64", "arm64"]))],
    ),
    (
        "buildx",
        &[
            part("amd64", CONTAINER),
            ATTESTATION,
            Row { name: "with subject", subject: Some("amd64"), ..ATTESTATION },
            image(Index(&["amd64", "attestation", "with subject"])),
        ],
    ),
    ("nested", &[part("amd64", CONTAINER), part("inner", Index(&["amd64"])), image(Index(&["inner"]))]),
    ("cache-index", &[image(Index(&[TAR, CACHE_CONFIG]))]),
    ("cache-image", &[image(Layers(CACHE_CONFIG, &[TAR]))]),
    (
        "helm",
        &[image(Layers(
            "application/vnd.cncf.helm.config.v1+json",
            &["application/vnd.cncf.helm.chart.content.v1.tar+gzip", "text/x-provenance"],
        ))],
    ),
    ("artifact", &[image(Layers(EMPTY, &["application/x.settings+json"]))]),
    (
        "listed-artifact",
        &[part("settings", Layers(EMPTY, &["application/x.settings+json"])), image(Index(&["settings"]))],
    ),
    ("own-digest", &[Row { tag: Some("@image"), ..PLAIN }]),
    (
        "nydus",
        &[
            PLAIN,
            Row { name: "lazy", tag: Some("v1-lazy"), subject: Some("image"), is_deleted: false, ..PLAIN },
        ],
    ),
    (
        "cosign-2",
        &[
            PLAIN,
            tagged_for("@image.sig", SIGNATURE),
            tagged_for("@image.att", Layers(CONFIG, &[DSSE])),
            tagged_for("@image.sbom", Layers(CONFIG, &["text/spdx"])),
        ],
    ),
    ("cosign-3", &[PLAIN, COSIGN_3]),
    ("fallback-list", &[PLAIN, COSIGN_3, tagged_for("@image", Index(&["bundle"]))]),
    (
        "replaced-lists",
        &[
            PLAIN,
            COSIGN_3,
            leftover("short list", Index(&["bundle"])),
            leftover("one attestation", Layers(CONFIG, &[DSSE])),
            tagged_for("@image.att", Layers(CONFIG, &[DSSE, DSSE])),
        ],
    ),
    (
        "attached",
        &[
            PLAIN,
            Row { is_judged: true, ..referrer("notation", Layers(EMPTY, &["application/cose"])) },
            referrer("sbom", Layers(EMPTY, &["text/spdx"])),
            referrer("untyped", Layers(EMPTY, &[UNTYPED])),
            tagged_for("@image", Index(&["notation", "sbom"])),
        ],
    ),
    ("soci-1", &[PLAIN, Row { is_judged: true, ..referrer("soci", SOCI) }]),
    ("soci-2", &[part("amd64", CONTAINER), part("soci", SOCI), image(Index(&["amd64", "soci"]))]),
    (
        "subject-gone",
        &[
            PLAIN,
            Row { subject: Some("gone"), ..leftover("bundle", Layers(EMPTY, &[BUNDLE])) },
            Row { tag: Some("@gone.sig"), ..leftover("signature", SIGNATURE) },
        ],
    ),
];

struct Built {
    row: Row,
    digest: Digest,
    content: Vec<u8>,
    tags: Vec<Tag>,
    blobs: Vec<Vec<u8>>,
}

fn digest(bytes: &[u8]) -> Digest {
    Digest::of(Algorithm::Sha256, bytes)
}

fn build(rows: &[Row]) -> Vec<Built> {
    let gone = json!({"mediaType": OCI_INDEX, "digest": digest(b"gone"), "size": 4});
    let (mut built, mut descriptors) = (Vec::new(), BTreeMap::from([("gone", gone)]));
    for row in rows {
        let mut blobs = Vec::new();
        let mut blob = |kind: &str| {
            let text = json!({"of": row.name, "number": blobs.len()}).to_string();
            let start = if kind.starts_with("text/") || kind == UNTYPED {
                "a: "
            } else if kind.ends_with("json") {
                ""
            } else {
                "\0"
            };
            blobs.push(format!("{start}{text}").into_bytes());
            json!({"mediaType": kind, "digest": digest(&blobs[blobs.len() - 1]), "size": start.len() + text.len()})
        };
        let mut document = match row.body {
            Layers(config, layers) => {
                let artifact_type = if config == EMPTY { layers[0] } else { "" };
                let (config, layers) = (blob(config), Vec::from_iter(layers.iter().map(|kind| blob(kind))));
                json!({"mediaType": "application/vnd.oci.image.manifest.v1+json", "artifactType": artifact_type, "config": config, "layers": layers})
            }
            DockerImage => json!({
                "mediaType": "application/vnd.docker.distribution.manifest.v2+json",
                "config": blob("application/vnd.docker.container.image.v1+json"),
                "layers": [blob("application/vnd.docker.image.rootfs.diff.tar.gzip")],
            }),
            Index(names) | DockerList(names) => {
                let is_oci = matches!(row.body, Index(_));
                let kind = if is_oci {
                    OCI_INDEX
                } else {
                    "application/vnd.docker.distribution.manifest.list.v2+json"
                };
                let listed =
                    names.iter().map(|name| descriptors.get(name).cloned().unwrap_or_else(|| blob(name)));
                json!({"mediaType": kind, "manifests": Vec::from_iter(listed)})
            }
        };
        document["schemaVersion"] = json!(2);
        if let Some(subject) = row.subject {
            document["subject"] = descriptors[subject].clone();
        }
        let content = document.to_string().into_bytes();
        let mut descriptor =
            json!({"mediaType": document["mediaType"], "digest": digest(&content), "size": content.len()});
        if row.role == Attachment {
            descriptor["artifactType"] = document["artifactType"].clone();
        }
        descriptors.insert(row.name, descriptor);
        let tag = |tag: &str| {
            let named = descriptors.iter().find_map(|(name, descriptor)| {
                Some((descriptor, tag.strip_prefix('@')?.strip_prefix(name)?))
            });
            let fallback = |(descriptor, ending): (&Value, &str)| {
                descriptor["digest"].as_str().expect("text").replace(':', "-") + ending
            };
            named.map_or(tag.to_owned(), fallback).parse().expect("a tag")
        };
        built.push(Built {
            row: *row,
            digest: digest(&content),
            content,
            tags: Vec::from_iter(row.tag.map(tag)),
            blobs,
        });
    }
    built
}

/// One shape, pushed in one order.
struct Case<'a> {
    control: &'a Control,
    root: &'a Actor,
    images: &'a Images,
    name: String,
    built: Vec<Built>,
    /// Whether each manifest comes before those that it names, and by its digest before its tag.
    is_reversed: bool,
}

impl Case<'_> {
    fn id(&self, prefix: &str) -> RepositoryId {
        let name = format!("{prefix}/{}", self.name).parse().expect("a name");
        RepositoryId { registry: self.control.default_registry().clone(), name }
    }

    fn image(&self) -> &Built {
        self.built.iter().find(|one| one.row.name == "image").expect("an image")
    }

    fn image_name(&self, prefix: &str) -> String {
        format!("{}:{}", self.id(prefix).name, self.image().tags[0])
    }

    fn expected(&self, is_wanted: impl Fn(&Row) -> bool) -> BTreeSet<&str> {
        self.built.iter().map(|one| &one.row).filter(|row| is_wanted(row)).map(|row| row.name).collect()
    }

    fn names<D: ToString>(&self, digests: impl IntoIterator<Item = D>) -> BTreeSet<&str> {
        let find = |digest: D| self.built.iter().find(|one| one.digest.to_string() == digest.to_string());
        digests.into_iter().filter_map(find).map(|one| one.row.name).collect()
    }

    /// Returns the manifests that can be pulled.
    fn active(&self, prefix: &str) -> BTreeSet<&str> {
        let (reader, id) = (self.images.store().metadata().read_local().expect("a state"), self.id(prefix));
        let images = state::image::images(&reader, &id, None, 100).expect("a list").items.into_iter();
        self.names(images.filter(|one| one.image.state.class == StorageClass::Active).map(|one| one.digest))
    }

    async fn push(&self, prefix: &str, source: PutSource<'_>) {
        let (id, by) = (self.id(prefix), self.root.author());
        let stored = self
            .built
            .iter()
            .flat_map(|one| &one.blobs)
            .map(|blob| store_blob(self.images.store(), &id, blob.clone().into(), &by));
        join_all(stored).await.into_iter().for_each(|stored| _ = stored.expect("a stored blob"));
        let mut pushes: Vec<(&Built, Vec<Tag>)> =
            self.built.iter().map(|one| (one, one.tags.clone())).collect();
        if self.is_reversed {
            pushes.reverse();
            pushes = pushes.into_iter().flat_map(|(one, tags)| [(one, Vec::new()), (one, tags)]).collect();
        }
        for (Built { digest, content, .. }, tags) in pushes {
            let manifest = Manifest::parse(None, content).expect("a manifest");
            let put = ManifestPut {
                digest: *digest,
                content: content.clone(),
                manifest,
                tags,
                condition: None,
                by: by.clone(),
            };
            images::put(self.images.upstreams(), &id, put, source)
                .await
                .expect("an answer")
                .expect("a stored manifest");
        }
    }

    async fn check_lists(&self) {
        let Self { control, root, name, .. } = self;
        let (id, images) = (self.id("open"), self.expected(|row| row.role == Image));
        let listed = async |parts| {
            list::list(control, root, input(json!({"repository": id.name.as_str(), "parts": parts})))
                .await
                .expect("a list")
                .images
        };
        let roles = BTreeMap::from_iter(
            listed(true).await.into_iter().map(|one| (self.names([one.digest]), one.role)),
        );
        assert_eq!(
            roles,
            BTreeMap::from_iter(self.built.iter().map(|one| ([one.row.name].into(), one.row.role))),
            "{name}"
        );
        assert_eq!(self.names(listed(false).await.into_iter().map(|one| one.digest)), images, "{name}");
        let count = state::image::whole_images(
            &self.images.store().metadata().read_local().expect("a state"),
            &id,
            &mut 100,
        );
        assert_eq!(count.expect("a count"), Some(images.len() as u64), "{name}");

        let filter = records::ReferrerFilter {
            subject: self.image().digest,
            artifact_types: &[],
            classes: &[StorageClass::Active],
        };
        let page = records::PageRequest { after: None, limit: 100 };
        let (referrers, _) = records::referrers(control, root, &id, filter, page).await.expect("a list");
        assert_eq!(
            self.names(referrers.iter().map(|((digest, _), _)| digest)),
            self.expected(|row| row.subject == Some("image")),
            "{name}"
        );
    }

    /// Exports, bundles, imports and the outbox plan by `whole` or by `entries`. Both must name the same.
    async fn check_copy(&self) {
        let (name, copied) = (&self.name, self.expected(|row| row.is_copied));
        let request = json!({"from": self.image_name("open"), "to": self.id("copy").name.as_str()});
        control::images::copy(self.control, self.root, input(request)).await.expect(name);
        assert_eq!(self.active("copy"), copied, "{name}");
        let (mut pushed, mut named) = (BTreeSet::new(), BTreeSet::new());
        for one in self.built.iter().filter(|one| one.row.is_copied) {
            pushed.extend(one.blobs.iter().map(|blob| digest(blob)));
            named.extend(
                entries(&Manifest::parse(None, &one.content).expect("a manifest"))
                    .blobs
                    .iter()
                    .map(|blob| blob.digest),
            );
        }
        assert_eq!(named, pushed, "{name}");
        let reader = self.images.store().metadata().read_local().expect("a state");
        for prefix in ["open", "copy"] {
            let whole = whole(&reader, &self.id(prefix), &self.image().digest, Extent::Copy)
                .expect("a state")
                .expect(name);
            assert_eq!((self.names(whole.digests()), whole.missing.len()), (copied.clone(), 0), "{name}");
            assert_eq!(BTreeSet::from_iter(whole.blobs), pushed, "{name}");
        }
    }

    /// Applies a rule that keeps one image, in as many runs as there are levels.
    async fn keep_last(&self, prefix: &str, action: Value) {
        let rule = json!({"rulePriority": 1, "selection": {"tagStatus": "any", "countType": "imageCountMoreThan", "countNumber": 1}, "action": action});
        let mut request = json!({"repository": self.id(prefix).name.as_str(), "policy": json!({"rules": [rule]}).to_string()});
        for _ in 0..4 {
            request["apply"] = Value::Null;
            let plan =
                lifecycle::plan(self.control, self.root, input(request.clone())).await.expect("a plan");
            request["apply"] = json!(plan.id);
            lifecycle::plan(self.control, self.root, input(request.clone())).await.expect("an applied plan");
        }
    }

    async fn check_retention(&self) {
        let (name, image) = (&self.name, ImageIdentifier::Digest(self.image().digest));
        let kept = self.expected(|row| row.role != Leftover);
        self.push("kept", PutSource::Cluster).await;
        self.keep_last("kept", json!({"type": "expire"})).await;
        assert!(self.active("kept").is_superset(&kept), "{name}: {:?}", self.active("kept"));

        let newer = Case {
            built: build(&[Row { name: "newer", tag: Some("v2"), ..PLAIN }]),
            name: name.clone(),
            ..*self
        };
        tokio::time::sleep(Duration::from_millis(2)).await;
        newer.push("kept", PutSource::Cluster).await;
        self.keep_last("kept", json!({"type": "transition", "targetStorageClass": "archive"})).await;
        // Only another one of its type displaces a build cache or an artifact.
        if ["cache-", "helm", "artifact"].iter().any(|kind| name.starts_with(kind)) {
            return assert_eq!(self.active("kept"), kept, "{name}");
        }
        // Leftovers and images with a subject are counted by themselves.
        let stays = |row: &Row| row.role == Leftover || row.name == "lazy";
        assert_eq!(self.active("kept"), self.expected(stays), "{name}");
        batch::set_storage_class(self.control, self.root, &self.id("kept"), &image, StorageClass::Active)
            .await
            .expect(name)
            .expect(name);
        assert_eq!(self.active("kept"), self.expected(|row| row.is_copied || stays(row)), "{name}");

        let newest = Case { built: build(&[Row { name: "newest", tag: Some("v3"), ..PLAIN }]), ..newer };
        tokio::time::sleep(Duration::from_millis(2)).await;
        newest.push("kept", PutSource::Cluster).await;
        self.keep_last("kept", json!({"type": "expire"})).await;
        assert_eq!((self.active("kept"), newest.active("kept").len()), (self.expected(stays), 1), "{name}");
    }

    async fn check_deletion(&self) {
        let (name, image) = (&self.name, json!({"image": self.image_name("open")}));
        deletion::delete(self.control, self.root, input(image.clone())).await.expect(name);
        assert_eq!(self.active("open"), self.expected(|row| !row.is_deleted), "{name}");
        let restored = history::undo(self.control, self.root, input(image)).await.expect(name);
        assert_eq!(
            (self.active("open"), restored.missing_platforms),
            (self.expected(|_| true), Vec::new()),
            "{name}"
        );
        self.check_lists().await;
    }

    async fn check_eviction(&self) {
        let image =
            UpstreamImage { repository: self.id("cached"), digest: self.image().digest, last_use_ms: 0 };
        let settings =
            keep_settings(&self.images.store().metadata().read_local().expect("a state"), &image.repository);
        self.push("cached", PutSource::Upstream(&settings.expect("a state").cache.expect("a cache"))).await;
        let leased = images::complete(
            self.images.upstreams(),
            &image.repository,
            image.digest,
            images::Completion::Stored,
        )
        .await
        .expect("a lease");
        let evict = async || {
            store::eviction::evict(self.images.store(), &image, &mut |_| Ok(true)).await.expect("an answer")
        };
        assert!(!evict().await, "{}", self.name);
        drop(leased);
        // The lease ends in the background.
        let eviction = async {
            while !evict().await {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(std::time::Duration::from_secs(120), eviction).await.expect("an eviction");
        assert_eq!(self.active("cached"), self.expected(|row| !row.is_deleted), "{}", self.name);
    }

    /// Returns the manifests that the gate or a recall refuses.
    async fn refused(&self, prefix: &str) -> BTreeSet<&str> {
        let mut refused = Vec::new();
        for Built { digest, .. } in &self.built {
            match images::read_here(
                self.images,
                self.root,
                &self.id(prefix),
                &Reference::Digest(*digest),
                Purpose::BatchGet,
            )
            .await
            {
                Ok(_) => {}
                Err(images::ImageError::Gate(_) | images::ImageError::Recalled(_)) => refused.push(digest),
                Err(error) => panic!("{}: {error}", self.name),
            }
        }
        self.names(refused)
    }

    /// Returns how many signatures of the cluster each signed manifest has.
    fn signatures(&self) -> BTreeMap<&str, usize> {
        let (reader, id) = (self.images.store().metadata().read_local().expect("a state"), self.id("signed"));
        let count = |one: &Built| {
            let referrers =
                state::referrer::referrers(&reader, &id, &one.digest, None, None, 100).expect("a list").items;
            (one.row.name, referrers.iter().filter(|(digest, _)| self.names([digest]).is_empty()).count())
        };
        self.built.iter().map(count).filter(|(_, count)| *count > 0).collect()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_shape_goes_through_every_operation() {
    with_monitored_node(async |control, root, monitors, registry| {
        let filter = json!({"filter": "signed/*", "filterType": "WILDCARD_MATCH"});
        let rule = json!({"signingProfileArn": "arn:aws:signer:local:000000000000:/signing-profiles/release", "repositoryFilters": [filter]});
        signing_rules::set(control, root, control.default_registry(), json!({"rules": [rule]})).await.expect("stored");
        let cache = json!({"upstream": silent_upstream().await, "prefix": "cached"});
        control::caches::create(control, root, input(cache)).await.expect("a cache");
        let case = |name: String, rows, is_reversed| Case { control, root, images: registry, name, built: build(rows), is_reversed };
        let both = |(name, rows): (&str, &'static [Row])| [case(name.to_owned(), rows, false), case(format!("{name}-reversed"), rows, true)];
        let cases: Vec<Case<'_>> = SHAPES.into_iter().flat_map(both).collect();

        join_all(cases.iter().map(async |case| {
            case.push("signed", PutSource::Cluster).await;
            case.push("open", PutSource::Cluster).await;
            case.check_lists().await;
            case.check_copy().await;
            case.check_retention().await;
            case.check_deletion().await;
            case.check_eviction().await;
        }))
        .await;

        // The signer goes through the pushes in their order.
        let last = case("last".to_owned(), &[PLAIN], false);
        last.push("signed", PutSource::Cluster).await;
        let is_signed = async {
            while last.signatures().is_empty() {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(120), is_signed).await.expect("a signature");
        recall::check_cool_down(&cases).await;
        let (folder, audit) = (tempfile::tempdir().expect("a folder"), &control.node().audit);
        let trail = Trail::new([audit.clone(), audit.clone()], folder.path().into(), monitors.problems.fleet.clone());
        recall::check_recalls(&cases, &trail).await;
        let keys = gates::keys(control, root, input(json!({}))).await.expect("keys").keys;
        // Stored as level 14 did, without `uses_roles`.
        let gate: proto::gate::Gate = input(json!({"signatures": {"needed": 1, "keys": keys}}));
        let put = cluster_core::document::put(control.default_registry(), &"*".parse().expect("an id"), &gate);
        registry.store().metadata().propose(put).await.expect("a gate");
        for case in &cases {
            let signed = case.expected(|row| row.is_signed).into_iter().map(|name| (name, 1)).collect();
            assert_eq!(case.signatures(), signed, "{}", case.name);
            assert_eq!(case.refused("open").await, case.expected(|row| row.is_judged), "{}", case.name);
            assert_eq!(case.refused("signed").await, case.expected(|row| row.is_judged && !row.is_signed), "{}", case.name);
        }
        last.check_recalled_signature(&trail).await;
    })
    .await;
}
