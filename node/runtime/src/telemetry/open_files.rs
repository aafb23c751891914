//! Notices when this process runs out of file descriptors. The state is global, as the limit is.

use std::io;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use peer::LogThrottle;
use rustix::io::Errno;
use rustix::process::{Resource, getrlimit};

/// How long a shortage is reported after its end. While it lasts, the node cannot accept the connection that asks.
const REPORT_TIME: Duration = Duration::from_secs(60);

static COUNT: AtomicU64 = AtomicU64::new(0);
static LAST_SHORTAGE: Mutex<Option<Instant>> = Mutex::new(None);
static SHORTAGE_LOG: LogThrottle = LogThrottle::new();

pub fn limit() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// Returns the result of the last [`measure`].
pub fn count() -> u64 {
    COUNT.load(Relaxed)
}

/// Counts the open files. More than nine tenths of the limit are a shortage. Blocks.
pub fn measure() {
    let limit = limit();
    let count = match std::fs::read_dir("/proc/self/fd") {
        Ok(entries) => entries.count() as u64,
        Err(error) if is_shortage(&error) => limit,
        Err(_) => return,
    };
    COUNT.store(count, Relaxed);
    if count > limit - limit / 10 {
        record_shortage();
    }
}

pub fn is_shortage(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE))
}

pub fn record_shortage() {
    let now = Instant::now();
    *LAST_SHORTAGE.lock() = Some(now);
    if let Some(times) = SHORTAGE_LOG.count(now.into()) {
        tracing::warn!(
            limit = limit(),
            times,
            "this node runs out of file descriptors: raise its limit of open files (LimitNOFILE, ulimit -n)"
        );
    }
}

/// Returns the limit if there was a shortage within the last minute.
pub fn exhausted_limit() -> Option<u64> {
    LAST_SHORTAGE.lock().is_some_and(|time| time.elapsed() < REPORT_TIME).then(limit)
}
