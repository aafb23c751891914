//! Decides when work that was set aside is tried again.

use std::collections::BTreeMap;

use outgoing::Fault;
use proto::admin::integration::DeadLetter;

use crate::job_run::clock::due_ms;

const MINUTE_MS: u64 = 60 * 1000;
/// The first and the longest delay of [`Retry::Soon`] and [`Retry::Rarely`]. Each is twice as long as the one before it.
const SOON_MS: (u64, u64) = (10 * 1000, 10 * MINUTE_MS);
const RARELY_MS: (u64, u64) = (15 * MINUTE_MS, 24 * 60 * MINUTE_MS);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Retry {
    /// The failure may pass by itself.
    Soon,
    /// With the earlier letters of its repository. The item itself was not tried.
    Behind,
    /// Somebody has to change something first.
    Rarely,
    /// Only by a run that a person starts, because another attempt could do harm.
    ByHand,
}

impl Retry {
    /// Returns when an item is tried again after this answer of a server. `None`: not the item is the cause, so the run
    /// has to fail.
    pub(crate) fn after(fault: Fault) -> Option<Self> {
        match fault {
            Fault::Failed => Some(Self::Soon),
            _ if fault.stops_all() || fault == Fault::Local => None,
            _ => Some(Self::Rarely),
        }
    }

    /// Returns the time of the next attempt. `earlier` is the letter of the last one.
    pub(super) fn time_ms(self, earlier: Option<&DeadLetter>, now_ms: u64) -> Option<u64> {
        let (first_ms, longest_ms) = match self {
            Self::Soon => SOON_MS,
            Self::Behind => (0, 0),
            Self::Rarely => RARELY_MS,
            Self::ByHand => return None,
        };
        Some(now_ms + earlier.and_then(delay_ms).unwrap_or(0).saturating_mul(2).clamp(first_ms, longest_ms))
    }
}

fn delay_ms(letter: &DeadLetter) -> Option<u64> {
    Some(letter.retry_ms?.saturating_sub(letter.at_ms))
}

/// Whether the letter is [`Retry::Soon`] or [`Retry::Behind`].
pub(crate) fn is_waiting(letter: &DeadLetter) -> bool {
    delay_ms(letter).is_some_and(|delay_ms| delay_ms <= SOON_MS.1)
}

/// Whether the delays of [`Retry::Soon`] have stopped growing.
pub(crate) fn has_longest_delay(letter: &DeadLetter) -> bool {
    delay_ms(letter) >= Some(SOON_MS.1)
}

/// Returns the letters to try now. The waiting ones of a repository are due together, so that younger ones do not arrive
/// before older ones. A change of the job's settings at `changed_ms` ends all delays.
pub(super) fn due(mut letters: Vec<DeadLetter>, changed_ms: u64, now_ms: u64) -> Vec<DeadLetter> {
    let is_due = |letter: &DeadLetter| {
        let has_new_settings = letter.at_ms < changed_ms && changed_ms <= now_ms;
        letter.retry_ms.is_some_and(|ms| has_new_settings || due_ms(letter.at_ms, ms, now_ms) <= now_ms)
    };
    let mut repositories: BTreeMap<String, bool> = BTreeMap::new();
    for letter in letters.iter().filter(|letter| is_waiting(letter)) {
        *repositories.entry(letter.event.repository.clone()).or_insert(true) &= is_due(letter);
    }
    letters.retain(
        |letter| if is_waiting(letter) { repositories[&letter.event.repository] } else { is_due(letter) },
    );
    letters
}

/// Returns the letter that makes room for another one: the one that was tried longest ago, if possible no waiting one.
pub(super) fn least_needed(letters: &[DeadLetter]) -> Option<&DeadLetter> {
    letters.iter().min_by_key(|letter| (is_waiting(letter), letter.at_ms))
}

#[cfg(test)]
mod tests {
    use proto::admin::event::EventInfo;

    use super::*;

    fn letter(id: u64, repository: &str, at_ms: u64, retry: Retry) -> DeadLetter {
        let event = EventInfo { id, repository: repository.to_owned(), ..EventInfo::default() };
        DeadLetter { event, reason: String::new(), at_ms, retry_ms: retry.time_ms(None, at_ms) }
    }

    #[test]
    fn delays_double_up_to_a_limit() {
        let seconds = |retry: Retry| {
            let mut last = letter(1, "a", 0, Retry::Behind);
            [(); 8].map(|()| {
                last.retry_ms = retry.time_ms(Some(&last), 0);
                last.retry_ms.unwrap_or(0) / 1000
            })
        };
        assert_eq!(seconds(Retry::Soon), [10, 20, 40, 80, 160, 320, 600, 600]);
        assert_eq!(seconds(Retry::Rarely), [900, 1800, 3600, 7200, 14_400, 28_800, 57_600, 86_400]);
    }

    #[test]
    fn letters_wait_only_for_the_passing_failures_of_their_repository() {
        let letters = vec![
            letter(1, "a", 0, Retry::Rarely),
            letter(2, "a", 0, Retry::Soon),
            letter(3, "a", 1000, Retry::Behind),
            letter(4, "b", 5000, Retry::Soon),
            letter(5, "b", 0, Retry::ByHand),
        ];
        let ids = |changed_ms, now_ms| {
            Vec::from_iter(due(letters.clone(), changed_ms, now_ms).iter().map(|letter| letter.event.id))
        };
        assert_eq!(
            [9999, 10_000, 15_000, RARELY_MS.0].map(|now_ms| ids(0, now_ms)),
            [&[][..], &[2, 3], &[2, 3, 4], &[1, 2, 3, 4]]
        );
        assert_eq!([2000, 6000, 7000].map(|ms| ids(ms, 6000)), [&[1, 2, 3][..], &[1, 2, 3, 4], &[]]);
    }

    #[test]
    fn a_waiting_letter_is_dropped_last() {
        let letters = [
            letter(1, "a", 0, Retry::Soon),
            letter(2, "a", 9, Retry::ByHand),
            letter(3, "a", 5, Retry::Rarely),
        ];
        assert_eq!(least_needed(&letters).map(|letter| letter.event.id), Some(3));
    }
}
