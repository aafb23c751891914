//! Pairs that take several steps: sources that move a tag, old images that arrive late, and the job of a replica.

use cluster_core::command::removal::RemoveImage;
use control::images::{batch, deletion, history};
use control::lifecycle;
use control::replication::configuration;
use proto::copied::Copied;
use store::image_deletion::delete_planned;

use super::*;

impl Node<'_> {
    /// Applies one lifecycle rule to all images.
    async fn apply_rule(&self, id: &RepositoryId, count: Value) {
        let mut rule = json!({"rulePriority": 1, "selection": count, "action": {"type": "expire"}});
        rule["selection"]["tagStatus"] = json!("any");
        let policy = json!({"rules": [rule]}).to_string();
        let mut request =
            json!({"registry": id.registry.to_string(), "repository": id.name.as_str(), "policy": policy});
        request["apply"] =
            json!(lifecycle::plan(self.control, self.root, input(request.clone())).await.expect("a plan").id);
        lifecycle::plan(self.control, self.root, input(request)).await.expect("an applied plan");
    }

    async fn keep_last(&self, id: &RepositoryId, count: u32) {
        self.apply_rule(id, json!({"countType": "imageCountMoreThan", "countNumber": count})).await;
    }

    /// Pushes releases that are named like their tags, each in a later millisecond.
    async fn push_releases(&self, id: &RepositoryId, tags: &[&str]) {
        for tag in tags {
            self.push(id, &Release::new(tag), tag, Source::Push).await;
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    }

    fn tags_of(&self, id: &RepositoryId, image: &Built) -> Vec<String> {
        let tags = state::tag::tags_of_manifest(
            &self.images.store().metadata().read_local().expect("a state"),
            id,
            &image.digest,
        );
        tags.expect("a state").iter().map(ToString::to_string).collect()
    }

    async fn delete(&self, image: &str) {
        deletion::delete(self.control, self.root, input(json!({"image": image}))).await.expect(image);
    }

    async fn remove(&self, id: &RepositoryId, image: &Built, (cause, removal): (Cause, Removal)) {
        let reader = self.images.store().metadata().read().await.expect("a state");
        let plan = ImageDeletion::plan(&reader, id, &Reference::Digest(image.digest), cause, removal);
        let plan = plan.expect("a state").expect("no reason to keep it");
        delete_planned(self.images.store(), plan, &self.root.author())
            .await
            .expect("an answer")
            .expect("a removal");
    }
}

async fn a_cache_moves_only_its_own_tags(node: Node<'_>) {
    node.add_cache("hub", &silent_upstream().await).await;
    let (id, old, new) = (node.id("hub/app"), Release::new("old"), Release::new("new"));
    let (cache, replica) = (node.cache_of(&id), Source::Replica(Some(id.registry.clone())));
    let import = Source::Import(Some("old".parse().expect("a name")));
    let sources = [Source::Push, replica.clone(), import, Source::former_cache(), cache.clone()];
    for (number, source) in sources.iter().enumerate() {
        for (name, mover) in [("push", &Source::Push), ("replica", &replica), ("cache", &cache)] {
            let tag = format!("{name}-{number}");
            node.push(&id, &old, &tag, source.clone()).await;
            node.push(&id, &new, &tag, mover.clone()).await;
            let reader = node.images.store().metadata().read_local().expect("a state");
            let now =
                state::tag::tag(&reader, &id, &tag.parse().expect("a tag")).expect("a state").expect("a tag");
            assert_eq!(
                now.digest == new.index.digest,
                !mover.is_cache() || source == mover,
                "{mover} over {source}"
            );
        }
    }
}

async fn adopted_tags_follow_the_new_cache(node: Node<'_>) {
    let (id, old, new) = (node.id("vendor/app"), Release::new("old"), Release::new("new"));
    node.add_cache("vendor", &silent_upstream().await).await;
    node.push(&id, &old, "v1", node.cache_of(&id)).await;
    let (signature, signature_tag) =
        (single("by the old key", None), format!("{}.sig", old.index.digest).replace(':', "-"));
    node.put(&id, &signature, &[&signature_tag], &node.cache_of(&id).into()).await;
    for (options, follows) in
        [(json!({}), false), (json!({"adopt": true, "deny": ["app"]}), false), (json!({"adopt": true}), true)]
    {
        caches::remove(node.control, node.root, input(json!({"prefix": "vendor"}))).await.expect("no cache");
        let (mut request, upstream) = (options.clone(), silent_upstream().await);
        (request["prefix"], request["upstream"]) = (json!("vendor"), json!(upstream));
        caches::create(node.control, node.root, input(request)).await.expect("a cache");
        let cache = Source::Cache(Some(format!("{}/app", upstream.trim_start_matches("http://"))));
        node.put(&id, &single("by the new key", None), &[&signature_tag], &cache.clone().into()).await;
        node.push(&id, &new, "v1", cache).await;
        assert_eq!(node.tags_of(&id, &new.index) == ["v1"], follows, "{options}");
    }
    assert!(node.is_whole(&id, &old) && node.tags_of(&id, &signature) == [signature_tag]);
}

async fn old_images_that_arrive_late_displace_no_newer_ones(node: Node<'_>) {
    // As a backfill, an export or a bundle sends them.
    let id = node.id("late/sent");
    node.push_releases(&id, &["v4"]).await;
    for (first_pushed_ms, tag) in [(1, "v1"), (2, "v2"), (3, "v3")] {
        let provenance =
            Provenance { copied: Some(Copied::pushed_again(first_pushed_ms)), ..Source::Push.into() };
        node.push(&id, &Release::new(tag), tag, provenance).await;
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    node.keep_last(&id, 2).await;
    assert_eq!(node.tags(&id), ["v2", "v3", "v4"]);

    let id = node.id("late/restored");
    node.push_releases(&id, &["v1", "v2"]).await;
    node.keep_last(&id, 1).await;
    history::undo(node.control, node.root, input(json!({"image": "late/restored:v1"})))
        .await
        .expect("a restore");
    node.keep_last(&id, 1).await;
    assert_eq!(node.tags(&id), ["v1", "v2"]);

    // A copy is the image's last push, and a move is none. Neither displaces the release that was built last.
    for (name, removes, expected) in [("copied", false, &["v1", "v2"][..]), ("moved", true, &["v2"])] {
        let (from, to) = (node.id(&format!("early/{name}")), node.id(&format!("late/{name}")));
        node.push_releases(&from, &["v1"]).await;
        node.push_releases(&to, &["v2"]).await;
        let request =
            json!({"from": format!("{}:v1", from.name), "to": to.name.as_str(), "removes": removes});
        control::images::copy(node.control, node.root, input(request)).await.expect("a copy");
        node.keep_last(&to, 1).await;
        assert_eq!(node.tags(&to), expected, "{name}");
    }
}

async fn a_tag_brings_back_the_whole_image(node: Node<'_>) {
    let (release, client) = (Release::new("app"), &Source::Push.into());
    for (name, removal) in
        [("archived", Removal::Archive), ("trashed", Removal::Trash), ("ecr", Removal::Trash)]
    {
        let id = node.id(&format!("back/{name}"));
        node.push(&id, &release, "v1", Source::Push).await;
        let withdrawn = single("withdrawn", Some(&release.index));
        node.put(&id, &withdrawn, &[], client).await;
        node.delete(&format!("{}@{}", id.name, withdrawn.digest)).await;
        node.remove(&id, &release.index, (Cause::User, removal)).await;
        assert!(release.manifests().iter().all(|one| !node.is_active(&id, one)), "{name}");
        let source = if name == "ecr" { PutSource::Ecr } else { PutSource::Copy(client) };
        node.put_as(&id, &release.index, &["v2"], source).await;
        assert!(node.is_whole(&id, &release) && !node.is_active(&id, &withdrawn), "{name}");
    }
}

async fn a_helper_tag_goes_and_a_move_leaves_no_source(node: Node<'_>) {
    let (id, release) = (node.id("merged/app"), Release::new("app"));
    node.push(&id, &release, "v1", Source::Push).await;
    node.put(&id, &release.platforms[0], &["v1-amd64"], &Source::Push.into()).await;
    node.delete("merged/app:v1-amd64").await;
    assert!(node.tags(&id) == ["v1"] && node.is_whole(&id, &release));

    let request = |removes| input(json!({"from": "merged/app:v1", "to": "merged/copy", "removes": removes}));
    control::images::copy(node.control, node.root, request(false)).await.expect("a copy");
    let image = cluster_core::command::image::ImageIdentifier::Digest(release.index.digest);
    let archived =
        batch::set_storage_class(node.control, node.root, &id, &image, StorageClass::Archived).await;
    archived.expect("an answer").expect("an archived image");
    let error = control::images::copy(node.control, node.root, request(true)).await.expect_err("a refusal");
    assert!(error.to_string().contains("archived"), "{error}");
}

async fn a_move_by_digest_takes_all_tags_along(node: Node<'_>) {
    let (id, release) = (node.id("digest/from"), Release::new("app"));
    node.push(&id, &release, "v1", Source::Push).await;
    node.put(&id, &release.index, &["latest"], &Source::Push.into()).await;
    let request =
        json!({"from": format!("digest/from@{}", release.index.digest), "to": "digest/to", "removes": true});
    control::images::copy(node.control, node.root, input(request)).await.expect("a move");
    assert!(node.tags(&id).is_empty());
    assert_eq!(node.tags(&node.id("digest/to")), ["latest", "v1"]);
}

async fn an_index_in_the_trash_keeps_its_platforms(node: Node<'_>) {
    let (id, release) = (node.id("trashed/app"), Release::new("app"));
    node.push(&id, &release, "v1", Source::Push).await;
    node.put(&id, &release.platforms[0], &["v1-amd64"], &Source::Push.into()).await;
    node.delete("trashed/app:v1").await;
    let request = input(json!({"image": "trashed/app:v1-amd64", "permanent": true}));
    let error = deletion::delete(node.control, node.root, request).await.expect_err("a refusal");
    assert!(error.to_string().contains("in the trash"), "{error}");
    history::undo(node.control, node.root, input(json!({"image": "trashed/app:v1"})))
        .await
        .expect("a restore");
    assert!(node.is_whole(&id, &release));
}

async fn replicate_and_evict(node: Node<'_>, source: &RepositoryId, replica: &RepositoryId) -> Release {
    node.add_cache("replicated", &silent_upstream().await).await;
    let cached = Release::new("cached");
    node.push(source, &cached, "cached", node.cache_of(source)).await;
    wait_until("the replica has the cached image", || node.is_whole(replica, &cached)).await;
    let evict = async {
        let image = state::image::UpstreamImage {
            repository: source.clone(),
            digest: cached.index.digest,
            last_use_ms: 0,
        };
        // The replication ends its lease a moment after the copy.
        while !store::eviction::evict(node.images.store(), &image, &mut |_| Ok(true))
            .await
            .expect("an answer")
        {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(120), evict).await.expect("an eviction");
    cached
}

async fn a_replica_keeps_what_it_needs(node: Node<'_>) {
    let source = node.id("replicated/app");
    let region = "elsewhere".parse().expect("a region");
    let replica = RepositoryId {
        registry: proto::identity::RegistryId { region, ..source.registry.clone() },
        ..source.clone()
    };
    let rule = json!({
        "destinations": [{"region": "elsewhere", "registryId": source.registry.account.as_str()}],
        "repositoryFilters": [{"filter": "replicated", "filterType": "PREFIX_MATCH"}],
        "deleteReplication": {"enabled": true},
    });
    configuration::set(node.control, node.root, &source.registry, json!({"rules": [rule]}))
        .await
        .expect("a rule");
    let names = ["unused", "protected", "tagged", "pulled", "prefetched", "last", "pushed-again"];
    let [unused, protected, tagged, pulled, prefetched, last, pushed_again] = names.map(Release::new);
    node.push_releases(&source, &names).await;
    wait_until("the replica has all", || node.tags(&replica).len() == names.len()).await;
    let age = |id| {
        let reader = node.images.store().metadata().read_local().expect("a state");
        state::manifest::manifest(&reader, id, &unused.index.digest)
            .expect("a state")
            .expect("an image")
            .age_ms()
    };
    assert_eq!(age(&replica), age(&source));

    let to_registry = replica.registry.to_string();
    let request = json!({"from": "replicated/app:last", "to": "replicated/app", "to_registry": to_registry, "removes": true});
    let error = control::images::copy(node.control, node.root, input(request)).await.expect_err("a refusal");
    assert!(error.to_string().contains("deleteReplication"), "{error}");

    node.protect(&replica, &protected.index).await;
    node.put(&replica, &tagged.index, &["prod"], &Source::Push.into()).await;
    node.pull(&replica, &pulled.index).await;
    node.prefetch(&replica, "prefetched").await;
    for release in [&unused, &protected, &tagged, &pulled, &prefetched] {
        let expiry = Expiry { unpulled_since_ms: Some(0), in_use_since_ms: None };
        node.remove(&source, &release.index, (Cause::Rule(expiry), Removal::Trash)).await;
    }

    // A large index takes several entries, and a client can push it again between them.
    let first = RemoveImage::of_user(source.clone(), Some(pushed_again.index.digest), Removal::Trash);
    let [amd64, arm64] = pushed_again.platforms.each_ref().map(|platform| vec![platform.digest.into()]);
    let by = node.root.author();
    store::removal::remove(node.images.store(), RemoveImage { parts: amd64, ..first.clone() }, Some(&by))
        .await
        .expect("an answer")
        .expect("a removal");
    node.put(&source, &pushed_again.index, &["pushed-again"], &Source::Push.into()).await;
    let rest = store::removal::remove(
        node.images.store(),
        RemoveImage { image: None, parts: arm64, ..first },
        Some(&by),
    )
    .await;
    assert_eq!(rest.expect("an answer"), Ok(Vec::new()));

    let cached = replicate_and_evict(node, &source, &replica).await;

    // The job goes through the events in their order.
    node.delete("replicated/app:last").await;
    wait_until("the last deletion", || last.manifests().iter().all(|one| !node.is_active(&replica, one)))
        .await;
    assert_eq!(node.tags(&replica), ["cached", "prefetched", "prod", "pulled", "pushed-again"]);
    for release in [&protected, &tagged, &pulled, &prefetched, &pushed_again, &cached] {
        assert!(node.is_whole(&replica, release));
    }
    assert!(node.is_whole(&source, &pushed_again));
    assert!(unused.manifests().iter().all(|one| !node.is_active(&replica, one)));
}

#[tokio::test(flavor = "multi_thread")]
async fn sources_ages_and_arrivals_keep_what_is_needed() {
    with_monitored_node(async |control, root, _, registry| {
        let node = Node { control, root, images: registry };
        // One after the other, because a change of the settings refuses the plans of the others.
        a_cache_moves_only_its_own_tags(node).await;
        adopted_tags_follow_the_new_cache(node).await;
        old_images_that_arrive_late_displace_no_newer_ones(node).await;
        a_tag_brings_back_the_whole_image(node).await;
        a_helper_tag_goes_and_a_move_leaves_no_source(node).await;
        a_move_by_digest_takes_all_tags_along(node).await;
        an_index_in_the_trash_keeps_its_platforms(node).await;
        a_replica_keeps_what_it_needs(node).await;
    })
    .await;
}
