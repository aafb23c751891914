//! Lets openraft apply entries to the [`StateStore`], and create and install its snapshots.
//!
//! Writes are synced once per [`WRITES_PER_SYNC`], at each snapshot and before the log is purged. After a crash, the
//! lost ones are applied again from the log. The state can also be ahead of the log, since other nodes can commit an entry
//! before it is on this disk. openraft then treats the state as a snapshot.

use std::io;

use cluster_core::command::Response;
use futures::{Stream, TryStreamExt as _};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{OptionalSend, RaftSnapshotBuilder};

use super::blocking::blocking;
use super::engine::{Durability, Reader};
use super::error::StorageError;
use super::position::{AppliedPosition, read_position};
use super::raft_types::SnapshotMeta;
use super::snapshot::StateSnapshot;
use super::state::{StateStore, snapshot_meta};
use super::type_config::{Entry, Snapshot, TypeConfig};
use crate::environment;

/// Number of writes between two syncs. Limits how much is applied again after a crash, and the disk space that redb
/// cannot reuse before the next sync.
const WRITES_PER_SYNC: u32 = 256;

impl StateStore {
    async fn apply_all(&mut self, entries: Vec<Entry>) -> io::Result<Vec<Vec<Response>>> {
        self.writes_since_sync += 1;
        let durability = if self.writes_since_sync == WRITES_PER_SYNC {
            self.writes_since_sync = 0;
            Durability::Now
        } else {
            Durability::Later
        };
        self.apply_notifier.notify_start();
        let store = self.clone();
        let responses = environment::blocking(move || store.apply_blocking(entries, durability)).await;
        responses.map_err(|_| io::Error::other(StorageError::EnginePanicked { path: self.path() }))?
    }

    /// Runs `work` on a thread that may block.
    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> Result<T, StorageError> + Send + 'static,
    ) -> Result<T, StorageError> {
        let store = self.clone();
        blocking(self.path(), move || work(&store)).await
    }
}

impl RaftStateMachine<TypeConfig> for StateStore {
    type SnapshotBuilder = Self;
    type SnapshotData = StateSnapshot;

    async fn applied_state(&mut self) -> io::Result<AppliedPosition> {
        let position = self.blocking(|store| read_position(&store.reader()?)).await;
        position.map_err(io::Error::other)
    }

    async fn apply<S>(&mut self, entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        let (entries, responders): (Vec<_>, Vec<_>) = entries.try_collect().await?;
        for (responses, responder) in self.apply_all(entries).await?.into_iter().zip(responders) {
            if let Some(responder) = responder {
                responder.send(responses);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: StateSnapshot) -> io::Result<()> {
        let received_meta = meta.clone();
        let installed = self.blocking(move |store| store.install(&received_meta, snapshot)).await;
        if installed.is_ok() {
            self.awaited_commands.forget_unapplied();
            self.apply_notifier.notify_replaced(meta.last_log_id);
        }

        // The snapshot that is being sent is older than the new state.
        self.outgoing.clear();
        installed.map_err(io::Error::other)
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        if let Some(sent) = self.current_outgoing() {
            return Ok(Some(sent));
        }
        let view = |store: &Self| {
            let reader = store.reader()?;
            let meta = snapshot_meta(&reader)?;
            Ok(meta.last_log_id.is_some().then(|| snapshot(meta, reader)))
        };
        self.blocking(view).await.map_err(io::Error::other)
    }
}

impl RaftSnapshotBuilder<TypeConfig> for StateStore {
    type SnapshotData = StateSnapshot;

    /// The state is its own snapshot, so this only syncs it. Its bytes are created when they are sent.
    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        if let Some(sent) = self.current_outgoing() {
            return Ok(sent);
        }
        let build = |store: &Self| {
            let reader = store.reader()?;
            store.sync()?;
            let meta = snapshot_meta(&reader)?;
            store.log.record_durable_state(meta.last_log_id);
            Ok(snapshot(meta, reader))
        };
        self.blocking(build).await.map_err(io::Error::other)
    }
}

fn snapshot(meta: SnapshotMeta, reader: Reader) -> Snapshot {
    Snapshot { meta, snapshot: StateSnapshot::View(reader) }
}
