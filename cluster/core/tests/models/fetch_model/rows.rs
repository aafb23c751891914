//! One test for each rule of the planner, of pending tags and of room.

use std::time::Duration;

use cluster_core::command::removal::{Removal, RemoveImage};
use cluster_core::command::{ImageCommand, ImageRefusal, Response};
use cluster_core::plan::eviction::rest_of;
use cluster_core::plan::fetch::{Answer, Fetcher, Freshness, Outcome, Refusal, Served, Step};
use cluster_core::record::Change;
use cluster_core::state::image::{Addition, KeepReason, MAX_LEASE_MS, PUSH_HOLDER};
use cluster_core::state::{self, blob};
use proto::digest::Digest;
use proto::identity::NodeId;
use proto::name::Reference;
use proto::settings::Quota;

use super::COOL_DOWN;
use super::world::{End, HOUR_MS, INDEX, LAYER_SIZE, Run, World, layer, tag};

/// Returns a cache that has pulled the tag `a`, and its image.
fn cached() -> (World, Digest) {
    let mut world = World::new(None);
    let image = publish(&mut world, "a", 1);
    assert_eq!(world.pull("a"), Some(image));
    world.requests.clear();
    (world, image)
}

fn publish(world: &mut World, name: &str, number: u64) -> Digest {
    let image = world.image(number, 100 + number);
    world.publish(name, image)
}

fn first_step(world: &World, reference: Reference, fetcher: Fetcher) -> Step {
    world.plan(&world.state, &Run { fetcher, ..world.start(0, reference) })
}

fn serve(reference: Reference, freshness: Freshness) -> Step {
    Step::Serve(Served { reference, freshness, fetches_rest: false, pending: None })
}

fn is_stale(served: Option<Served>, expected: &Reference) -> bool {
    served.is_some_and(|served| served.reference == *expected && served.freshness != Freshness::Current)
}

#[test]
fn a_complete_digest_and_a_tag_that_does_not_follow_are_served() {
    let (mut world, image) = cached();
    let own = world.image(2, 2);
    world.push("b", own);
    publish(&mut world, "b", 3);
    for reference in [Reference::Digest(image), tag("b")] {
        assert_eq!(
            first_step(&world, reference.clone(), Fetcher::CutOff),
            serve(reference, Freshness::Current)
        );
    }
}

#[test]
fn an_answer_is_valid_for_the_time_to_live_that_is_set_now() {
    let (mut world, _) = cached();
    assert_eq!(first_step(&world, tag("a"), Fetcher::ThisNode), serve(tag("a"), Freshness::Current));
    let newest = Run { wants_newest: true, ..world.start(0, tag("a")) };
    assert_eq!(world.plan(&world.state, &newest), Step::Ask(tag("a")));
    world.upstream.tag_ttl = Some(Duration::ZERO);
    assert_eq!(first_step(&world, tag("a"), Fetcher::ThisNode), Step::Ask(tag("a")));
}

#[test]
fn answers_of_another_node_and_about_missing_images_end_sooner() {
    let day = Duration::from_secs(86_400);
    for (outcome, seconds) in
        [(Outcome::Missing, 30), (Outcome::Forwarded(layer(1)), 60), (Outcome::Keeps(layer(1)), 600)]
    {
        let is_valid = |now_ms| Answer { at_ms: 1000, outcome }.is_valid(day, now_ms);
        assert_eq!([1000, seconds * 1000 + 999, seconds * 1000 + 1000].map(is_valid), [true, true, false]);
    }
}

#[test]
fn an_answer_outlasts_a_small_step_back_of_the_clock_but_no_repair_of_the_time() {
    let answer = Answer { at_ms: 600_000, outcome: Outcome::Missing };
    let is_valid = |now_ms| answer.is_valid(Duration::from_secs(60), now_ms);
    assert_eq!([598_000, 300_000].map(is_valid), [true, false]);
}

#[test]
fn a_caller_that_may_not_fetch_and_an_edge_that_is_cut_off_get_what_is_stored() {
    let (mut world, _) = cached();
    world.answers[0].clear();
    publish(&mut world, "b", 2);
    world.read(tag("b"));
    for (fetcher, freshness) in
        [(Fetcher::Denied, Freshness::Current), (Fetcher::CutOff, Freshness::Stale(None))]
    {
        assert_eq!(first_step(&world, tag("a"), fetcher), serve(tag("a"), freshness));
        assert_eq!(first_step(&world, tag("b"), fetcher), Step::Refuse(Refusal::NotFetched(fetcher)));
    }
}

#[test]
fn another_node_fetches_unless_it_has_failed() {
    let ((mut world, _), node) = (cached(), NodeId::new(2).unwrap());
    world.answers[0].clear();
    assert_eq!(first_step(&world, tag("a"), Fetcher::Other(node)), Step::Forward { node, is_cached: true });
    assert_eq!(first_step(&world, tag("b"), Fetcher::Other(node)), Step::Forward { node, is_cached: false });
    assert_eq!(first_step(&world, tag("a"), Fetcher::Failed), serve(tag("a"), Freshness::Stale(None)));
}

#[test]
fn a_new_tag_is_downloaded_and_a_cached_one_is_compared_first() {
    let (mut world, _) = cached();
    let other = publish(&mut world, "b", 2);
    world.pull("b");
    world.pull("a");
    publish(&mut world, "a", 3);
    world.pull("a");
    // This manifest is here already.
    world.publish("a", other);
    assert_eq!((world.pull("a"), world.stored("a")), (Some(other), Some(other)));
    let (ask, fetch) = (|| Step::Ask(tag("a")), |name| Step::Fetch(tag(name)));
    assert_eq!(world.requests, [fetch("b"), ask(), ask(), fetch("a"), ask()]);
}

#[test]
fn an_earlier_answer_never_moves_a_tag_back() {
    let (mut world, _) = cached();
    let mut slow = Run { wants_newest: true, ..world.start(2, tag("a")) };
    world.views[2] = world.state.clone();
    assert_eq!([world.advance(&mut slow), world.advance(&mut slow)], [None, None]);
    let new = publish(&mut world, "a", 2);
    world.finish(&mut world.start(1, tag("a")));
    world.fetch(new);
    assert!(matches!(world.finish(&mut slow), End::Served(image, _) if image == new));
    assert!(matches!(world.read(tag("a")), End::Served(image, _) if image == new));
}

#[test]
fn a_cool_down_notes_a_new_image_and_downloads_it_when_it_is_released() {
    let (mut world, old) = cached();
    world.upstream.cool_down = Some(COOL_DOWN);
    let new = publish(&mut world, "a", 2);
    assert_eq!((world.pull("a"), &world.requests[..]), (Some(old), &[Step::Ask(tag("a"))][..]));
    world.now_ms += COOL_DOWN.length_ms;
    world.finish(&mut Run { is_check: true, ..world.start(1, tag("a")) });
    assert_eq!(world.requests[1..], [Step::Ask(tag("a")), Step::Fetch(Reference::Digest(new))]);
    assert_eq!((world.stored("a"), world.pending("a")), (Some(old), Some(new)));
}

#[test]
fn a_cool_down_also_holds_a_tag_under_the_other_name_of_its_repository() {
    let (mut world, old) = cached();
    world.upstream.cool_down = Some(COOL_DOWN);
    publish(&mut world, "a", 2);
    world.upstream.other_name =
        Some(std::mem::replace(&mut world.id.name, "hub/library/app".parse().unwrap()));
    world.create_repository();
    world.answers = Default::default();
    assert_eq!(world.pull("a"), Some(old));
}

#[test]
fn a_new_image_is_refused_with_the_time_of_its_release() {
    let mut world = World::new(Some(COOL_DOWN));
    let image = publish(&mut world, "a", 1);
    for reference in [tag("a"), Reference::Digest(image)] {
        let release_ms = world.now_ms + COOL_DOWN.length_ms;
        for _ in 0..2 {
            assert_eq!(world.read(reference.clone()), End::Refused(Refusal::CoolingDown { release_ms }));
        }
    }
    assert_eq!(
        world.requests,
        [Step::Ask(tag("a")), Step::Ask(tag("a")), Step::Fetch(Reference::Digest(image))]
    );
    assert!(!world.has(image));
}

#[test]
fn the_last_complete_image_is_stale_if_the_wanted_one_fails_is_missing_or_is_recalled() {
    let (mut world, _) = cached();
    let new = publish(&mut world, "a", 2);
    world.recalled.insert(new);
    for (is_down, is_deleted, expected) in [
        (true, false, End::Failed),
        (false, false, End::Refused(Refusal::Recalled(new))),
        (false, true, End::Refused(Refusal::Missing)),
    ] {
        (world.is_down, world.now_ms) = (is_down, world.now_ms + HOUR_MS);
        world.published.retain(|name, _| !is_deleted || name != "a");
        let mut run = world.start(0, tag("a"));
        assert_eq!(world.finish(&mut run), expected);
        assert!(is_stale(world.fallback(&run), &tag("a")));
    }
    assert_eq!(world.fallback(&world.start(0, tag("b"))), None);
    assert_eq!(first_step(&world, tag("a"), Fetcher::ThisNode), Step::Refuse(Refusal::Missing));
}

#[test]
fn a_pending_image_is_served_unless_its_fetch_was_interrupted() {
    let (mut world, old) = cached();
    let new = publish(&mut world, "a", 2);
    world.answers[0].clear();
    let served = Served {
        reference: Reference::Digest(new),
        freshness: Freshness::Current,
        fetches_rest: true,
        pending: Some(new),
    };
    assert_eq!(world.read(tag("a")), End::Served(new, served.clone()));
    assert_eq!(first_step(&world, tag("a"), Fetcher::ThisNode), Step::Serve(served));
    world.answers[0].get_mut("a").unwrap().outcome = Outcome::Interrupted(new);
    assert!(
        matches!(world.read(tag("a")), End::Served(image, served) if image == old && served.pending == Some(new))
    );
}

#[test]
fn the_entry_of_the_last_layer_moves_all_tags_of_an_image_also_after_a_restart() {
    let mut world = World::new(None);
    let image = ["a", "b"].map(|name| publish(&mut world, name, 1))[0];
    ["a", "b"].into_iter().for_each(|name| _ = world.read(tag(name)));
    world.answers[0].clear();
    assert!(is_stale(world.fallback(&world.start(0, tag("a"))), &Reference::Digest(image)));
    for (layer, expected) in world.layers(image).into_iter().zip([None, Some(image)]) {
        world.apply(world.layer_command(&world.state, layer).unwrap());
        assert_eq!(["a", "b"].map(|name| world.stored(name)), [expected; 2]);
    }
    let events =
        state::event::events(&*world.state, 0, 10, |event| matches!(event.change, Change::TagMoved { .. }));
    let authors = Vec::from_iter(events.unwrap().items.into_iter().map(|(_, event)| event.actor));
    assert_eq!((authors, world.pending("a")), (vec![state::image::CACHE_AUTHOR.to_owned(); 2], None));
}

#[test]
fn an_index_waits_for_one_platform_and_later_for_those_that_the_tag_had() {
    let mut world = World::new(None);
    let publish = |world: &mut World, number: u64| {
        let entries = [0, 1, 2].map(|entry| world.image(number + entry, 0));
        let index = world.index(&[(entries[0], "unknown"), (entries[1], "amd64"), (entries[2], "arm64")]);
        world.publish("a", index);
        world.finish(&mut Run { wants_newest: true, ..world.start(0, tag("a")) });
        (index, entries)
    };
    let (old, [attestation, _, arm]) = publish(&mut world, 10);
    for (entry, expected) in [(attestation, None), (arm, Some(old))] {
        world.fetch(entry);
        assert_eq!(world.stored("a"), expected);
    }
    let (new, [_, amd, arm]) = publish(&mut world, 20);
    for (entry, expected) in [(amd, old), (arm, new)] {
        world.fetch(entry);
        assert_eq!(world.stored("a"), Some(expected));
    }
}

#[test]
fn the_index_of_a_build_cache_waits_for_all_its_layers() {
    let entry = |number| {
        let digest = layer(number);
        format!(
            r#"{{"mediaType":"application/vnd.oci.image.layer.v1.tar","digest":"{digest}","size":{LAYER_SIZE}}}"#
        )
    };
    for name in ["a", "new"] {
        let (mut world, _) = cached();
        let index = world.build(INDEX, &format!(r#""manifests":[{}]"#, [1, 2, 3].map(entry).join(",")));
        world.publish(name, index);
        world.answers[0].clear();
        world.read(tag(name));
        for number in [2, 3] {
            assert_ne!(world.stored(name), Some(index));
            world.apply(world.layer_command(&world.state, layer(number)).unwrap());
            world.read(tag(name));
        }
        assert_eq!((world.stored(name), world.pending(name)), (Some(index), None));
    }
}

#[test]
fn a_tag_does_not_wait_for_layers_that_clients_get_from_other_servers() {
    let mut world = World::new(None);
    let image = world.image_with(1, 2, r#","urls":["https://other.example/layer"]"#);
    world.publish("a", image);
    world.pull("a");
    world.read(tag("a"));
    assert_eq!((world.stored("a"), world.has_layer(&layer(2))), (Some(image), false));
}

#[test]
fn a_pending_tag_ends_with_a_change_of_the_tag_or_the_removal_of_its_image() {
    let changes: [fn(&mut World, Digest, Digest); 4] = [
        |world, old, _| assert!(world.push("a", old)),
        |world, _, new| {
            _ = world.apply(RemoveImage::of_user(world.id.clone(), Some(new), Removal::Delete).into())
        },
        |world, old, _| {
            _ = world.apply(RemoveImage::of_user(world.id.clone(), Some(old), Removal::Delete).into())
        },
        |world, old, _| {
            world.publish("a", old);
            world.pull("a");
        },
    ];
    for change in changes {
        let (mut world, old) = cached();
        let new = publish(&mut world, "a", 2);
        world.finish(&mut world.start(1, tag("a")));
        assert_eq!(world.pending("a"), Some(new));
        change(&mut world, old, new);
        world.fetch(new);
        assert!(world.pending("a").is_none() && world.stored("a") != Some(new));
    }
}

#[test]
fn parallel_fetches_that_name_the_same_images_each_evict_another_one() {
    let mut world = World::new(None);
    world.set_quota(Quota::Images, 3);
    let images = [1, 2, 3, 4, 5].map(|number| publish(&mut world, &format!("v{number}"), number));
    ["v1", "v2", "v3"].into_iter().for_each(|name| _ = world.pull(name));
    world.views = [(); 3].map(|()| world.state.clone());
    let mut runs = [world.start(1, tag("v4")), world.start(2, tag("v5"))];
    // Each plans, downloads and plans again. Then each proposes once.
    for steps in [3, 1] {
        runs.iter_mut().for_each(|run| (0..steps).for_each(|_| assert_eq!(world.advance(run), None)));
    }
    assert_eq!(images.map(|image| world.has(image)), [false, false, true, true, true]);
}

#[test]
fn a_leased_image_stays_and_its_room_is_free_until_the_copy_ends() {
    let (mut world, copied) = cached();
    world.set_quota(Quota::Images, 1);
    world.lease(copied, 7, MAX_LEASE_MS);
    let new = publish(&mut world, "a", 2);
    assert_eq!((world.pull("a"), world.stored("a"), world.has(copied)), (Some(new), Some(new), true));
    assert_eq!(world.room(&world.state, &Addition::Nothing).unwrap().needed, []);
    world.lease(copied, 7, 0);
    assert_eq!(world.room(&world.state, &Addition::Nothing).unwrap().needed.len(), 1);

    // A push would keep its image for good.
    [copied, new].into_iter().for_each(|image| _ = world.lease(image, PUSH_HOLDER, MAX_LEASE_MS));
    publish(&mut world, "b", 3);
    assert_eq!(world.read(tag("b")), End::Failed);
}

#[test]
fn nothing_is_evicted_unless_that_makes_room() {
    let (mut world, cached) = cached();
    let [protected, new] = [2, 3].map(|number| publish(&mut world, "b", number));
    world.fetch(protected);
    world.read(Reference::Digest(new));
    world.set_quota(Quota::RepositoryBytes, 2 * LAYER_SIZE);
    let command = world.layer_command(&world.state, layer(3)).unwrap();
    world.apply(
        ImageCommand::Protect {
            tag: None,
            repository: world.id.clone(),
            digest: Some(protected),
            until_ms: Some(u64::MAX),
        }
        .into(),
    );
    let refusal = Response::ImageRefused(ImageRefusal::OverQuota(Quota::RepositoryBytes));
    assert_eq!((world.apply(command), world.has(cached), world.has_layer(&layer(3))), (refusal, true, false));
    let no_room =
        world.room(&world.state, &Addition::Layer { digest: layer(3), size: LAYER_SIZE }).unwrap_err();
    assert!(matches!(no_room.kept[..], [(_, KeepReason::Protected)]), "{no_room:?}");
}

#[test]
fn nothing_is_evicted_for_an_image_that_cannot_fit_whole() {
    let (mut world, old) = cached();
    world.set_quota(Quota::Images, 1);
    let platform = world.image(2, 3);
    let index = world.index(&[(platform, "amd64")]);
    world.publish("a", index);
    assert_eq!((world.pull("a"), world.stored("a")), (None, Some(old)));

    world.set_quota(Quota::Images, 2);
    world.set_quota(Quota::RepositoryBytes, 2 * LAYER_SIZE - 1);
    world.publish("a", platform);
    assert_eq!((world.pull("a"), world.stored("a")), (Some(platform), Some(old)));
}

#[test]
fn the_rest_of_an_index_needs_room_for_all_platforms_and_for_each_layer_once() {
    for (quota, needed, has_manifests) in
        [(Quota::Images, 3, false), (Quota::RepositoryBytes, 3 * LAYER_SIZE, true)]
    {
        let (mut world, _) = cached();
        let platforms = [2, 3].map(|number| world.image(number, 4));
        let index = world.index(&[(platforms[0], "amd64"), (platforms[1], "arm64")]);
        for manifest in [index].into_iter().chain(platforms.into_iter().filter(|_| has_manifests)) {
            world.read(Reference::Digest(manifest));
        }
        let rest = rest_of(&*world.state, &world.id, index).unwrap();
        // A part that a pull brings meanwhile must not count twice.
        world.fetch(platforms[0]);
        for (limit, evictions) in [(needed - 1, None), (needed, Some(1))] {
            world.set_quota(quota, limit);
            assert_eq!(
                world.room(&world.state, &rest).ok().map(|room| room.needed.len()),
                evictions,
                "{quota}"
            );
        }
    }
}

#[test]
fn only_a_layer_that_was_fetched_from_the_same_server_can_be_shared() {
    let (mut world, _) = cached();
    let own = world.image(2, 3);
    world.push("own", own);
    let is_shared = |number, server| {
        blob::fetched_blob(&*world.state, &world.id.registry, &layer(number), server).unwrap().is_some()
    };
    assert_eq!(
        [is_shared(1, "hub.example"), is_shared(1, "other.example"), is_shared(2, "hub.example")],
        [true, false, false]
    );
}
