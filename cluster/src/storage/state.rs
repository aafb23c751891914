//! The replicated state: applies log entries, and installs snapshots.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use cluster_core::command::Response;
use cluster_core::format_level::SupportedLevels;
use cluster_core::record::{NodeKind, NodeRecord};
use cluster_core::state::filtered::FilteredState;
use cluster_core::state::totals::{Subtotals, Totals};
use cluster_core::state::{self, StateError, StateResult};
use cluster_core::view::{StagedView, Visit};
use openraft::EntryPayload;
use proto::identity::NodeId;

use super::apply::apply_entry;
use super::apply_notifier::{ApplyNotifier, Effects};
use super::awaited_commands::{AppliedCommand, AwaitedCommands};
use super::checkpoint::Checkpoints;
use super::disk_space::DiskSpace;
use super::divergence::Divergence;
use super::engine::{Durability, Engine, OtherKeys, Reader};
use super::error::StorageError;
use super::filtered_snapshot::{self, ChangedKeys};
use super::kept_totals::{AtIndex, KeptTotals};
use super::log::LogStore;
use super::position::{applied_index, position, read_position};
use super::raft_types::{LogId, SnapshotHeader, SnapshotMeta};
use super::release::ReleaseSupport;
use super::snapshot::{SnapshotFile, SnapshotKind, StateSnapshot};
use super::snapshot_transfer::OutgoingSnapshot;
use super::type_config::{Entry, Snapshot};

/// Size of the applied commands, in bytes, above which their changes are written before the next entry is applied.
const MAX_BATCH_BYTES: usize = 16 << 20;

/// Clones share the storage engine.
#[derive(Clone, Debug)]
pub(crate) struct StateStore {
    /// Dropped before the engine, since it may have a view.
    pub(crate) checkpoints: Checkpoints,
    engine: Arc<Engine>,
    snapshots: PathBuf,
    pub(crate) outgoing: OutgoingSnapshot,
    pub(crate) log: LogStore,
    pub(crate) divergence: Divergence,
    pub(crate) release: ReleaseSupport,
    pub(crate) apply_notifier: ApplyNotifier,
    pub(crate) awaited_commands: AwaitedCommands,
    changed_keys: ChangedKeys,
    totals: KeptTotals,
    /// Number of writes since the last sync. Only the clone inside Raft writes, so only its count is used.
    pub(super) writes_since_sync: u32,
}

impl StateStore {
    /// `snapshots`: empty directory for snapshots that are being sent or received.
    pub(super) fn open(engine: Arc<Engine>, log: LogStore, snapshots: PathBuf) -> Result<Self, StorageError> {
        let outgoing = OutgoingSnapshot::new(snapshots.clone(), engine.space.clone());
        let release = ReleaseSupport::new(SupportedLevels::THIS_RELEASE);
        // Read at the start, so that a damaged position is noticed there.
        let applied = read_position(&engine.reader()?)?.0;
        log.record_durable_state(applied);
        let (apply_notifier, changed_keys) = (ApplyNotifier::new(applied), ChangedKeys::new(applied));
        Ok(Self {
            checkpoints: Checkpoints::default(),
            engine,
            log,
            divergence: Divergence::default(),
            snapshots,
            outgoing,
            release,
            apply_notifier,
            awaited_commands: AwaitedCommands::default(),
            changed_keys,
            totals: KeptTotals::default(),
            writes_since_sync: 0,
        })
    }

    pub(crate) fn reader(&self) -> Result<Reader, StorageError> {
        self.engine.reader()
    }

    /// Blocks. Only the first call after the start or a snapshot is slow, because it counts the whole state.
    pub(crate) fn totals(&self) -> StateResult<Totals, Reader> {
        self.totals.get(|| {
            let reader = self.reader().map_err(StateError::View)?;
            let index = position(&reader).map_err(StateError::View)?.index;
            Ok(AtIndex { index, subtotals: Subtotals::of_state(&reader)? })
        })
    }

    /// Disk of the log and the state.
    pub(crate) fn space(&self) -> &DiskSpace {
        &self.engine.space
    }

    /// Record of a node. `None` also if the state cannot be read.
    pub(crate) fn node(&self, node: NodeId) -> Option<NodeRecord> {
        state::node::node(&self.reader().ok()?, node).ok()?
    }

    /// Whether `node` has the record of an edge.
    pub(crate) fn is_edge(&self, node: NodeId) -> bool {
        self.node(node).is_some_and(|record| record.kind == NodeKind::Edge)
    }

    /// Index of the last applied entry. `None` also if it cannot be read; `Directory::open` fails in that case.
    pub(crate) fn applied_index(&self) -> Option<u64> {
        applied_index(&self.engine)
    }

    /// Whether a log with the entry `other` certainly lacks an entry that this node has applied, or is about to.
    pub(crate) fn contradicts(&self, other: LogId) -> bool {
        let applied = *self.apply_notifier.applied().borrow();
        self.log.contradicts(applied, other)
    }

    /// Creates an empty file for a snapshot that is about to arrive. Blocks.
    pub(crate) fn new_snapshot_file(&self) -> Result<SnapshotFile, StorageError> {
        SnapshotFile::create(&self.snapshots)
    }

    /// Creates a snapshot for an edge that may see only some repositories and has the state at `after`: the changes
    /// since then, or all of its part of the state. Blocks.
    pub(crate) fn filtered_snapshot(
        &self,
        edge: &NodeRecord,
        after: Option<LogId>,
    ) -> Result<(SnapshotHeader, SnapshotFile), StorageError> {
        let reader = self.reader()?;
        let header = SnapshotHeader::filtered(after, snapshot_meta(&reader)?);
        let scan = |visit: &mut Visit<'_>| {
            filtered_snapshot::scan(FilteredState::of(edge), &reader, &self.changed_keys, after, visit)
        };
        Ok((header, SnapshotFile::from_pairs(&self.snapshots, self.space(), scan)?))
    }

    /// See [`Engine::rewrite`]. Blocks.
    pub(crate) fn rewrite_file(&self) -> Result<(), StorageError> {
        self.engine.rewrite()
    }

    /// Makes all applied entries durable. Blocks.
    pub(crate) fn sync(&self) -> Result<(), StorageError> {
        self.engine.write([], Durability::Now)
    }

    /// The snapshot that is being sent, if the log still has the entries after it. A snapshot that was built at the
    /// start of the transfer may have let the log purge them. The receiver would then need a snapshot again, and get
    /// the same old one forever.
    pub(super) fn current_outgoing(&self) -> Option<Snapshot> {
        let sent = self.outgoing.current()?;
        if sent.meta.last_log_id.map(|log_id| log_id.index) >= self.log.purged_index() {
            return Some(sent);
        }
        self.outgoing.clear();
        None
    }

    pub(super) fn path(&self) -> PathBuf {
        self.engine.path.clone()
    }

    /// Applies the entries in order. Returns the responses for each entry. Blocks.
    pub(super) fn apply_blocking(
        &self,
        entries: Vec<Entry>,
        durability: Durability,
    ) -> io::Result<Vec<Vec<Response>>> {
        self.space().wait_for_room();
        let stage = || self.reader().map(StagedView::new).map_err(io::Error::other);
        let mut responses = Vec::with_capacity(entries.len());
        let (mut staged, mut staged_bytes) = (stage()?, 0);
        let (mut effects, mut last) = (Effects::default(), None);
        let mut awaited = Vec::new();
        for entry in entries {
            if staged_bytes > MAX_BATCH_BYTES {
                self.write(staged, last, Durability::Later)?;
                (staged, staged_bytes) = (stage()?, 0);
            }
            if let EntryPayload::Normal(encoded) = &entry.payload {
                staged_bytes += encoded.0.len();
            }
            last = Some(entry.log_id);
            let (index, found) = (entry.log_id.index, self.awaited_commands.find_in(&entry));
            let applied = apply_entry(&mut staged, &self.release, entry)?;
            awaited.extend(found.into_iter().filter_map(|(position, id)| {
                let response = applied.responses.get(position)?.clone();
                Some(AppliedCommand { id, index, response })
            }));
            responses.push(applied.responses);
            effects.extend(applied.effects);
            if applied.is_checkpoint {
                self.write(staged, last, Durability::Later)?;
                self.checkpoints.offer(self.reader().map_err(io::Error::other)?);
                (staged, staged_bytes) = (stage()?, 0);
            }
        }
        self.write(staged, last, durability)?;
        // Before the notification, so that its receivers know the outcomes of all entries up to `last`.
        self.awaited_commands.record(awaited);
        self.apply_notifier.notify(last, effects);
        Ok(responses)
    }

    /// Writes the changes of the entries up to `last`.
    fn write(
        &self,
        staged: StagedView<Reader>,
        last: Option<LogId>,
        durability: Durability,
    ) -> io::Result<()> {
        let subtotals = Subtotals::of_changes(&staged).map_err(io::Error::other)?;
        let changes = staged.into_changes();
        if let Some(last) = last {
            self.changed_keys.record(last, changes.keys());
        }
        self.engine.write(changes, durability).map_err(io::Error::other)?;
        self.totals.record(AtIndex { index: last.map_or(0, |last| last.index), subtotals });
        Ok(())
    }

    /// Replaces the state, or a part of it, by a received snapshot. Blocks.
    pub(super) fn install(&self, meta: &SnapshotMeta, snapshot: StateSnapshot) -> Result<(), StorageError> {
        let mut file = snapshot.into_file(&self.snapshots, self.space())?;
        let other_keys = match file.verify(meta, read_position(&self.reader()?)?.0)? {
            SnapshotKind::State => OtherKeys::Delete,
            SnapshotKind::Changes => OtherKeys::Keep,
        };
        // Before any reader sees the new state.
        self.changed_keys.reset(meta.last_log_id);
        let changes = file.pairs()?.filter_map(|pair| pair.map(filtered_snapshot::to_change).transpose());
        self.engine.import(changes, other_keys)?;
        self.totals.reset();
        Ok(())
    }
}

pub(super) fn snapshot_meta(reader: &Reader) -> Result<SnapshotMeta, StorageError> {
    let (last_log_id, last_membership) = read_position(reader)?;
    Ok(SnapshotMeta { last_log_id, last_membership })
}
