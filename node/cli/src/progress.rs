//! Shows the progress of commands that take longer than a second. It is printed to standard error, because standard
//! output only has the result.

use std::cell::Cell;
use std::io::{self, IsTerminal as _, Write as _};
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use crate::output::{bytes, printable, warn};

/// Interval on a terminal, where each line replaces the last one.
const TERMINAL_INTERVAL: Duration = Duration::from_secs(1);
/// Interval in a log, where each line stays.
const LOG_INTERVAL: Duration = Duration::from_secs(10);
/// Moves the cursor to the beginning of the line and clears it.
const CLEAR_LINE: &str = "\r\x1b[K";

/// Prints a message that stays, in the place of a line of progress.
pub(crate) fn warn_over_progress(message: &str) {
    if io::stderr().is_terminal() {
        let _ = write!(io::stderr(), "{CLEAR_LINE}");
    }
    warn(message);
}

/// Shows on a terminal for how long a command has been waiting for a response. Dropping it stops the display.
pub(crate) struct WaitIndicator {
    running: Option<(Sender<()>, JoinHandle<()>)>,
}

impl WaitIndicator {
    pub(crate) fn start(url: &str) -> Self {
        if !io::stderr().is_terminal() {
            return Self { running: None };
        }
        let (stop, stopped) = channel();
        let (url, start) = (url.to_owned(), Instant::now());
        let thread = std::thread::spawn(move || {
            let mut is_shown = false;
            while stopped.recv_timeout(TERMINAL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let seconds = start.elapsed().as_secs();
                let _ = write!(io::stderr(), "{CLEAR_LINE}waiting for {url}: {seconds} s");
                is_shown = true;
            }
            if is_shown {
                let _ = write!(io::stderr(), "{CLEAR_LINE}");
            }
        });
        Self { running: Some((stop, thread)) }
    }
}

impl Drop for WaitIndicator {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.running.take() {
            drop(stop);
            let _ = thread.join();
        }
    }
}

/// Shows the latest state of a long task: in one line on a terminal, and as a new line now and then in a log.
pub(crate) struct StatusLine {
    shown: Option<Instant>,
    is_terminal: bool,
}

impl StatusLine {
    pub(crate) fn new() -> Self {
        Self { shown: None, is_terminal: io::stderr().is_terminal() }
    }

    pub(crate) fn show(&mut self, text: &str) {
        let interval = if self.is_terminal { TERMINAL_INTERVAL } else { LOG_INTERVAL };
        if self.shown.is_some_and(|shown| shown.elapsed() < interval) {
            return;
        }
        self.shown = Some(Instant::now());
        let (start, end) = if self.is_terminal { (CLEAR_LINE, "") } else { ("", "\n") };
        let _ = write!(io::stderr(), "{start}{}{end}", printable(text));
    }
}

impl Drop for StatusLine {
    fn drop(&mut self) {
        if self.is_terminal && self.shown.is_some() {
            let _ = write!(io::stderr(), "{CLEAR_LINE}");
        }
    }
}

/// Shows how many bytes of a transfer were sent or received.
pub struct TransferProgress {
    total: Option<u64>,
    done: u64,
    shown: Instant,
    is_terminal: bool,
    has_line: bool,
}

impl TransferProgress {
    /// `total` is the size in bytes, if it is known.
    pub fn new(total: Option<u64>) -> Self {
        Self {
            total,
            done: 0,
            shown: Instant::now(),
            is_terminal: io::stderr().is_terminal(),
            has_line: false,
        }
    }

    /// Adds bytes, and shows the new sum at most once a second.
    pub fn add(&mut self, count: u64) {
        self.done += count;
        let interval = if self.is_terminal { TERMINAL_INTERVAL } else { LOG_INTERVAL };
        if self.shown.elapsed() < interval {
            return;
        }
        self.shown = Instant::now();
        self.has_line = self.is_terminal;
        let total = self.total.map(|total| format!(" of {}", bytes(total))).unwrap_or_default();
        let (start, end) = if self.is_terminal { (CLEAR_LINE, "") } else { ("", "\n") };
        let _ = write!(io::stderr(), "{start}{}{total}{end}", bytes(self.done));
    }
}

impl Drop for TransferProgress {
    fn drop(&mut self) {
        if self.has_line {
            let _ = write!(io::stderr(), "{CLEAR_LINE}");
        }
    }
}

/// Estimates the end of a task from repeated observations of the number of items that are left. Keeps the observation
/// from which the rate is measured: the number of items and its time.
#[derive(Default)]
pub(crate) struct Countdown(Cell<Option<(u64, Instant)>>);

impl Countdown {
    /// Describes the time until no items are left. Empty at the first observation, and when the number has grown above
    /// that of the kept observation.
    pub(crate) fn time_left(&self, left: u64, now: Instant) -> String {
        let begin = self.0.get().filter(|(first, _)| (1..=*first).contains(&left));
        let (first, start) = begin.unwrap_or((left, now));
        self.0.set(Some((first, start)));
        time_left(first, left, now.duration_since(start))
    }
}

/// Describes the time for the last `left` of `first` items, at the average rate so far, such as `, about 2m left`.
/// Empty if no item is done yet.
pub(crate) fn time_left(first: u64, left: u64, elapsed: Duration) -> String {
    let Some(done) = first.checked_sub(left).filter(|done| *done > 0 && left > 0) else {
        return String::new();
    };
    let seconds = elapsed.as_millis() * u128::from(left) / u128::from(done) / 1000;
    let time = Duration::from_secs(u64::try_from(seconds).unwrap_or(u64::MAX).max(1));
    format!(", about {} left", humantime::format_duration(time))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_left_is_known_once_the_task_moves() {
        let (countdown, start) = (Countdown::default(), Instant::now());
        let at = |left, seconds| countdown.time_left(left, start + Duration::from_secs(seconds));
        assert_eq!([at(0, 0), at(100, 10), at(100, 20)], ["", "", ""]);
        assert_eq!(at(50, 30), ", about 20s left");
        assert_eq!(at(200, 40), "", "another disk was lost");
        assert_eq!(at(100, 50), ", about 10s left");
    }

    #[test]
    fn the_time_left_follows_from_the_rate_so_far() {
        let minute = Duration::from_secs(60);
        assert_eq!(time_left(100, 100, minute), "");
        assert_eq!(time_left(100, 120, minute), "", "a disk was lost meanwhile");
        assert_eq!(time_left(100, 0, minute), "");
        assert_eq!(time_left(100, 75, minute), ", about 3m left");
        assert_eq!(time_left(1_000_000, 1, minute), ", about 1s left");
        assert_eq!(time_left(u64::MAX, 1, Duration::MAX), ", about 1s left");
    }
}
