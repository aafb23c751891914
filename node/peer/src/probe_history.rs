//! Decides from the probes of one peer which transport to use, when to probe again, and what to report.

use std::time::Duration;

use proto::reachability::{Reachability, TransportState};
use tokio::time::Instant;

use crate::protocol::ConnectionClass;

/// Number of failed probes in a row after which a fault is reported. A busy machine or a restart can fail fewer. Traffic
/// changes its transport after the first one, because a mistake there costs little.
const FAILURES_TO_REPORT: u32 = 3;
const RECOVERY_TIME: Duration = Duration::from_secs(30);
/// Largest factor by which [`ProbeIntervals::degraded`] grows.
const MAX_SLOWDOWN: u32 = 30;
/// Time after which a peer without faults gets a full probe again, which also tries jumbo frames.
const FULL_PROBE_INTERVAL: Duration = Duration::from_secs(600);

/// Times between the starts of two probes of a peer.
#[derive(Clone, Copy, Debug)]
pub struct ProbeIntervals {
    /// After a call or stream has failed, and until a fault is confirmed.
    pub in_doubt: Duration,
    /// While a fault lasts.
    pub degraded: Duration,
    /// While everything works. `None`: never.
    pub healthy: Option<Duration>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProbeResults {
    /// Whether the last probe got any response.
    pub is_reached: bool,
    /// Faults that several probes in a row have found.
    pub confirmed: Reachability,
}

#[derive(Debug, Default)]
pub(crate) struct ProbeHistory {
    latest: Option<Reachability>,
    /// Failed probes in a row, over UDP and TCP.
    failures: [u32; 2],
    started: Option<Instant>,
    is_running: bool,
    /// Last time at which the peer counted as down.
    down_at: Option<Instant>,
    is_suspected: bool,
    /// The last probe began while blobs filled the link, so it skipped TCP and large messages.
    was_loaded: bool,
    full_probe_started: Option<Instant>,
    /// Bytes that each kind of connection had moved at the end of the last probe.
    pub(crate) bytes_moved: [u64; 2],
}

impl ProbeHistory {
    /// Requests an early probe, because a call or stream failed or is slow to open.
    pub(crate) fn suspect(&mut self) {
        self.is_suspected = true;
    }

    /// Returns whether a probe is due. If so, it counts as running until [`Self::finish`].
    pub(crate) fn start_if_due(&mut self, intervals: ProbeIntervals, is_loaded: bool, now: Instant) -> bool {
        let is_unconfirmed = self.failures.iter().any(|failures| (1..FAILURES_TO_REPORT).contains(failures));
        let is_known_down =
            intervals.healthy.is_none() && self.failures.iter().all(|failures| *failures >= MAX_SLOWDOWN);
        let is_in_doubt = self.is_suspected || (self.was_loaded && !is_loaded);
        let interval = if (is_in_doubt && !is_known_down) || is_unconfirmed {
            Some(intervals.in_doubt)
        } else if self.latest().has_fault() {
            // A node that saves the probes of healthy peers also saves most of those of a lasting fault.
            let repeats = self.failures[0]
                .max(self.failures[1])
                .saturating_sub(FAILURES_TO_REPORT)
                .clamp(1, MAX_SLOWDOWN);
            Some(intervals.degraded * if intervals.healthy.is_none() { repeats } else { 1 })
        } else {
            intervals.healthy
        };
        let has_passed = |interval| self.started.is_none_or(|started| now - started >= interval);
        let is_due = !self.is_running && interval.is_some_and(has_passed);
        if is_due {
            let is_healthy = !is_in_doubt && self.latest == Some(Reachability::default());
            if !is_healthy
                || self.full_probe_started.is_none_or(|started| now - started >= FULL_PROBE_INTERVAL)
            {
                self.full_probe_started = Some(now);
            }
            (self.started, self.is_running, self.is_suspected) = (Some(now), true, false);
            self.was_loaded = is_loaded;
        }
        is_due
    }

    /// Whether the running probe only has to confirm that everything still works.
    pub(crate) fn is_routine(&self) -> bool {
        self.full_probe_started != self.started
    }

    /// Records a result. `None`: the peer refused the probe, which says nothing about the network.
    pub(crate) fn finish(&mut self, result: Option<Reachability>) {
        let (before, now) = (self.latest(), result.unwrap_or_default());
        // Failures while the peer was down do not count against a transport, nor the other way round.
        if before.responds() != now.responds() {
            self.failures = [0; 2];
        }
        for (failures, state) in self.failures.iter_mut().zip([now.udp, now.tcp]) {
            *failures = if state == TransportState::Works { 0 } else { failures.saturating_add(1) };
        }
        (self.latest, self.is_running) = (result, false);
    }

    /// Like [`Self::finish`], on a link to an edge. Under load, and while TCP still backs off after an outage, the failure of
    /// one transport moves traffic but comes no closer to a report.
    pub(crate) fn finish_on_edge_link(
        &mut self,
        result: Option<Reachability>,
        is_loaded: bool,
        now: Instant,
    ) {
        let before = self.failures;
        if !self.latest().responds() {
            self.down_at = Some(now);
        }
        self.finish(result);
        if self.latest().responds() && (is_loaded || self.down_at.is_some_and(|at| now - at < RECOVERY_TIME))
        {
            self.failures = [0, 1].map(|transport| self.failures[transport].min(before[transport].max(1)));
        }
    }

    pub(crate) fn latest(&self) -> Reachability {
        self.latest.unwrap_or_default()
    }

    /// Returns the only kind of connection that works. `None`: both do, or neither.
    pub(crate) fn only_class(&self) -> Option<ConnectionClass> {
        let latest = self.latest();
        match (latest.udp == TransportState::Works, latest.tcp == TransportState::Works) {
            (true, false) => Some(ConnectionClass::Control),
            (false, true) => Some(ConnectionClass::Bulk),
            _ => None,
        }
    }

    pub(crate) fn results(&self) -> ProbeResults {
        let latest = self.latest();
        let confirm =
            |state, failures| if failures >= FAILURES_TO_REPORT { state } else { TransportState::Works };
        let (udp, tcp) = (confirm(latest.udp, self.failures[0]), confirm(latest.tcp, self.failures[1]));
        ProbeResults {
            is_reached: self.latest.is_some_and(Reachability::responds),
            confirmed: Reachability { udp, tcp },
        }
    }
}

#[cfg(test)]
mod tests {
    use TransportState::{Silent, Works};

    use super::*;

    const NO_TCP: Reachability = Reachability { udp: Works, tcp: Silent };

    #[test]
    fn traffic_moves_at_once_but_only_a_lasting_fault_is_reported() {
        let mut history = ProbeHistory::default();
        // The peer was down before.
        (0..5).for_each(|_| history.finish(Some(Reachability { udp: Silent, ..NO_TCP })));
        assert_eq!((history.only_class(), history.results().is_reached), (None, false));
        for probe in 1..=FAILURES_TO_REPORT {
            history.finish(Some(NO_TCP));
            assert_eq!(history.only_class(), Some(ConnectionClass::Control));
            assert_eq!(history.results().confirmed.has_fault(), probe == FAILURES_TO_REPORT);
        }
        history.finish(Some(Reachability::default()));
        assert_eq!((history.only_class(), history.results().confirmed.has_fault()), (None, false));
    }

    #[test]
    fn without_a_regular_interval_only_trouble_causes_probes() {
        let (mut history, now, second) = (ProbeHistory::default(), Instant::now(), Duration::from_secs(1));
        let intervals = ProbeIntervals { in_doubt: second, degraded: 60 * second, healthy: None };
        assert!(!history.start_if_due(intervals, false, now));
        history.suspect();
        for probe in 0..FAILURES_TO_REPORT {
            assert!(history.start_if_due(intervals, false, now + probe * second));
            assert!(!history.start_if_due(intervals, false, now + 99 * second), "one at a time");
            history.finish(Some(NO_TCP));
        }
        assert!(!history.start_if_due(intervals, false, now + 9 * second));
        assert!(history.start_if_due(intervals, false, now + 99 * second));
    }

    #[test]
    fn a_full_probe_is_sent_first_in_doubt_after_a_fault_and_now_and_then() {
        let (mut history, start, second) = (ProbeHistory::default(), Instant::now(), Duration::from_secs(1));
        let intervals = ProbeIntervals { in_doubt: second, degraded: second, healthy: Some(second) };
        let works = Reachability::default();
        for (time, is_suspected, is_routine, result) in [
            (0, false, false, works),
            (1, false, true, works),
            (2, true, false, works),
            (3, false, true, NO_TCP),
            (4, false, false, works),
            (603, false, true, works),
            (604, false, false, works),
        ] {
            history.is_suspected = is_suspected;
            assert!(history.start_if_due(intervals, false, start + time * second));
            assert_eq!(history.is_routine(), is_routine, "at {time} s");
            history.finish(Some(result));
        }
    }

    #[test]
    fn a_probe_under_load_is_repeated_once_after_the_load() {
        let (mut history, now, second) = (ProbeHistory::default(), Instant::now(), Duration::from_secs(1));
        let intervals = ProbeIntervals { in_doubt: second, degraded: 60 * second, healthy: None };
        history.suspect();
        assert!(history.start_if_due(intervals, true, now));
        history.finish_on_edge_link(Some(Reachability::default()), true, now);
        assert!(!history.start_if_due(intervals, true, now + second));
        assert!(history.start_if_due(intervals, false, now + second));
        // On a slow link, the bytes of the probe itself look like load.
        history.finish_on_edge_link(Some(Reachability::default()), true, now + second);
        assert!(!history.start_if_due(intervals, false, now + 99 * second));
    }

    #[test]
    fn neither_load_nor_an_outage_looks_like_a_blocked_port() {
        let (mut history, start) = (ProbeHistory::default(), Instant::now());
        history.finish(Some(Reachability { udp: Silent, ..NO_TCP }));
        for (second, is_loaded, is_reported) in
            [(0, false, false), (40, true, false), (50, false, true), (60, true, true)]
        {
            (0..5).for_each(|_| {
                history.finish_on_edge_link(Some(NO_TCP), is_loaded, start + Duration::from_secs(second))
            });
            assert_eq!(history.results().confirmed.has_fault(), is_reported, "after {second} s");
        }
    }
}
