//! Takes every shape of an image through a cool-down and a recall.

use std::sync::Arc;

use axum::http::{StatusCode, Uri};
use control::{caches, recalls};
use parking_lot::Mutex;

use super::*;

/// Content of an upstream registry, by its path.
type Upstream = Arc<Mutex<BTreeMap<String, Vec<u8>>>>;

pub(super) async fn check_cool_down(cases: &[Case<'_>]) {
    let (upstream, listener) =
        (Upstream::default(), tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port"));
    let (url, content) = (format!("http://{}", listener.local_addr().expect("an address")), upstream.clone());
    let respond = move |uri: Uri| {
        let found = content.lock().get(uri.path()).cloned().map(|bytes| {
            let kind = Manifest::parse(None, &bytes).map_or(TAR, |manifest| manifest.kind.media_type());
            ([("content-type", kind)], bytes)
        });
        std::future::ready(found.ok_or(StatusCode::NOT_FOUND))
    };
    let server = tokio::spawn(axum::serve(listener, axum::Router::new().fallback(respond)).into_future());
    let cache = json!({"upstream": url, "prefix": "held", "tag_ttl_seconds": 0, "cool_down_seconds": 3600, "new_images": "refuse"});
    caches::create(cases[0].control, cases[0].root, input(cache)).await.expect("a cache");
    join_all(cases.iter().filter(|case| !case.is_reversed).map(|case| case.check_cool_down(&upstream))).await;
    server.abort();
}

/// One after the other, because the shapes share manifests.
pub(super) async fn check_recalls(cases: &[Case<'_>], trail: &Trail) {
    for case in cases.iter().filter(|case| case.is_reversed) {
        let is_whole = |row: &Row| row.name == "image" || row.role == Part;
        case.check_recall(trail, case.image().digest, case.expected(is_whole)).await;
        let lowest = &case.built[0];
        let is_above = |row: &Row| {
            is_whole(row) && (row.name == lowest.row.name || matches!(row.body, Index(_) | DockerList(_)))
        };
        case.check_recall(trail, digest(lowest.blobs.last().expect("a layer")), case.expected(is_above))
            .await;
    }
}

impl Case<'_> {
    /// Needs a plain image that has passed the gate with the cluster's signature.
    pub(super) async fn check_recalled_signature(&self, trail: &Trail) {
        assert_eq!(self.refused("signed").await, BTreeSet::new());
        let reader = self.images.store().metadata().read_local().expect("a state");
        let signatures =
            state::referrer::referrers(&reader, &self.id("signed"), &self.image().digest, None, None, 1);
        let request = json!({"target": signatures.expect("a list").items[0].0, "reason": "stolen key"});
        recalls::add(self.control, self.root, input(request), trail.clone()).await.expect("a recall");
        assert_eq!(self.refused("signed").await, ["image"].into());
    }

    async fn check_recall(&self, trail: &Trail, target: Digest, refused: BTreeSet<&str>) {
        let Self { control, root, name, .. } = self;
        let request = input(json!({"target": target, "reason": "test"}));
        let mut listed = recalls::add(control, root, request, trail.clone()).await.expect(name).images;
        listed.retain(|image| image.repository == self.id("open").name.as_str() && !image.in_trash);
        assert_eq!(self.names(listed.iter().map(|image| image.digest)), ["image"].into(), "{name}");
        assert_eq!(self.refused("open").await, refused, "{name}");
        recalls::remove(control, root, input(json!({"digest": target})), trail.clone()).await.expect(name);
        assert_eq!(self.refused("open").await, BTreeSet::new(), "{name}");
    }

    fn publish(&self, upstream: &Upstream, built: &[Built]) {
        for one in built {
            let references = one.tags.iter().map(ToString::to_string).chain([one.digest.to_string()]);
            let manifests = references.map(|reference| (format!("manifests/{reference}"), &one.content));
            let all = manifests.chain(one.blobs.iter().map(|blob| (format!("blobs/{}", digest(blob)), blob)));
            upstream
                .lock()
                .extend(all.map(|(path, bytes)| (format!("/v2/{}/{path}", self.name), bytes.clone())));
        }
    }

    /// Returns the manifests that the cache serves. Reads each after those to which it belongs.
    async fn served(&self) -> BTreeSet<&str> {
        let mut served = Vec::new();
        for one in self.built.iter().rev().chain(&self.built) {
            let reference = one.tags.first().cloned().map_or(Reference::Digest(one.digest), Reference::Tag);
            match images::read_here(self.images, self.root, &self.id("held"), &reference, Purpose::BatchGet)
                .await
            {
                Ok(image) => served.push(image.manifest.digest),
                Err(images::ImageError::Upstream { source, .. }) if source.refusal().is_some() => {}
                Err(error) => panic!("{}: {error:?}", self.name),
            }
        }
        self.names(served)
    }

    /// An image waits as a whole, is released as a whole, and then keeps its tag.
    async fn check_cool_down(&self, upstream: &Upstream) {
        let Self { control, root, name, .. } = self;
        self.publish(upstream, &self.built);
        assert_eq!((self.served().await, self.active("held")), Default::default(), "{name}");
        let skip = json!({"target": self.image_name("held"), "skip_cool_down": "test"});
        caches::refresh(control, root, input(skip)).await.expect(name);
        let whole = self.expected(|row| row.name == "image" || matches!(row.role, Part | Attachment));
        assert_eq!(self.served().await, whole, "{name}");
        let mut newer = build(&[Row { name: "newer", ..PLAIN }]);
        newer[0].tags.clone_from(&self.image().tags);
        self.publish(upstream, &newer);
        assert_eq!(self.served().await, whole, "{name}");
    }
}
