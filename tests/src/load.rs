//! Generates load: some clients push new images, others pull images that were acknowledged.
//!
//! Nodes may stop and restart meanwhile. A failed push is counted and never repeated, because its outcome is unknown.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use serde_json::json;

use crate::cluster::CLUSTER_TIMEOUT;
use crate::content::{self, media_type, sha256, unique_bytes, unique_number};
use crate::http::Client;
use crate::journal::{self, AckedPush, Journal, PushCheck, random};
use crate::raw::HttpResponse;
use crate::registry::{is_full_run, with_query};
use crate::wait::wait_for;

/// Delay after a failed request, so that clients do not flood a node that is down.
const RETRY_DELAY: Duration = Duration::from_millis(5);
/// Size of the smallest layer in bytes. Each layer has this size times a power of two.
const MIN_LAYER_SIZE: usize = 4 << 10;
/// Number of different layer sizes. The largest is 1 MiB.
const LAYER_STEPS: u64 = 9;
/// Every 12th manifest is large, if [`LoadOptions::large_manifests`] is set.
const LARGE_MANIFEST_INTERVAL: u64 = 12;
/// Approximate size of a large manifest in bytes.
const LARGE_MANIFEST_SIZE: usize = 3 << 20;

/// Time after which a client gets a new token. Tokens are valid for 300 s.
const TOKEN_REFRESH_INTERVAL: Duration = Duration::from_secs(200);

/// Repository that all loads use.
pub const REPOSITORY: &str = "load/images";

#[derive(Clone, Copy, Debug)]
pub struct LoadOptions {
    /// Number of clients that push.
    pub pushers: usize,
    /// Number of clients that pull.
    pub pullers: usize,
    pub large_manifests: bool,
}

/// Pauses of each client between two of its operations.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    pub after_push: Duration,
    pub after_pull: Duration,
}

impl Default for Pace {
    /// Leaves processor time for the tests beside this one. A run at full size has the machine to itself.
    fn default() -> Self {
        let pause = |ms| Duration::from_millis(if is_full_run() { 0 } else { ms });
        Self { after_push: pause(150), after_pull: pause(100) }
    }
}

impl Pace {
    /// Returns a pace at which a kill or a power failure meets writes in flight.
    pub fn without_pause_in_pushes() -> Self {
        Self { after_push: Duration::ZERO, ..Self::default() }
    }
}

/// Results of a load.
#[derive(Clone, Debug, Default)]
pub struct LoadResult {
    /// Images whose push was acknowledged.
    pub pushed: u64,
    /// Images whose push failed.
    pub push_failures: u64,
    pub pulled: u64,
    /// Pulls without a response, with an incomplete one, or with a 5xx.
    pub pull_failures: u64,
    /// Acknowledged pushes that were answered "not found" or with changed bytes.
    pub broken: Vec<String>,
}

/// A running load. Dropping it stops it.
#[derive(Debug)]
pub struct Load {
    progress: Arc<Progress>,
    threads: Vec<JoinHandle<LoadResult>>,
}

/// State that a load shares with its clients.
#[derive(Debug, Default)]
struct Progress {
    stop: AtomicBool,
    pushed: AtomicU64,
    pulled: AtomicU64,
}

impl Load {
    /// Starts the clients against one node. Acknowledged pushes are recorded in `journal`.
    pub fn start(client: &Client, options: LoadOptions, journal: &Arc<Journal>) -> Self {
        Self::start_paced(std::slice::from_ref(client), options, journal, Pace::default())
    }

    /// Starts the clients against several nodes. Each push goes to a random node. Each pull starts at a random node and
    /// tries the others until one responds.
    pub fn start_paced(nodes: &[Client], options: LoadOptions, journal: &Arc<Journal>, pace: Pace) -> Self {
        let progress = Arc::new(Progress::default());
        let spawn = |work: fn(&Worker) -> LoadResult| {
            let worker = Worker {
                nodes: nodes.to_vec(),
                journal: Arc::clone(journal),
                progress: Arc::clone(&progress),
                large_manifests: options.large_manifests,
                pace,
            };
            thread::spawn(move || work(&worker))
        };
        let pushers = (0..options.pushers).map(|_| spawn(Worker::push_until_stopped));
        let pullers = (0..options.pullers).map(|_| spawn(Worker::pull_until_stopped));
        let threads = pushers.chain(pullers).collect();
        Self { progress, threads }
    }

    /// Like [`Load::stop`], but first waits until this many images were pushed and pulled, so that a slow machine does
    /// not make the test weaker. Panics if that takes too long.
    pub fn stop_after(self, pushes: u64, pulls: u64) -> LoadResult {
        wait_for(&format!("{pushes} pushes and {pulls} pulls"), CLUSTER_TIMEOUT, || {
            let Progress { pushed, pulled, .. } = &*self.progress;
            let done = [pushed, pulled].map(|count| count.load(Ordering::Relaxed));
            if done[0] >= pushes && done[1] >= pulls { Ok(()) } else { Err(format!("{done:?}")) }
        });
        self.stop()
    }

    /// Stops all clients and adds up their results.
    pub fn stop(mut self) -> LoadResult {
        self.progress.stop.store(true, Ordering::Relaxed);
        let sum = |mut sum: LoadResult, one: LoadResult| {
            sum.pushed += one.pushed;
            sum.push_failures += one.push_failures;
            sum.pulled += one.pulled;
            sum.pull_failures += one.pull_failures;
            sum.broken.extend(one.broken);
            sum
        };
        self.threads.drain(..).map(|thread| thread.join().expect("a client")).fold(LoadResult::default(), sum)
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.progress.stop.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            let _ = thread.join();
        }
    }
}

struct Worker {
    nodes: Vec<Client>,
    journal: Arc<Journal>,
    progress: Arc<Progress>,
    large_manifests: bool,
    pace: Pace,
}

impl Worker {
    fn is_running(&self) -> bool {
        !self.progress.stop.load(Ordering::Relaxed)
    }

    /// Gets a token from any node, retrying until one responds, and returns a client for each node. Tokens are cheaper
    /// than passwords: a restarted node has to hash every password again.
    fn log_in(&self) -> (Vec<Client>, Instant) {
        while self.is_running() {
            let target = format!("/token?service=shoal&scope=repository:{REPOSITORY}:pull,push");
            let answer = self.nodes[random_index(self.nodes.len())].get(target).try_send();
            let token = answer.ok().and_then(|answer| Some(answer.json()["token"].as_str()?.to_owned()));
            if let Some(token) = token {
                let clients = self.nodes.iter().map(|node| Client::bearer(node.host(), &token));
                return (clients.collect(), Instant::now());
            }
            thread::sleep(RETRY_DELAY);
        }
        (self.nodes.clone(), Instant::now())
    }

    fn push_until_stopped(&self) -> LoadResult {
        let mut tally = LoadResult::default();
        let (mut clients, mut since) = self.log_in();
        while self.is_running() {
            if since.elapsed() > TOKEN_REFRESH_INTERVAL {
                (clients, since) = self.log_in();
            }
            let large = self.large_manifests && unique_number().is_multiple_of(LARGE_MANIFEST_INTERVAL);
            match push_image(&clients[random_index(clients.len())], REPOSITORY, &self.journal, large) {
                Ok(_) => {
                    tally.pushed += 1;
                    self.progress.pushed.fetch_add(1, Ordering::Relaxed);
                }
                Err(_) => {
                    tally.push_failures += 1;
                    thread::sleep(RETRY_DELAY);
                }
            }
            thread::sleep(self.pace.after_push);
        }
        tally
    }

    fn pull_until_stopped(&self) -> LoadResult {
        let mut tally = LoadResult::default();
        let (mut clients, mut since) = self.log_in();
        while self.is_running() {
            if since.elapsed() > TOKEN_REFRESH_INTERVAL {
                (clients, since) = self.log_in();
            }
            let Some(promise) = self.journal.random_push() else {
                thread::sleep(RETRY_DELAY);
                continue;
            };
            match check_on_any_node(&clients, &promise) {
                PushCheck::Intact => {
                    tally.pulled += 1;
                    self.progress.pulled.fetch_add(1, Ordering::Relaxed);
                }
                PushCheck::Unavailable => {
                    tally.pull_failures += 1;
                    thread::sleep(RETRY_DELAY);
                }
                broken => tally.broken.push(format!("{broken:?}: {promise:?}")),
            }
            thread::sleep(self.pace.after_pull);
        }
        tally
    }
}

/// Checks a push on a random node, and on the next ones while the content is unavailable.
fn check_on_any_node(clients: &[Client], promise: &AckedPush) -> PushCheck {
    let first = random_index(clients.len());
    let order = clients[first..].iter().chain(&clients[..first]);
    let kept =
        order.map(|client| journal::check_push(client, promise)).find(|kept| *kept != PushCheck::Unavailable);
    kept.unwrap_or(PushCheck::Unavailable)
}

fn random_index(count: usize) -> usize {
    random() as usize % count.max(1)
}

/// Pushes one new image: a configuration, one to three layers, and a manifest with a new tag. Records each acknowledged
/// part in `journal` and returns the tag.
///
/// # Errors
/// The first response with an unexpected status, or `None` if there was no response.
pub fn push_image(
    client: &Client,
    repository: &str,
    journal: &Journal,
    large: bool,
) -> Result<String, Option<HttpResponse>> {
    let config = format!("{{\"architecture\":\"amd64\",\"os\":\"linux\",\"serial\":{}}}", unique_number())
        .into_bytes();
    let layers: Vec<Vec<u8>> =
        (0..=random() % 3).map(|_| unique_bytes(MIN_LAYER_SIZE << (random() % LAYER_STEPS))).collect();
    for blob in std::iter::once(&config).chain(&layers) {
        push_blob(client, repository, journal, blob)?;
    }
    let layers: Vec<&[u8]> = layers.iter().map(Vec::as_slice).collect();
    let mut manifest = content::image(&config, &layers);
    if large {
        manifest["annotations"] =
            json!({"padding": "x".repeat(LARGE_MANIFEST_SIZE), "serial": unique_number().to_string()});
    }
    let manifest = content::json_bytes(&manifest);
    let digest = sha256(&manifest);
    let tag = format!("t{}", unique_number());
    let put =
        client.put(format!("/v2/{repository}/manifests/{tag}")).header("Content-Type", media_type::IMAGE);
    expect_status(put.body(manifest).try_send().ok(), 201)?;
    journal.record(repository, "manifests", &tag, &digest);
    Ok(tag)
}

/// Pushes one blob, at random in one request or as an upload with a chunk. Errors are those of [`push_image`].
pub fn push_blob(
    client: &Client,
    repository: &str,
    journal: &Journal,
    bytes: &[u8],
) -> Result<String, Option<HttpResponse>> {
    let digest = sha256(bytes);
    let uploads = format!("/v2/{repository}/blobs/uploads/");
    let close = |session: &HttpResponse| {
        with_query(session.header("location").unwrap_or_default(), &format!("digest={digest}"))
    };
    if random().is_multiple_of(2) {
        let posted = client.post(format!("{uploads}?digest={digest}")).body(bytes).try_send().ok();
        match posted {
            // A registry may refuse a blob in one request. It then starts an upload.
            Some(session) if session.status == 202 => {
                expect_status(client.put(close(&session)).body(bytes).try_send().ok(), 201)?
            }
            posted => expect_status(posted, 201)?,
        };
    } else {
        let session = expect_status(client.post(uploads).try_send().ok(), 202)?;
        let location = session.header("location").unwrap_or_default();
        let (chunk, rest) = bytes.split_at(bytes.len() / 2);
        let session = expect_status(client.patch(location).body(chunk).try_send().ok(), 202)?;
        expect_status(client.put(close(&session)).body(rest).try_send().ok(), 201)?;
    }
    journal.record(repository, "blobs", &digest, &digest);
    Ok(digest)
}

fn expect_status(answer: Option<HttpResponse>, status: u16) -> Result<HttpResponse, Option<HttpResponse>> {
    match answer {
        Some(answer) if answer.status == status => Ok(answer),
        other => Err(other),
    }
}
