//! Reads rpm databases. There are three formats, which all contain the same package headers.
//!
//! Each format has a small reader of its own. It needs only a few kinds of pages, keeps no state, and is limited by the
//! size of the file. Database libraries cannot guarantee that.

mod berkeley;
mod header;
mod log;
pub(super) mod manifest;
mod ndb;
mod pages;
mod sqlite;

use crate::inventory::File;
use crate::language::Content;
use crate::limits::Limits;
use header::Header;

/// Maximum length of a package header in bytes. A header lists all files of its package; those of kernel sources reach
/// half of this limit.
const MAX_HEADER: u64 = 16 << 20;

/// Reads a database and the changes in its log. Detects the format by the first bytes, because names may be wrong.
pub(crate) fn read(
    path: &str,
    content: &mut dyn Content,
    log: Option<&mut dyn Content>,
    limits: &Limits,
    file: &mut File,
) -> Result<(), String> {
    let mut magic = [0; 16];
    content.rewind().map_err(|error| error.to_string())?;
    content.read_exact(&mut magic).map_err(|_| "it is too short for a database".to_owned())?;
    let mut headers = Headers { path, limits, file, problem: None };
    match &magic {
        b"SQLite format 3\0" => sqlite::read(content, log, &mut headers)?,
        [b'R', b'p', b'm', b'P', ..] => ndb::read(content, &mut headers)?,
        [.., 0x61, 0x15, 0x06, 0x00] => berkeley::read(content, u32::from_le_bytes, &mut headers)?,
        [.., 0x00, 0x06, 0x15, 0x61] => berkeley::read(content, u32::from_be_bytes, &mut headers)?,
        _ => return Err("it is no database of rpm".to_owned()),
    }
    headers.problem.map_or(Ok(()), Err)
}

/// Collects package headers from a database. Continues after a damaged header.
struct Headers<'a> {
    path: &'a str,
    limits: &'a Limits,
    file: &'a mut File,
    /// The first problem.
    problem: Option<String>,
}

impl Headers<'_> {
    fn add(&mut self, header: Result<&[u8], String>) {
        let result = header.and_then(|header| {
            let header = Header::new(header).ok_or("a package header is malformed")?;
            header.add_to(self.file, self.path, self.limits)
        });
        if let Err(problem) = result {
            self.problem.get_or_insert(problem);
        }
    }
}

#[cfg(test)]
#[path = "rpm_test.rs"]
mod tests;
