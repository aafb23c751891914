//! The memory allocator, and its metrics.
//!
//! With few heaps, glibc's allocator makes threads wait for each other; with many, each keeps the most memory that its
//! threads ever needed. jemalloc has neither problem, and returns unused memory to the system.
//! `.cargo/config.toml` has its settings.
//!
//! Libraries in C, such as zstd, still use glibc. With jemalloc in place of `malloc`, a program hangs at its start
//! under libfaketime, which the tests of clocks need.

use runtime::telemetry::metrics::ObservableMetric;
use tikv_jemalloc_ctl::{epoch, stats};
use tikv_jemallocator::Jemalloc;

/// Defined in this crate, because `node` is not optimized and every allocation calls code that is generated here.
#[global_allocator]
static ALLOCATOR: Jemalloc = Jemalloc;

/// Returns the size of the heap. Memory of libraries in C is not included.
pub fn heap_metrics() -> Vec<ObservableMetric> {
    let read = || -> tikv_jemalloc_ctl::Result<_> {
        // Updates the statistics.
        epoch::advance()?;
        let gauge = |name, help, bytes: usize| ObservableMetric::gauge(name, help, bytes as u64);
        Ok(vec![
            gauge(
                "heap_allocated_bytes",
                "Heap memory in use, without that of libraries in C",
                stats::allocated::read()?,
            ),
            gauge(
                "heap_resident_bytes",
                "Heap memory in use, and freed memory that the allocator has not returned to the system yet",
                stats::resident::read()?,
            ),
        ])
    };
    read().unwrap_or_default()
}
