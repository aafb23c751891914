//! Sends log entries to one member, without waiting for the reply to each request.
//!
//! The transport keeps no order. A request that overtakes an earlier one gets a conflict, and is sent again.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::{BoxStream, Fuse, FuturesOrdered};
use futures::{FutureExt as _, Stream, StreamExt as _};
use openraft::EntryPayload;
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult};

use super::call::{CallError, append};
use super::transport::{Member, TransportHandle};
use crate::storage::{Entry, TypeConfig};

/// Maximum number of requests without a reply.
const MAX_IN_FLIGHT: usize = 8;
/// Size of a request, in bytes, that a later one would overtake, since they share the link.
const LARGE_BYTES: u64 = 32 << 10;
/// Longest time that news of a commit waits for the next entry.
const MAX_COMMIT_DELAY: Duration = Duration::from_millis(2);
/// Timeout of a request with entries, without the extra time for their size. A lost request is repeated after this
/// time.
const APPEND_TIMEOUT: Duration = Duration::from_secs(1);
/// Slowest link that can carry large entries, in bytes per second.
const MIN_BYTES_PER_SECOND: u64 = 256 << 10;

type Request = AppendEntriesRequest<TypeConfig>;
type Reply = Result<AppendResult<TypeConfig>, CallError>;

struct Pipeline {
    route: Arc<(TransportHandle, Member)>,
    requests: Fuse<BoxStream<'static, Request>>,
    in_flight: FuturesOrdered<BoxFuture<'static, (Request, Reply)>>,
    /// No request is sent until all have their replies.
    is_draining: bool,
}

/// Sends the requests, and returns their replies in the same order.
pub(super) fn replicate(
    transport: TransportHandle,
    to: Member,
    requests: BoxStream<'static, Request>,
) -> impl Stream<Item = Reply> + Send {
    let requests = merge_commits(requests, Arc::clone(&transport.has_next_entry)).boxed();
    let (route, in_flight) = (Arc::new((transport, to)), FuturesOrdered::new());
    let pipeline = Pipeline { route, requests: requests.fuse(), in_flight, is_draining: false };
    futures::stream::unfold(pipeline, async |mut pipeline| Some((pipeline.next_reply().await?, pipeline)))
}

/// Leaves out a request that only tells of a commit, if the next entry is about to do that. Under load, that is every
/// second request. openraft needs no reply to it, since the next reply confirms more.
fn merge_commits(
    requests: BoxStream<'static, Request>,
    has_next_entry: Arc<AtomicBool>,
) -> impl Stream<Item = Request> {
    futures::stream::unfold((requests.fuse(), has_next_entry), async |(mut requests, has_next_entry)| {
        let mut request = requests.next().await?;
        if request.entries.is_empty()
            && has_next_entry.load(Ordering::Relaxed)
            && let Ok(Some(next)) = tokio::time::timeout(MAX_COMMIT_DELAY, requests.next()).await
        {
            request = next;
        }
        Some((request, (requests, has_next_entry)))
    })
}

impl Pipeline {
    async fn next_reply(&mut self) -> Option<Reply> {
        loop {
            self.is_draining &= !self.in_flight.is_empty();
            let has_room = !self.is_draining && self.in_flight.len() < MAX_IN_FLIGHT;
            tokio::select! {
                biased;
                Some((request, reply)) = self.in_flight.next() => {
                    // The requests behind an overtaken one get conflicts too, and so would new ones.
                    self.is_draining |= is_conflict(&reply);
                    return Some(check_reply(&self.route.0, &self.route.1, &request, reply).await);
                }
                Some(request) = self.requests.next(), if has_room => self.start(request),
                else => return None,
            }
        }
    }

    fn start(&mut self, request: Request) {
        self.is_draining = size_of(&request) >= LARGE_BYTES;
        let route = Arc::clone(&self.route);
        let sending = async move {
            let reply = send(&route.0, &route.1, &request).await;
            (request, reply)
        };
        self.in_flight.push_back(sending.boxed());
    }
}

/// Records what a member confirms, and holds back a conflict with that, which openraft treats as a bug.
///
/// The conflict may be older than the confirmation. If it comes again, the member has lost entries. Raft gets the next
/// conflict once [`mod@super::monitor`] has allowed that log to revert.
pub(super) async fn check_reply(
    transport: &TransportHandle,
    to: &Member,
    request: &Request,
    mut reply: Reply,
) -> Reply {
    let (followers, node) = (&transport.followers, to.node.get());
    let is_confirmed = || followers.has_confirmed(node, request.vote, request.prev_log_id);
    if is_conflict(&reply) && is_confirmed() {
        reply = send(transport, to, request).await;
        if is_conflict(&reply) && is_confirmed() {
            followers.record_lost_entries(node);
            return Err(CallError::Ignored("the node has lost entries"));
        }
    }
    if let Ok(Ok(last)) = reply {
        followers.record_confirmed(node, request.vote, last);
    }
    reply
}

fn is_conflict(reply: &Reply) -> bool {
    matches!(reply, Ok(Err(AppendError::Conflict { .. })))
}

async fn send(transport: &TransportHandle, to: &Member, request: &Request) -> Reply {
    // Also without entries, since the reply waits until those of earlier requests are on disk.
    let timeout = APPEND_TIMEOUT + Duration::from_secs(size_of(request) / MIN_BYTES_PER_SECOND);
    append(transport, to, request, timeout).await
}

/// Total bytes of the commands in the request.
fn size_of(request: &Request) -> u64 {
    let size = |entry: &Entry| match &entry.payload {
        EntryPayload::Normal(batch) => batch.0.len() as u64,
        EntryPayload::Blank | EntryPayload::Membership(_) => 0,
    };
    request.entries.iter().map(size).sum()
}

#[cfg(test)]
#[path = "replication_test.rs"]
mod tests;
