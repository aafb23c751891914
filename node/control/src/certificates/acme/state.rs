//! The document about one certificate from an ACME server, and the rules for when to order. No clock and no IO.

use cluster_core::json_document;
use proto::admin::certificate::CertificateInfo;
use serde::{Deserialize, Serialize};

use crate::certificates::stored::SealedKey;
use crate::certificates::x509::DAY_MS;
use crate::documents::Setting;

const MINUTE_MS: u64 = 60 * 1000;
const HOUR_MS: u64 = 60 * MINUTE_MS;
/// Pause after the first attempt. Each further one is four times as long, up to an hour: Let's Encrypt allows five
/// failed validations an hour.
const FIRST_PAUSE_MS: u64 = 15 * 1000;
/// Longest time for one order, including the DNS command.
pub(super) const ORDER_TIMEOUT_MS: u64 = 15 * MINUTE_MS;
/// Time between two requests for advice, if the server names none.
pub(super) const ADVICE_INTERVAL_MS: u64 = 6 * HOUR_MS;
/// A document that no node has used for this long is deleted.
const MAX_IDLE_MS: u64 = 30 * DAY_MS;
/// Longest reason of a failure, in bytes. The server writes most of it.
const MAX_FAILURE_BYTES: usize = 1000;

/// All times are milliseconds since 1970, by the cluster's clock.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct OrderState {
    pub(super) certificate: Option<IssuedCertificate>,
    /// When the next certificate is due.
    renew_ms: u64,
    /// When the server is asked again when to renew (RFC 9773).
    advice_ms: u64,
    /// Attempts since the last certificate, including one that runs.
    attempts: u32,
    /// No attempt begins before this time.
    retry_ms: u64,
    pub(super) running: Option<Attempt>,
    /// Why the last attempt failed.
    pub(super) failure: Option<String>,
}

json_document!(OrderState, Certificate);

impl Setting for OrderState {
    const NOUN: &'static str = "certificate order";
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct IssuedCertificate {
    /// PEM.
    pub(super) chain: String,
    pub(super) key: SealedKey,
    /// No advice makes it due earlier, so that a server cannot cause one order after the other.
    min_renew_ms: u64,
    pub(super) expires_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Attempt {
    /// Id of the node that orders.
    pub(super) node: String,
    pub(super) started_ms: u64,
    pub(super) challenges: Vec<Challenge>,
}

/// A challenge that nodes answer by TLS-ALPN-01 or HTTP-01.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Challenge {
    pub(super) host: String,
    pub(super) token: String,
    /// Not secret: everybody who asks gets it.
    pub(super) key_authorization: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Wait,
    Order,
    AskForAdvice,
}

impl OrderState {
    pub(super) fn next_attempt_ms(&self) -> u64 {
        self.renew_ms.max(self.retry_ms)
    }

    /// `is_working` tells whether the node of a running attempt can still finish it.
    pub(super) fn next_step(&self, now_ms: u64, is_working: impl FnOnce(&str) -> bool) -> Step {
        // A pause that ends later than any can was set by a wrong clock.
        let is_paused = (now_ms + 1..=now_ms + 2 * HOUR_MS).contains(&self.retry_ms);
        let is_recent = |attempt: &&Attempt| now_ms < attempt.started_ms + ORDER_TIMEOUT_MS + MINUTE_MS;
        if self.running.as_ref().filter(is_recent).is_some_and(|attempt| is_working(&attempt.node)) {
            Step::Wait
        } else if now_ms >= self.renew_ms && !is_paused {
            Step::Order
        } else if self.certificate.is_some() && self.attempts == 0 && now_ms >= self.advice_ms {
            Step::AskForAdvice
        } else {
            Step::Wait
        }
    }

    /// The pause begins now already, so that a node that crashes in each attempt cannot use up the server's limits.
    pub(super) fn started(self, node: String, now_ms: u64) -> Self {
        let attempts = self.attempts.saturating_add(1);
        let running = Some(Attempt { node, started_ms: now_ms, challenges: Vec::new() });
        Self { attempts, retry_ms: now_ms + pause_ms(attempts), running, ..self }
    }

    /// `retry_after_ms`: the pause that the server has asked for.
    pub(super) fn failed(self, mut reason: String, retry_after_ms: Option<u64>, now_ms: u64) -> Self {
        reason.truncate(reason.floor_char_boundary(MAX_FAILURE_BYTES));
        let pause_ms = pause_ms(self.attempts).max(retry_after_ms.unwrap_or(0).min(HOUR_MS));
        Self { retry_ms: now_ms + pause_ms, running: None, failure: Some(reason), ..self }
    }

    /// Returns the state after a successful order. Without advice, the next is due after two thirds of the lifetime.
    pub(super) fn issued(chain: String, key: SealedKey, info: &CertificateInfo, now_ms: u64) -> Self {
        let CertificateInfo { valid_from_ms, expires_ms, .. } = *info;
        let min_renew_ms = now_ms + (expires_ms.saturating_sub(now_ms) / 3).min(HOUR_MS);
        let renew_ms = min_renew_ms.max(expires_ms - expires_ms.saturating_sub(valid_from_ms) / 3);
        Self {
            certificate: Some(IssuedCertificate { chain, key, min_renew_ms, expires_ms }),
            renew_ms,
            ..Self::default()
        }
    }

    /// Follows the server's advice to renew within `window_ms`. `ask_in_ms`: when it wants to be asked again.
    pub(super) fn advised(
        self,
        window_ms: Option<(u64, u64)>,
        ask_in_ms: u64,
        random: u64,
        now_ms: u64,
    ) -> Self {
        let advice_ms = now_ms + ask_in_ms.clamp(MINUTE_MS, DAY_MS);
        let renew_ms = match (window_ms, &self.certificate) {
            // A renewal that is due stays due: an operator may have requested it meanwhile.
            (Some((start, end)), Some(issued)) if self.renew_ms > now_ms && start < end => {
                let chosen = if (start..end).contains(&self.renew_ms) {
                    self.renew_ms
                } else {
                    start + random % (end - start)
                };
                let latest = issued.expires_ms - issued.expires_ms.saturating_sub(issued.min_renew_ms) / 10;
                chosen.min(latest).max(issued.min_renew_ms)
            }
            _ => self.renew_ms,
        };
        Self { renew_ms, advice_ms, ..self }
    }

    pub(super) fn requested(self, now_ms: u64) -> Self {
        Self { renew_ms: self.renew_ms.min(now_ms), retry_ms: now_ms, failure: None, ..self }
    }

    /// Forgets the certificate if it is `lost`.
    pub(super) fn without(self, lost: &IssuedCertificate) -> Self {
        if self.certificate.as_ref() == Some(lost) {
            Self { certificate: None, renew_ms: 0, ..self }
        } else {
            self
        }
    }

    pub(super) fn is_abandoned(&self, now_ms: u64) -> bool {
        let expires_ms = self.certificate.as_ref().map_or(0, |issued| issued.expires_ms);
        expires_ms.max(self.retry_ms).saturating_add(MAX_IDLE_MS) < now_ms
    }
}

fn pause_ms(attempts: u32) -> u64 {
    FIRST_PAUSE_MS.saturating_mul(4_u64.saturating_pow(attempts.saturating_sub(1))).min(HOUR_MS)
}

#[cfg(test)]
mod tests {
    use super::*;

    const START_MS: u64 = 20_000 * DAY_MS;

    fn issued(valid_from_ms: u64, expires_ms: u64) -> OrderState {
        let (names, issuer, fingerprint) = Default::default();
        let info = CertificateInfo { names, issuer, valid_from_ms, expires_ms, fingerprint };
        OrderState::issued(String::new(), SealedKey::default(), &info, START_MS)
    }

    fn day(number: u64) -> u64 {
        START_MS + number * DAY_MS
    }

    #[test]
    fn a_certificate_is_renewed_after_two_thirds_of_its_lifetime_but_never_at_once() {
        let state = issued(day(0), day(90));
        assert_eq!(state.next_step(day(0), |_| true), Step::AskForAdvice);
        let state = state.advised(None, u64::MAX, 0, day(59));
        assert_eq!(
            [day(60) - 1, day(60)].map(|now_ms| state.next_step(now_ms, |_| true)),
            [Step::Wait, Step::Order]
        );
        let backdated = issued(day(0) - HOUR_MS, day(0) + 3 * MINUTE_MS);
        assert_eq!(backdated.next_attempt_ms(), day(0) + MINUTE_MS);
    }

    #[test]
    fn advice_moves_the_renewal_within_bounds() {
        let advised =
            |start, end| issued(day(0), day(90)).advised(Some((start, end)), 0, 7, day(0)).next_attempt_ms();
        assert_eq!(advised(day(10), day(11)), day(10) + 7);
        assert_eq!(advised(day(59), day(61)), day(60));
        assert_eq!(advised(0, 1), day(0) + HOUR_MS);
        assert!((day(80)..day(82)).contains(&advised(day(95), day(96))));
        assert_eq!(advised(day(11), day(10)), day(60));
        let requested = issued(day(0), day(90)).requested(day(1));
        assert_eq!(requested.advised(Some((day(10), day(11))), 0, 0, day(1)).next_attempt_ms(), day(1));
    }

    #[test]
    fn failures_keep_the_certificate_and_are_at_most_five_an_hour() {
        let (mut state, mut starts) = (issued(day(0), day(90)), Vec::new());
        for _ in 0..30 {
            let now_ms = state.next_attempt_ms();
            starts.push(now_ms);
            state = state.started("a".into(), now_ms).failed("é".repeat(900), None, now_ms);
        }
        assert!(starts.windows(6).all(|six| six[5] - six[0] > HOUR_MS));
        assert_eq!(starts[29] - starts[28], HOUR_MS);
        assert!(state.certificate.is_some() && state.failure.as_ref().unwrap().len() == MAX_FAILURE_BYTES);
        let limited = OrderState::default().failed(String::new(), Some(5 * MINUTE_MS), day(0));
        assert_eq!(limited.next_attempt_ms(), day(0) + 5 * MINUTE_MS);
        assert_eq!(state.requested(day(70)).next_step(day(70), |_| true), Step::Order);
    }

    #[test]
    fn another_node_takes_over_only_from_one_that_is_gone() {
        let state = OrderState::default().started("a".into(), day(0));
        assert_eq!(state.next_step(day(0) + 1, |_| false), Step::Wait);
        assert_eq!(state.next_step(day(0) - DAY_MS, |_| false), Step::Order, "the clock was ahead");
        assert_eq!(state.next_step(day(0) + MINUTE_MS, |_| true), Step::Wait);
        assert_eq!(state.next_step(day(0) + MINUTE_MS, |node| node != "a"), Step::Order);
        assert_eq!(state.next_step(day(0) + HOUR_MS, |_| true), Step::Order);
    }
}
