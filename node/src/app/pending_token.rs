//! Keeps the join token in a file until this node is a member.

use std::path::{Path, PathBuf};
use std::{fs, io};

use anyhow::{Context, Result};
use proto::join::JoinToken;
use runtime::data_dir::write_private;

/// File in the data directory that holds the token.
const TOKEN_FILE: &str = "join.token";

/// Join token that is not used up, and its file.
pub(super) struct PendingToken {
    pub(super) token: JoinToken,
    path: PathBuf,
}

impl PendingToken {
    pub(super) fn new(token: JoinToken, dir: &Path) -> Self {
        Self { token, path: dir.join(TOKEN_FILE) }
    }

    /// Returns the token of this start, or that of an earlier start that did not complete the join. Blocks.
    pub(super) fn find(given: Option<JoinToken>, dir: &Path) -> Result<Option<Self>> {
        if let Some(token) = given {
            return Ok(Some(Self::new(token, dir)));
        }
        let path = dir.join(TOKEN_FILE);
        match fs::read_to_string(&path) {
            Ok(text) => {
                let token = text.parse().with_context(|| format!("{}", path.display()))?;
                Ok(Some(Self { token, path }))
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error).with_context(|| format!("{} cannot be read", path.display())),
        }
    }

    /// Keeps the token for the next start. Blocks.
    pub(super) fn write_file(&self, dir: &Path) -> Result<()> {
        write_private(dir, TOKEN_FILE, self.token.to_string().as_bytes())
            .with_context(|| format!("{} cannot be written", self.path.display()))
    }

    /// Deletes the file, because the token is used up.
    pub(super) fn delete_file(&self) -> Result<()> {
        match fs::remove_file(&self.path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(error).with_context(|| format!("{} cannot be removed", self.path.display()))
            }
            _ => Ok(()),
        }
    }
}
