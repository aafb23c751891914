//! Notices the panic of a task that works on the metadata.
//!
//! openraft runs the state machine and the replication to each node in tasks of their own, and goes on without those
//! that panic. It has no handles to them. But each of these tasks owns a clone of the log, as do our tasks beside Raft,
//! and drops it while it unwinds.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Flag that is set when any clone of it is dropped by a panic.
#[derive(Clone, Debug, Default)]
pub(super) struct PanicFlag(Arc<AtomicBool>);

impl PanicFlag {
    pub(super) fn is_set(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

impl Drop for PanicFlag {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.store(true, Ordering::Relaxed);
        }
    }
}
