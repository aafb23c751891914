//! Measures the processor time and memory of a server process through Linux's `/proc`.
//!
//! A separate thread takes the samples. They include the children that exist at the start, since nginx works in
//! children.

use std::fs;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::{JoinHandle, spawn};
use std::time::Duration;

/// Time between two samples of the memory.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(20);
/// Ticks per second in `/proc/PID/stat`: Linux's constant `USER_HZ`.
const TICKS_PER_SECOND: f64 = 100.0;

/// Processor time and memory of a process and its children.
#[derive(Clone, Copy, Debug, Default)]
pub struct Usage {
    /// User and system time during the measurement, in seconds. Accurate to 10 ms for each process.
    pub cpu_seconds: f64,
    /// Resident memory at the start, in bytes.
    pub rss_before: u64,
    /// Highest resident memory of all samples, in bytes.
    pub rss_peak: u64,
    /// Resident memory at the end, in bytes.
    pub rss_after: u64,
    /// Resident memory without file-backed pages at the start, in bytes.
    pub anonymous_before: u64,
    /// Highest resident memory without file-backed pages, such as mapped blobs, in bytes.
    pub anonymous_peak: u64,
}

/// Running measurement, which [`ResourceMonitor::finish`] ends.
pub struct ResourceMonitor {
    stop: Sender<()>,
    sampler: JoinHandle<Usage>,
}

impl ResourceMonitor {
    /// Starts to measure `pid` and its current children. Blocks until the first sample is taken, so that nothing after
    /// the call is missed.
    pub fn begin(pid: u32) -> Self {
        let (stop, stopped) = channel();
        let family = process_tree(pid);
        let ticks = total(&family, cpu_ticks);
        let rss = total(&family, |pid| status_bytes(pid, "VmRSS:"));
        let anonymous_before = total(&family, |pid| status_bytes(pid, "RssAnon:"));
        let mut usage = Usage { rss_before: rss, rss_peak: rss, anonymous_before, ..Usage::default() };
        let sampler = spawn(move || {
            loop {
                usage.rss_after = total(&family, |pid| status_bytes(pid, "VmRSS:"));
                usage.rss_peak = usage.rss_peak.max(usage.rss_after);
                let anonymous = total(&family, |pid| status_bytes(pid, "RssAnon:"));
                usage.anonymous_peak = usage.anonymous_peak.max(anonymous);
                if stopped.recv_timeout(SAMPLE_INTERVAL) != Err(RecvTimeoutError::Timeout) {
                    break;
                }
            }
            let spent = total(&family, cpu_ticks).saturating_sub(ticks);
            usage.cpu_seconds = spent as f64 / TICKS_PER_SECOND;
            usage
        });
        Self { stop, sampler }
    }

    /// Takes the last sample and returns the result. Blocks for at most one sample.
    pub fn finish(self) -> Usage {
        drop(self.stop);
        self.sampler.join().unwrap_or_default()
    }
}

/// Processor seconds that this process has used so far.
pub fn own_cpu_seconds() -> f64 {
    cpu_seconds(std::process::id())
}

/// Processor seconds that a process has used so far; 0 if it has ended.
pub fn cpu_seconds(pid: u32) -> f64 {
    cpu_ticks(pid) as f64 / TICKS_PER_SECOND
}

fn total(pids: &[u32], figure: impl Fn(u32) -> u64) -> u64 {
    pids.iter().map(|&pid| figure(pid)).sum()
}

/// Returns `pid` and all its descendants.
fn process_tree(pid: u32) -> Vec<u32> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    let parents: Vec<(u32, u32)> = pids.filter_map(|pid| Some((pid, stat_field(pid, 1)?))).collect();
    let mut family = vec![pid];
    let mut next = 0;
    while let Some(&parent) = family.get(next) {
        family.extend(parents.iter().filter(|entry| entry.1 == parent).map(|entry| entry.0));
        next += 1;
    }
    family
}

/// User and system ticks of one process; 0 if it has ended.
fn cpu_ticks(pid: u32) -> u64 {
    let ticks = |index| stat_field::<u64>(pid, index).unwrap_or(0);
    ticks(11) + ticks(12)
}

/// Returns a field of `/proc/PID/stat`, counted from the one after the name (proc(5): 0 is the state).
fn stat_field<T: std::str::FromStr>(pid: u32, index: usize) -> Option<T> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let (_, fields) = stat.rsplit_once(')')?;
    fields.split_ascii_whitespace().nth(index)?.parse().ok()
}

/// Returns a size from `/proc/PID/status`, in bytes; 0 if the process has ended.
fn status_bytes(pid: u32, field: &str) -> u64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix(field));
    let kib: u64 = line.and_then(|rest| rest.split_ascii_whitespace().next()?.parse().ok()).unwrap_or(0);
    kib * 1024
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_that_a_process_works_is_counted() {
        let watch = ResourceMonitor::begin(std::process::id());
        let before = own_cpu_seconds();
        while own_cpu_seconds() < before + 0.05 {
            std::hint::spin_loop();
        }
        let usage = watch.finish();
        assert!(usage.cpu_seconds >= 0.05, "{usage:?}");
        assert!(usage.rss_before > 0 && usage.rss_peak >= usage.rss_before, "{usage:?}");
    }
}
