//! Circuit breaker: pauses requests to an upstream registry after failures, a rate limit or a refused login, and
//! notices when an outage begins and ends.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use outgoing::{OutgoingError, RemoteError};
use parking_lot::Mutex;

/// Number of failures in a row that start a pause.
const MAX_FAILURES: u32 = 3;
/// Length of the first pause. Each further failure doubles it.
const FIRST_PAUSE: Duration = Duration::from_secs(10);
const MAX_PAUSE: Duration = Duration::from_secs(300);
/// Length of the first pause after a rate limit for which the registry states no time. Each further one in a row
/// doubles it.
pub(super) const FIRST_RATE_LIMIT_PAUSE: Duration = Duration::from_secs(1);
const MAX_RATE_LIMIT_PAUSE: Duration = Duration::from_secs(60);
/// Length of the pause after a refused login. Many registries lock a user out after some wrong passwords.
const WRONG_LOGIN_PAUSE: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PauseReason {
    #[default]
    Failures,
    RateLimit,
    /// A changed credential ends this pause, because each version of a credential has its own circuit breaker.
    WrongLogin,
}

impl fmt::Display for PauseReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Failures => "it failed",
            Self::RateLimit => "it limits them",
            Self::WrongLogin => "it refuses the user name or password",
        })
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct FailureState {
    failures: u32,
    /// Number of pauses in a row for a rate limit without a time.
    rate_limits: u32,
    paused_until: Option<Instant>,
    reason: PauseReason,
    /// Whether the last request failed or was limited.
    is_outage: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OutageChange {
    Began,
    Ended,
}

/// Pause that is not over yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pause {
    pub left: Duration,
    pub reason: PauseReason,
}

impl FailureState {
    fn remaining_pause(self, now: Instant) -> Option<Pause> {
        let left = self.paused_until?.checked_duration_since(now).filter(|left| !left.is_zero())?;
        Some(Pause { left, reason: self.reason })
    }
}

/// Failures of one registry with one credential. Clones share them.
#[derive(Clone, Debug, Default)]
pub(super) struct CircuitBreaker(Arc<Mutex<FailureState>>);

impl CircuitBreaker {
    /// Returns the rest of the pause at `now`, if there is one.
    pub(super) fn remaining_pause(&self, now: Instant) -> Option<Pause> {
        self.0.lock().remaining_pause(now)
    }

    /// Records the result of a request. Returns whether an outage began or ended with it.
    pub(super) fn record<T>(&self, outcome: &Result<T, RemoteError>, now: Instant) -> Option<OutageChange> {
        let mut state = self.0.lock();
        let was_outage = state.is_outage;
        let pause = match outcome {
            Err(RemoteError::RateLimited(Some(after))) => {
                Some(((*after).min(12 * MAX_PAUSE), PauseReason::RateLimit))
            }
            Err(error) if error.is_wrong_login() => {
                *state = FailureState::default();
                Some((WRONG_LOGIN_PAUSE, PauseReason::WrongLogin))
            }
            // During a pause, only requests that began before it can still fail. They do not extend the pause.
            Err(error) if is_outage(error) && state.remaining_pause(now).is_some() => None,
            Err(RemoteError::RateLimited(None)) => {
                let pause = FIRST_RATE_LIMIT_PAUSE.saturating_mul(1 << state.rate_limits.min(8));
                state.rate_limits = state.rate_limits.saturating_add(1);
                Some((pause.min(MAX_RATE_LIMIT_PAUSE), PauseReason::RateLimit))
            }
            Err(error) if is_outage(error) => {
                state.failures = state.failures.saturating_add(1);
                let extra_failures = state.failures.checked_sub(MAX_FAILURES);
                extra_failures.map(|extra_failures| {
                    let pause = FIRST_PAUSE.saturating_mul(1 << extra_failures.min(8)).min(MAX_PAUSE);
                    (pause, PauseReason::Failures)
                })
            }
            // Any other response shows that the registry works.
            _ => {
                *state = FailureState::default();
                None
            }
        };
        if let Some((pause, reason)) = pause {
            state.paused_until = Some(now + pause);
            state.reason = reason;
        }
        state.is_outage = outcome.as_ref().is_err_and(is_outage);
        match (was_outage, state.is_outage) {
            (false, true) => Some(OutageChange::Began),
            (true, false) => Some(OutageChange::Ended),
            _ => None,
        }
    }
}

/// Whether the registry does not respond, fails, or limits requests.
pub(super) fn is_outage(error: &RemoteError) -> bool {
    match error {
        RemoteError::RateLimited(_) | RemoteError::Unavailable(_) => true,
        // A manifest or list that is too large still shows that the registry responds.
        RemoteError::Outgoing(error) => !matches!(error, OutgoingError::TooLarge(_)),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_failures_double_the_pause() {
        let (breaker, now) = (CircuitBreaker::default(), Instant::now());
        let pause = |left| Some(Pause { left, reason: PauseReason::Failures });
        let fail = |now| breaker.record::<()>(&Err(RemoteError::Unavailable(String::new())), now);
        fail(now);
        fail(now);
        assert_eq!(breaker.remaining_pause(now), None);
        fail(now);
        assert_eq!(breaker.remaining_pause(now), pause(FIRST_PAUSE));
        fail(now);
        assert_eq!(breaker.remaining_pause(now), pause(FIRST_PAUSE), "the request began before the pause");
        assert_eq!(breaker.remaining_pause(now + FIRST_PAUSE), None, "the pause is over");
        fail(now + FIRST_PAUSE);
        assert_eq!(breaker.remaining_pause(now + FIRST_PAUSE), pause(FIRST_PAUSE * 2));
        breaker.record(&Ok(()), now);
        assert_eq!(breaker.remaining_pause(now), None);
        breaker.record::<()>(&Err(RemoteError::RateLimited(Some(Duration::from_secs(7)))), now);
        let limited = Pause { left: Duration::from_secs(7), reason: PauseReason::RateLimit };
        assert_eq!(breaker.remaining_pause(now), Some(limited));
    }

    #[test]
    fn a_rate_limit_without_a_time_pauses_briefly_at_first() {
        let (breaker, mut now) = (CircuitBreaker::default(), Instant::now());
        let mut limit = || {
            // The second request began before the pause.
            for _ in 0..2 {
                breaker.record::<()>(&Err(RemoteError::RateLimited(None)), now);
            }
            let left = breaker.remaining_pause(now).unwrap().left;
            now += left;
            left.as_secs()
        };
        assert_eq!([(); 8].map(|()| limit()), [1, 2, 4, 8, 16, 32, 60, 60]);
        breaker.record(&Ok(()), Instant::now());
        assert_eq!(limit(), 1);
    }

    #[test]
    fn an_outage_begins_and_ends_once() {
        let (breaker, now) = (CircuitBreaker::default(), Instant::now());
        let fail = || breaker.record::<()>(&Err(RemoteError::Unavailable(String::new())), now);
        assert_eq!([fail(), fail(), fail(), fail()], [Some(OutageChange::Began), None, None, None]);
        assert_eq!(breaker.record::<()>(&Err(RemoteError::RateLimited(None)), now), None);
        // Any other response shows that the registry works.
        assert_eq!(breaker.record::<()>(&Err(RemoteError::NotFound), now), Some(OutageChange::Ended));
        assert_eq!(breaker.record(&Ok(()), now), None);
        let too_large = RemoteError::Outgoing(OutgoingError::TooLarge(1));
        assert_eq!(breaker.record::<()>(&Err(too_large), now), None);
    }
}
