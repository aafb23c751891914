//! Clients that put, read and delete tags on several nodes, and record every request for [`crate::register::check_history`].
//!
//! Each client uses only one node, so a node that hangs stops only its own clients. Requests are never repeated;
//! without a response, the outcome is recorded as unknown.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde_json::json;

use crate::cluster::CLUSTER_TIMEOUT;
use crate::content::{self, media_type, sha256};
use crate::history::History;
use crate::http::{Client, Request};
use crate::journal::random;
use crate::raw::HttpResponse;
use crate::register::{Call, Operation, Outcome, Value};
use crate::registry::{is_full_run, unique_repository};
use crate::wait::wait_until;

/// Delay of a client after a failed request, so that clients do not flood a node that is down.
const ERROR_DELAY: Duration = Duration::from_millis(10);

/// Size of the load.
#[derive(Clone, Copy, Debug)]
pub struct RegisterOptions {
    /// Number of tags.
    pub keys: usize,
    pub clients_per_node: usize,
    /// Delay between two requests of one client.
    pub delay: Duration,
}

impl Default for RegisterOptions {
    fn default() -> Self {
        // Leaves processor time for the tests beside this one. A run at full size has the machine to itself.
        let delay = Duration::from_millis(if is_full_run() { 0 } else { 40 });
        Self { keys: 10, clients_per_node: 2, delay }
    }
}

/// A running load. Dropping it stops it.
#[derive(Debug)]
pub struct RegisterLoad {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

#[derive(Debug)]
struct Shared {
    began: Instant,
    options: RegisterOptions,
    /// Repository that only this load uses.
    repository: String,
    /// Manifest that every put sends with another number.
    manifest: serde_json::Value,
    next: AtomicU64,
    stop: AtomicBool,
    record: Mutex<Record>,
}

#[derive(Debug, Default)]
struct Record {
    operations: Vec<Operation>,
    odd: Vec<String>,
    slowest_refusal: Duration,
    values: HashMap<String, Value>,
}

impl RegisterLoad {
    /// Pushes the blobs of the manifests to the first of `nodes`, then starts clients for all of them.
    pub fn start(nodes: &[Client], options: RegisterOptions) -> Self {
        let (config, layer) = (b"{\"architecture\":\"amd64\",\"os\":\"linux\"}", b"layer");
        let repository = unique_repository("registers");
        nodes[0].push_blob(&repository, config);
        nodes[0].push_blob(&repository, layer);
        let shared = Arc::new(Shared {
            began: Instant::now(),
            options,
            repository,
            manifest: content::image(config, &[layer]),
            next: AtomicU64::new(1),
            stop: AtomicBool::new(false),
            record: Mutex::default(),
        });
        let work = |node: usize| {
            let (shared, client) = (Arc::clone(&shared), nodes[node].clone());
            thread::spawn(move || Worker { shared: &shared, client, node, seen: BTreeMap::new() }.run())
        };
        let clients = nodes.len() * options.clients_per_node;
        let threads = (0..clients).map(|number| work(number % nodes.len())).collect();
        Self { shared, threads }
    }

    /// Returns the time since the start of the history.
    pub fn now(&self) -> Duration {
        self.shared.began.elapsed()
    }

    /// Returns the number of finished requests.
    pub fn len(&self) -> usize {
        self.shared.record(|record| record.operations.len())
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns whether `is_wanted` accepts one of the finished requests.
    pub fn has(&self, is_wanted: impl Fn(&Operation) -> bool) -> bool {
        // The newest requests come last, and are usually those that a test waits for.
        self.shared.record(|record| record.operations.iter().rev().any(is_wanted))
    }

    /// Like [`RegisterLoad::stop`], but first waits until this many requests have a known outcome, so that a slow
    /// machine does not make the test weaker. Panics if that takes too long.
    pub fn stop_after(self, answered: usize) -> History {
        let is_answered = |operation: &&Operation| operation.outcome != Outcome::Unknown;
        wait_until(&format!("{answered} answered requests"), CLUSTER_TIMEOUT, || {
            self.shared.record(|record| record.operations.iter().filter(is_answered).count()) >= answered
        });
        self.stop()
    }

    /// Stops the clients after their current requests.
    pub fn stop(mut self) -> History {
        self.shared.stop.store(true, Ordering::Relaxed);
        self.threads.drain(..).for_each(|thread| thread.join().expect("a client"));
        let record = self.shared.record(std::mem::take);
        History {
            began: self.shared.began,
            operations: record.operations,
            odd: record.odd,
            slowest_refusal: record.slowest_refusal,
        }
    }
}

impl Drop for RegisterLoad {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            let _ = thread.join();
        }
    }
}

impl Shared {
    fn record<T>(&self, with: impl FnOnce(&mut Record) -> T) -> T {
        with(&mut self.record.lock())
    }

    /// Creates a new manifest and its value, and records which value its digest has.
    fn new_manifest(&self) -> (Value, Vec<u8>) {
        let value = self.next.fetch_add(1, Ordering::Relaxed);
        let mut manifest = self.manifest.clone();
        manifest["annotations"] = json!({ "value": value.to_string() });
        let bytes = content::json_bytes(&manifest);
        self.record(|record| record.values.insert(sha256(&bytes), value));
        (value, bytes)
    }
}

struct Worker<'a> {
    shared: &'a Shared,
    client: Client,
    node: usize,
    /// Digest and value that this client last saw in each register.
    seen: BTreeMap<usize, (String, Value)>,
}

impl Worker<'_> {
    fn run(mut self) {
        while !self.shared.stop.load(Ordering::Relaxed) {
            let key = random() as usize % self.shared.options.keys;
            let outcome = match random() % 20 {
                0..=9 => self.read(key),
                10..=14 => self.put(key, None),
                15..=17 => self.put(key, self.seen.get(&key).cloned()),
                18 => self.put_if_absent(key),
                _ => self.delete(key),
            };
            let delay = self.shared.options.delay;
            thread::sleep(if outcome == Outcome::Unknown { delay.max(ERROR_DELAY) } else { delay });
        }
    }

    fn target(&self, key: usize) -> String {
        format!("/v2/{}/manifests/register-{key}", self.shared.repository)
    }

    fn read(&mut self, key: usize) -> Outcome {
        let client = self.client.clone();
        self.call(key, Call::Read, &client.get(self.target(key)), |answer| match answer.status {
            404 => Some(Outcome::Found(None)),
            // A body that does not match the digest is an unexpected response.
            200 if Some(sha256(&answer.body).as_str()) == answer.header("docker-content-digest") => {
                Some(Outcome::Found(None))
            }
            _ => None,
        })
    }

    fn put(&mut self, key: usize, expected: Option<(String, Value)>) -> Outcome {
        let (new, bytes) = self.shared.new_manifest();
        let client = self.client.clone();
        let put = client.put(self.target(key)).header("Content-Type", media_type::IMAGE).body(bytes);
        match expected {
            None => self.call(key, Call::Put(new), &put, put_outcome),
            Some((digest, expected)) => {
                let put = put.header("If-Match", format!("\"{digest}\""));
                self.call(key, Call::PutIfMatch { expected, new }, &put, put_outcome)
            }
        }
    }

    fn put_if_absent(&mut self, key: usize) -> Outcome {
        let (new, bytes) = self.shared.new_manifest();
        let client = self.client.clone();
        let put = client.put(self.target(key)).header("Content-Type", media_type::IMAGE).body(bytes);
        self.call(key, Call::PutIfAbsent(new), &put.header("If-None-Match", "*"), put_outcome)
    }

    fn delete(&mut self, key: usize) -> Outcome {
        let client = self.client.clone();
        self.call(key, Call::Delete, &client.delete(self.target(key)), |answer| match answer.status {
            202 => Some(Outcome::Done),
            404 => Some(Outcome::Absent),
            _ => None,
        })
    }

    /// Sends a request and records its outcome. `judge` returns the outcome for a response, without values.
    fn call(
        &mut self,
        key: usize,
        call: Call,
        request: &Request<'_>,
        outcome_of: impl Fn(&HttpResponse) -> Option<Outcome>,
    ) -> Outcome {
        let began = self.shared.began.elapsed();
        let answer = request.try_send().ok().filter(|answer| answer.complete);
        let ended = self.shared.began.elapsed();
        let node = self.node;
        let (outcome, seen) = self.shared.record(|record| {
            let (outcome, seen) = match &answer {
                None => (Outcome::Unknown, None),
                Some(answer) if answer.status == 503 => {
                    record.slowest_refusal = record.slowest_refusal.max(ended - began);
                    if answer.header("retry-after").is_none() {
                        record.odd.push(format!("503 without Retry-After to {call:?}"));
                    }
                    (Outcome::Unknown, None)
                }
                Some(answer) => interpret(record, call, answer, outcome_of(answer)),
            };
            record.operations.push(Operation { key, node, call, outcome, began, ended });
            (outcome, seen)
        });
        if let Some(seen) = seen {
            self.seen.insert(key, seen);
        }
        outcome
    }
}

/// Adds the value from the response to the outcome, and returns that value with its digest.
fn interpret(
    record: &mut Record,
    call: Call,
    answer: &HttpResponse,
    judged: Option<Outcome>,
) -> (Outcome, Option<(String, Value)>) {
    let digest = answer.header("etag").map(|etag| etag.trim_matches('"').to_owned());
    let value = digest.as_ref().and_then(|digest| record.values.get(digest).copied());
    let seen = digest.clone().zip(value);
    let outcome = match (judged, answer.status) {
        (Some(Outcome::Found(_)), 200) if value.is_some() => Some(Outcome::Found(value)),
        (Some(Outcome::Found(_)), 200) => None,
        (Some(Outcome::Refused(_)), _) if digest.is_some() == value.is_some() => {
            Some(Outcome::Refused(value))
        }
        (judged, _) => judged,
    };
    outcome.map_or_else(
        || {
            record.odd.push(format!("{} to {call:?}: {}", answer.status, answer.text()));
            (Outcome::Unknown, None)
        },
        |outcome| (outcome, seen),
    )
}

/// Returns the outcome of a put.
fn put_outcome(answer: &HttpResponse) -> Option<Outcome> {
    match answer.status {
        201 => Some(Outcome::Done),
        412 => Some(Outcome::Refused(None)),
        _ => None,
    }
}
