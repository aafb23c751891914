//! Keeps the copies of the audit logs of other full nodes.

use std::path::PathBuf;
use std::{fs, io};

use parking_lot::Mutex;
use proto::identity::NodeId;
use runtime::telemetry::audit_files::{Lines, LogFiles, Position};
use serde::{Deserialize, Serialize};

/// Time for which the copy of another node's audit log is kept. It counts from the last contact with that node.
const RETENTION_MS: u64 = 90 * 24 * 3_600_000;
const LABEL_FILE: &str = "copy.json";

/// Describes a copy.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct CopyLabel {
    /// Time up to which it is complete, if it ever was.
    pub(super) complete_ms: Option<u64>,
    /// Id and site of the node that wrote the logs.
    pub(super) origin: u64,
    pub(super) site: String,
    /// Id of the node from which it came last.
    pub(super) sender: u64,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Chunk {
    pub(super) lines: [Lines; 2],
    /// Ends of the logs themselves, after the lines were read.
    pub(super) ends: [Position; 2],
    /// The logs had no further lines.
    pub(super) is_last: bool,
    /// `None`: the logs are the sender's own.
    pub(super) copy_of: Option<CopyLabel>,
}

/// A directory with one for each origin. Its methods block.
pub(super) struct Copies {
    directory: PathBuf,
    writing: Mutex<()>,
}

impl Copies {
    pub(super) fn new(directory: PathBuf) -> Self {
        Self { directory, writing: Mutex::default() }
    }

    fn path(&self, origin: NodeId, name: &str) -> PathBuf {
        self.directory.join(origin.to_string()).join(name)
    }

    pub(super) fn files(&self, origin: NodeId) -> [LogFiles; 2] {
        ["audit", "audit-pulls"].map(|log| LogFiles(self.path(origin, log)))
    }

    /// Returns the ends of the two copies. `own` describes the logs of the sender.
    pub(super) fn extend(&self, own: CopyLabel, chunk: &Chunk) -> io::Result<[Position; 2]> {
        let mut label = CopyLabel { sender: own.sender, ..chunk.copy_of.clone().unwrap_or(own) };
        let origin = NodeId::new(label.origin).ok_or(io::ErrorKind::InvalidData)?;
        let (_writing, files, known) = (self.writing.lock(), self.files(origin), self.label(origin));
        for (log, copy) in files.iter().enumerate() {
            copy.extend(&chunk.lines[log])?;
            if chunk.copy_of.is_none() {
                copy.truncate(chunk.ends[log])?;
            } else if copy.end()? > chunk.ends[log] {
                // The sender is an earlier partner with a shorter copy, so this one still has to be passed on.
                label.sender = known.sender;
            }
        }
        label.complete_ms = label.complete_ms.filter(|_| chunk.is_last).max(known.complete_ms);
        if label != known {
            fs::write(self.path(origin, "new"), serde_json::to_vec(&label)?)?;
            fs::rename(self.path(origin, "new"), self.path(origin, LABEL_FILE))?;
        }
        Ok([files[0].end()?, files[1].end()?])
    }

    fn label(&self, origin: NodeId) -> CopyLabel {
        let saved =
            fs::read(self.path(origin, LABEL_FILE)).ok().and_then(|json| serde_json::from_slice(&json).ok());
        saved.unwrap_or(CopyLabel { origin: origin.get(), sender: origin.get(), ..CopyLabel::default() })
    }

    pub(super) fn list(&self) -> Vec<(NodeId, CopyLabel)> {
        let origins = fs::read_dir(&self.directory)
            .into_iter()
            .flatten()
            .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
        origins.map(|origin| (origin, self.label(origin))).collect()
    }

    pub(super) fn delete_old(&self, now_ms: u64) -> io::Result<()> {
        let _writing = self.writing.lock();
        for (origin, label) in self.list() {
            let directory = self.path(origin, "");
            let changed = fs::metadata(&directory)?.modified()?.elapsed().unwrap_or_default();
            if changed.as_millis() > u128::from(RETENTION_MS)
                && now_ms.saturating_sub(label.complete_ms.unwrap_or(0)) > RETENTION_MS
            {
                fs::remove_dir_all(directory)?;
                tracing::info!(node.id = %origin, "deleted the copy of an audit log that has not grown for 90 days");
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shorter_copy_is_no_reason_to_keep_a_longer_one_on_one_disk() -> io::Result<()> {
        let directory = tempfile::tempdir()?;
        let copies = Copies::new(directory.path().to_owned());
        let from = |sender| CopyLabel { origin: 1, sender, ..CopyLabel::default() };
        let lines = [Lines { start: (5, 0), text: "a\nb\n".to_owned() }, Lines::default()];
        copies.extend(from(1), &Chunk { lines, ends: [(5, 4), (0, 0)], ..Chunk::default() })?;
        for (length, sender) in [(2, 1), (4, 2)] {
            copies.extend(
                from(2),
                &Chunk { ends: [(5, length), (0, 0)], copy_of: Some(from(1)), ..Chunk::default() },
            )?;
            assert_eq!(copies.list()[0].1.sender, sender);
        }
        Ok(())
    }
}
