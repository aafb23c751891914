//! Scans images for vulnerabilities, and decides whether they pass the gate of their repository.

pub mod gate;
pub mod scan;

pub use gate::needs;

use macros::boxed;
use store::Store;
use tokio::sync::SemaphorePermit;

use gate::GateState;
use scan::ScanCaches;

/// This node's advisories, scan results and decisions. Clones share them.
#[derive(Clone)]
pub struct Gates {
    store: Store,
    scans: ScanCaches,
    state: GateState,
}

impl Gates {
    pub fn new(store: Store) -> Self {
        Self { store, scans: ScanCaches::default(), state: GateState::default() }
    }

    pub fn store(&self) -> &Store {
        &self.store
    }

    pub fn state(&self) -> &GateState {
        &self.state
    }

    /// Waits until this node may scan one more image.
    #[boxed]
    pub async fn scan_permit(&self) -> Option<SemaphorePermit<'_>> {
        self.scans.image_permits.acquire().await.ok()
    }
}
