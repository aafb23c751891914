//! Reads files line by line, even if a file or a line is larger than the memory.

use std::io::{BufRead, BufReader, Read};

/// Maximum length of a line, in bytes. The rest of a longer line is skipped.
const MAX_LINE: u64 = 64 << 10;

/// Line reader that keeps only one line in memory.
pub(crate) struct Lines<R> {
    source: BufReader<R>,
    line: Vec<u8>,
    /// Whether the end of a line was skipped.
    pub(crate) has_long_line: bool,
}

impl<R: Read> Lines<R> {
    pub(crate) fn new(source: R) -> Self {
        Self { source: BufReader::new(source), line: Vec::new(), has_long_line: false }
    }

    /// Returns the next line without its line break; `None` at the end.
    pub(crate) fn next(&mut self) -> Result<Option<String>, String> {
        self.line.clear();
        let count = self.source.by_ref().take(MAX_LINE).read_until(b'\n', &mut self.line);
        if count.map_err(|error| error.to_string())? == 0 {
            return Ok(None);
        }
        if self.line.last() == Some(&b'\n') {
            self.line.pop();
        } else if self.line.len() as u64 == MAX_LINE {
            self.has_long_line = true;
            self.source.skip_until(b'\n').map_err(|error| error.to_string())?;
        }
        Ok(Some(String::from_utf8_lossy(&self.line).into_owned()))
    }

    /// Fails if the end of a line was skipped.
    pub(crate) fn finish(self) -> Result<(), String> {
        if self.has_long_line { Err(format!("a line is longer than {MAX_LINE} bytes")) } else { Ok(()) }
    }
}

/// Splits a line such as `Name: value`, and returns the name in lower case. `None`: the line is no field. A line that
/// begins with a blank continues the value before it, even if it looks like a field.
pub(crate) fn header_field(line: &str) -> Option<(String, &str)> {
    let (name, value) = line.split_once(':').filter(|_| !line.starts_with([' ', '\t']))?;
    Some((name.to_ascii_lowercase(), value.trim()))
}
