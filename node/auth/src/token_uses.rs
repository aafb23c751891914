//! Keeps the times of logins with personal tokens, until the cluster has recorded them.

use std::collections::HashMap;

use cluster_core::state::principal::robot_token::TokenId;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// Minimum time between two recorded uses of a token. Each takes an entry of the Raft log.
const MIN_RECORD_INTERVAL_MS: u64 = 10 * 60 * 1000;

/// Has at most one time for each token that exists.
#[derive(Default)]
pub struct TokenUses {
    times: Mutex<HashMap<TokenId, u64>>,
    added: Notify,
}

impl TokenUses {
    /// Keeps a use at `now_ms`, unless the state has one from shortly before.
    pub(super) fn add(&self, id: TokenId, recorded_ms: Option<u64>, now_ms: u64) {
        if recorded_ms.is_none_or(|recorded_ms| now_ms >= recorded_ms.saturating_add(MIN_RECORD_INTERVAL_MS))
        {
            self.times.lock().insert(id, now_ms);
            self.added.notify_one();
        }
    }

    pub fn unreported(&self) -> Vec<(TokenId, u64)> {
        self.times.lock().iter().map(|(id, at_ms)| (*id, *at_ms)).collect()
    }

    /// Forgets the uses of a token, of which the cluster has just recorded one.
    pub fn forget(&self, id: &TokenId) {
        self.times.lock().remove(id);
    }

    /// Ends once a use was added since the last such wait. Cancel safe.
    pub fn added(&self) -> impl Future<Output = ()> + '_ {
        self.added.notified()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_use_is_reported_only_if_the_recorded_one_is_old() {
        let uses = TokenUses::default();
        uses.add([1; 16], Some(5), 4 + MIN_RECORD_INTERVAL_MS);
        assert_eq!(uses.unreported(), []);
        uses.add([1; 16], Some(5), 5 + MIN_RECORD_INTERVAL_MS);
        assert_eq!(uses.unreported(), [([1; 16], 5 + MIN_RECORD_INTERVAL_MS)]);
        uses.forget(&[1; 16]);
        (6..9).for_each(|now_ms| uses.add([2; 16], None, now_ms));
        assert_eq!(uses.unreported(), [([2; 16], 8)]);
    }
}
