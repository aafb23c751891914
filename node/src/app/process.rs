//! Process settings of a node: standard output, the limit of open files, signals, and the memory allocator.

use std::io::Write;
use std::num::NonZeroUsize;
use std::os::unix::process::CommandExt as _;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result};
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

/// Prints a message that the operator needs.
pub(super) fn print(text: &str) -> Result<()> {
    let mut out = std::io::stdout().lock();
    out.write_all(text.as_bytes()).and_then(|()| out.flush()).context("cannot write to standard output")
}

/// Raises the limit of open files to its maximum. Each connection and each blob that is read takes a file descriptor.
pub(super) fn raise_open_files() {
    let mut limit = rustix::process::getrlimit(rustix::process::Resource::Nofile);
    limit.current = limit.maximum;
    if let Err(error) = rustix::process::setrlimit(rustix::process::Resource::Nofile, limit) {
        tracing::warn!(%error, "cannot raise the limit of open files");
    }
}

/// Returns a future that completes when a signal or `stop` ends the node.
///
/// After SIGTERM, the node first says at `/readyz` that it stops, and serves clients for `delay`, because load
/// balancers still send it new requests. SIGINT, which comes from a terminal, and a second signal skip the delay.
pub(super) fn watch_signals(
    stop: CancellationToken,
    stopping: Arc<AtomicBool>,
    delay: Duration,
) -> Result<impl Future<Output = ()>> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    Ok(async move {
        let delay = tokio::select! {
            _ = terminate.recv() => delay,
            _ = interrupt.recv() => Duration::ZERO,
            () = stop.cancelled() => Duration::ZERO,
        };
        stopping.store(true, Ordering::Relaxed);
        tracing::info!(delay_ms = delay.as_millis(), "stopping: not ready for clients any more");
        tokio::select! {
            () = tokio::time::sleep(delay) => {}
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
            () = stop.cancelled() => {}
        }
        stop.cancel();
    })
}

/// Restarts the program in this process with [`allocator_settings`], because glibc reads them only when a program
/// starts. If the restart fails, the node works with the defaults.
pub(crate) fn tune_allocator() {
    let cores = std::thread::available_parallelism().map_or(1, NonZeroUsize::get);
    let settings = allocator_settings(cores, |name| std::env::var_os(name).is_some());
    if settings.is_empty() {
        return;
    }
    let mut arguments = std::env::args_os();
    // Uses the path of the program, from which the process gets its name.
    let Ok(program) = std::env::current_exe() else { return };
    let mut again = Command::new(program);
    again.arg0(arguments.next().unwrap_or_else(|| "shoal".into())).args(arguments);
    // Returns only if the restart failed.
    let _ = again.envs(settings).exec();
}

/// Returns variables for glibc's allocator (mallopt(3)), without those that the operator has set.
fn allocator_settings(cores: usize, is_set: impl Fn(&str) -> bool) -> Vec<(&'static str, String)> {
    const MIB: usize = 1 << 20;
    let settings = [
        // Number of heaps. The default is eight for each core, and each keeps the most memory that its threads ever
        // needed. Under a mixed load, this doubles the memory, which grows for hours.
        ("MALLOC_ARENA_MAX", cores),
        // Larger blocks, such as the memory for a password check, return to the system when they are freed. Without a
        // value, glibc raises this limit and `MALLOC_TRIM_THRESHOLD_` to fit the largest block so far, and never lowers
        // them.
        ("MALLOC_MMAP_THRESHOLD_", 8 * MIB),
        // Freed memory that each heap keeps at its end. With the initial 128 KiB, the pages of every blob piece are
        // returned and faulted in again for the next piece. That takes a quarter of the time of a transfer.
        ("MALLOC_TRIM_THRESHOLD_", 8 * MIB),
    ];
    let missing = settings.into_iter().filter(|(name, _)| !is_set(name));
    missing.map(|(name, value)| (name, value.to_string())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_allocator_keeps_the_settings_of_the_operator() {
        let settings = allocator_settings(2, |name| name == "MALLOC_TRIM_THRESHOLD_");
        let heaps = ("MALLOC_ARENA_MAX", "2".to_owned());
        assert_eq!(settings, [heaps, ("MALLOC_MMAP_THRESHOLD_", "8388608".to_owned())]);
        assert!(allocator_settings(2, |_| true).is_empty(), "otherwise the program would restart forever");
    }
}
