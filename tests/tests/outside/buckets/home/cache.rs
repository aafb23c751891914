//! Tests the disks as a cache that the nodes share.

use tests::blob_files::blob_file;
use tests::bucket_server::BucketServer;
use tests::cluster::{CLUSTER_TIMEOUT, Cluster};
use tests::content::sha256;
use tests::principal::{DEFAULT_ACCOUNT, command_error, command_output, write_file};
use tests::registry::is_full_run;
use tests::update::Application;
use tests::volume::{FileSystem, Volume};
use tests::{Server, wait_until};

use super::{
    NO_CACHE, REPOSITORY, assert_pulls, path, pull, push, total, wait_for_disk_copies, wait_for_uploads,
};
use crate::outside::Fixture;
use crate::outside::buckets::{Target, assert_contains, node_options, run};

const READ_BYTES: &str = "shoal_bucket_read_bytes_total";

#[test]
fn small_disks_store_and_serve_more_than_they_hold_with_s3() {
    outgrow_disks(&BucketServer::minio(), 20, &[]);
}

#[test]
fn small_disks_store_and_serve_more_than_they_hold_with_azure() {
    outgrow_disks(&BucketServer::azurite(), 9, &["--cache-size=40MiB"]);
}

/// `count` and `arguments` are for the short run.
fn outgrow_disks(server: &BucketServer, count: usize, arguments: &[&str]) {
    // With one byte more than a part, 128 blobs are 2 GiB.
    let (size, count) = ((16 << 20) + 1, if is_full_run() { 128 } else { count });
    let volumes = [(); 3].map(|()| Volume::new(FileSystem::Ext4, 200));
    let mut cluster = Cluster::start_with(3, |place, options| {
        options.arguments.extend(node_options().arguments);
        options.arguments.extend(arguments.iter().filter(|_| !is_full_run()).map(ToString::to_string));
        options.data = Some(volumes[place].path().join("data"));
    });
    let (edge, nodes) = (cluster.join_edge(&[]), &cluster.nodes);
    Target::new(server).make_home(&nodes[0]);
    let mut blobs = Vec::new();
    for number in 0..count {
        blobs.push(push(&nodes[number % 3], size));
        // On a busy machine, the bucket may fall further behind than a push waits.
        wait_until("the bucket to keep up", CLUSTER_TIMEOUT, || {
            nodes[0].metric("shoal_bucket_waiting_blobs") < 3
        });
    }
    assert_eq!(wait_for_uploads(&nodes[0])["bucket"]["stored"]["bytes"], size * count);

    wait_for_disk_copies(nodes, &blobs[0], 0);
    let before = total(nodes, READ_BYTES);
    std::thread::scope(|scope| {
        for node in nodes.iter().chain([&edge]).cycle().take(10) {
            scope.spawn(|| assert_pulls(node, &blobs[0]));
        }
    });
    // The rest are piece lists, and the checks before evictions.
    let read = (total(nodes, READ_BYTES) - before) as usize;
    assert!((size..size + size / 20).contains(&read), "{read} bytes for {size}");
    let step = if is_full_run() { 1 } else { 4 };
    blobs.iter().step_by(step).zip(nodes.iter().cycle()).for_each(|(blob, node)| assert_pulls(node, blob));
}

#[test]
fn a_blob_passes_through_if_it_does_not_fit_or_should_not_be_stored() {
    let (server, volume) = (BucketServer::minio(), Volume::new(FileSystem::Ext4, 200));
    let mut cluster = Cluster::start_with(1, |_, options| {
        options.arguments.extend(node_options().arguments.into_iter().chain([NO_CACHE.to_owned()]));
        options.data = Some(volume.path().join("data"));
    });
    let (edge, node) = (cluster.join_edge(&[]), &cluster.nodes[0]);
    Target::new(&server).make_home(node);
    let blob = push(node, 30 << 20);
    wait_for_disk_copies(&cluster.nodes, &blob, 0);

    let root = node.root();
    let part = root
        .get(path(&blob))
        .header("Range", "bytes=262000-600000")
        .header("Cache-Control", "no-store")
        .send();
    assert!(part.assert_status(206).body == blob[262_000..=600_000]);
    volume.fill(30 << 20);
    assert_pulls(node, &blob);
    assert_pulls(&edge, &blob);
    assert!(blob_file(&node.data_dir(), &sha256(&blob)).is_none());
    assert!(node.metric(READ_BYTES) < 62 << 20);
    wait_until("the report of the full disk", CLUSTER_TIMEOUT, || {
        let status = node.status();
        status["nodes"]
            .as_array()
            .into_iter()
            .flatten()
            .any(|node| node["free_bytes"].as_u64().is_some_and(|free| free < 30 << 20))
    });
    for change in [&["bucket", "remove"][..], &["bucket", "update", "--disk-copies", "1"]] {
        assert_contains(&command_error(node, DEFAULT_ACCOUNT, change), "add disks or nodes");
    }
}

#[test]
fn blobs_that_no_disk_has_reach_an_edge_as_deltas_and_survive_their_downloader() {
    let (server, Fixture { mut cluster, .. }) = (BucketServer::minio(), Fixture::new(3, &[NO_CACHE]));
    let (edge, node) = (cluster.join_edge(&["--deltas", "always"]), &cluster.nodes[0]);
    let mut update = Application::new(4);
    let old = update.push(&node.root(), REPOSITORY);
    edge.root().assert_pulls(&old);
    Target::new(&server).make_home(node);
    let new = update.change().push(&node.root(), REPOSITORY);
    let small: Vec<_> = (0..8).map(|number| push(node, number * 200_000)).collect();
    // Eviction goes by bytes, so the empty blob may stay on a disk.
    small[1..]
        .iter()
        .chain([&old.layer, &new.layer])
        .for_each(|blob| wait_for_disk_copies(&cluster.nodes, blob, 0));

    let explain = |node| {
        command_output(
            node,
            DEFAULT_ACCOUNT,
            &["image", "explain-pull", &format!("{REPOSITORY}@{}", new.digest)],
        )
    };
    assert_contains(&explain(node), "the bucket, unless a node has it");
    edge.root().assert_pulls(&new);
    assert_contains(&explain(&edge), "as a delta");
    let prices = write_file(node, "prices", r#"{"currency": "EUR", "bucket_gib_month": 0.023}"#);
    assert_contains(
        &command_output(node, DEFAULT_ACCOUNT, &["usage", "--prices", &prices]),
        "0.00 EUR a month",
    );

    // A home downloads for its own client, whichever home is the first.
    for (blob, node) in small[1..].iter().zip(cluster.nodes.iter().cycle()) {
        let before = node.metric(READ_BYTES);
        assert_pulls(node, blob);
        assert!(node.metric(READ_BYTES) - before >= blob.len() as u64);
    }
    small[1..].iter().for_each(|blob| wait_for_disk_copies(&cluster.nodes, blob, 0));

    let leader = cluster.leader();
    cluster.nodes[(leader + 1) % 3].kill();
    small.iter().for_each(|blob| assert_pulls(&cluster.nodes[leader], blob));
}

#[test]
fn in_an_outage_a_full_disk_evicts_only_what_another_disk_really_has() {
    let (server, volume) = (BucketServer::minio(), Volume::new(FileSystem::Ext4, 200));
    let mut cluster = Cluster::start_with(3, |place, options| {
        options.arguments.extend(node_options().arguments);
        options.data = (place == 0).then(|| volume.path().join("data"));
    });
    let nodes = &cluster.nodes;
    let file = |node: &Server, blob: &[u8]| blob_file(&node.data_dir(), &sha256(blob));
    // Each node is the one that keeps its copy for about a third of the blobs.
    let blobs: Vec<_> = (0..45).map(|_| push(&nodes[0], 100)).collect();
    blobs.iter().for_each(|blob| wait_for_disk_copies(nodes, blob, 3));
    Target::new(&server).make_home(&nodes[0]);
    wait_for_uploads(&nodes[0]);
    drop(server);
    cluster.nodes[2].kill();

    let (nodes, (only_here, everywhere)) = (&cluster.nodes, blobs.split_at(15));
    for blob in only_here {
        std::fs::remove_file(file(&nodes[1], blob).expect("a copy")).expect("the file is deleted");
    }
    let filler = volume.fill(8 << 20);
    wait_until("an eviction", CLUSTER_TIMEOUT, || {
        everywhere.iter().any(|blob| file(&nodes[0], blob).is_none())
    });
    std::fs::remove_file(filler).expect("the file is deleted");
    blobs.iter().for_each(|blob| assert_pulls(&nodes[0], blob));
}

#[test]
fn in_an_outage_full_disks_keep_one_copy_of_what_came_from_the_bucket() {
    let (server, volume) = (BucketServer::minio(), Volume::new(FileSystem::Ext4, 200));
    let cluster = Cluster::start_with(3, |place, options| {
        options.arguments.extend(node_options().arguments);
        options.data = Some(volume.path().join(place.to_string()));
    });
    let nodes = &cluster.nodes;
    Target::new(&server).make_home(&nodes[0]);
    let blobs: Vec<_> = (0..6).map(|_| push(&nodes[0], 100)).collect();
    wait_for_uploads(&nodes[0]);
    let evict_until = |count| {
        let filler = volume.fill(8 << 20);
        blobs.iter().for_each(|blob| wait_for_disk_copies(nodes, blob, count));
        std::fs::remove_file(filler).expect("the file is deleted");
    };
    evict_until(0);
    // A node goes by its last reading of the free space for a second.
    std::thread::sleep(std::time::Duration::from_secs(2));
    for blob in &blobs {
        nodes.iter().for_each(|node| assert_pulls(node, blob));
        wait_for_disk_copies(nodes, blob, 3);
    }
    drop(server);
    evict_until(1);
    blobs.iter().for_each(|blob| assert_pulls(&nodes[0], blob));
}

#[test]
fn an_edge_pulls_while_the_primary_region_is_down() {
    let mut cluster = Cluster::start_with(3, |place, options| {
        options.arguments.extend(node_options().arguments.into_iter().chain([NO_CACHE.to_owned()]));
        options.environment.extend((place > 0).then(|| ("SHOAL_REGION".to_owned(), format!("far-{place}"))));
    });
    let (server, edge) = (BucketServer::minio(), cluster.join_edge(&[]));
    Target::new(&server).make_home(&cluster.nodes[0]);
    let blob = push(&cluster.nodes[0], 2 << 20);
    wait_for_disk_copies(&cluster.nodes, &blob, 0);
    assert_eq!(cluster.nodes[0].status()["copies_wanted"], 1);
    cluster.nodes[0].kill();
    wait_until("the blob", CLUSTER_TIMEOUT, || {
        edge.root().get(path(&blob)).try_send().is_ok_and(|response| response.body == blob)
    });
}

#[test]
fn a_node_without_budget_does_not_turn_to_the_bucket() {
    let cluster = Cluster::start_with(2, |place, options| {
        options.arguments.extend(node_options().arguments.into_iter().chain([NO_CACHE.to_owned()]));
        let metered = ["--region=far", "--wide-area-budget=1MiB/month"].map(str::to_owned);
        options.arguments.extend(metered.into_iter().filter(|_| place == 1));
    });
    let (server, far) = (BucketServer::minio(), &cluster.nodes[1]);
    Target::new(&server).make_home(&cluster.nodes[0]);
    let blobs = [(); 2].map(|()| push(&cluster.nodes[0], 2 << 20));
    // The budget ends within this blob.
    drop(far.root().get(path(&blobs[0])).try_send());
    wait_until("the end of the budget", CLUSTER_TIMEOUT, || {
        run(far, &["bandwidth"])["budget"]["open"] == "for_nobody"
    });
    wait_for_disk_copies(&cluster.nodes, &blobs[1], 0);
    assert_contains(&pull(far, &blobs[1]).assert_status(503).text(), "budget");
}
