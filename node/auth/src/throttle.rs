//! Slows down password guessing. Wrong passwords are counted for each user at each address, and for each address as a
//! whole. So the user can still log in from other addresses. For IPv6, a /64 network counts as one address.

use std::net::{IpAddr, Ipv6Addr};
use std::num::NonZeroUsize;
use std::time::{Duration, Instant};

use lru::LruCache;
use parking_lot::Mutex;

/// Maximum number of (user, address) pairs that are remembered.
const PAIRS_CAPACITY: NonZeroUsize = NonZeroUsize::new(10_000).expect("not zero");
/// Number of different wrong passwords for one user from one address, before attempts are slowed down. For IPv6, a /64
/// network counts as one address.
///
/// People mistype.
const FREE_ATTEMPTS: u32 = 10;
/// Minimum time between further attempts for that user from that address. Faster ones get 429.
const ATTEMPT_INTERVAL: Duration = Duration::from_secs(2);
/// Number of different wrong passwords for all users from one address, before attempts are slowed down.
///
/// Password checks are expensive, and their queue is short.
const FREE_ATTEMPTS_PER_ADDRESS: u32 = 200;
/// Minimum time between further attempts from that address. Faster ones get 429.
const ATTEMPT_INTERVAL_PER_ADDRESS: Duration = Duration::from_millis(200);
/// Time after which a count of wrong passwords starts again at 0.
///
/// So rare mistakes at a busy address never add up.
const RESET_AFTER: Duration = Duration::from_secs(15 * 60);

/// Wrong passwords per user and address.
pub struct Throttle(Mutex<LruCache<(String, IpAddr), Failures>>);

struct Failures {
    count: u32,
    /// Time at which the count started.
    since: Instant,
    last_attempt: Instant,
}

impl Failures {
    fn new(now: Instant) -> Self {
        Self { count: 0, since: now, last_attempt: now }
    }

    /// Counts an attempt, unless it comes too early after `free_attempts` others.
    fn try_add(&mut self, free_attempts: u32, interval: Duration, now: Instant) -> bool {
        if now >= self.since + RESET_AFTER {
            *self = Self::new(now);
        }
        if self.refuses(free_attempts, interval, now) {
            return false;
        }
        (self.count, self.last_attempt) = (self.count.saturating_add(1), now);
        true
    }

    fn refuses(&self, free_attempts: u32, interval: Duration, now: Instant) -> bool {
        self.count >= free_attempts && now < self.last_attempt + interval
    }
}

impl Default for Throttle {
    fn default() -> Self {
        Self(Mutex::new(LruCache::sparse(PAIRS_CAPACITY)))
    }
}

impl Throttle {
    /// Whether a password may be checked now. Counts the attempt as wrong until [`Throttle::reset`], so that parallel
    /// attempts are limited too.
    pub fn try_attempt(&self, user: &str, address: IpAddr) -> bool {
        self.count_attempt(user_key(user, address), FREE_ATTEMPTS, ATTEMPT_INTERVAL)
    }

    /// Whether [`Throttle::try_attempt`] would refuse. Does not count an attempt.
    pub fn is_slowed(&self, user: &str, address: IpAddr) -> bool {
        let pairs = self.0.lock();
        let known = pairs.peek(&user_key(user, address));
        known.is_some_and(|failures| failures.refuses(FREE_ATTEMPTS, ATTEMPT_INTERVAL, Instant::now()))
    }

    /// Like [`Throttle::try_attempt`], but for all users at this address together.
    pub fn try_attempt_from(&self, address: IpAddr) -> bool {
        self.count_attempt(address_key(address), FREE_ATTEMPTS_PER_ADDRESS, ATTEMPT_INTERVAL_PER_ADDRESS)
    }

    fn count_attempt(&self, pair: (String, IpAddr), free_attempts: u32, interval: Duration) -> bool {
        let mut pairs = self.0.lock();
        let now = Instant::now();
        pairs.get_or_insert_mut(pair, || Failures::new(now)).try_add(free_attempts, interval, now)
    }

    /// Forgets the user's wrong passwords after a right one. The count of the address loses only this attempt:
    /// otherwise one valid account could lift the limit on guessing the passwords of others.
    pub fn reset(&self, user: &str, address: IpAddr) {
        let mut pairs = self.0.lock();
        pairs.pop(&user_key(user, address));
        if let Some(failures) = pairs.peek_mut(&address_key(address)) {
            failures.count = failures.count.saturating_sub(1);
        }
    }
}

/// Returns the key that counts all users at an address. The empty name belongs to no user.
fn address_key(address: IpAddr) -> (String, IpAddr) {
    user_key("", address)
}

/// Returns the key that counts a user at an address. For IPv6 that is the /64 network, since a client can use all of
/// its addresses.
fn user_key(user: &str, address: IpAddr) -> (String, IpAddr) {
    // A socket that accepts both versions shows IPv4 addresses as mapped ones.
    let network = match address.to_canonical() {
        IpAddr::V4(address) => address.into(),
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() & (u128::MAX << 64)).into(),
    };
    (shorten(user), network)
}

/// Cuts a user name to a length that still has room for an account and a name of 64 characters.
pub(super) fn shorten(user: &str) -> String {
    user.chars().take(80).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn guessing_from_one_address_does_not_lock_out_another() {
        let throttle = Throttle::default();
        let (bad, good) = (IpAddr::from([127, 0, 0, 2]), IpAddr::from([127, 0, 0, 3]));
        for _ in 0..FREE_ATTEMPTS {
            assert!(throttle.try_attempt("root", bad));
        }
        assert!(!throttle.try_attempt("root", bad));
        assert!(throttle.try_attempt("root", good));
        assert!(throttle.try_attempt("other", bad));
        throttle.reset("root", bad);
        assert!(throttle.try_attempt("root", bad));
    }

    #[test]
    fn other_addresses_of_an_ipv6_network_get_no_more_attempts() {
        let throttle = Throttle::default();
        let of = |network: u16, last: u16| IpAddr::from([0x2001, 0xdb8, 0, network, 0, 0, 0, last]);
        assert!((0..FREE_ATTEMPTS).all(|_| throttle.try_attempt("root", of(1, 1))));
        assert!(!throttle.try_attempt("root", of(1, 2)) && throttle.try_attempt("root", of(2, 2)));
    }

    #[test]
    fn who_makes_up_names_does_not_keep_others_from_being_checked() {
        let throttle = Throttle::default();
        let of = |last: u16| IpAddr::from([0x2001, 0xdb8, 0, 0, 0, 0, 0, last]);
        assert!((0..FREE_ATTEMPTS_PER_ADDRESS).all(|_| throttle.try_attempt_from(of(1))));
        assert!(!throttle.try_attempt_from(of(2)) && throttle.try_attempt_from(IpAddr::from([127, 0, 0, 1])));
        let mapped = |last: u16| IpAddr::from([0, 0, 0, 0, 0, 0xffff, 0x7f00, last]);
        assert!(
            (0..FREE_ATTEMPTS_PER_ADDRESS).all(|_| throttle.try_attempt_from(mapped(2)))
                && throttle.try_attempt_from(mapped(3))
        );
        throttle.reset("root", of(3));
        assert!(throttle.try_attempt_from(of(1)));
    }

    #[test]
    fn rare_mistakes_never_add_up() {
        let start = Instant::now();
        let mut failures = Failures::new(start);
        for minute in 0..1000 {
            let now = start + Duration::from_secs(60 * minute);
            let mut try_add =
                || failures.try_add(FREE_ATTEMPTS_PER_ADDRESS, ATTEMPT_INTERVAL_PER_ADDRESS, now);
            assert!(try_add() && try_add(), "minute {minute}");
        }
    }

    #[test]
    fn a_right_password_keeps_the_wrong_ones_of_its_network() {
        let throttle = Throttle::default();
        let of = |last: u16| IpAddr::from([0x2001, 0xdb8, 0, 0, 0, 0, 0, last]);
        assert!((1..FREE_ATTEMPTS_PER_ADDRESS).all(|_| throttle.try_attempt_from(of(1))));
        for last in 2..10 {
            assert!(throttle.try_attempt_from(of(last)), "right passwords use up no attempts");
            throttle.reset("mallory", of(last));
        }
        assert!(throttle.try_attempt_from(of(1)));
        assert!(!throttle.try_attempt_from(of(1)));
    }
}
