//! Accesses the metadata directory of a node that is not running: reads it for a recovery, or creates it for a
//! restored cluster.
//!
//! A new directory looks like that of a group of one that has just received a snapshot. The log starts directly after
//! the position of the state, so that indices continue. The FORMAT file is written last, when everything else is on
//! disk. The caller moves the directory to its final place.

use std::collections::BTreeMap;
use std::path::Path;

use cluster_core::format_level::SupportedLevels;
use cluster_core::view::{Pair, StagedView, View, Visit, key_after, read_chunk};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use openraft::{BasicNode, RaftLogReader};
use proto::identity::NodeId;

use super::apply::apply_entry;
use super::blocking::blocking;
use super::directory::{Directory, DirectoryError, write_format_file};
use super::encoding::Storable;
use super::engine::{Engine, OtherKeys, Reader};
use super::error::StorageError;
use super::log::{LogHead, LogStore};
use super::position::{APPLIED, MEMBERSHIP, Position, position_in};
use super::raft_types::{LeaderId, LogId, Membership, StoredMembership, Vote};
use super::release::ReleaseSupport;
use super::snapshot::AFTER_ALL_KEYS;

/// Maximum memory for pages of the state, in bytes.
const CACHE_BYTES: usize = 64 << 20;
/// Bytes of pairs that are read at once.
const PAGE_BYTES: usize = 1 << 20;

/// All data on the disk of one node: its state, and the effects of all entries in its log, committed or not. Includes
/// every acknowledged write whose quorum included this node.
#[derive(Debug)]
pub struct OfflineState {
    state: StagedView<Reader>,
    members: Vec<(u64, String)>,
    position: Position,
    _directory: Directory,
}

impl OfflineState {
    /// Reads the directory of a node that is not running. Like a start of the node, this removes an unsynced end of the
    /// log and unfinished snapshots, but it does not change the state.
    ///
    /// # Errors
    /// The directory cannot be used, or an entry cannot be applied.
    pub fn open(dir: &Path) -> BoxFuture<'_, Result<Self, DirectoryError>> {
        async move {
            // `Directory::open` would create a missing directory.
            if !dir.join("FORMAT").try_exists().unwrap_or(false) {
                return Err(DirectoryError::Missing { path: dir.join("FORMAT") });
            }
            let path = dir.to_owned();
            let directory = tokio::task::spawn_blocking(move || Directory::open(&path, CACHE_BYTES)).await;
            let mut directory =
                directory.map_err(|_| StorageError::EnginePanicked { path: dir.to_owned() })??;
            let reader = directory.state.reader()?;
            let path = reader.path().to_path_buf();
            let mut state = StagedView::new(reader);
            let mut next = position_in(&state, &path)?.0.map_or(0, |log_id| log_id.index + 1);
            let release = ReleaseSupport::new(SupportedLevels::THIS_RELEASE);
            let unreadable = |error: &dyn std::error::Error| StorageError::Engine {
                path: path.clone(),
                source: error.to_string().into(),
            };
            loop {
                let entries = directory.log.limited_get_log_entries(next, next.saturating_add(1024)).await;
                let entries = entries.map_err(|error| unreadable(&error))?;
                if entries.is_empty() {
                    break;
                }
                for entry in entries {
                    apply_entry(&mut state, &release, entry).map_err(|error| unreadable(&error))?;
                    next += 1;
                }
            }
            let (applied, membership) = position_in(&state, &path)?;
            let members = membership.nodes().map(|(node, basic)| (*node, basic.addr.clone())).collect();
            Ok(Self { state, members, position: applied.into(), _directory: directory })
        }
        .boxed()
    }

    pub fn position(&self) -> Position {
        self.position
    }

    /// Members of the group at the last entry: id and address.
    pub fn members(&self) -> &[(u64, String)] {
        &self.members
    }

    /// Returns all pairs of the state in order, up to the first error.
    pub fn into_pairs(self) -> impl Iterator<Item = Result<Pair, StorageError>> + Send + 'static {
        // Keeps the files open while the pairs are read.
        let Self { state, _directory: directory, .. } = self;
        let (mut from, mut page) = (Vec::new(), Vec::new().into_iter());
        let mut is_done = false;
        std::iter::from_fn(move || {
            let _open = &directory;
            if page.len() == 0 && !is_done {
                match read_chunk(&state, &from, AFTER_ALL_KEYS, PAGE_BYTES) {
                    Ok(pairs) => {
                        is_done = pairs.is_empty();
                        from = pairs.last().map_or_else(Vec::new, |(key, _)| key_after(key));
                        page = pairs.into_iter();
                    }
                    Err(error) => {
                        is_done = true;
                        return Some(Err(error));
                    }
                }
            }
            page.next().map(Ok)
        })
    }
}

impl View for OfflineState {
    type Error = StorageError;

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StorageError> {
        self.state.get(key)
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut Visit<'_>) -> Result<(), StorageError> {
        self.state.scan(from, to, visit)
    }
}

/// The single member and the log position of a new group that starts with an existing state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BootstrapConfig {
    pub node: NodeId,
    pub address: String,
    pub position: Position,
}

/// Creates the metadata directory `dir` for a group of one whose state is `pairs`, durably. Deletes the files of an
/// earlier try. Not cancel safe: the work continues, and leaves an incomplete directory.
///
/// # Errors
/// The directory cannot be created, or `pairs` yields an error.
pub async fn bootstrap(
    dir: &Path,
    config: BootstrapConfig,
    pairs: impl Iterator<Item = Result<Pair, StorageError>> + Send + 'static,
) -> Result<(), DirectoryError> {
    let io_error = |source| DirectoryError::Io { path: dir.to_owned(), source };
    match std::fs::remove_dir_all(dir) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(io_error(error)),
        _ => std::fs::create_dir_all(dir).map_err(io_error)?,
    }
    let target = dir.to_owned();
    blocking(dir.join("state.db"), move || write(&target, &config, pairs)).await?;
    write_format_file(dir, &dir.join("FORMAT")).map_err(io_error)
}

fn write(
    dir: &Path,
    config: &BootstrapConfig,
    pairs: impl Iterator<Item = Result<Pair, StorageError>>,
) -> Result<(), StorageError> {
    let state_path = dir.join("state.db");
    let BootstrapConfig { node, address, position } = config;
    let log_id = LogId::new(LeaderId { term: position.term, node_id: node.get() }, position.index);
    let members = BTreeMap::from([(node.get(), BasicNode { addr: address.clone() })]);
    let membership = Membership::from(members);
    let position_pairs = [
        (APPLIED.to_vec(), log_id.encode()),
        (MEMBERSHIP.to_vec(), StoredMembership::new(Some(log_id), membership).encode()),
    ];
    Engine::create(&state_path)?;
    let state = Engine::open(&state_path, CACHE_BYTES)?;
    let pairs = position_pairs.into_iter().map(Ok).chain(pairs);
    state.import(pairs.map(|pair| pair.map(|(key, value)| (key, Some(value)))), OtherKeys::Delete)?;
    let vote = Vote::new(position.term, node.get());
    let head = LogHead {
        owner: Some(node.get()),
        vote: Some(vote),
        purged: Some(log_id),
        last: Some(log_id),
        committed: None,
    };
    LogStore::create(&dir.join("log"), head)
}
