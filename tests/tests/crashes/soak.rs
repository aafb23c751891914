//! Runs a mixed load for a long time. Memory and open files must not grow, and no acknowledged push may be lost.

use std::time::{Duration, Instant};
use std::{fs, thread};

use tests::http::Client;
use tests::load::{Load, LoadOptions, Pace};
use tests::{Server, wait_until};

use crate::crashes::rig::TestCluster;
use crate::crashes::{report, size};

/// Environment variable with the duration in minutes, such as 0.5. Default: the value in the table.
const MINUTES_VARIABLE: &str = "SHOAL_TEST_SOAK_MINUTES";
/// Maximum growth of anonymous memory in MiB an hour.
const MAX_MEMORY_GROWTH: f64 = 10.0;
/// Shortest run in which the growth of memory is checked.
const MIN_LENGTH_FOR_GROWTH: Duration = Duration::from_secs(1800);
/// Number of small images that are pushed first. They fill the caches of pushes before growth is measured.
const CACHE_FILLING_IMAGES: usize = 24_000;
/// Maximum growth of the number of open files in the second half of the run.
const MAX_FILE_GROWTH: usize = 200;
/// Maximum number of images of the mixed load, however long it runs. They take about 12 GB on the three nodes.
const MAX_IMAGES: u32 = 5000;
/// Number of measurements in a run.
const SAMPLES: u32 = 40;

#[test]
fn memory_and_descriptors_stay_where_they_are_under_mixed_load() {
    let asked = std::env::var(MINUTES_VARIABLE).ok().and_then(|text| text.parse::<f64>().ok());
    let length = Duration::from_secs_f64(asked.unwrap_or(size(1, 600) as f64 / 10.0) * 60.0);
    let mut rig = TestCluster::new();
    let checks_growth = length >= MIN_LENGTH_FOR_GROWTH;
    if checks_growth {
        fill_caches(&rig.clients());
    }
    let options = LoadOptions { pushers: 3, pullers: 3, large_manifests: true };
    let pause = length * options.pushers as u32 / MAX_IMAGES;
    let usual = Pace::default();
    let pace =
        Pace { after_push: pause.max(usual.after_push), after_pull: (pause / 10).max(usual.after_pull) };
    let load = Load::start_paced(&rig.clients(), options, &rig.journal, pace);
    let began = Instant::now();
    let cpu_before: Vec<_> = rig.cluster.nodes.iter().map(|node| node.usage().cpu).collect();
    let mut samples = Vec::new();
    while began.elapsed() < length {
        samples.push((began.elapsed(), measure(&rig.cluster.nodes, length / SAMPLES)));
    }
    let tally = load.stop_after(20, 50);
    let (mut leaks, mut grows) = (false, false);
    for (place, node) in rig.cluster.nodes.iter().enumerate() {
        let cpu = 100.0 * (node.usage().cpu - cpu_before[place]).div_duration_f64(began.elapsed());
        let of = |(at, states): &(Duration, Vec<(u64, usize)>)| (at.as_secs_f64() / 3600.0, states[place]);
        let settled: Vec<_> = samples.iter().skip(samples.len() / 4).map(of).collect();
        let slope = slope(settled.iter().map(|(hours, state)| (*hours, state.0 as f64 / f64::from(1 << 20))));
        let descriptors = |part: &[(f64, (u64, usize))]| part.iter().map(|(_, state)| state.1).max();
        let (early, late) = settled.split_at(settled.len() / 2);
        let (early, late) = (descriptors(early).unwrap_or(0), descriptors(late).unwrap_or(0));
        let resident = node.usage().memory >> 20;
        report(
            "soak",
            &format!(
                "node {place}: {resident} MiB resident, anonymous {slope:+.1} MiB/h; descriptors {early} then {late}; \
                 {cpu:.1} % of a core"
            ),
        );
        let curve: Vec<_> = samples.iter().map(|(_, states)| states[place].0 >> 20).collect();
        report("soak", &format!("node {place}: anonymous MiB every {:.0?}: {curve:?}", length / SAMPLES));
        leaks |= late > early + MAX_FILE_GROWTH;
        grows |= checks_growth && slope >= MAX_MEMORY_GROWTH;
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

/// Pushes [`CACHE_FILLING_IMAGES`] images through all nodes, as fast as they take them.
fn fill_caches(nodes: &[Client]) {
    const PUSHERS: usize = 24;
    thread::scope(|scope| {
        for (pusher, node) in nodes.iter().cycle().take(PUSHERS).enumerate() {
            scope.spawn(move || {
                for image in 0..CACHE_FILLING_IMAGES / PUSHERS {
                    node.push_image(&format!("filling/{pusher}"), &format!("t{image}"));
                }
            });
        }
    });
}

/// Watches the nodes for `interval`. Returns the anonymous memory in bytes and the number of open files of each.
///
/// Memory is the median of the interval, because a single reading may include the buffers of a few large requests.
fn measure(nodes: &[Server], interval: Duration) -> Vec<(u64, usize)> {
    let (began, mut readings) = (Instant::now(), vec![Vec::new(); nodes.len()]);
    wait_until("the end of the interval", interval, || {
        for (node, memory) in nodes.iter().zip(&mut readings) {
            memory.push(node.usage().anonymous_memory);
        }
        began.elapsed() >= interval
    });
    let state = |(node, mut memory): (&Server, Vec<u64>)| {
        memory.sort_unstable();
        let open = fs::read_dir(format!("/proc/{}/fd", node.pid())).map_or(0, Iterator::count);
        (memory[memory.len() / 2], open)
    };
    nodes.iter().zip(readings).map(state).collect()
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
