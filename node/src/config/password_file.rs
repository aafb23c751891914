//! Reads and checks files with a password.
//!
//! Messages contain the name of a file only if the file exists, because some users type the password instead of the
//! file name.

use std::io;
use std::path::Path;

use auth::Secret;
use proto::text_file::{secret_line, space_warning};

/// Minimum length of root's password in bytes.
const MIN_LENGTH: usize = 8;
/// Maximum length of root's password in bytes.
pub(crate) const MAX_LENGTH: usize = 1024;

/// Reads a new password of root from the first line of `file`. Blocks.
///
/// # Errors
/// Message that explains the problem with the file or the password.
pub(crate) fn read(file: &Path) -> Result<Secret, String> {
    let text = super::file::read_text(file).map_err(|error| unreadable(file, &error))?;
    let line = secret_line(&text).map_err(|error| unreadable(file, &error))?;
    if let Some(warning) = space_warning(line) {
        cli::warn(&format!("warning: {}: {warning}", file.display()));
    }
    check(line).map_err(|reason| format!("{}: {reason}", file.display()))
}

/// Checks a new password of root.
///
/// # Errors
/// Message with the rules for passwords.
pub(crate) fn check(password: &str) -> Result<Secret, String> {
    if !(MIN_LENGTH..=MAX_LENGTH).contains(&password.len()) || password.contains(char::is_control) {
        return Err(format!(
            "the password must have {MIN_LENGTH} to {MAX_LENGTH} bytes in one line without control characters"
        ));
    }
    Ok(Secret::new(password.to_owned()))
}

pub(super) fn unreadable(file: &Path, error: &io::Error) -> String {
    if file.exists() {
        return format!("{} cannot be read: {error}", file.display());
    }
    format!("the file cannot be read: {error}; give the name of a file, not the password")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_in_place_of_a_file_name_is_not_repeated() {
        let reason = read(Path::new("correct-horse")).expect_err("no such file");
        assert!(reason.contains("not the password") && !reason.contains("horse"), "{reason}");
        let file = tempfile::NamedTempFile::with_prefix("password-of-root").expect("a file");
        for (text, is_good) in
            [("12345678\r\n", true), ("1234567\n", false), ("", false), ("1234\n5678", false)]
        {
            std::fs::write(file.path(), text).expect("written");
            let found = read(file.path());
            assert_eq!(found.is_ok(), is_good, "{text:?}");
            assert!(
                found.map_or_else(|reason| !reason.contains("1234") && !reason.contains("horse"), |_| true)
            );
        }
    }
}
