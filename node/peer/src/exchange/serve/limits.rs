//! Limits for serving blobs.

use std::time::Duration;

use super::super::bandwidth_limits::Rates;
use crate::link::MAX_BACKLOG_TIME;

#[derive(Clone, Copy, Debug)]
pub struct ServeLimits {
    /// Maximum number of parallel responses with content, to nodes of the same zone, the same region and other regions.
    /// Slow links get fewer. A node that waits for its slot learns from the header what was sent in the meantime, and
    /// requests other leaves next.
    pub max_responses: [usize; 3],
    /// Bytes a second in each direction, for the same three groups. This must be the lowest rate that will ever be set
    /// ([`crate::exchange::BandwidthLimits::set`]). Below [`MIN_RATE`], other nodes would drop this node as silent.
    pub rates: Rates,
    /// How long a request waits for a slot before it is refused as busy. Must be less than the two seconds after which
    /// the other side gives up.
    pub slot_timeout: Duration,
    /// How long a stream may stay idle between two requests.
    pub idle_timeout: Duration,
    /// Time limit for one write. After it, the reader is considered gone.
    pub write_timeout: Duration,
}

impl Default for ServeLimits {
    fn default() -> Self {
        Self {
            max_responses: [16; 3],
            rates: [None; 3],
            slot_timeout: Duration::from_millis(500),
            // Between full nodes, the idle timeout of the stream comes first.
            idle_timeout: MAX_BACKLOG_TIME,
            write_timeout: MAX_BACKLOG_TIME,
        }
    }
}

/// Lowest value of `--site-rate`, `--region-rate` and `--wide-area-rate`, in bytes a second.
///
/// At this rate, every running response still makes progress for the other side.
pub const MIN_RATE: u64 = 64 * 1024;
