//! Process settings of a node: standard output, the limit of open files, and signals.

use std::io::{IsTerminal as _, Write};
use std::os::unix::process::CommandExt as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result};
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

use crate::config::{Flags, OutgoingConfig};

/// Prints a message that the operator needs.
pub(super) fn print(text: &str) -> Result<()> {
    let mut out = std::io::stdout().lock();
    out.write_all(text.as_bytes()).and_then(|()| out.flush()).context("cannot write to standard output")
}

/// Replaces this process by a new start of the same program with the same arguments. Returns only if that fails.
pub(super) fn restart() -> anyhow::Error {
    let error = match std::env::current_exe() {
        Ok(program) => std::process::Command::new(program).args(std::env::args_os().skip(1)).exec(),
        Err(error) => error,
    };
    anyhow::Error::new(error).context("this node cannot restart itself: start it again")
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

/// Reads `outgoing_networks` again at each SIGHUP, or stops the node if its terminal was closed. Returns only if
/// signals cannot be received.
pub(super) async fn reload_on_hangup(outgoing: OutgoingConfig, flags: Flags) -> Result<()> {
    let (mut hangup, settings) = (signal(SignalKind::hangup())?, Arc::new((outgoing, flags)));
    let had_terminal = std::io::stdin().is_terminal();
    loop {
        hangup.recv().await.context("signals can no longer be received")?;
        if had_terminal && !std::io::stdin().is_terminal() {
            rustix::process::kill_process(rustix::process::getpid(), rustix::process::Signal::INT)?;
            continue;
        }
        let settings = settings.clone();
        match tokio::task::spawn_blocking(move || settings.0.reload_networks(&settings.1)).await? {
            Ok(networks) => {
                tracing::info!(networks, "outgoing_networks read again; other settings need a restart")
            }
            Err(mistakes) => {
                let reason = mistakes.0.join("; ");
                tracing::error!(reason, "the configuration cannot be used: outgoing_networks is unchanged");
            }
        }
    }
}
