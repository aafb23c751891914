//! Request ids, which connect a response with its lines in the log and the audit log.

use std::fmt;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};

/// Unique id of a request, as a UUID (RFC 9562, version 8). It is no secret and carries no information.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestId {
    process: u64,
    number: u64,
}

/// 2⁶⁴ divided by the golden ratio, as in Fibonacci hashing. Multiples of it differ in most bits.
const ODD_FACTOR: u64 = 0x9E37_79B9_7F4A_7C15;

impl RequestId {
    /// Creates an id that no other request has.
    pub fn next() -> Self {
        // Requests are served even without randomness: the id only helps to find their log lines.
        static PROCESS: LazyLock<u64> = LazyLock::new(|| getrandom::u64().unwrap_or_default());
        static NUMBER: AtomicU64 = AtomicU64::new(0);
        // An odd factor keeps the numbers distinct and hides how many requests there were.
        let number = NUMBER.fetch_add(1, Ordering::Relaxed).wrapping_mul(ODD_FACTOR) ^ *PROCESS;
        Self { process: *PROCESS, number }
    }

    /// Reads the text of an id.
    pub fn parse(text: &str) -> Option<Self> {
        let digits = Some(text.replace('-', "")).filter(|digits| digits.len() == 32)?;
        let half = |range| u64::from_str_radix(digits.get(range)?, 16).ok();
        Some(Self { process: half(0..16)?, number: half(16..32)? })
    }
}

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (high, low) = (self.process, self.number);
        let version = (high & 0x0FFF) | 0x8000;
        let variant = (low >> 48 & 0x3FFF) | 0x8000;
        let (a, b) = (high >> 32, high >> 16 & 0xFFFF);
        write!(f, "{a:08x}-{b:04x}-{version:04x}-{variant:04x}-{:012x}", low & 0xFFFF_FFFF_FFFF)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_is_a_uuid_of_its_own() {
        let [first, second] = [RequestId::next(), RequestId::next()].map(|id| id.to_string());
        assert_ne!(first, second);
        assert_eq!(RequestId::parse(&first).map(|id| id.to_string()).as_ref(), Some(&first));
        assert_eq!(RequestId::parse(&first[1..]), None);
        assert_eq!(first.split('-').map(str::len).collect::<Vec<_>>(), [8, 4, 4, 4, 12]);
        assert!(first.as_bytes()[14] == b'8' && matches!(first.as_bytes()[19], b'8' | b'9' | b'a' | b'b'));
    }
}
