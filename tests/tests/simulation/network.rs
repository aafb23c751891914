//! The simulated network between nodes. It delays, reorders, loses and repeats messages, and can fail in one direction.
//!
//! No message passes to or from a stopped node, and a restarted node gets no messages for its earlier run.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use cluster::{Member, Service, Transport, TransportError};
use parking_lot::{Mutex, MutexGuard};
use prost::Message;
use proto::identity::NodeId;
use proto::wire::raft as wire;

use super::world::SimulatedCluster;

/// Time after which a connection without a response is closed, as in the crate `peer`. A lost message always ends its
/// connection.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(2);

/// Present state of the network.
#[derive(Debug, Default)]
pub(crate) struct NetworkConditions {
    /// Pairs of sender and receiver between which no message passes.
    pub(crate) cut: BTreeSet<(u64, u64)>,
    /// Lost messages, per mille.
    pub(crate) loss: u64,
    /// Repeated messages, per mille.
    pub(crate) twice: u64,
    /// Longest delay of a message, in milliseconds.
    pub(crate) delay: u64,
    pub(crate) carried: u64,
    pub(crate) lost: u64,
}

/// Clones share the same network.
#[derive(Clone, Debug, Default)]
pub(crate) struct Network(Arc<Mutex<NetworkConditions>>);

impl Network {
    pub(crate) fn conditions(&self) -> MutexGuard<'_, NetworkConditions> {
        self.0.lock()
    }

    pub(crate) fn isolate(&self, one: u64, others: &[u64]) {
        for other in others.iter().filter(|other| **other != one) {
            self.conditions().cut.extend([(one, *other), (*other, one)]);
        }
    }

    /// Restores all links and ends losses, repeats and long delays.
    pub(crate) fn clear(&self) {
        let mut weather = self.conditions();
        weather.cut.clear();
        (weather.loss, weather.twice, weather.delay) = (0, 0, 2);
    }
}

/// Sends a node's messages to the others, from its start until it stops.
#[derive(Clone)]
pub(crate) struct SimulatedTransport {
    pub(crate) world: Arc<SimulatedCluster>,
    pub(crate) from: u64,
    pub(crate) life: u64,
}

impl SimulatedCluster {
    /// Returns the delay of a message, or `None` if it is lost.
    fn message_delay(&self, from: u64, to: u64) -> Option<Duration> {
        let mut weather = self.network.conditions();
        weather.carried += 1;
        if weather.cut.contains(&(from, to)) || self.random.chance(weather.loss) {
            weather.lost += 1;
            return None;
        }
        Some(self.random.millis(weather.delay))
    }

    /// Delivers one message. Returns false if it was lost, or if a node has stopped meanwhile.
    pub(crate) async fn carry(&self, from: (u64, u64), to: (u64, u64)) -> bool {
        let Some(way) = self.message_delay(from.0, to.0) else { return false };
        tokio::time::sleep(way).await;
        let is_cut = self.network.conditions().cut.contains(&(from.0, to.0));
        !is_cut && self.lives(from) && self.lives(to)
    }
}

/// Waits until the connection is closed for lack of a response.
async fn no_reply() -> Result<Vec<u8>, TransportError> {
    tokio::time::sleep(CONNECTION_TIMEOUT).await;
    Err(TransportError::NoReply)
}

impl Transport for SimulatedTransport {
    async fn call(
        &self,
        to: &Member,
        service: Service,
        request: Vec<u8>,
        _timeout: Duration,
    ) -> Result<Vec<u8>, TransportError> {
        let world = &self.world;
        let from = (self.from, self.life);
        world.add_to_trace(&[1, self.from, to.node.get(), request.len() as u64]);
        let Some((life, target)) = world.life_of(to.node.get()) else {
            // A stopped process refuses the connection, but a machine without power does not respond.
            if world.random.chance(500) {
                return Err(TransportError::Unreachable);
            }
            return no_reply().await;
        };
        let to = (to.node.get(), life);
        if !world.carry(from, to).await {
            return no_reply().await;
        }
        let sender = NodeId::new(self.from).ok_or(TransportError::Unreachable)?;
        // Raft tolerates repeated messages. Proposals must not be repeated (`Transport::call`).
        let is_twice = service == Service::Raft && world.random.chance(world.network.conditions().twice);
        if is_twice {
            let (target, request, late) = (target.clone(), request.clone(), world.random.millis(500));
            let world = Arc::clone(world);
            tokio::spawn(async move {
                tokio::time::sleep(late).await;
                if world.lives(to) {
                    target.handle_request(service, sender, &request).await;
                }
            });
        }
        // The receiver handles the request even if the sender no longer waits.
        let answering = tokio::spawn(async move { target.handle_request(service, sender, &request).await });
        let reply = answering.await.map_err(|_| TransportError::NoReply)?;
        if !world.carry(to, from).await {
            return no_reply().await;
        }
        world.add_to_trace(&[2, self.from, to.0, reply.len() as u64]);
        world.count("snapshots installed", u64::from(service == Service::Raft && has_installed(&reply)));
        Ok(reply)
    }
}

/// Returns whether the follower reports that it has installed a snapshot.
fn has_installed(reply: &[u8]) -> bool {
    let kind = wire::RaftReply::decode(reply).ok().and_then(|reply| reply.kind);
    matches!(kind, Some(wire::raft_reply::Kind::SnapshotChunk(reply)) if reply.installed)
}
