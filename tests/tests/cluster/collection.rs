//! Tests garbage collection: unneeded blobs are deleted on all nodes after their lease, and needed ones stay.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering::SeqCst};
use std::thread;
use std::time::{Duration, SystemTime};

use tempfile::TempDir;
use tests::Server;
use tests::blob_files::blob_file;
use tests::clock::{set, time_of, use_cached_clock_file, use_clock_file};
use tests::cluster::{CLUSTER_TIMEOUT, Cluster, run_shoal};
use tests::content::{image, json_bytes, media_type, sha256, unique_bytes};
use tests::http::Client;
use tests::journal::random;
use tests::registry::{Image, is_full_run};
use tests::wait::{wait_for, wait_until};

fn collect(node: &Server) -> String {
    let done = run_shoal(node, &["job", "run", "collection", "--wait"]);
    assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    String::from_utf8_lossy(&done.stdout).into_owned()
}

fn copies(cluster: &Cluster, digest: &str) -> usize {
    cluster.nodes.iter().filter(|node| blob_file(&node.data_dir(), digest).is_some()).count()
}

#[test]
#[ignore = "needs faketime: tests/run"]
fn blobs_that_nothing_needs_leave_every_disk_after_their_lease() {
    let place = TempDir::with_prefix("shoal-clock-").expect("a temporary directory");
    let clocks: Vec<PathBuf> = (0..3).map(|node| place.path().join(node.to_string())).collect();
    clocks.iter().for_each(|clock| set(clock, "+0"));
    let cluster = Cluster::start_with(3, |node, options| use_clock_file(options, &clocks[node]));
    let [first, second, third] = [0, 1, 2].map(|node| &cluster.nodes[node]);
    let push =
        |node: &Server, repository: &str, tag: &str| -> Image { node.root().push_image(repository, tag) };
    let (deleted, kept) = (push(first, "team/app", "v1"), push(second, "team/app", "v2"));
    let never_named = first.root().push_blob("team/app", &unique_bytes(100_000));
    let layers = |image: &Image| [sha256(&image.config), sha256(&image.layer)].to_vec();
    let gone =
        third.root().delete(format!("/v2/team/app/manifests/{}", deleted.digest)).send_until_available();
    gone.assert_status(202);
    assert!(collect(second).contains("0 blobs"), "the leases have not expired");
    assert!(layers(&deleted).iter().all(|digest| copies(&cluster, digest) > 0));

    clocks.iter().for_each(|clock| set(clock, "+25h"));
    collect(third);
    assert!(layers(&deleted).iter().all(|digest| copies(&cluster, digest) > 0), "the trash needs them");
    clocks.iter().for_each(|clock| set(clock, "+8d"));
    collect(third);
    let unneeded = [layers(&deleted), vec![never_named]].concat();
    wait_until("the files to be deleted", CLUSTER_TIMEOUT, || {
        unneeded.iter().all(|digest| copies(&cluster, digest) == 0)
    });
    for node in &cluster.nodes {
        for digest in layers(&kept) {
            let kept = node.root().get(format!("/v2/team/app/blobs/{digest}")).send_until_available();
            kept.assert_status(200);
        }
        for digest in &unneeded {
            let deleted = node.root().get(format!("/v2/team/app/blobs/{digest}")).send_until_available();
            deleted.assert_error(404, "BLOB_UNKNOWN");
        }
    }
    // The same content can be pushed again immediately.
    push(first, "team/app", "v1");
}

#[test]
#[ignore = "needs faketime: tests/run"]
fn a_layer_that_head_has_found_outlives_its_first_lease() {
    let place = TempDir::with_prefix("shoal-clock-").expect("a temporary directory");
    let clock = place.path().join("clock");
    set(&clock, "+0");
    let cluster = Cluster::start_with(1, |_, options| use_clock_file(options, &clock));
    let (node, client) = (&cluster.nodes[0], cluster.nodes[0].root());
    wait_until("the leader to create the job", CLUSTER_TIMEOUT, || {
        run_shoal(node, &["job", "show", "collection"]).status.success()
    });
    let [found, forgotten] = [(); 2].map(|()| client.push_blob("team/app", &unique_bytes(1000)));
    let status = |digest| client.head(format!("/v2/team/app/blobs/{digest}")).send_until_available().status;
    set(&clock, "+20h");
    collect(node);
    assert_eq!(status(&found), 200);
    set(&clock, "+30h");
    collect(node);
    assert_eq!((status(&found), status(&forgotten)), (200, 404));
}

/// Number of layers that several images use, like those of base images.
const SHARED_LAYERS: usize = 6;
/// Number of clients. Each pushes its own images.
const CLIENTS: usize = 3;
/// Minimum number of existing layers that the clients must reuse.
const MIN_REUSED_LAYERS: usize = 12;
/// Hours by which the nodes' clocks jump before each collection, so that leases expire while images are pushed and
/// deleted. The clocks do not simply run fast, because then every upload would expire on a slow machine.
const STEP_HOURS: u32 = 5;
/// Shortest lease that a layer has after HEAD has found it, in hours.
const MIN_LEASE_HOURS: u32 = 12;
/// Number of collections before each kill of a node.
const COLLECTIONS_PER_KILL: usize = 6;

/// State that the clients share with the test.
#[derive(Default)]
struct Progress {
    /// Hours that the nodes' clocks are ahead.
    clock_hours: AtomicU32,
    /// Hours that the log time is ahead at least. It follows the clocks with the next log entry.
    log_hours: AtomicU32,
    /// Number of images that the nodes have accepted.
    pushed: AtomicUsize,
    stop: AtomicBool,
}

/// Stops the clients, even if the test fails.
struct StopOnDrop<'a>(&'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, SeqCst);
    }
}

/// Image that a client pushed and has not deleted.
struct PushedImage {
    repository: String,
    digest: String,
    layers: Vec<String>,
    /// Hours that passed on the nodes' clocks during the push, at most.
    hours: u32,
}

/// Layers that one client has pushed, reused and deleted.
#[derive(Default)]
struct ClientResult {
    kept: Vec<PushedImage>,
    /// Layers that only deleted images used.
    unneeded: BTreeSet<String>,
    /// Layers that HEAD reported as existing, so they were not sent.
    reused: usize,
}

/// Pushes like docker: sends only the layers that HEAD does not find. Returns `None` if a node was unreachable.
fn push_like_docker(
    client: &Client,
    repository: &str,
    layers: &[Vec<u8>],
    progress: &Progress,
    did: &mut ClientResult,
) -> Option<PushedImage> {
    let began = progress.log_hours.load(SeqCst);
    let config = format!("{{\"serial\":{}}}", tests::content::unique_number()).into_bytes();
    for blob in layers.iter().chain([&config]) {
        let digest = sha256(blob);
        match client.head(format!("/v2/{repository}/blobs/{digest}")).try_send().ok()?.status {
            200 => did.reused += 1,
            404 => {
                let upload =
                    client.post(format!("/v2/{repository}/blobs/uploads/?digest={digest}")).body(&**blob);
                (upload.try_send().ok()?.status == 201).then_some(())?;
            }
            _ => return None,
        }
    }
    let parts: Vec<&[u8]> = layers.iter().map(Vec::as_slice).collect();
    let manifest = json_bytes(&image(&config, &parts));
    let digest = sha256(&manifest);
    let put =
        client.put(format!("/v2/{repository}/manifests/{digest}")).header("content-type", media_type::IMAGE);
    let answer = put.body(manifest).try_send().ok()?;
    let hours = progress.clock_hours.load(SeqCst) - began;
    let is_late = hours >= MIN_LEASE_HOURS;
    assert!(answer.status != 400 || is_late, "a layer was deleted just after HEAD had found it: {answer:?}");
    let layers = layers.iter().chain([&config]).map(|layer| sha256(layer)).collect();
    (answer.status == 201).then(|| PushedImage { repository: repository.to_owned(), digest, layers, hours })
}

fn push_and_delete(nodes: &[Client], shared: &[Vec<u8>], progress: &Progress) -> ClientResult {
    let mut did = ClientResult::default();
    while !progress.stop.load(SeqCst) {
        let client = random_client(nodes);
        let repository = format!("shared/{}", random_below(3));
        let layers = [unique_bytes(3000), shared[random_below(SHARED_LAYERS)].clone()];
        match push_like_docker(client, &repository, &layers, progress, &mut did) {
            Some(kept) => {
                did.kept.push(kept);
                progress.pushed.fetch_add(1, SeqCst);
            }
            None => thread::sleep(Duration::from_millis(50)),
        }
        if did.kept.len() > 5 {
            let old = did.kept.swap_remove(random_below(did.kept.len()));
            let path = format!("/v2/{}/manifests/{}", old.repository, old.digest);
            // Repeat until a node confirms the deletion, because a failed request may have taken effect.
            wait_until("the deletion to be confirmed", CLUSTER_TIMEOUT, || {
                let answer = random_client(nodes).delete(&path).try_send();
                answer.is_ok_and(|answer| [202, 404].contains(&answer.status))
            });
            // A jump of the clocks during an upload can leave files that only the janitor deletes, up to an hour later.
            if old.hours == 0 {
                did.unneeded.extend([old.layers[0].clone(), old.layers[2].clone()]);
            }
        }
    }
    did
}

/// Returns a random number below `count`.
fn random_below(count: usize) -> usize {
    random() as usize % count
}

fn random_client(nodes: &[Client]) -> &Client {
    &nodes[random_below(nodes.len())]
}

/// Moves the clocks of all nodes one step ahead, then collects.
fn collect_later(cluster: &Cluster, clock: &Path, progress: &Progress) {
    let hours = progress.clock_hours.fetch_add(STEP_HOURS, SeqCst) + STEP_HOURS;
    // An hour less, because the Date header lags behind.
    let min_time = SystemTime::now() + Duration::from_secs(u64::from(hours - 1) * 3600);
    set(clock, &format!("+{hours}h"));
    wait_until("the clocks to jump", CLUSTER_TIMEOUT, || {
        cluster.nodes.iter().all(|node| time_of(node) > min_time)
    });
    collect(&cluster.nodes[0]);
    progress.log_hours.store(hours, SeqCst);
}

/// Collects again and again, and kills a node `kills` times. Waits for pushes between two collections, so that a slow
/// machine tests as much as a fast one.
fn collect_and_kill(cluster: &mut Cluster, clock: &Path, progress: &Progress, kills: usize) {
    for kill in 0..kills {
        for _ in 0..COLLECTIONS_PER_KILL {
            collect_later(cluster, clock, progress);
            let wanted = progress.pushed.load(SeqCst) + 2 * CLIENTS;
            wait_until("more images to be pushed", CLUSTER_TIMEOUT, || {
                progress.pushed.load(SeqCst) >= wanted
            });
        }
        let killed = &mut cluster.nodes[1 + kill % 2];
        killed.kill();
        killed.restart();
    }
}

/// Clients push images with shared layers and delete others while garbage collection runs. Between collections, nodes
/// are killed.
#[test]
#[ignore = "needs faketime: tests/run"]
fn no_push_loses_a_layer_to_the_collection() {
    let place = TempDir::with_prefix("shoal-clock-").expect("a temporary directory");
    let clock = place.path().join("clock");
    set(&clock, "+0");
    let mut cluster = Cluster::start_with(3, |_, options| use_cached_clock_file(options, &clock));
    assert!(
        run_shoal(&cluster.nodes[0], &["quota", "set", "trash-hours", &STEP_HOURS.to_string()])
            .status
            .success()
    );
    let kills = if is_full_run() { 60 } else { 2 };
    let shared: Vec<Vec<u8>> = (0..SHARED_LAYERS).map(|_| unique_bytes(20_000)).collect();
    let nodes: Vec<Client> = cluster.nodes.iter().map(Server::root).collect();
    let progress = Progress::default();
    let done: Vec<ClientResult> = thread::scope(|scope| {
        let stop = StopOnDrop(&progress.stop);
        let push = |_| scope.spawn(|| push_and_delete(&nodes, &shared, &progress));
        let clients: Vec<_> = (0..CLIENTS).map(push).collect();
        collect_and_kill(&mut cluster, &clock, &progress, kills);
        drop(stop);
        clients.into_iter().map(|client| client.join().expect("a client")).collect()
    });
    let sum = |count: fn(&ClientResult) -> usize| done.iter().map(count).sum::<usize>();
    let (reused, dead) = (sum(|did| did.reused), sum(|did| did.unneeded.len()));
    println!("    {} pushes, {reused} layers reused, {dead} layers dead", progress.pushed.load(SeqCst));
    assert!(reused >= MIN_REUSED_LAYERS);
    let unneeded = || done.iter().flat_map(|did| &did.unneeded);
    assert!(unneeded().any(|layer| copies(&cluster, layer) == 0), "nothing was collected during the pushes");
    for kept in done.iter().flat_map(|did| &did.kept) {
        for (node, layer) in nodes.iter().flat_map(|node| kept.layers.iter().map(move |layer| (node, layer)))
        {
            let answer = node.get(format!("/v2/{}/blobs/{layer}", kept.repository)).send_until_available();
            assert_eq!((answer.status, sha256(&answer.body)), (200, layer.clone()), "of {}", kept.digest);
        }
    }
    // After their lease, all unneeded layers must be deleted. On a killed node, a later cleanup job may have to do
    // that, so it is checked only in the full run.
    let checked = &cluster.nodes[..if is_full_run() { 3 } else { 1 }];
    wait_for(
        "unneeded layers to be deleted",
        Duration::from_secs(if is_full_run() { 300 } else { 120 }),
        || {
            collect_later(&cluster, &clock, &progress);
            let files = |node: &Server| {
                unneeded().filter_map(|layer| blob_file(&node.data_dir(), layer)).collect::<Vec<_>>()
            };
            let left: Vec<PathBuf> = checked.iter().flat_map(files).collect();
            if left.is_empty() { Ok(()) } else { Err(format!("these files are left: {left:?}")) }
        },
    );
}
