//! Decides which requests an edge may answer while it is cut off from the cluster.
//!
//! An edge follows the log without a vote and answers from its own state. That state reflects all log entries up to one
//! index, which never decreases. The edge asks the leader whether the state is current: for each read of a tag or a
//! listing. The node that it follows also confirms that with its replies. The time since the last confirmation is the
//! age of the state.

use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster::{Metadata, ReadError};
use cluster_core::record::NodeKind;
use cluster_core::state;
use macros::boxed;
use parking_lot::Mutex;
use proto::identity::NodeId;
use runtime::wall_clock::now_ms;
use tokio_util::sync::CancellationToken;

/// Maximum time for the leader to confirm that this node's state is current, if the edge can answer without it.
const CONFIRM_TIMEOUT: Duration = Duration::from_millis(500);
/// Maximum time for that confirmation when no client waits, or when the request fails without it. A busy leader can
/// take longer than [`CONFIRM_TIMEOUT`]. The extra time of the link is added.
const SLOW_LINK_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a confirmation must be overdue before a waiting client is refused. When many edges begin to fetch a blob,
/// the leader's link can be so full that a single confirmation fails.
const CUT_OFF_DELAY: Duration = Duration::from_secs(7);
/// Longest wait of a request for new entries. Shorter than the 30 s after which some NATs forget a connection.
const MAX_FOLLOW_WAIT: Duration = Duration::from_secs(20);
/// Time between two requests to the leader, while no followed node confirms the state.
const CONFIRM_INTERVAL: Duration = Duration::from_secs(1);
/// Time by which a clock that NTP sets may be behind the leader's, in milliseconds.
const CLOCK_TOLERANCE_MS: u64 = 2000;
/// Age that stands for any: the largest one of HTTP (RFC 9111 §1.2.2).
const UNKNOWN_AGE: Duration = Duration::from_secs(1 << 31);

/// Limits for answers without contact to the cluster, as the operator of the site sets them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EdgeLimits {
    /// Whether tags and listings are served without contact.
    pub stale_tags: bool,
    /// Time since the last contact for which tags and listings are served.
    pub max_stale: Duration,
    /// Time since the last contact for which policies are trusted. 0: never without contact.
    pub max_policy_age: Duration,
    /// Whether pushes are accepted without contact and delivered later.
    pub accepts_pushes: bool,
}

/// Kind of a request, by the state that its response needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestKind {
    /// Content by digest. It never changes.
    Content,
    /// A tag or a listing, which may be outdated.
    Name,
    /// A push. The leader applies it, or the outbox keeps it.
    Push,
    /// Another change, which only the leader can apply.
    Change,
}

/// How current a response is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadConsistency {
    /// As current as that of any node.
    Current,
    /// At most this old.
    Stale(Duration),
    /// The content exists at this site only, until it is delivered to the cluster.
    LocalOnly,
}

/// This edge is cut off from the cluster and may not answer the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this edge cannot reach the cluster")]
pub struct CutOff;

/// Last time at which this node's state was known to be current.
#[derive(Debug)]
struct Contact {
    at: Instant,
    /// Age of the state at that time. Zero, except before the first contact of this process.
    age: Duration,
    /// Last time at which [`Edge::is_following`] was seen to hold.
    followed_at: Option<Instant>,
}

/// State of this node as an edge. Clones share it.
#[derive(Clone)]
pub struct Edge {
    metadata: Metadata,
    limits: EdgeLimits,
    contact: Arc<Mutex<Contact>>,
}

impl Edge {
    /// Returns `None` if `node` is no edge. From now on, log entries are synced before they are applied, so that no
    /// client sees an older state after a crash than before it.
    ///
    /// # Errors
    /// The state could not be read.
    pub fn of(metadata: &Metadata, node: NodeId, limits: EdgeLimits) -> Result<Option<Self>, ReadError> {
        let reader = metadata.read_local()?;
        let record = state::node::node(&reader, node)?;
        if record.is_none_or(|record| record.kind != NodeKind::Edge) {
            return Ok(None);
        }
        metadata.sync_before_apply();
        // The previous process had its last contact no earlier than the time of its last log entry. From here on, only
        // the monotonic clock is used.
        let contact = Contact {
            at: Instant::now(),
            age: age_at_start(now_ms(), state::log_time(&reader)?),
            followed_at: None,
        };
        Ok(Some(Self { metadata: metadata.clone(), limits, contact: Arc::new(Mutex::new(contact)) }))
    }

    /// Returns the time since this node's state was last known to be current.
    pub fn age(&self) -> Duration {
        let contact = self.contact.lock();
        let age = contact.age.saturating_add(contact.at.elapsed());
        self.metadata.confirmed_at().map_or(age, |at| age.min(at.elapsed()))
    }

    /// Whether this edge follows a node whose last confirmation came in time. It then gets each change at once.
    pub fn is_following(&self) -> bool {
        let max_age = self.limits.follow_wait() * 3 / 2 + self.slow_timeout();
        self.metadata.followed_node().is_some()
            && self.metadata.confirmed_at().is_some_and(|at| at.elapsed() < max_age)
    }

    /// Whether this edge has had no contact for some seconds.
    pub fn is_cut_off(&self) -> bool {
        let silence = self.contact.lock().followed_at.map_or(Duration::MAX, |at| at.elapsed());
        !self.is_following() && silence.min(self.age()) >= CONFIRM_INTERVAL + CUT_OFF_DELAY
    }

    fn slow_timeout(&self) -> Duration {
        SLOW_LINK_TIMEOUT + self.metadata.extra_time()
    }

    /// Makes this node's state current for a request, or returns how old it is. Takes at most half a second, or two
    /// if the request would fail, and the extra time of the link; on a slow link, twice that. Cancel safe.
    ///
    /// # Errors
    /// [`CutOff`]: 503, since another node may answer.
    #[boxed]
    pub async fn check_consistency(&self, kind: RequestKind) -> Result<ReadConsistency, CutOff> {
        let timeout = match decide_without_contact(kind, self.age(), self.limits) {
            Ok(ReadConsistency::Current) => return Ok(ReadConsistency::Current),
            // A slow link is no reason for an old answer.
            Ok(_) if self.is_following() => CONFIRM_TIMEOUT + self.metadata.extra_time(),
            Ok(ReadConsistency::Stale(_) | ReadConsistency::LocalOnly) => CONFIRM_TIMEOUT,
            Err(CutOff) => self.slow_timeout(),
        };
        // On a full link, the first time limit can pass while the request of an earlier reader is still being repeated.
        let is_only_slow = || self.is_following() && self.metadata.extra_time() > SLOW_LINK_TIMEOUT;
        if self.confirm(timeout).await || (is_only_slow() && self.confirm(timeout).await) {
            return Ok(ReadConsistency::Current);
        }
        decide_without_contact(kind, self.age(), self.limits)
    }

    /// Whether the policies are new enough to be used without asking the leader.
    pub(super) fn trusts_policies(&self) -> bool {
        self.limits.trusts_policies(self.age())
    }

    /// Whether the leader confirms within two seconds that the policies are current. Cancel safe.
    #[boxed]
    pub(super) async fn refresh_policies(&self) -> bool {
        self.confirm(self.slow_timeout()).await
    }

    /// Whether this edge would accept a push if it were cut off now.
    pub fn accepts_pushes(&self) -> bool {
        decide_without_contact(RequestKind::Push, self.age(), self.limits).is_ok()
    }

    /// Whether the leader confirms that this node's state is current. The state then includes the index that the leader
    /// named.
    async fn confirm(&self, timeout: Duration) -> bool {
        let requested_at = Instant::now();
        if !matches!(tokio::time::timeout(timeout, self.metadata.read()).await, Ok(Ok(_))) {
            return false;
        }
        let mut contact = self.contact.lock();
        if contact.at < requested_at {
            (contact.at, contact.age) = (requested_at, Duration::ZERO);
        }
        true
    }

    /// Returns once the leader fails to confirm this node's state within two seconds, and the regular confirmation is
    /// seven seconds overdue. Cancel safe.
    #[boxed]
    pub async fn wait_until_cut_off(&self) {
        loop {
            // Most fetches need no request to the leader: their first bytes come sooner.
            if self.is_following() {
                tokio::time::sleep(CONFIRM_INTERVAL).await;
            }
            if !self.confirm(self.slow_timeout()).await && self.is_cut_off() {
                return;
            }
            tokio::time::sleep(CONFIRM_INTERVAL).await;
        }
    }

    /// Measures the age regularly, until `stop`. Cancel safe.
    #[boxed]
    pub async fn run(self, stop: CancellationToken) {
        let mut is_linked = true;
        let pause = || {
            tokio::time::sleep(if self.is_following() {
                CONFIRM_INTERVAL
            } else {
                self.metadata.poll_interval(CONFIRM_INTERVAL)
            })
        };
        while stop.run_until_cancelled(pause()).await.is_some() {
            let is_following = self.is_following();
            if is_following {
                self.contact.lock().followed_at = Some(Instant::now());
            }
            let was_linked =
                std::mem::replace(&mut is_linked, is_following || self.confirm(self.slow_timeout()).await);
            match (was_linked, is_linked) {
                (true, false) => tracing::warn!(
                    age_seconds = self.age().as_secs(),
                    "this edge is cut off from the cluster"
                ),
                (false, true) => tracing::info!("this edge reaches the cluster again"),
                _ => {}
            }
        }
    }
}

impl EdgeLimits {
    /// Returns how long a request for new entries may wait. The age of the state must stay well below the limits.
    pub fn follow_wait(self) -> Duration {
        let limits = [self.max_stale, self.max_policy_age].into_iter().filter(|limit| !limit.is_zero());
        limits.map(|limit| limit / 8).fold(MAX_FOLLOW_WAIT, Duration::min).max(CONFIRM_INTERVAL)
    }

    fn trusts_policies(self, age: Duration) -> bool {
        !self.max_policy_age.is_zero() && age <= self.max_policy_age
    }
}

/// Returns the age of a state with the log time `log_ms`. A clock that is behind that time cannot tell it.
fn age_at_start(now_ms: u64, log_ms: u64) -> Duration {
    if now_ms.saturating_add(CLOCK_TOLERANCE_MS) < log_ms {
        tracing::warn!(
            "the clock is behind the last log entry, so the state counts as too old until the cluster answers"
        );
        return UNKNOWN_AGE;
    }
    Duration::from_millis(now_ms.saturating_sub(log_ms))
}

/// Decides how to answer without contact to the cluster, from a state of this age. The caller's login was accepted.
fn decide_without_contact(
    kind: RequestKind,
    age: Duration,
    limits: EdgeLimits,
) -> Result<ReadConsistency, CutOff> {
    match kind {
        RequestKind::Change => Err(CutOff),
        RequestKind::Push if !limits.trusts_policies(age) || !limits.accepts_pushes => Err(CutOff),
        RequestKind::Push => Ok(ReadConsistency::LocalOnly),
        RequestKind::Content => Ok(ReadConsistency::Current),
        RequestKind::Name if limits.stale_tags && age <= limits.max_stale => Ok(ReadConsistency::Stale(age)),
        RequestKind::Name => Err(CutOff),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    fn limits() -> EdgeLimits {
        EdgeLimits { stale_tags: true, max_stale: 2 * HOUR, max_policy_age: HOUR, accepts_pushes: true }
    }

    #[test]
    fn names_are_stale_up_to_their_limit_and_only_where_allowed() {
        let name = |age, limits| decide_without_contact(RequestKind::Name, age, limits);
        assert_eq!(name(HOUR, limits()), Ok(ReadConsistency::Stale(HOUR)));
        assert_eq!(name(2 * HOUR, limits()), Ok(ReadConsistency::Stale(2 * HOUR)));
        assert_eq!(name(2 * HOUR + Duration::from_millis(1), limits()), Err(CutOff));
        assert_eq!(name(Duration::ZERO, EdgeLimits { stale_tags: false, ..limits() }), Err(CutOff));
    }

    #[test]
    fn policies_are_trusted_up_to_their_limit() {
        assert!(limits().trusts_policies(HOUR) && !limits().trusts_policies(2 * HOUR));
        assert!(!EdgeLimits { max_policy_age: Duration::ZERO, ..limits() }.trusts_policies(Duration::ZERO));
        assert_eq!(
            decide_without_contact(RequestKind::Content, 9 * HOUR, limits()),
            Ok(ReadConsistency::Current)
        );
    }

    #[test]
    fn a_clock_behind_the_last_entry_makes_nothing_younger() {
        assert_eq!(age_at_start(90_000, 60_000), Duration::from_secs(30));
        assert_eq!(age_at_start(59_000, 60_000), Duration::ZERO);
        assert_eq!(age_at_start(50_000, 60_000), UNKNOWN_AGE);
    }

    #[test]
    fn pushes_are_taken_as_long_as_it_is_known_who_may_push() {
        let push = |age, limits| decide_without_contact(RequestKind::Push, age, limits);
        assert_eq!(push(HOUR, limits()), Ok(ReadConsistency::LocalOnly));
        assert_eq!(push(2 * HOUR, limits()), Err(CutOff));
        assert_eq!(push(HOUR, EdgeLimits { accepts_pushes: false, ..limits() }), Err(CutOff));
    }

    #[test]
    fn nothing_is_changed_without_the_leader() {
        assert_eq!(decide_without_contact(RequestKind::Change, Duration::ZERO, limits()), Err(CutOff));
    }
}
