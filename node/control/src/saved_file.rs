//! A JSON file in the data directory, for values that the node can do without.

use std::io;
use std::path::{Path, PathBuf};

use runtime::data_dir::write_private;
use serde::Serialize;
use serde::de::DeserializeOwned;

pub(crate) struct SavedFile {
    directory: PathBuf,
    name: &'static str,
    is_failing: bool,
}

impl SavedFile {
    /// Returns the file with its value, or with the default if it cannot be read. Blocks.
    pub(crate) fn open<T: DeserializeOwned + Default>(directory: &Path, name: &'static str) -> (Self, T) {
        let value = std::fs::read(directory.join(name)).and_then(|text| Ok(serde_json::from_slice(&text)?));
        if let Some(error) = value.as_ref().err().filter(|error| error.kind() != io::ErrorKind::NotFound) {
            tracing::warn!(file = name, %error, "cannot read a file: starting without its content");
        }
        (Self { directory: directory.to_owned(), name, is_failing: false }, value.unwrap_or_default())
    }

    /// Blocks. A failure is logged once.
    pub(crate) fn save(&mut self, value: &impl Serialize) {
        let result = tokio::task::block_in_place(|| {
            write_private(&self.directory, self.name, &serde_json::to_vec(value)?)
        });
        if let (false, Err(error)) = (std::mem::replace(&mut self.is_failing, result.is_err()), result) {
            tracing::warn!(file = self.name, %error, "cannot save a file: a restart loses its changes");
        }
    }
}
