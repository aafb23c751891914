//! The files of an audit log, or of a copy of one: reads their lines in both directions, and extends a copy. Blocks.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::ops::ControlFlow;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

/// Number of files that are kept.
pub(super) const MAX_FILES: u64 = 16;
const FILE_SUFFIX: &str = ".jsonl";
/// Bytes that are read at once, backwards. More than any line has.
const BLOCK_SIZE: u64 = 256 << 10;

/// The creation time of a file, and an offset in it. A copy has the same positions as its log.
pub type Position = (u64, u64);

#[derive(Clone, Debug)]
pub struct LogFiles(pub PathBuf);

/// Whole lines of one file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lines {
    pub start: Position,
    pub text: String,
}

impl Lines {
    pub fn end(&self) -> Position {
        (self.start.0, self.start.1.saturating_add(self.text.len() as u64))
    }
}

impl LogFiles {
    /// Returns the creation time of the oldest file, and whether older ones may have been deleted.
    pub fn start(&self) -> io::Result<Option<(u64, bool)>> {
        let files = file_times(&self.0)?;
        Ok(files.first().map(|oldest| (*oldest, files.len() as u64 >= MAX_FILES)))
    }

    pub fn end(&self) -> io::Result<Position> {
        let Some(newest) = file_times(&self.0)?.pop() else { return Ok((0, 0)) };
        Ok((newest, fs::metadata(path(&self.0, newest))?.len()))
    }

    /// Returns the start of the file that was the newest at this time.
    pub fn position_at(&self, time_ms: u64) -> io::Result<Position> {
        Ok((file_times(&self.0)?.into_iter().rfind(|file| *file <= time_ms).unwrap_or(0), 0))
    }

    /// Returns up to `max_bytes` after `from`. `None`: there are no more lines now.
    pub fn lines_after(&self, from: Position, max_bytes: u64) -> io::Result<Option<Lines>> {
        for file in file_times(&self.0)?.into_iter().filter(|file| *file >= from.0) {
            let start = from.max((file, 0));
            let mut text = self.read(start, max_bytes)?;
            // Without a line end, the line is still being written, or is too long to be an entry.
            let is_too_long = text.len() as u64 == max_bytes;
            text.truncate(text.rfind('\n').map_or(if is_too_long { text.len() } else { 0 }, |last| last + 1));
            if !text.is_empty() {
                return Ok(Some(Lines { start, text }));
            }
        }
        Ok(None)
    }

    /// Visits the lines before `end`, the newest first, down to the file of `since_ms`.
    pub(super) fn visit_backwards(
        &self,
        end: Position,
        since_ms: u64,
        mut visit: impl FnMut(&str) -> ControlFlow<()>,
    ) -> io::Result<()> {
        let wanted = self.position_at(since_ms)?.0..=end.0;
        for file in file_times(&self.0)?.into_iter().rev().filter(|file| wanted.contains(file)) {
            let mut until = if file == end.0 {
                end.1
            } else {
                fs::metadata(path(&self.0, file)).map_or(0, |file| file.len())
            };
            while until > 0 {
                let from = until.saturating_sub(BLOCK_SIZE);
                let text = self.read((file, from), until - from)?;
                // The first line may begin in the block before.
                let first = text
                    .find('\n')
                    .map(|at| at + 1)
                    .filter(|first| from > 0 && *first < text.len())
                    .unwrap_or(0);
                if text[first..].lines().rev().try_for_each(&mut visit).is_break() {
                    return Ok(());
                }
                until = from + first as u64;
            }
        }
        Ok(())
    }

    /// Adds lines to a copy durably, if they continue it. Returns its end.
    pub fn extend(&self, lines: &Lines) -> io::Result<Position> {
        fs::create_dir_all(&self.0)?;
        let end = self.end()?;
        let is_new_file = lines.start.0 > end.0 && lines.start.1 == 0;
        if lines.text.is_empty() || (lines.start != end && !is_new_file) {
            return Ok(end);
        }
        let mut file =
            OpenOptions::new().create(true).append(true).mode(0o600).open(path(&self.0, lines.start.0))?;
        file.write_all(lines.text.as_bytes())?;
        file.sync_data()?;
        for old in file_times(&self.0)?.into_iter().rev().skip(MAX_FILES as usize) {
            fs::remove_file(path(&self.0, old))?;
        }
        Ok(lines.end())
    }

    /// Cuts a copy to the end of its log, which can lose its last second in a power cut.
    pub fn truncate(&self, (file, length): Position) -> io::Result<()> {
        match self.end()? {
            end if end.0 == file && end.1 > length => {
                OpenOptions::new().write(true).open(path(&self.0, file))?.set_len(length)
            }
            _ => Ok(()),
        }
    }

    /// Bytes that are not UTF-8 become `?`, so that offsets stay the same. A file that was deleted meanwhile is empty.
    fn read(&self, (file, offset): Position, length: u64) -> io::Result<String> {
        let mut file = match File::open(path(&self.0, file)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(String::new()),
            file => file?,
        };
        let rest = file.metadata()?.len().saturating_sub(offset).min(length);
        let mut bytes = Vec::with_capacity(rest as usize);
        if rest > 0 {
            file.seek(SeekFrom::Start(offset))?;
            file.take(rest).read_to_end(&mut bytes)?;
        }
        Ok(String::from_utf8(bytes).unwrap_or_else(|error| {
            error
                .as_bytes()
                .utf8_chunks()
                .map(|chunk| chunk.valid().to_owned() + &"?".repeat(chunk.invalid().len()))
                .collect()
        }))
    }
}

pub(super) fn path(directory: &Path, created_ms: u64) -> PathBuf {
    directory.join(format!("{created_ms}{FILE_SUFFIX}"))
}

/// Returns the creation times of all files, the oldest first.
pub(super) fn file_times(directory: &Path) -> io::Result<Vec<u64>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(directory)? {
        let name = entry?.file_name();
        let number: Option<u64> = name.to_str().and_then(|name| name.strip_suffix(FILE_SUFFIX)?.parse().ok());
        names.extend(number);
    }
    names.sort_unstable();
    Ok(names)
}

/// Parses a position such as `1767225600000.512`.
pub fn parse_position(text: &str) -> Option<Position> {
    let (name, at) = text.split_once('.')?;
    Some((name.parse().ok()?, at.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_has_each_whole_line_once_and_reads_backwards() -> io::Result<()> {
        let directory = tempfile::tempdir()?;
        let [log, copy] = ["log", "copy"].map(|name| LogFiles(directory.path().join(name)));
        let all: Vec<String> =
            (0..9000).map(|number| format!("{number} {}", "ä".repeat(number % 90))).collect();
        log.extend(&Lines { start: (5, 0), text: all[..8000].join("\n") + "\n" })?;
        log.extend(&Lines { start: (9, 0), text: all[8000..].join("\n") + "\nhalf a li" })?;
        let mut end = (0, 0);
        while let Some(lines) = log.lines_after(end, 99_999)? {
            end = copy.extend(&lines)?;
            assert_eq!(copy.extend(&lines)?, end, "a repeat changes nothing");
        }
        for (since_ms, first) in [(0, 0), (9, 8000)] {
            let mut read = Vec::new();
            copy.visit_backwards(end, since_ms, |line| {
                read.push(line.to_owned());
                ControlFlow::Continue(())
            })?;
            assert!(read.iter().rev().eq(&all[first..]));
        }
        Ok(())
    }
}
