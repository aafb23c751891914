//! Lets openraft apply entries to the [`StateStore`], and create and install its snapshots.
//!
//! Writes are synced once per [`WRITES_PER_SYNC`], at each snapshot and before the log is purged. After a crash, the
//! lost ones are applied again from the log.

use cluster_core::command::Response;
use openraft::storage::RaftStateMachine;
use openraft::{
    BasicNode, Entry, OptionalSend, RaftSnapshotBuilder, Snapshot, SnapshotMeta,
    StorageError as RaftStorageError, StorageIOError,
};

use super::blocking::blocking;
use super::engine::{Durability, Reader};
use super::error::StorageError;
use super::position::{AppliedPosition, read_position};
use super::snapshot::StateSnapshot;
use super::state::{StateStore, snapshot_meta};
use super::type_config::TypeConfig;
use crate::environment;

/// Number of writes between two syncs. Limits how much is applied again after a crash, and the disk space that redb
/// cannot reuse before the next sync.
const WRITES_PER_SYNC: u32 = 256;

impl StateStore {
    async fn apply_all(
        &mut self,
        entries: Vec<Entry<TypeConfig>>,
    ) -> Result<Vec<Vec<Response>>, RaftStorageError<u64>> {
        self.writes_since_sync += 1;
        let durability = if self.writes_since_sync == WRITES_PER_SYNC {
            self.writes_since_sync = 0;
            Durability::Now
        } else {
            Durability::Later
        };
        if let Some(last) = entries.last() {
            // openraft counts the leader's own copy as committed before it is on disk.
            let on_disk = self.log.wait_until_on_disk(last.log_id.index).await;
            on_disk.map_err(|error| StorageIOError::write_logs(&error))?;
        }
        self.apply_notifier.notify_start();
        let store = self.clone();
        let responses = environment::blocking(move || store.apply_blocking(entries, durability)).await;
        let panicked =
            |_| StorageIOError::write_state_machine(&StorageError::EnginePanicked { path: self.path() });
        Ok(responses.map_err(panicked)??)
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

    async fn applied_state(&mut self) -> Result<AppliedPosition, RaftStorageError<u64>> {
        let position = self.blocking(|store| read_position(&store.reader()?)).await;
        position.map_err(|error| StorageIOError::read_state_machine(&error).into())
    }

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<Vec<Response>>, RaftStorageError<u64>>
    where
        I: IntoIterator<Item = Entry<TypeConfig>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let responses = self.apply_all(entries.into_iter().collect()).await;
        if responses.is_err() {
            // Otherwise a purge of the log could wait forever for a snapshot to be installed.
            self.installing.fail();
        }
        responses
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<StateSnapshot>, RaftStorageError<u64>> {
        let file = self.blocking(Self::new_snapshot_file).await;
        let file = file.map_err(|error| StorageIOError::write_snapshot(None, &error))?;
        Ok(Box::new(StateSnapshot::Received(file)))
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta<u64, BasicNode>,
        snapshot: Box<StateSnapshot>,
    ) -> Result<(), RaftStorageError<u64>> {
        let received_meta = meta.clone();
        let installed = self.blocking(move |store| store.install(&received_meta, *snapshot)).await;
        match installed {
            Ok(()) => {
                self.awaited_commands.forget_unapplied();
                self.apply_notifier.notify_replaced(meta.last_log_id);
            }
            Err(_) => self.installing.fail(),
        }
        // The snapshot that is being sent is older than the new state.
        self.outgoing.clear();
        installed.map_err(|error| StorageIOError::write_snapshot(Some(meta.signature()), &error).into())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot<TypeConfig>>, RaftStorageError<u64>> {
        if let Some(sent) = self.current_outgoing() {
            return Ok(Some(sent));
        }
        let view = |store: &Self| {
            let reader = store.reader()?;
            let meta = snapshot_meta(&reader)?;
            Ok(meta.last_log_id.is_some().then(|| snapshot(meta, reader)))
        };
        self.blocking(view).await.map_err(|error| StorageIOError::read_snapshot(None, &error).into())
    }
}

impl RaftSnapshotBuilder<TypeConfig> for StateStore {
    /// The state is its own snapshot, so this only syncs it. Its bytes are created when they are sent.
    async fn build_snapshot(&mut self) -> Result<Snapshot<TypeConfig>, RaftStorageError<u64>> {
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
        self.blocking(build).await.map_err(|error| StorageIOError::write_snapshot(None, &error).into())
    }
}

fn snapshot(meta: SnapshotMeta<u64, BasicNode>, reader: Reader) -> Snapshot<TypeConfig> {
    Snapshot { meta, snapshot: Box::new(StateSnapshot::View(reader)) }
}
