//! Decides when requests to a server pause, from the meanings of its answers.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::fault::Fault;

/// Failures in a row that start a pause.
const MAX_FAILURES: u32 = 3;
/// Maximum number of failing items that are remembered.
const MAX_FAILING_ITEMS: usize = 1000;
/// Shortest pause in milliseconds. After a `Retry-After` of 0, it doubles like the others.
const MIN_WAIT_MS: u64 = 100;
/// Time for which a refused login is reported after its pause, if nothing sends it again.
const REFUSAL_AGE: Duration = Duration::from_secs(3600);

/// The first and the longest pause for each cause, in milliseconds. Each pause in a row is twice as long as the last.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Delays {
    down: (u64, u64),
    login: (u64, u64),
    /// For a server that names no time.
    slow_down: (u64, u64),
    /// Limit for the time that it names.
    asked_ms: u64,
}

impl Delays {
    pub(crate) const USUAL: Self = Self {
        down: (10_000, 300_000),
        login: (30_000, 300_000),
        slow_down: (1000, 60_000),
        asked_ms: u64::MAX,
    };
    /// For a server without which clients cannot pull or log in. Its return must be noticed soon, although
    /// MinIO asks for a minute or two while it starts.
    pub(crate) const BRIEF: Self =
        Self { down: (100, 2000), login: (1000, 30_000), slow_down: (100, 5000), asked_ms: 10_000 };
}

/// Pause that is not over yet.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}; requests are paused for another {} s", .left.as_millis().div_ceil(1000))]
pub struct Pause {
    pub left: Duration,
    pub fault: Fault,
    /// The failure with which it began.
    pub reason: Arc<str>,
}

/// What is known about one server.
#[derive(Debug, Default)]
pub(crate) struct Pace {
    /// The last pause, and its end. It is kept until the server works.
    last: Option<(Fault, Arc<str>, Instant)>,
    failures: u32,
    refusals: u32,
    slow_downs: u32,
    /// Items whose further failures say nothing new about the server.
    failing: HashSet<String>,
}

impl Pace {
    pub(crate) fn pause(&self, now: Instant) -> Option<Pause> {
        let (fault, reason, end) = self.last.as_ref().filter(|(.., end)| now < *end)?;
        let left = *end - now;
        let fault = if let Fault::SlowDown(_) = fault { Fault::SlowDown(Some(left)) } else { *fault };
        Some(Pause { left, fault, reason: reason.clone() })
    }

    /// Returns the reason if the server has refused the login at its last use, and that was lately.
    pub(crate) fn refused_login(&self, now: Instant) -> Option<Arc<str>> {
        let (fault, reason, end) = self.last.as_ref()?;
        (*fault == Fault::LoginRefused && now < *end + REFUSAL_AGE).then(|| reason.clone())
    }

    /// Records an answer that shows that the server works, whatever it says about the item.
    pub(crate) fn works(&mut self, item: &str, now: Instant) {
        self.failing.remove(item);
        self.slow_downs = 0;
        self.resume(now);
    }

    /// Ends a pause, unless the server has asked for it.
    pub(crate) fn resume(&mut self, now: Instant) {
        (self.failures, self.refusals) = (0, 0);
        self.last.take_if(|(fault, _, end)| !matches!(fault, Fault::SlowDown(_)) || *end <= now);
    }

    pub(crate) fn keeps_up(&mut self) {
        self.slow_downs = 0;
    }

    pub(crate) fn fails(&mut self, item: &str, fault: Fault, reason: Arc<str>, delays: Delays, now: Instant) {
        let running = self.pause(now);
        let length = match fault {
            Fault::SlowDown(Some(Duration::ZERO)) if running.is_none() => {
                doubled((MIN_WAIT_MS, delays.slow_down.1), next(&mut self.slow_downs))
            }
            Fault::SlowDown(Some(asked)) if running.as_ref().is_none_or(|pause| pause.left < asked) => {
                asked.clamp(Duration::from_millis(MIN_WAIT_MS), Duration::from_millis(delays.asked_ms))
            }
            Fault::Local => return,
            _ if !fault.is_outage() => return self.works(item, now),
            // The request began before the pause.
            _ if running.is_some() => return,
            Fault::SlowDown(_) => doubled(delays.slow_down, next(&mut self.slow_downs)),
            Fault::LoginRefused => doubled(delays.login, next(&mut self.refusals)),
            Fault::Failed if !self.is_new_failure(item) => return,
            _ => match (next(&mut self.failures) + 1).checked_sub(MAX_FAILURES) {
                Some(earlier_pauses) => doubled(delays.down, earlier_pauses),
                None => return,
            },
        };
        self.last = Some((if fault == Fault::Failed { Fault::Down } else { fault }, reason, now + length));
    }

    fn is_new_failure(&mut self, item: &str) -> bool {
        if self.failing.len() >= MAX_FAILING_ITEMS && !self.failing.contains(item) {
            self.failing.clear();
        }
        self.failing.insert(item.to_owned())
    }
}

/// Returns a count, and adds one to it, up to a number that no pause needs.
fn next(count: &mut u32) -> u32 {
    std::mem::replace(count, (*count + 1).min(20))
}

fn doubled((first_ms, longest_ms): (u64, u64), times: u32) -> Duration {
    Duration::from_millis((first_ms << times).min(longest_ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the pause after each answer in seconds. The next answer comes when it is over. `None`: a success.
    fn pauses<const N: usize>(answers: [(&str, Option<Fault>); N]) -> [u64; N] {
        let (mut pace, mut now) = (Pace::default(), Instant::now());
        answers.map(|(item, fault)| {
            match fault {
                Some(fault) => pace.fails(item, fault, "".into(), Delays::USUAL, now),
                None => pace.works(item, now),
            }
            let left = pace.pause(now).map_or(Duration::ZERO, |pause| pause.left);
            now += left;
            left.as_secs()
        })
    }

    #[test]
    fn pauses_double_until_the_server_works() {
        let (down, login, slow) = (Some(Fault::Down), Some(Fault::LoginRefused), Some(Fault::SlowDown(None)));
        assert_eq!(pauses([("a", down); 9]), [0, 0, 10, 20, 40, 80, 160, 300, 300]);
        assert_eq!(pauses([("a", login); 6]), [30, 60, 120, 240, 300, 300]);
        assert_eq!(pauses([("a", slow); 8]), [1, 2, 4, 8, 16, 32, 60, 60]);
        assert_eq!(pauses([("a", Some(Fault::SlowDown(Some(Duration::ZERO)))); 7]), [0, 0, 0, 0, 1, 3, 6]);
        for works in [None, Some(Fault::Missing), Some(Fault::Unusable)] {
            let answers = [down, down, works, down, login, works, login, slow, works, slow];
            assert_eq!(pauses(answers.map(|fault| ("a", fault))), [0, 0, 0, 0, 30, 0, 30, 1, 0, 1]);
        }
    }

    #[test]
    fn only_several_new_items_show_that_the_server_is_down() {
        let failed = Some(Fault::Failed);
        assert_eq!(pauses([("a", failed); 5]), [0; 5]);
        assert_eq!(pauses(["a", "b", "c", "a", "d"].map(|item| (item, failed))), [0, 0, 10, 0, 20]);
        let known = [("a", failed), ("b", failed), ("x", None), ("c", failed), ("a", failed), ("b", failed)];
        assert_eq!(pauses(known), [0; 6]);
    }

    #[test]
    fn requests_that_began_earlier_neither_end_nor_shorten_the_time_that_was_asked() {
        let (mut pace, now, asked) = (Pace::default(), Instant::now(), Duration::from_secs(7));
        for fault in
            [Fault::SlowDown(Some(asked)), Fault::SlowDown(Some(asked / 7)), Fault::Down, Fault::Missing]
        {
            pace.fails("a", fault, "".into(), Delays::USUAL, now);
        }
        pace.resume(now);
        assert_eq!(pace.pause(now).map(|pause| pause.fault), Some(Fault::SlowDown(Some(asked))));
        assert_eq!(pace.pause(now + asked), None);
    }

    #[test]
    fn a_refused_login_is_reported_until_it_works_or_is_long_unused() {
        let (mut pace, now) = (Pace::default(), Instant::now());
        pace.fails("a", Fault::LoginRefused, "wrong".into(), Delays::USUAL, now);
        assert_eq!(pace.refused_login(now + REFUSAL_AGE).as_deref(), Some("wrong"));
        assert_eq!(pace.refused_login(now + 2 * REFUSAL_AGE), None);
        pace.works("b", now);
        assert_eq!(pace.refused_login(now), None);
    }
}
