//! Reads the text files that options name, with [`proto::text_file`]. `-` is standard input.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use proto::text_file::{self, MAX_SIZE};

use crate::error::ClientError;
use crate::output::warn;

/// Largest password file in bytes. Nodes accept less.
const MAX_PASSWORD_FILE: u64 = 64 << 10;

fn open(path: &Path) -> io::Result<Box<dyn Read>> {
    Ok(if path == Path::new("-") { Box::new(io::stdin().lock()) } else { Box::new(File::open(path)?) })
}

/// Like [`read_text`], for callers that must not show the path.
pub(crate) fn read_file(path: &Path) -> io::Result<String> {
    text_file::read(open(path)?, MAX_SIZE)
}

pub(crate) fn read_text(path: &Path) -> Result<String, ClientError> {
    read_file(path).map_err(|source| ClientError::File { path: path.to_owned(), source })
}

/// Reads a JSON document, and checks its syntax.
pub(crate) fn read_json(path: &Path) -> Result<String, ClientError> {
    let text = read_text(path)?;
    text_file::check_json(&text)
        .map_err(|error| ClientError::refused(format!("{}: {error}", path.display())))?;
    Ok(text)
}

/// Reads a new password or a secret, the only line of a file. Errors do not repeat the path, because users may type the
/// password in its place.
pub(crate) fn read_password(path: &Path) -> Result<String, ClientError> {
    read_login_password(path).map(|password| text_file::without_mark(&password).to_owned())
}

/// Like [`read_password`], but also takes a JSON object of several lines, such as the key of Google's service account.
pub(crate) fn read_password_or_json(path: &Path) -> Result<String, ClientError> {
    let text = read_secret_file(path)?;
    let text = text_file::without_mark(&text);
    if text.starts_with('{') && text_file::check_json(text).is_ok() {
        Ok(text.trim_end().to_owned())
    } else {
        only_line(text)
    }
}

/// Like [`read_password`], for a login at a node: see [`text_file::read_with_mark`].
pub(crate) fn read_login_password(path: &Path) -> Result<String, ClientError> {
    only_line(&read_secret_file(path)?)
}

fn read_secret_file(path: &Path) -> Result<String, ClientError> {
    open(path).and_then(|file| text_file::read_with_mark(file, MAX_PASSWORD_FILE)).map_err(unreadable_secret)
}

fn only_line(text: &str) -> Result<String, ClientError> {
    let line = text_file::secret_line(text).map_err(unreadable_secret)?;
    if text_file::without_mark(line).trim().is_empty() {
        return Err(ClientError::refused("the password is empty"));
    }
    if let Some(warning) = text_file::space_warning(line) {
        warn(&format!("warning: {warning}"));
    }
    Ok(line.to_owned())
}

fn unreadable_secret(source: io::Error) -> ClientError {
    match source.kind() {
        io::ErrorKind::InvalidData => {
            ClientError::refused(format!("the password file cannot be read: {source}"))
        }
        _ => ClientError::PasswordFile { source },
    }
}
