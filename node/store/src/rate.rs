//! Limits requests per second: one token bucket for each registry that has a quota, and a separate one for its
//! anonymous requests. Anonymous callers therefore cannot use up the quota of the others.

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Instant;

use lru::LruCache;
use parking_lot::Mutex;
use proto::identity::RegistryId;

const BUCKET_CAPACITY: NonZeroUsize = NonZeroUsize::new(10_000).unwrap();

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum LimitKey {
    Authenticated(RegistryId),
    Anonymous(RegistryId),
}

struct Bucket {
    /// Tokens in the bucket at the time `since`. Each request takes one.
    left: f64,
    since: Instant,
}

/// Token buckets of this node. Clones share them.
#[derive(Clone)]
pub struct RequestLimiter(Arc<Mutex<LruCache<LimitKey, Bucket>>>);

impl Default for RequestLimiter {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(LruCache::sparse(BUCKET_CAPACITY))))
    }
}

impl RequestLimiter {
    /// Whether one more request fits at `now`, with at most `limit` per second. Counts the request if so. All requests
    /// of a second may come at once.
    pub fn admit(&self, key: LimitKey, limit: u32, now: Instant) -> bool {
        let limit = f64::from(limit);
        let mut buckets = self.0.lock();
        let bucket = buckets.get_or_insert_mut(key, || Bucket { left: limit, since: now });
        let passed = now.saturating_duration_since(bucket.since).as_secs_f64();
        (bucket.left, bucket.since) = ((bucket.left + passed * limit).min(limit), now);
        let is_admitted = bucket.left >= 1.0;
        if is_admitted {
            bucket.left -= 1.0;
        }
        is_admitted
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_second_has_as_many_requests_as_it_may_and_nobody_takes_those_of_others() {
        let registry: RegistryId = "000000000001/a".parse().expect("a registry");
        let (rates, now) = (RequestLimiter::default(), Instant::now());
        let admitted = |whose: &LimitKey, after_ms: u64| {
            let at = now + Duration::from_millis(after_ms);
            (0..100).filter(|_| rates.admit(whose.clone(), 10, at)).count()
        };
        let (known, anonymous) = (LimitKey::Authenticated(registry.clone()), LimitKey::Anonymous(registry));
        assert_eq!(admitted(&anonymous, 0), 10);
        assert_eq!(admitted(&known, 0), 10);
        assert_eq!(admitted(&known, 500), 5);
        assert_eq!(admitted(&known, 60_000), 10);
        assert!(!rates.admit(known, 0, now + Duration::from_secs(120)), "a quota of 0 allows no request");
    }
}
