//! A client for each node, which pushes and pulls all the time. It compares what worked with what `/readyz` said.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant, SystemTime};

use parking_lot::Mutex;
use tests::content::{media_type, unique_number};
use tests::http::Client;
use tests::journal::{Journal, PushCheck, check_push};
use tests::load::push_blob;
use tests::raw::HttpResponse;
use tests::registry::Image;

use crate::network::report;

const REPOSITORY: &str = "team/day";
/// Time between the starts of two attempts of a client.
const ATTEMPT_INTERVAL: Duration = Duration::from_millis(500);

pub(crate) struct ReadinessClients {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<Comparison>>,
}

#[derive(Default)]
struct Shared {
    journal: Journal,
    /// Description of the present fault.
    fault: Mutex<String>,
    /// Acknowledged pushes that were answered "not found" or with changed bytes.
    broken: Mutex<Vec<String>>,
    stop: AtomicBool,
}

/// Results of all attempts. An attempt is a push and a pull through one node.
#[derive(Debug, Default)]
pub(crate) struct Comparison {
    pub(crate) attempts: usize,
    pub(crate) successes: usize,
    /// Attempts during which `/readyz` changed its answer, so that it was right either way.
    pub(crate) changes: usize,
    /// Attempts that worked although the node was not ready, or failed although it was.
    pub(crate) contradictions: usize,
    pub(crate) disagreements: Vec<Disagreement>,
}

/// Contradictions of one node without a pause between them.
#[derive(Debug)]
pub(crate) struct Disagreement {
    node: usize,
    fault: String,
    /// The first error although the node was ready. `None`: the attempt worked although it was not.
    failure: Option<String>,
    /// Start of the first attempt, to find it in the logs of the nodes.
    began: SystemTime,
    /// End of the first attempt.
    since: Instant,
    /// Time from the end of the first attempt to the start of the last one. Zero for a single attempt.
    pub(crate) duration: Duration,
}

impl ReadinessClients {
    pub(crate) fn start(clients: &[Client]) -> Self {
        let shared = Arc::new(Shared::default());
        let start = |(node, client): (usize, &Client)| {
            let (client, shared) = (client.clone(), Arc::clone(&shared));
            thread::spawn(move || compare_until_stopped(node, &client, &shared))
        };
        let threads = clients.iter().enumerate().map(start).collect();
        Self { shared, threads }
    }

    /// Sets the description of the present fault, for the report.
    pub(crate) fn set_fault(&self, fault: String) {
        *self.shared.fault.lock() = fault;
    }

    pub(crate) fn journal(&self) -> &Journal {
        &self.shared.journal
    }

    /// Stops the clients and adds up their results.
    ///
    /// # Panics
    /// If an acknowledged push was lost or changed.
    pub(crate) fn stop(&mut self) -> Comparison {
        self.shared.stop.store(true, Ordering::Relaxed);
        let mut sum = Comparison::default();
        for thread in self.threads.drain(..) {
            let of_node = thread.join().expect("a client");
            sum.attempts += of_node.attempts;
            sum.successes += of_node.successes;
            sum.changes += of_node.changes;
            sum.contradictions += of_node.contradictions;
            sum.disagreements.extend(of_node.disagreements);
        }
        let broken = self.shared.broken.lock();
        assert!(broken.is_empty(), "wrong or missing content during the faults: {broken:?}");
        sum
    }
}

fn compare_until_stopped(node: usize, client: &Client, shared: &Shared) -> Comparison {
    let (mut found, mut was_contradiction) = (Comparison::default(), false);
    while !shared.stop.load(Ordering::Relaxed) {
        let (began, fault) = (Instant::now(), shared.fault.lock().clone());
        let was_ready = is_ready(client);
        let (outcome, has_changed) = attempt(client, shared, was_ready);
        let is_contradiction = !has_changed && was_ready != outcome.is_ok();
        found.attempts += 1;
        found.successes += usize::from(outcome.is_ok());
        found.changes += usize::from(has_changed);
        found.contradictions += usize::from(is_contradiction);
        if is_contradiction && !was_contradiction {
            let (failure, since, duration) = (outcome.err(), Instant::now(), Duration::ZERO);
            let began = SystemTime::now() - began.elapsed();
            let disagreement = Disagreement { node, fault, failure, began, since, duration };
            report("day", &disagreement.to_string());
            found.disagreements.push(disagreement);
        }
        if let Some(disagreement) = found.disagreements.last_mut().filter(|_| is_contradiction) {
            disagreement.duration = began.saturating_duration_since(disagreement.since);
        }
        was_contradiction = is_contradiction;
        thread::sleep(ATTEMPT_INTERVAL.saturating_sub(began.elapsed()));
    }
    found
}

/// Pushes and pulls. Also returns whether `/readyz` differed from `was_ready`, afterwards or meanwhile: a slow attempt
/// can last longer than a fault.
fn attempt(client: &Client, shared: &Shared, was_ready: bool) -> (Result<(), String>, bool) {
    thread::scope(|scope| {
        let (sender, outcomes) = mpsc::channel();
        scope.spawn(move || sender.send(push_and_pull(client, shared)));
        let mut has_changed = false;
        loop {
            let outcome = outcomes.recv_timeout(ATTEMPT_INTERVAL);
            has_changed |= is_ready(client) != was_ready;
            if outcome != Err(RecvTimeoutError::Timeout) {
                return (outcome.expect("an outcome"), has_changed);
            }
        }
    })
}

fn is_ready(client: &Client) -> bool {
    client.get("/readyz").try_send().is_ok_and(|answer| answer.status == 200)
}

/// Pushes a small image, and pulls something that was pushed before. Returns a description of the first failure.
fn push_and_pull(client: &Client, shared: &Shared) -> Result<(), String> {
    let (image, journal) = (Image::new(REPOSITORY), &shared.journal);
    for blob in [&image.config, &image.layer] {
        push_blob(client, REPOSITORY, journal, blob)
            .map_err(|refusal| describe("the push of a blob", refusal))?;
    }
    let tag = format!("t{}", unique_number());
    let put =
        client.put(format!("/v2/{REPOSITORY}/manifests/{tag}")).header("Content-Type", media_type::IMAGE);
    match put.body(image.manifest).try_send().ok() {
        Some(answer) if answer.status == 201 => {
            journal.record(REPOSITORY, "manifests", &tag, &image.digest);
        }
        refusal => return Err(describe("the push of a manifest", refusal)),
    }
    let Some(pushed) = journal.random_push() else { return Ok(()) };
    match check_push(client, &pushed) {
        PushCheck::Intact => Ok(()),
        PushCheck::Unavailable => Err("a pull failed".to_owned()),
        broken => {
            shared.broken.lock().push(format!("{broken:?}: {pushed:?}"));
            Err("a pull returned something else".to_owned())
        }
    }
}

fn describe(step: &str, answer: Option<HttpResponse>) -> String {
    match answer {
        Some(answer) => format!("{step} failed with status {}: {}", answer.status, answer.text()),
        None => format!("{step} got no response"),
    }
}

impl fmt::Display for Disagreement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { node, fault, failure, began, duration, .. } = self;
        write!(f, "{} node {node} for {duration:.1?}, {fault}: ", humantime::format_rfc3339_millis(*began))?;
        match failure {
            Some(failure) => write!(f, "ready, but {failure}"),
            None => write!(f, "not ready, but a push and a pull worked"),
        }
    }
}
