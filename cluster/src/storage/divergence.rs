//! Remembers that the state of this node has diverged from that of its cluster, in memory and in a file.
//!
//! Nothing else in the directory is changed from then on: it may have the only copy of acknowledged writes.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;
use std::sync::Arc;

use tokio::sync::SetOnce;

const MARKER_FILE: &str = "DIVERGED";

/// This node must neither serve nor vote again. Has the evidence, as text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the metadata of this node has diverged from the cluster's: {0}. The data directory is kept, because it may have \
     images that the cluster lacks. Move it aside, let this node join with an empty one and a token of `shoal \
     join-token create`, and remove the old node with `shoal node remove`. To read the kept images, run `shoal \
     recover` on the old directory"
)]
pub struct Diverged(String);

impl Diverged {
    /// Reads the marker in the metadata directory `dir`. Blocks.
    pub(crate) fn read(dir: &Path) -> io::Result<Option<Self>> {
        match fs::read_to_string(dir.join(MARKER_FILE)) {
            Ok(evidence) => Ok(Some(Self(evidence.trim_end().to_owned()))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Writes the marker, durably. Blocks.
    pub(crate) fn write(&self, dir: &Path) -> io::Result<()> {
        let mut file = File::create(dir.join(MARKER_FILE))?;
        writeln!(file, "{}", self.0)?;
        file.sync_all()?;
        File::open(dir)?.sync_all()
    }
}

/// First evidence of a divergence since the start. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Divergence(Arc<SetOnce<Diverged>>);

impl Divergence {
    pub(crate) fn record(&self, evidence: String) {
        // Later evidence adds nothing.
        let _ = self.0.set(Diverged(evidence));
    }

    pub(crate) fn get(&self) -> Option<&Diverged> {
        self.0.get()
    }

    /// Cancel safe.
    pub(crate) async fn wait(&self) -> &Diverged {
        self.0.wait().await
    }
}
