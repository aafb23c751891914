//! Runs a mixed load for a long time. Memory and open files must not grow, and no acknowledged push may be lost.

use std::fs;
use std::time::{Duration, Instant};

use tests::load::{Load, LoadOptions};
use tests::{Server, wait_until};

use crate::rig::TestCluster;
use crate::{report, size};

/// Environment variable with the duration in minutes, such as 0.5. Default: the value in the table.
const MINUTES_VARIABLE: &str = "SHOAL_TEST_SOAK_MINUTES";
/// Maximum growth of memory in MiB an hour. Checked in runs of at least half an hour.
const MAX_MEMORY_GROWTH: f64 = 10.0;
/// Maximum growth of the number of open files in the second half of the run.
const MAX_FILE_GROWTH: usize = 200;
/// Maximum number of images in a run of any length. They take about 12 GB on the three nodes.
const MAX_IMAGES: u32 = 5000;
/// Number of measurements in a run.
const SAMPLES: u32 = 40;

#[test]
fn memory_and_descriptors_stay_where_they_are_under_mixed_load() {
    let asked = std::env::var(MINUTES_VARIABLE).ok().and_then(|text| text.parse::<f64>().ok());
    let length = Duration::from_secs_f64(asked.unwrap_or(size(1, 600) as f64 / 10.0) * 60.0);
    let mut rig = TestCluster::new();
    let options = LoadOptions { pushers: 3, pullers: 3, large_manifests: true };
    let pause = length * options.pushers as u32 / MAX_IMAGES;
    let load = Load::start_paced(&rig.clients(), options, &rig.journal, pause);
    let began = Instant::now();
    let mut samples = Vec::new();
    while began.elapsed() < length {
        samples.push((began.elapsed(), rig.cluster.nodes.iter().map(memory_and_files).collect::<Vec<_>>()));
        let next = began.elapsed() + length / SAMPLES;
        wait_until("the next measurement", length, || began.elapsed() >= next);
    }
    let tally = load.stop();
    let (mut leaks, mut grows) = (false, false);
    for place in 0..rig.cluster.nodes.len() {
        let of = |(at, states): &(Duration, Vec<(u64, usize)>)| (at.as_secs_f64() / 3600.0, states[place]);
        let settled: Vec<_> = samples.iter().skip(samples.len() / 4).map(of).collect();
        let slope = slope(settled.iter().map(|(hours, state)| (*hours, state.0 as f64 / f64::from(1 << 20))));
        let descriptors = |part: &[(f64, (u64, usize))]| part.iter().map(|(_, state)| state.1).max();
        let (early, late) = settled.split_at(settled.len() / 2);
        let (early, late) = (descriptors(early).unwrap_or(0), descriptors(late).unwrap_or(0));
        let memory = settled.last().map_or(0, |(_, state)| state.0 >> 20);
        report(
            "soak",
            &format!(
                "node {place}: {memory} MiB resident, {slope:+.1} MiB/h; descriptors {early} then {late}"
            ),
        );
        let curve: Vec<_> = samples.iter().map(|(_, states)| states[place].0 >> 20).collect();
        report("soak", &format!("node {place}: MiB every {:.0?}: {curve:?}", length / SAMPLES));
        leaks |= late > early + MAX_FILE_GROWTH;
        grows |= length >= Duration::from_secs(1800) && slope >= MAX_MEMORY_GROWTH;
    }
    let verdict = rig.assert_nothing_lost(&tally);
    report(
        "soak",
        &format!(
            "{length:.0?} of mixed load: {} images pushed, {} failed, {} pulls, {} failed; {verdict}",
            tally.pushed, tally.push_failures, tally.pulled, tally.pull_failures
        ),
    );
    assert!(!leaks, "the number of open files grows");
    assert!(!grows, "memory grows");
    // On a busy machine some pushes may time out, so allow a few failures.
    let (done, failed) = (tally.pushed + tally.pulled, tally.push_failures + tally.pull_failures);
    assert!(failed * 50 <= done, "{failed} requests failed, {done} succeeded");
}

/// Returns the resident memory in bytes and the number of open files.
fn memory_and_files(node: &Server) -> (u64, usize) {
    let open = fs::read_dir(format!("/proc/{}/fd", node.pid())).map_or(0, Iterator::count);
    (node.usage().memory, open)
}

/// Returns the slope of the regression line through the points.
fn slope(points: impl Iterator<Item = (f64, f64)> + Clone) -> f64 {
    let count = points.clone().count().max(1) as f64;
    let (sum_x, sum_y) = points.clone().fold((0.0, 0.0), |sum, (x, y)| (sum.0 + x, sum.1 + y));
    let (mean_x, mean_y) = (sum_x / count, sum_y / count);
    let (above, below) = points
        .fold((0.0, 0.0), |sum, (x, y)| (sum.0 + (x - mean_x) * (y - mean_y), sum.1 + (x - mean_x).powi(2)));
    if below > 0.0 { above / below } else { 0.0 }
}
