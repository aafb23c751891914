//! Wall clocks of other nodes, as their replies to Raft's requests show them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Older readings are ignored: the clock may have been set since. Voters reply ten times a second.
const MAX_AGE: Duration = Duration::from_secs(2);

/// Clones share the readings.
#[derive(Clone, Debug, Default)]
pub(crate) struct PeerClocks(Arc<Mutex<BTreeMap<u64, Reading>>>);

#[derive(Clone, Copy, Debug)]
struct Reading {
    /// `None`: the release of the node sends none.
    clock_ms: Option<u64>,
    received: Instant,
}

impl PeerClocks {
    pub(super) fn record(&self, node: u64, clock_ms: Option<u64>) {
        self.0.lock().insert(node, Reading { clock_ms, received: Instant::now() });
    }

    /// Returns what the clock of `node` shows now, in milliseconds since 1970, if it has replied just now. A node that
    /// sends no clock counts as agreeing with `own_ms`.
    pub(crate) fn now_ms(&self, node: u64, own_ms: u64) -> Option<u64> {
        let Reading { clock_ms, received } = *self.0.lock().get(&node)?;
        let age = Some(received.elapsed()).filter(|age| *age <= MAX_AGE)?;
        Some(clock_ms.map_or(own_ms, |clock_ms| clock_ms.saturating_add(age.as_millis() as u64)))
    }
}
