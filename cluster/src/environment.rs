//! Access to the machine: threads for blocking work, the wall clock and random numbers.
//!
//! With the feature `simulation`, one thread can replace these, and the metadata files, by a simulated machine. Only
//! the simulation tests enable that feature.

use std::time::{SystemTime, UNIX_EPOCH};

use proto::identity::NodeId;

#[derive(Debug, thiserror::Error)]
#[error("the work panicked")]
pub(crate) struct Panicked;

/// Runs `work` on a thread that may block. Once started, `work` runs to its end even if the future is dropped.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Panicked> {
    #[cfg(feature = "simulation")]
    if let Some((before, after)) = simulation::with(|machine| (machine.delay(), machine.delay())) {
        // The delays before and after the work let a simulated crash hit either moment.
        let task = tokio::spawn(async move {
            tokio::time::sleep(before).await;
            let result = work();
            tokio::time::sleep(after).await;
            result
        });
        return task.await.map_err(|_| Panicked);
    }
    tokio::task::spawn_blocking(work).await.map_err(|_| Panicked)
}

/// Wall clock of this node in milliseconds since 1970. `None`: the clock is set to an earlier time.
pub(crate) fn clock_ms(node: NodeId) -> Option<u64> {
    #[cfg(feature = "simulation")]
    if let Some(now) = simulation::with(|machine| machine.clock_ms(node)) {
        return Some(now);
    }
    let _ = node;
    let since = SystemTime::now().duration_since(UNIX_EPOCH).ok()?;
    u64::try_from(since.as_millis()).ok()
}

/// Returns a random number from the whole range, different on each node. Not for secrets.
pub(crate) fn random_number() -> u64 {
    use std::hash::{BuildHasher, RandomState};
    #[cfg(feature = "simulation")]
    let simulated = simulation::with(|machine| machine.random());
    #[cfg(not(feature = "simulation"))]
    let simulated = None;
    simulated.unwrap_or_else(|| RandomState::new().hash_one(0))
}

/// Simulated machine that replaces the real one for a thread.
#[cfg(feature = "simulation")]
pub mod simulation {
    use std::cell::RefCell;
    use std::fmt::Debug;
    use std::io;
    use std::path::Path;
    use std::rc::Rc;
    use std::sync::Arc;
    use std::time::Duration;

    use proto::identity::NodeId;

    /// Machine that the simulation provides for one thread. It must be deterministic.
    pub trait Machine {
        /// Wall clock of a node, milliseconds since 1970.
        fn clock_ms(&self, node: NodeId) -> u64;
        /// Random number from the whole range of `u64`.
        fn random(&self) -> u64;
        /// Delay before the next blocking work starts, or before its end is noticed.
        fn delay(&self) -> Duration;
        /// Opens a metadata file; empty if it was never written.
        fn file(&self, path: &Path) -> Arc<dyn File>;
        /// Names of all files that were ever written in a metadata directory.
        fn names(&self, dir: &Path) -> io::Result<Vec<String>>;
        fn remove(&self, path: &Path) -> io::Result<()>;
    }

    /// Metadata file on a simulated disk.
    pub trait File: Debug + Send + Sync {
        /// Size in bytes.
        fn size(&self) -> io::Result<u64>;
        /// Fills `out` with the bytes from `offset` on.
        fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()>;
        /// Truncates the file, or extends it with zeros.
        fn set_len(&self, len: u64) -> io::Result<()>;
        /// Makes all earlier writes durable.
        fn sync(&self) -> io::Result<()>;
        fn write(&self, offset: u64, data: &[u8]) -> io::Result<()>;
    }

    thread_local! {
        static MACHINE: RefCell<Option<Rc<dyn Machine>>> = const { RefCell::new(None) };
    }

    /// Replaces the machine of this thread. `None` restores the real one.
    pub fn install(machine: Option<Rc<dyn Machine>>) {
        MACHINE.with(|installed| *installed.borrow_mut() = machine);
    }

    /// Calls `action` with the simulated machine of this thread. `None`: the thread uses the real one.
    pub(crate) fn with<T>(action: impl FnOnce(&dyn Machine) -> T) -> Option<T> {
        let machine = MACHINE.with(|installed| installed.borrow().clone());
        machine.map(|machine| action(machine.as_ref()))
    }
}
