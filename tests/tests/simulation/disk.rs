//! A simulated disk for the storage engine. A power failure may lose, keep or tear each write that was not synced. A
//! sync can fail, and the power can fail at a write.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use cluster::simulation::File;
use parking_lot::{Mutex, MutexGuard};

use super::random::Random;

/// Unit that the disk writes completely or not at all, in bytes.
const SECTOR: usize = 512;

#[derive(Debug)]
enum Change {
    Write { offset: usize, data: Vec<u8> },
    Length(usize),
}

#[derive(Debug, Default)]
struct Content {
    durable: Vec<u8>,
    current: Vec<u8>,
    pending: Vec<Change>,
}

#[derive(Debug, Default)]
struct State {
    /// Number of power failures and starts. File handles from before the last one no longer work.
    power: u64,
    is_on: bool,
    files: BTreeMap<String, Content>,
    /// Number of further writes and syncs before the power fails.
    cut_in: Option<u64>,
    fail_next_sync: bool,
    /// Files whose sync has failed since the last start.
    failed: BTreeSet<String>,
    /// A file that was synced again after a failed sync, which the node must not do.
    retried: Option<String>,
    /// Whether syncs do nothing, as the mutant `AckBeforeSync` needs.
    ignores_syncs: bool,
    syncs: u64,
    torn: u64,
}

/// Synced content of all files of a disk at one moment, by name.
pub(crate) type DiskCopy = BTreeMap<String, Vec<u8>>;

/// Clones share the same disk.
#[derive(Clone, Debug)]
pub(crate) struct Disk {
    state: Arc<Mutex<State>>,
    random: Arc<Random>,
}

impl Disk {
    pub(crate) fn new(random: Arc<Random>, lies: bool) -> Self {
        Self { state: Arc::new(Mutex::new(State { ignores_syncs: lies, ..State::default() })), random }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    pub(crate) fn is_on(&self) -> bool {
        self.state().is_on
    }

    pub(crate) fn power_on(&self) {
        let mut state = self.state();
        state.is_on = true;
        state.power += 1;
        state.failed.clear();
        state.fail_next_sync = false;
        state.cut_in = None;
    }

    /// Simulates a power failure: synced writes stay, and each other write stays, is lost, or is torn.
    pub(crate) fn power_off(&self) {
        let random = Arc::clone(&self.random);
        let mut state = self.state();
        state.is_on = false;
        state.power += 1;
        let mut torn = 0;
        for content in state.files.values_mut() {
            // Per mille of the writes that stay: none, all, or some.
            let kept = random.pick(&[0, 1000, 500, 900]);
            for change in std::mem::take(&mut content.pending) {
                if !random.chance(kept) {
                    continue;
                }
                let change = match change {
                    Change::Write { offset, data } if data.len() > SECTOR && random.chance(150) => {
                        torn += 1;
                        let sectors = random.below((data.len() / SECTOR) as u64 + 1) as usize;
                        Change::Write { offset, data: data[..sectors * SECTOR].to_vec() }
                    }
                    change => change,
                };
                apply(&mut content.durable, &change);
            }
            content.current = content.durable.clone();
        }
        state.torn += torn;
    }

    pub(crate) fn copy(&self) -> DiskCopy {
        self.state().files.iter().map(|(name, content)| (name.clone(), content.durable.clone())).collect()
    }

    /// Replaces all files. The power must be off.
    pub(crate) fn restore(&self, copy: DiskCopy) {
        let content =
            |bytes: Vec<u8>| Content { durable: bytes.clone(), current: bytes, pending: Vec::new() };
        self.state().files = copy.into_iter().map(|(name, bytes)| (name, content(bytes))).collect();
    }

    /// Lets the power fail after this number of writes and syncs.
    pub(crate) fn cut_soon(&self, writes: u64) {
        self.state().cut_in = Some(writes);
    }

    pub(crate) fn fail_next_sync(&self) {
        self.state().fail_next_sync = true;
    }

    /// Cancels all planned faults.
    pub(crate) fn cancel_faults(&self) {
        let mut state = self.state();
        (state.cut_in, state.fail_next_sync) = (None, false);
    }

    pub(crate) fn has_failed(&self) -> bool {
        !self.state().failed.is_empty()
    }

    pub(crate) fn retried(&self) -> Option<String> {
        self.state().retried.clone()
    }

    /// Returns the number of syncs and of torn writes.
    pub(crate) fn counters(&self) -> (u64, u64) {
        let state = self.state();
        (state.syncs, state.torn)
    }

    /// Returns the names of the files below the directory `dir`.
    pub(crate) fn names(&self, dir: &str) -> io::Result<Vec<String>> {
        let state = self.state();
        let below = |name: &String| Some(name.strip_prefix(dir)?.strip_prefix('/')?.to_owned());
        state.files.keys().filter_map(below).map(Ok).collect()
    }

    pub(crate) fn remove(&self, name: &str) -> io::Result<()> {
        let mut state = self.state();
        if !state.is_on {
            return Err(io::Error::other("no power"));
        }
        state.files.remove(name).map(drop).ok_or(io::ErrorKind::NotFound.into())
    }

    pub(crate) fn file(&self, name: &str) -> Arc<dyn File> {
        Arc::new(Handle { disk: self.clone(), name: name.to_owned(), power: self.state().power })
    }
}

fn apply(bytes: &mut Vec<u8>, change: &Change) {
    match change {
        Change::Length(length) => bytes.resize(*length, 0),
        Change::Write { offset, data } => {
            let end = offset + data.len();
            if bytes.len() < end {
                bytes.resize(end, 0);
            }
            bytes[*offset..end].copy_from_slice(data);
        }
    }
}

#[derive(Debug)]
struct Handle {
    disk: Disk,
    name: String,
    power: u64,
}

impl Handle {
    fn state(&self) -> io::Result<MutexGuard<'_, State>> {
        let state = self.disk.state();
        if state.is_on && state.power == self.power { Ok(state) } else { Err(io::Error::other("no power")) }
    }

    /// Like [`Self::state`], for writes and syncs: the power may fail at these.
    fn state_for_write(&self) -> io::Result<MutexGuard<'_, State>> {
        let mut state = self.state()?;
        match state.cut_in {
            Some(0) => {
                state.is_on = false;
                return Err(io::Error::other("the power went"));
            }
            Some(left) => state.cut_in = Some(left - 1),
            None => {}
        }
        Ok(state)
    }

    fn change(&self, change: Change) -> io::Result<()> {
        let mut state = self.state_for_write()?;
        let content = state.files.entry(self.name.clone()).or_default();
        apply(&mut content.current, &change);
        content.pending.push(change);
        Ok(())
    }
}

impl File for Handle {
    fn size(&self) -> io::Result<u64> {
        Ok(self.state()?.files.get(&self.name).map_or(0, |content| content.current.len() as u64))
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let state = self.state()?;
        let offset = offset as usize;
        let content = state.files.get(&self.name).map_or(&[][..], |content| &content.current);
        let found = content.get(offset..offset + out.len());
        out.copy_from_slice(found.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.change(Change::Length(len as usize))
    }

    fn sync(&self) -> io::Result<()> {
        let mut state = self.state_for_write()?;
        let state = &mut *state;
        let Some(content) = state.files.get_mut(&self.name) else { return Ok(()) };
        if std::mem::take(&mut state.fail_next_sync) {
            state.failed.insert(self.name.clone());
            // As in Linux: the error is reported once, and the pages then count as written. A second sync would succeed
            // without having written them.
            content.pending.clear();
            return Err(io::Error::other("the sync failed"));
        }
        if state.failed.contains(&self.name) {
            state.retried = Some(self.name.clone());
        }
        if state.ignores_syncs {
            return Ok(());
        }
        state.syncs += 1;
        for change in content.pending.drain(..) {
            apply(&mut content.durable, &change);
        }
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.change(Change::Write { offset: offset as usize, data: data.to_vec() })
    }
}
