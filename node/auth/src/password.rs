//! Hashes and checks passwords with argon2id.
//!
//! At most [`MAX_CONCURRENT_CHECKS`] checks run at a time. Recent results are cached, so that a repeated login needs no
//! hashing.
//!
//! A check continues after its client has given up, so the check owns its permit. Its memory is not kept: the
//! allocator returns it to the system within seconds.

use std::net::IpAddr;
use std::num::NonZeroUsize;
use std::sync::Arc;

use argon2::{Algorithm, Argon2, Params, PasswordHash, PasswordHasher, PasswordVerifier, Version};
use aws_lc_rs::hmac;
use lru::LruCache;
use macros::boxed;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::secret::Secret;

/// Maximum number of checks that run in parallel. Each takes a core and [`MEMORY_KIB`].
const MAX_CONCURRENT_CHECKS: usize = 2;
/// Maximum number of checks that wait: about two seconds of work.
const MAX_WAITING: usize = 128;
/// Number of accepted passwords that are remembered, with the addresses from which they came.
const ACCEPTED_CAPACITY: NonZeroUsize = NonZeroUsize::new(10_000).expect("not zero");
/// Number of wrong passwords that are remembered.
const REFUSED_CAPACITY: NonZeroUsize = NonZeroUsize::new(1024).expect("not zero");
/// Parameters of argon2id: OWASP's second recommendation.
const MEMORY_KIB: u32 = 19 * 1024;
const PASSES: u32 = 2;
const LANES: u32 = 1;
/// Highest accepted cost of bcrypt. A check then takes about a second.
pub const MAX_BCRYPT_COST: u32 = 14;
/// Hash against which passwords of unknown users are checked, so that they take as long as those of known users. It has
/// the parameters above, and belongs to no password.
const UNKNOWN_USER_HASH: &str =
    "$argon2id$v=19$m=19456,t=2,p=1$AAAAAAAAAAAAAAAAAAAAAA$AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";

/// Hashes a password with a new salt and returns a PHC string. Takes tens of milliseconds, so do not call it on an
/// async thread.
pub fn hash(password: &Secret) -> Result<String, argon2::password_hash::Error> {
    let mut salt = [0; 16];
    getrandom::fill(&mut salt).map_err(|_| argon2::password_hash::Error::Crypto)?;
    Ok(argon2()?.hash_password_with_salt(password.expose().as_bytes(), &salt)?.to_string())
}

fn argon2() -> Result<Argon2<'static>, argon2::password_hash::Error> {
    let params = Params::new(MEMORY_KIB, PASSES, LANES, None)?;
    Ok(Argon2::new(Algorithm::Argon2id, Version::V0x13, params))
}

/// Whether this is a hash from an imported `htpasswd` file, which the user's first login replaces.
pub fn is_bcrypt(hash: &str) -> bool {
    hash.starts_with("$2")
        && hash.parse::<bcrypt::HashParts>().is_ok_and(|parts| parts.get_cost() <= MAX_BCRYPT_COST)
}

/// Whether `password` has the hash `stored`, a PHC string. Takes [`MEMORY_KIB`], and as long as [`hash`].
fn matches(password: &Secret, stored: &str) -> bool {
    if is_bcrypt(stored) {
        return bcrypt::verify(password.expose(), stored).unwrap_or(false);
    }
    let Ok(stored) = PasswordHash::new(stored) else { return false };
    // Uses the parameters in `stored` instead of the default ones, and compares in constant time.
    Argon2::default().verify_password(password.expose().as_bytes(), &stored).is_ok()
}

/// Permission to check one password. Dropping it lets the next check begin.
pub struct CheckPermit(#[expect(dead_code, reason = "held, not read")] OwnedSemaphorePermit);

pub struct Passwords {
    permits: Arc<Semaphore>,
    /// Permits for checks that wait for one of `permits`.
    queue_slots: Semaphore,
    /// Keyed hashes of accepted triples of user name, password and stored hash, both with and without an address.
    accepted: Mutex<LruCache<[u8; 32], ()>>,
    /// Keyed hashes of refused triples. They have a cache of their own, so that guesses cannot displace accepted ones.
    refused: Mutex<LruCache<[u8; 32], ()>>,
    key: hmac::Key,
}

impl Passwords {
    pub(super) fn new() -> Self {
        let mut key = [0; 32];
        // The key only hides passwords in memory. The cache is correct even if the key is all zeros.
        let _ = getrandom::fill(&mut key);
        Self {
            permits: Arc::new(Semaphore::new(MAX_CONCURRENT_CHECKS)),
            queue_slots: Semaphore::new(MAX_WAITING),
            accepted: Mutex::new(LruCache::sparse(ACCEPTED_CAPACITY)),
            refused: Mutex::new(LruCache::sparse(REFUSED_CAPACITY)),
            key: hmac::Key::new(hmac::HMAC_SHA256, &key),
        }
    }

    /// Returns the result of an earlier check with the same user and stored hash, if it is still remembered.
    pub(super) fn earlier_result(&self, user: &str, password: &Secret, stored: Option<&str>) -> Option<bool> {
        let tag = self.cache_key(user, password, stored, None);
        if self.accepted.lock().get(&tag).is_some() {
            return Some(true);
        }
        self.refused.lock().get(&tag).map(|()| false)
    }

    /// Whether this password was accepted from `address` before (see [`Passwords::remember_address`]).
    pub(super) fn was_accepted_from(
        &self,
        address: IpAddr,
        user: &str,
        password: &Secret,
        stored: Option<&str>,
    ) -> bool {
        let tag = self.cache_key(user, password, stored, Some(address));
        self.accepted.lock().get(&tag).is_some()
    }

    /// Remembers that an accepted password came from this address.
    pub(super) fn remember_address(
        &self,
        address: IpAddr,
        user: &str,
        password: &Secret,
        stored: Option<&str>,
    ) {
        let tag = self.cache_key(user, password, stored, Some(address));
        self.accepted.lock().put(tag, ());
    }

    /// Waits for permission to check a password. `None` if too many wait already.
    #[boxed]
    pub async fn wait_for_permit(&self) -> Option<CheckPermit> {
        let _queue_slot = self.queue_slots.try_acquire().ok()?;
        self.permits.clone().acquire_owned().await.ok().map(CheckPermit)
    }

    /// Whether `password` has the hash `stored`. Takes as long for unknown users (`None`).
    #[boxed]
    pub async fn check(
        &self,
        permit: CheckPermit,
        user: &str,
        password: &Secret,
        stored: Option<&str>,
    ) -> bool {
        let (owned_password, against) = (password.clone(), stored.unwrap_or(UNKNOWN_USER_HASH).to_owned());
        let check = move || {
            let is_match = matches(&owned_password, &against);
            drop(permit);
            is_match
        };
        // The check ends without a result only at shutdown. Nothing is remembered then.
        let Ok(is_match) = tokio::task::spawn_blocking(check).await else { return false };
        let (is_correct, tag) = (is_match && stored.is_some(), self.cache_key(user, password, stored, None));
        let results = if is_correct { &self.accepted } else { &self.refused };
        results.lock().put(tag, ());
        is_correct
    }

    fn cache_key(
        &self,
        user: &str,
        password: &Secret,
        stored: Option<&str>,
        address: Option<IpAddr>,
    ) -> [u8; 32] {
        let mut context = hmac::Context::with_key(&self.key);
        let stored = stored.unwrap_or(UNKNOWN_USER_HASH);
        let address = address.map(|address| address.to_string()).unwrap_or_default();
        for part in [user, password.expose(), stored, &address] {
            context.update(&(part.len() as u64).to_be_bytes());
            context.update(part.as_bytes());
        }
        let mut tag = [0; 32];
        tag.copy_from_slice(context.sign().as_ref());
        tag
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn secret(text: &str) -> Secret {
        Secret::new(text.to_owned())
    }

    async fn check(passwords: &Passwords, user: &str, text: &str, stored: Option<&str>) -> bool {
        let permit = passwords.wait_for_permit().await.expect("a free permit");
        passwords.check(permit, user, &secret(text), stored).await
    }

    #[tokio::test]
    async fn the_right_password_is_accepted_and_remembered() {
        let passwords = Passwords::new();
        let stored = hash(&secret("right")).expect("hashed");
        let earlier = |user: &str, text: &str, stored: Option<&str>| {
            passwords.earlier_result(user, &secret(text), stored)
        };
        assert_eq!(earlier("root", "right", Some(&stored)), None);
        assert!(!check(&passwords, "root", "wrong", Some(&stored)).await);
        assert!(!check(&passwords, "nobody", "nobody", None).await);
        assert!(check(&passwords, "root", "right", Some(&stored)).await);
        assert_eq!(earlier("root", "right", Some(&stored)), Some(true));
        assert_eq!(earlier("root", "wrong", Some(&stored)), Some(false));
        assert_eq!(earlier("nobody", "nobody", None), Some(false));
        assert_eq!(earlier("alice", "right", Some(&stored)), None, "another user");
        for text in ["right", "wrong"] {
            let other = hash(&secret(text)).expect("hashed");
            assert_eq!(earlier("root", text, Some(&other)), None, "the user has got a new password");
        }
    }

    #[test]
    fn an_address_is_remembered_with_its_password() {
        let passwords = Passwords::new();
        let [here, there] = [1, 2].map(|last| IpAddr::from([127, 0, 0, last]));
        passwords.remember_address(here, "root", &secret("right"), Some("hash"));
        let is_known =
            |address, text, stored| passwords.was_accepted_from(address, "root", &secret(text), Some(stored));
        assert!(is_known(here, "right", "hash"));
        assert!(!is_known(there, "right", "hash") && !is_known(here, "wrong", "hash"));
        assert!(!is_known(here, "right", "new hash"));
        assert_eq!(passwords.earlier_result("root", &secret("right"), Some("hash")), None);
    }

    #[test]
    fn a_password_of_an_unknown_user_is_checked_with_the_usual_parameters() {
        let usual = hash(&secret("right")).expect("hashed");
        let parameters = |hash: &str| hash.split('$').take(4).map(str::to_owned).collect::<Vec<_>>();
        assert_eq!(parameters(UNKNOWN_USER_HASH), parameters(&usual));
        assert_eq!(UNKNOWN_USER_HASH.len(), usual.len(), "salt and hash have the usual sizes");
        assert!(PasswordHash::new(UNKNOWN_USER_HASH).is_ok(), "otherwise nothing would be computed");
    }

    #[tokio::test]
    async fn passwords_that_differ_late_differ() {
        let passwords = Passwords::new();
        let long = "x".repeat(72);
        let stored = hash(&secret(&format!("{long}a"))).expect("hashed");
        assert!(!check(&passwords, "root", &format!("{long}b"), Some(&stored)).await);
    }
}
