//! Keeps the last lines of the log in memory, for the support bundle.

use std::collections::VecDeque;
use std::io::{self, Write};

use parking_lot::Mutex;

const MAX_LINES: usize = 1000;
/// Maximum length of a line in bytes. Longer lines are cut.
const MAX_LINE_SIZE: usize = 2000;

/// The last lines. A static, because the process has only one log.
static RECENT: Mutex<VecDeque<String>> = Mutex::new(VecDeque::new());

/// Returns the last lines of the log, the oldest first.
pub fn recent_lines() -> Vec<String> {
    RECENT.lock().iter().cloned().collect()
}

/// Adds each text that is written to it as one line.
#[derive(Default)]
pub(super) struct RecentLinesWriter;

impl Write for RecentLinesWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let shown = String::from_utf8_lossy(&line[..line.len().min(MAX_LINE_SIZE)]).trim_end().to_owned();
        let mut recent = RECENT.lock();
        if recent.len() >= MAX_LINES {
            recent.pop_front();
        }
        recent.push_back(shown);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_lines_are_kept() {
        for number in 0..MAX_LINES + 5 {
            RecentLinesWriter.write_all(format!("line {number}\n").as_bytes()).expect("written");
        }
        RecentLinesWriter.write_all(&[b'x'; 2 * MAX_LINE_SIZE]).expect("written");
        let lines = recent_lines();
        assert_eq!(lines.len(), MAX_LINES);
        assert_eq!(lines[MAX_LINES - 2], format!("line {}", MAX_LINES + 4));
        assert_eq!(lines[MAX_LINES - 1].len(), MAX_LINE_SIZE);
    }
}
