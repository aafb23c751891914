//! Simulates clusters: several nodes with the real crates `cluster` and `cluster-core` run on one thread, with
//! simulated time, network, clocks and disks. All random numbers come from one seed.
//!
//! Real code: everything in `cluster` (openraft, elections, group commit, read index, snapshots, membership, storage
//! with redb on a simulated disk) and in `cluster-core` (apply, placement, and the planners for repairs and voters).
//! The jobs of the crate `node` are modelled in `homes`. Blob contents are not simulated. Their exchange between nodes
//! has its own simulation in `node/peer`.
//!
//! A failed run prints its seed and the command that repeats it. Environment variables:
//!
//! - `SHOAL_SIM_SEEDS=10000`: number of seeds.
//! - `SHOAL_SIM_FIRST=500`: first seed, by default 0.
//! - `SHOAL_SIM_THREADS=8`: number of parallel runs.
//! - `SHOAL_SIM_SEED=123`: run only this seed.
//! - `SHOAL_SIM_TRACE=1`: print all events.
#![allow(unexpected_cfgs, reason = "`tests/simulate` sets tokio_unstable")]

mod bucket;
mod client;
mod disk;
mod faults;
mod homes;
mod invariants;
mod network;
mod random;
mod rollback;
mod run;
mod world;
mod wrong_clocks;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use parking_lot::Mutex;
use run::{RunResult, Scenario};

/// A deliberate bug that the invariants must detect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mutant {
    /// Nodes acknowledge writes before they are on disk.
    AckBeforeSync,
    /// Strong reads use the local state without checking that it is current.
    StaleRead,
    /// The janitor uses the node's own clock instead of log time (R3).
    JanitorByLocalClock,
    /// A node deletes a superfluous copy before the entry that allows it is applied (R5).
    ReleaseBeforeEntry,
    /// A node sends a receipt before it has synced the file (R7).
    ReceiptBeforeSync,
    /// A node evicts a blob without asking the bucket for its object.
    EvictWithoutCheck,
}

/// Default number of seeds.
const DEFAULT_SEEDS: u64 = 4;

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().expect("a number"))
}

/// Seeds that once violated an invariant, with the cause. They run first, although later changes may have changed what
/// they do.
const REGRESSIONS: [(u64, &str); 10] = [
    (29, "the simulated network repeated a proposal, which `Transport::call` forbids"),
    (143, "the same cause as seed 29"),
    (45, "a node missed the response to its join request and never repeated the request"),
    (73, "after a clock had jumped, log time was far ahead of all clocks"),
    (919, "the leader with the lower id had won first, but noticed it later"),
    (4397, "the checked state was older than an acknowledged write"),
    (6646, "a janitor used a log time before that of the upload and deleted a copy too early"),
    (1411, "a follower got the same snapshot again and again, because the log began after it"),
    (2103, "a snapshot waited 300 s for a lost response; now a lost message ends its connection after 2 s"),
    (116, "a janitor counted from a log time that was set back during the upload"),
];

/// Results of all runs together.
#[derive(Default)]
struct RunTotals {
    counts: BTreeMap<&'static str, u64>,
    broken: Vec<u64>,
    trace: u64,
}

impl RunTotals {
    fn add(&mut self, scenario: Scenario, seed: u64, ended: RunResult) {
        // XOR, so that the order in which runs end does not matter.
        self.trace ^= ended.trace;
        for (what, by) in ended.counts {
            *self.counts.entry(what).or_default() += by;
        }
        if !ended.violations.is_empty() {
            eprintln!("seed {seed}: {:#?}", ended.violations);
            let word = match scenario {
                Scenario::Faults => "",
                Scenario::Rollback => "rollback ",
                Scenario::WrongClocks => "clocks ",
                Scenario::Bucket => "bucket ",
            };
            eprintln!("repeat with: tests/simulate {word}seed {seed}");
            self.broken.push(seed);
        }
    }
}

/// Runs all seeds on as many threads as there are processors. Stops early if `then` returns false.
fn run_all(
    seeds: &[u64],
    scenario: Scenario,
    mutant: Option<Mutant>,
    then: impl Fn(u64, RunResult) -> bool + Sync,
) {
    let next = AtomicUsize::new(0);
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    let threads = number("SHOAL_SIM_THREADS").map_or(processors, |threads| threads as usize);
    std::thread::scope(|scope| {
        for _ in 0..threads.min(seeds.len()) {
            scope.spawn(|| {
                while let Some(seed) = seeds.get(next.fetch_add(1, Ordering::Relaxed)) {
                    if !then(*seed, run::run(*seed, scenario, mutant)) {
                        next.store(seeds.len(), Ordering::Relaxed);
                    }
                }
            });
        }
    });
}

/// Runs `regressions` and the seeds that the environment selects. Returns their number, and the numbers of events.
fn check_seeds(scenario: Scenario, regressions: &[(u64, &str)]) -> (usize, BTreeMap<&'static str, u64>) {
    let first = number("SHOAL_SIM_FIRST").unwrap_or(0);
    let seeds: Vec<u64> = match (number("SHOAL_SIM_SEED"), number("SHOAL_SIM_SEEDS")) {
        (Some(seed), _) => vec![seed],
        (None, count) => regressions
            .iter()
            .map(|(seed, _)| *seed)
            .chain(first..first + count.unwrap_or(DEFAULT_SEEDS))
            .collect(),
    };
    let started = Instant::now();
    let sum = Mutex::new(RunTotals::default());
    run_all(&seeds, scenario, None, |seed, ended| {
        sum.lock().add(scenario, seed, ended);
        true
    });
    let RunTotals { counts, broken, trace } = sum.into_inner();
    let (count, seconds) = (seeds.len(), started.elapsed().as_secs_f64());
    let pace = count as f64 / seconds;
    eprintln!("{count} seeds in {seconds:.1} s ({pace:.1}/s), trace {trace:x}: {counts:?}");
    assert!(broken.is_empty(), "{} of {count} seeds broke an invariant: {broken:?}", broken.len());
    (count, counts)
}

#[test]
fn no_rollback_leaves_ready_nodes_with_different_states() {
    let regressions = [(32, "a new leader took the commit index of a former one, while it saved its vote")];
    let (count, counts) = check_seeds(Scenario::Rollback, &regressions);
    assert_eq!(counts.get("nodes whose Raft crashed").unwrap_or(&0), &0, "nodes whose Raft crashed");
    let events = [
        "copies known to be old",
        "nodes stopped by the leader's log",
        "runs that end with several ready nodes",
    ];
    for event in events.iter().filter(|_| count >= 100) {
        assert!(counts.get(event) > Some(&0), "no {event} in {count} seeds, so the runs test too little");
    }
}

#[test]
fn no_minority_of_clocks_moves_the_time() {
    let (count, counts) = check_seeds(Scenario::WrongClocks, &[]);
    assert!(count == 1 || counts.get("leaders with a clock ahead") > Some(&0), "the runs test too little");
}

#[test]
fn no_blob_is_lost_with_a_bucket() {
    let (count, counts) = check_seeds(Scenario::Bucket, &[]);
    let seldom = ["last disk copies evicted", "objects lost", "objects swept", "buckets removed"];
    for what in seldom.iter().filter(|_| count >= 100).chain((count > 1).then_some(&"blobs uploaded")) {
        assert!(counts.get(what) > Some(&0), "no {what} in {count} seeds, so the runs test too little");
    }
}

#[test]
fn no_seed_breaks_an_invariant() {
    let (count, counts) = check_seeds(Scenario::Faults, &REGRESSIONS);
    // The runs must contain both successes and failures, otherwise they would test nothing.
    let often = ["pushes acknowledged", "reads", "swaps", "crashes", "messages"];
    let seldom = [
        "snapshots installed",
        "blobs dropped",
        "copies released",
        "nodes removed",
        "writes torn",
        "rewinds",
    ];
    let expected = seldom.iter().filter(|_| count >= 100).chain(often.iter().filter(|_| count > 1));
    for what in expected {
        assert!(
            counts.get(what).is_some_and(|count| *count > 0),
            "no {what} in {count} seeds, so the runs test too little"
        );
    }
}

/// Each mutant with the number of seeds within which it must be detected, and the invariants that may detect it. The
/// numbers are large enough that chance cannot fail the test: one in four seeds detects `StaleRead`.
const MUTANTS: [(Mutant, u64, &[&str]); 6] = [
    (Mutant::EvictWithoutCheck, 60, &["I9"]),
    (Mutant::AckBeforeSync, 20, &["I3", "I4", "I5", "I6", "I7", "I9", "I25", "E5"]),
    (Mutant::StaleRead, 100, &["I18"]),
    (Mutant::ReleaseBeforeEntry, 20, &["I9", "I16"]),
    (Mutant::ReceiptBeforeSync, 40, &["I9"]),
    (Mutant::JanitorByLocalClock, 100, &["I9", "I16"]),
];

#[test]
fn each_mutant_is_caught_by_its_invariant() {
    // The last mutant needs more seeds than a short run has.
    let mutants = if tests::registry::is_full_run() { MUTANTS.len() } else { MUTANTS.len() - 1 };
    for (mutant, most, invariants) in MUTANTS.into_iter().take(mutants) {
        let caught = Mutex::new(None);
        let scenario = if mutant == Mutant::EvictWithoutCheck { Scenario::Bucket } else { Scenario::Faults };
        run_all(&(0..most).collect::<Vec<_>>(), scenario, Some(mutant), |seed, ended| {
            // Other invariants may detect the mutant too, but this test is about the given ones.
            let is_named = |violation: &String| {
                let names = violation.split(" at ").next().unwrap_or_default();
                names.split('/').any(|name| invariants.contains(&name))
            };
            let Some(violation) = ended.violations.into_iter().find(is_named) else { return true };
            *caught.lock() = Some((seed, violation));
            false
        });
        let Some((seed, violation)) = caught.lock().take() else {
            panic!("{most} seeds of {mutant:?} broke none of {invariants:?}")
        };
        eprintln!("{mutant:?} is caught at seed {seed}: {violation}");
    }
}

/// Needs the seeded scheduler of tokio, which `tests/simulate` enables.
#[cfg(tokio_unstable)]
#[test]
fn a_seed_repeats_itself() {
    for seed in 0..10 {
        let (one, two) = (run::run(seed, Scenario::Faults, None), run::run(seed, Scenario::Faults, None));
        assert_eq!(one.trace, two.trace, "seed {seed} differs: {:?} and {:?}", one.counts, two.counts);
        assert_eq!(one.counts, two.counts);
    }
}
