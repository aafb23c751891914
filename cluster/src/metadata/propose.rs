//! Proposes commands. They wait in a queue for the [`Batcher`](super::batcher::Batcher).

use std::sync::Arc;
use std::time::Duration;

use cluster_core::command::{Command, Response};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::Instant;

use super::{Metadata, SharedError, Unavailable};
use crate::environment;

/// Maximum number of commands in one entry.
pub(super) const MAX_COMMANDS: usize = 256;
/// Maximum bytes of the commands in one entry, and of one command. A manifest of 4 MiB can consist almost entirely of
/// annotations, which its command repeats for the list of referrers.
pub(super) const MAX_BYTES: usize = 10 << 20;
/// Maximum size of all waiting commands, in KiB.
const MAX_QUEUED_KIB: u32 = 64 << 10;
/// Longest time from a proposal to its result. Without a quorum, writers get an error within 2 s.
pub(super) const PROPOSE_TIMEOUT: Duration = Duration::from_millis(1800);
/// Longest time from the proposal to its result, if there was a leader in the last seconds. Clients and proxies wait
/// longer.
pub(super) const LEADER_CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

impl Metadata {
    /// Commits one command, applies it and returns its response.
    ///
    /// Dropping the future is safe, but the command may still take effect, as after [`Unavailable::TimedOut`].
    ///
    /// # Errors
    /// See [`ProposeError`]. A command that the state refuses is not an error: its [`Response`] says so.
    pub fn propose(&self, command: Command) -> BoxFuture<'_, Result<Response, ProposeError>> {
        self.propose_within(command, PROPOSE_TIMEOUT).boxed()
    }

    /// Advances the log time to the present and changes nothing else. Cancel safe.
    pub fn tick(&self) -> BoxFuture<'_, Result<(), ProposeError>> {
        async move {
            let ticked = self
                .inner
                .proposals
                .propose(None, ProposalSource::ThisNode, PROPOSE_TIMEOUT + self.extra_time())
                .await;
            ticked.map(drop)
        }
        .boxed()
    }

    /// Like [`Metadata::propose`], but waits up to ten seconds for a new leader if there was one in the last seconds.
    /// Some clients give up at the first error: docker ends the whole push if the response for the manifest is 503.
    ///
    /// # Errors
    /// As for [`Metadata::propose`].
    pub fn propose_for_client(&self, command: Command) -> BoxFuture<'_, Result<Response, ProposeError>> {
        async move {
            let was_led = self.inner.group.was_led_lately();
            let timeout = if was_led { LEADER_CHANGE_TIMEOUT } else { PROPOSE_TIMEOUT };
            self.propose_within(command, timeout).await
        }
        .boxed()
    }

    async fn propose_within(&self, command: Command, timeout: Duration) -> Result<Response, ProposeError> {
        let source = ProposalSource::ThisNode;
        let committed =
            self.inner.proposals.propose(Some(command), source, timeout + self.extra_time()).await?;
        // Every command has a response. Only a tick has none.
        committed.response.ok_or(ProposeError::Unavailable(Unavailable::TimedOut))
    }
}

/// Why a command was not committed, or may not have been.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ProposeError {
    /// A retry may succeed, here or at another node.
    #[error("the metadata cannot be changed now: {0}")]
    Unavailable(Unavailable),
    /// The storage is unusable until the process restarts.
    #[error("the metadata storage of this node failed")]
    StorageFailed(#[source] SharedError),
    #[error("the command is larger than {MAX_BYTES} bytes")]
    TooLarge,
    #[error("the volume of the metadata is nearly full: only deletes are possible")]
    Full,
    #[error("the leader's clock shows a time before 2020: set the clock of that node")]
    ClockInvalid,
}

/// The command may have taken effect, or may still do so.
pub(super) const UNKNOWN_OUTCOME: ProposeError = ProposeError::Unavailable(Unavailable::TimedOut);

/// Outcome of a committed command or tick.
#[derive(Clone, Debug)]
pub(super) struct Committed {
    pub(super) index: u64,
    /// `None` for a tick.
    pub(super) response: Option<Response>,
}

pub(super) type ProposeResult = Result<Committed, ProposeError>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ProposalSource {
    ThisNode,
    /// Another node, which believes that this node leads. Its proposals are never forwarded.
    OtherNode {
        /// Id that the other node gave the command; 0: none.
        command_id: u64,
        /// Term in which this node must lead; 0: any.
        term: u64,
    },
}

#[derive(Debug)]
pub(super) struct Proposal {
    /// `None`: a tick, which only advances the log time.
    pub(super) command: Option<Command>,
    /// Estimated bytes of the command in the log.
    pub(super) size: usize,
    /// Id of the command in the log; 0: none.
    pub(super) id: u64,
    pub(super) source: ProposalSource,
    pub(super) deadline: Instant,
    result: oneshot::Sender<ProposeResult>,
    /// Space in the queue, reserved until the result is known.
    _space: OwnedSemaphorePermit,
}

impl Proposal {
    /// Passes the result to the caller, if it still waits.
    pub(super) fn complete(self, result: ProposeResult) {
        let _ = self.result.send(result);
    }

    pub(super) fn is_abandoned(&self) -> bool {
        self.result.is_closed()
    }
}

pub(super) fn earliest_deadline(proposals: &[Proposal]) -> Option<Instant> {
    proposals.iter().map(|proposal| proposal.deadline).min()
}

/// Completes the proposals that have reached their deadlines with `error`. Returns the others.
pub(super) fn expire(proposals: Vec<Proposal>, error: &ProposeError) -> Vec<Proposal> {
    let now = Instant::now();
    let (expired, remaining): (Vec<_>, Vec<_>) =
        proposals.into_iter().partition(|proposal| proposal.deadline <= now);
    expired.into_iter().for_each(|proposal| proposal.complete(Err(error.clone())));
    remaining
}

#[derive(Clone, Debug)]
pub(super) struct ProposalQueue {
    proposals: mpsc::Sender<Proposal>,
    space: Arc<Semaphore>,
}

impl ProposalQueue {
    /// Returns an empty queue, and the receiver of its proposals.
    pub(super) fn new() -> (Self, mpsc::Receiver<Proposal>) {
        let (proposals, receiver) = mpsc::channel(MAX_COMMANDS);
        (Self { proposals, space: Arc::new(Semaphore::new(MAX_QUEUED_KIB as usize)) }, receiver)
    }

    /// Queues the command and waits for its outcome. Cancel safe, but a queued command may still take effect.
    pub(super) async fn propose(
        &self,
        command: Option<Command>,
        source: ProposalSource,
        timeout: Duration,
    ) -> ProposeResult {
        let deadline = Instant::now() + timeout;
        let id = match source {
            ProposalSource::ThisNode => environment::random_number(),
            ProposalSource::OtherNode { command_id, .. } => command_id,
        };
        let size = command.as_ref().map_or(0, Command::estimated_len);
        if size > MAX_BYTES {
            return Err(ProposeError::TooLarge);
        }
        let kib = u32::try_from(size >> 10).unwrap_or(u32::MAX).saturating_add(1);
        const STOPPING: ProposeError = ProposeError::Unavailable(Unavailable::Stopping);
        let (result, receiver) = oneshot::channel();
        let queued = async {
            let _space = Arc::clone(&self.space).acquire_many_owned(kib).await.map_err(|_| STOPPING)?;
            let proposal = Proposal { command, size, id, source, deadline, result, _space };
            self.proposals.send(proposal).await.map_err(|_| STOPPING)
        };
        let queued = tokio::time::timeout_at(deadline, queued).await;
        queued.map_err(|_| ProposeError::Unavailable(Unavailable::Overloaded))??;
        match tokio::time::timeout_at(deadline, receiver).await {
            Ok(result) => result.map_err(|_| STOPPING)?,
            Err(_) => Err(ProposeError::Unavailable(Unavailable::TimedOut)),
        }
    }
}
