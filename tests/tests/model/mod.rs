//! Tests that the features of the registry work together: random steps run against real nodes and against a small
//! model, and both must agree.
//!
//! To add a feature, give it a variant and a weight in `step`, its rules in `model`, and its requests in the drivers in
//! `api`, or in `case` if only root sets it. What must hold afterwards goes into `invariants`.
//!
//! A seed decides the steps of a case, but not the timing of the nodes. A failed case is shrunk, and printed with the
//! command that repeats it. Environment variables:
//!
//! - `SHOAL_MODEL_SEED=123`: first seed. Alone, it runs only this seed.
//! - `SHOAL_MODEL_SEEDS=100`: number of seeds.
//! - `SHOAL_MODEL_MINUTES=30`: run one seed after the other for this long.
//! - `SHOAL_MODEL_SHRINK_SECONDS=600`: time for shrinking, by default 60.
//! - `SHOAL_MODEL_WAIT_SECONDS=10`: longest wait for what must happen in the end, by default 60.
//! - `SHOAL_MODEL_BUCKET=1`, or `0`: whether the blobs are in a bucket. By default, they are while days pass.
//! - `SHOAL_MODEL_TRACE=1`: print each step with its outcome and its duration.

mod advisory;
mod api;
mod case;
mod content;
mod cool_down;
mod edge_names;
mod fleet;
mod import;
mod invariants;
#[expect(clippy::module_inception, reason = "the suite is named after its model")]
mod model;
mod recall;
mod set_aside;
mod step;
mod team_robot;
mod update;
mod world;

use std::env;
use std::time::{Duration, Instant};

use proptest::strategy::{Strategy as _, ValueTree as _};
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
use tests::cluster::CLUSTER_TIMEOUT;

use crate::model::case::Case;
use crate::model::step::{Api, Call, Extent, Image, Node, Operation, Repo, Step, Tag, Theme, User};
use crate::model::world::{Clock, World};

/// Number of cases after which the world starts anew, so that its jobs and lists stay short.
const CASES_PER_WORLD: u64 = 60;
/// Longest wait while a case is shrunk. Many attempts fail by a timeout, and the result is checked with the usual one.
const SHRINKING_TIMEOUT: Duration = Duration::from_secs(5);

// One seed of each theme. Between them, the seeds of both tests should have every kind of step.
#[test]
fn the_registry_behaves_as_its_model() {
    run_seeds(Clock::Real, 40..43);
}

#[test]
#[ignore = "needs faketime and MinIO: tests/run"]
fn the_registry_behaves_as_its_model_while_days_pass() {
    run_seeds(Clock::Movable, 21..22);
}

/// The edge has never served the attestation in this index.
#[test]
fn a_later_gate_for_signatures_passes_a_platform_at_an_edge_that_is_cut_off() {
    let call = |operation, node| Step::Call(Call { operation, user: User::Root, api: Api::Oci, node });
    let steps = [
        call(Operation::Push(Repo::Team, Tag::Dev, Image::Multi), Node::Full(0)),
        call(Operation::Sign(Repo::Team, Image::Multi), Node::Full(0)),
        call(Operation::Pull(Repo::Team, Tag::Dev, Extent::Platform), Node::Edge),
        Step::Gate(Repo::Team, true),
        Step::CutOffEdge,
    ];
    let result = run_case(&mut World::start(Clock::Real, false, CLUSTER_TIMEOUT), &steps);
    assert_eq!(result.map_err(|failure| failure.report), Ok(steps.len()));
}

/// The cache has found the tag, but stores it only when its layers are there.
#[test]
fn an_import_does_not_take_over_a_tag_that_a_removed_cache_was_waiting_for() {
    let pull = |extent| {
        let operation = Operation::Pull(Repo::Cache, Tag::Dev, extent);
        Step::Call(Call { operation, user: User::Root, api: Api::Ecr, node: Node::Full(0) })
    };
    let steps = [
        pull(Extent::Head),
        Step::ImportBelowCache(Image::A),
        Step::Publish(Tag::Dev, Image::B),
        pull(Extent::Whole),
    ];
    let result = run_case(&mut World::start(Clock::Real, false, CLUSTER_TIMEOUT), &steps);
    assert_eq!(result.map_err(|failure| failure.report), Ok(steps.len()));
}

#[test]
fn a_held_tag_keeps_its_image_in_replicas_and_after_an_eviction() {
    let pull = |tag| {
        let operation = Operation::Pull(Repo::Cache, tag, Extent::Whole);
        Step::Call(Call { operation, user: User::Root, api: Api::Oci, node: Node::Full(1) })
    };
    let steps = [
        Step::HoldCache(true),
        Step::Publish(Tag::Dev, Image::B),
        Step::Replicate(Repo::Cache),
        Step::Quota(Repo::Cache, true),
        pull(Tag::Release),
        pull(Tag::Dev),
        Step::HoldCache(false),
        pull(Tag::Dev),
    ];
    let result = run_case(&mut World::start(Clock::Real, false, CLUSTER_TIMEOUT), &steps);
    assert_eq!(result.map_err(|failure| failure.report), Ok(steps.len()));
}

fn run_seeds(clock: Clock, usual: std::ops::Range<u64>) {
    let (first, minutes) = (number("SHOAL_MODEL_SEED"), number("SHOAL_MODEL_MINUTES"));
    let count = number("SHOAL_MODEL_SEEDS").or(minutes.map(|_| u64::MAX)).or(first.map(|_| 1));
    let (first, count) = (first.unwrap_or(usual.start), count.unwrap_or(usual.end - usual.start));
    let deadline = minutes.map(|minutes| Instant::now() + Duration::from_secs(60 * minutes));
    let timeout = Duration::from_secs(number("SHOAL_MODEL_WAIT_SECONDS").unwrap_or(60));
    let has_bucket = number("SHOAL_MODEL_BUCKET").map_or(clock == Clock::Movable, |flag| flag > 0);
    let mut world = World::start(clock, has_bucket, timeout);
    for done in (0..count).take_while(|_| deadline.is_none_or(|deadline| Instant::now() < deadline)) {
        if done > 0 && done % CASES_PER_WORLD == 0 {
            world.check_bucket();
            world = World::start(clock, has_bucket, timeout);
        }
        let (seed, started) = (first + done, Instant::now());
        match run_case(&mut world, &generate(seed)) {
            Ok(count) => eprintln!("seed {seed}: {count} steps in {:.1?}", started.elapsed()),
            Err(failure) => {
                eprintln!("seed {seed} fails, and is shrunk now:\n{}", failure.report);
                let report = shrink(&mut world, failure.steps).map_or(failure.report, |shrunk| shrunk.report);
                let ignored = if clock == Clock::Movable { " -- --ignored" } else { "" };
                panic!(
                    "seed {seed} fails:\n{report}\nTo repeat it: SHOAL_MODEL_SEED={seed} SHOAL_MODEL_BUCKET={} \
                     cargo test --test binary --test slow model::{ignored}",
                    u8::from(has_bucket)
                );
            }
        }
    }
    world.check_bucket();
}

fn generate(seed: u64) -> Vec<Step> {
    let random = TestRng::from_seed(RngAlgorithm::ChaCha, &seed.to_le_bytes().repeat(4));
    let mut runner = TestRunner::new_with_rng(Config::default(), random);
    step::steps(Theme::of_seed(seed)).new_tree(&mut runner).expect("steps").current()
}

struct Failure {
    /// The steps that ran.
    steps: Vec<Step>,
    /// Their outcomes, and what went wrong.
    report: String,
}

/// Returns the number of steps that were not skipped.
fn run_case(world: &mut World, steps: &[Step]) -> Result<usize, Failure> {
    let mut case = Case::start(world).expect("a new case");
    let result = case.run(steps);
    let (steps, lines): (Vec<_>, Vec<_>) = case.trace.drain(..).unzip();
    match result {
        Ok(()) => Ok(steps.len()),
        Err(error) => Err(Failure { steps, report: format!("    {}\n{error:#}", lines.join("\n    ")) }),
    }
}

/// Leaves out ever smaller runs of steps while the case still fails. `None`: there is no time for it, or the result
/// does not fail again.
///
/// Proptest's own shrinking tries one step at a time, and also those after the failure. With real nodes that takes ten
/// times as long.
fn shrink(world: &mut World, mut steps: Vec<Step>) -> Option<Failure> {
    let seconds = Some(number("SHOAL_MODEL_SHRINK_SECONDS").unwrap_or(60)).filter(|seconds| *seconds > 0)?;
    let deadline = Instant::now() + Duration::from_secs(seconds);
    let timeout = std::mem::replace(&mut world.timeout, SHRINKING_TIMEOUT);
    let mut length = steps.len();
    while length > 1 {
        length = length.div_ceil(2);
        let mut start = 0;
        while start < steps.len() && Instant::now() < deadline {
            let rest = [&steps[..start], steps.get(start + length..).unwrap_or_default()].concat();
            match run_case(world, &rest) {
                Err(failure) => steps = failure.steps,
                Ok(_) => start += length,
            }
        }
    }
    world.timeout = timeout;
    run_case(world, &steps).err()
}

fn number(variable: &str) -> Option<u64> {
    let text = env::var(variable).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{variable} must be a number, not {text:?}")))
}
