//! Remembers which events a webhook is done with, so that no later run sends them again.
//!
//! The job's position covers the events up to the first that is still open. Those after it are done out of order, because
//! repositories are sent side by side, so a record lists them.

use std::collections::BTreeSet;

use cluster::Metadata;
use cluster_core::command::Command;
use cluster_core::document::{self, Document as _};
use cluster_core::state;
use parking_lot::Mutex;
use proto::identity::RegistryId;
use proto::settings::DocumentId;
use serde::{Deserialize, Serialize};
use store::{RegistryError, RegistryResult};

use crate::job_run::error::JobError;
use crate::job_run::events::PendingEvents;

pub(super) struct Position<'a> {
    metadata: &'a Metadata,
    registry: &'a RegistryId,
    id: DocumentId,
    batch: Mutex<Batch>,
    /// Numbers in the record. Locked while it is written, so that events that end meanwhile share the next write.
    saved: tokio::sync::Mutex<BTreeSet<u64>>,
}

#[derive(Default)]
struct Batch {
    open: BTreeSet<u64>,
    /// Events that were sent or set aside.
    done: BTreeSet<u64>,
    last: u64,
}

/// The numbers of the events that are done out of order.
#[derive(Serialize, Deserialize)]
struct DoneEvents(BTreeSet<u64>);

cluster_core::json_document!(DoneEvents, DeadLetter);

/// No dead letter has such an id.
fn record_id(name: &DocumentId) -> RegistryResult<DocumentId> {
    format!("done/webhook/{name}").parse().map_err(|_| RegistryError::Unexpected)
}

/// Returns the command that deletes the record of a removed webhook.
pub(crate) fn deletion(registry: &RegistryId, name: &DocumentId) -> RegistryResult<Command> {
    Ok(document::deletion::<DoneEvents>(registry, &record_id(name)?))
}

impl<'a> Position<'a> {
    pub(super) fn read(
        metadata: &'a Metadata,
        registry: &'a RegistryId,
        name: &DocumentId,
    ) -> Result<Self, JobError> {
        let id = record_id(name)?;
        let record = state::document::document(&metadata.read_local()?, registry, DoneEvents::KIND, &id)?;
        let done = record
            .and_then(|record| DoneEvents::from_text(&record.text))
            .map(|done| done.0)
            .unwrap_or_default();
        let saved = done.clone().into();
        Ok(Self { metadata, registry, id, batch: Mutex::new(Batch { done, ..Batch::default() }), saved })
    }

    /// Takes the next event of a batch. Returns false if an earlier run is done with it.
    pub(super) fn begin(&self, number: u64) -> bool {
        let mut batch = self.batch.lock();
        batch.last = number;
        !batch.done.contains(&number) && batch.open.insert(number)
    }

    /// Passes over an event that is not sent.
    pub(super) fn skip(&self, number: u64) {
        self.batch.lock().open.remove(&number);
    }

    /// Saves that an event was sent or set aside.
    pub(super) async fn finish(&self, number: u64, events: &PendingEvents<'_>) -> Result<(), JobError> {
        self.batch.lock().done.insert(number);
        self.skip(number);
        let mut saved = self.saved.lock().await;
        let (through, later) = {
            let mut batch = self.batch.lock();
            let through = batch.open.first().map_or(batch.last, |first| first - 1);
            batch.done.retain(|number| *number > through);
            (through, batch.done.clone())
        };
        // The position comes first, because the new record leaves out what it covers.
        events.mark_processed(through).await?;
        if !later.is_subset(&saved) {
            self.metadata.propose(document::put(self.registry, &self.id, &DoneEvents(later.clone()))).await?;
            *saved = later;
        }
        Ok(())
    }
}
