//! Probes a member over UDP and TCP, each with an empty message and with one that fills packets. While
//! everything works, only a transport that nothing else has used is probed, with one message.

use std::time::Duration;

use futures::future::join_all;
use proto::identity::{PeerAddress, PeerKey};
use proto::reachability::{Reachability, TransportState};
use tokio::time::{Instant, timeout};

use crate::error::CallError;
use crate::peers::Peers;
use crate::probe_history::{ProbeIntervals, ProbeResults};
use crate::protocol::{ConnectionClass, Protocol};
use crate::stream_limits::PeerLimits;
use crate::swarm::NodeAtAddress;
use crate::{multiaddress, transport};

/// Size of the large message in bytes. It fills a jumbo frame.
const LARGE_SIZE: usize = 9 * 1024;
/// Size of a message that fills an ordinary frame, in bytes.
const FRAME_SIZE: usize = 1600;
/// A link to an edge with at least this round trip has no jumbo frames, and may be slow.
const FAR_ROUND_TRIP: Duration = Duration::from_millis(20);
/// Time limit for each message, including a handshake.
const TIMEOUT: Duration = Duration::from_secs(3);
/// Further time for the large message on a link to an edge. A short queue can drop its packets several times.
const EDGE_TRANSFER_TIME: Duration = Duration::from_secs(20);
/// Time limit for two round trips without a handshake.
const GREETING_TIMEOUT: Duration = Duration::from_secs(1);
/// If TCP moves this many bytes during a probe, it works: on a slow link, the probe waits behind blobs.
const BUSY_BYTES: u64 = 48 * 1024;

impl Peers {
    /// Starts a probe of this member in the background, if one is due.
    pub fn probe_if_due(&self, to: &PeerAddress, intervals: ProbeIntervals) {
        let Ok(limits) = self.peer_limits(to, Protocol::Probe) else { return };
        let was_loaded = self.0.shared.is_congested(to.key());
        if !limits
            .probes
            .send_if_modified(|history| history.start_if_due(intervals, was_loaded, Instant::now()))
        {
            return;
        }
        let (peers, to) = (self.clone(), to.clone());
        self.0.shared.tasks.spawn(async move {
            let shared = &peers.0.shared;
            let outcome = shared.closing.run_until_cancelled(peers.probe(&to, &limits, was_loaded)).await;
            let (result, is_loaded) = outcome.flatten().unzip();
            let is_edge_link = shared.is_edge_link(to.key());
            limits.probes.send_modify(|history| {
                history.bytes_moved = limits.bytes.each_ref().map(|bytes| bytes.get());
                match is_edge_link {
                    true => history.finish_on_edge_link(result, is_loaded == Some(true), Instant::now()),
                    false => history.finish(result),
                }
            });
        });
    }

    pub fn probe_results(&self, key: PeerKey) -> ProbeResults {
        let members = self.0.shared.members.borrow().clone();
        self.0.shared.stream_limits.of(key, &members).probes.borrow().results()
    }

    /// Returns the result, and whether blobs filled the link at the start or the end. `None` if the peer refuses, for
    /// example because it is stopping.
    async fn probe(
        &self,
        to: &PeerAddress,
        limits: &PeerLimits,
        was_loaded: bool,
    ) -> Option<(Reachability, bool)> {
        let tcp_bytes = &limits.bytes[ConnectionClass::Bulk as usize];
        let bytes_before = tcp_bytes.get();
        let (udp, tcp) = tokio::join!(
            self.probe_on(ConnectionClass::Control, to, was_loaded),
            self.probe_on(ConnectionClass::Bulk, to, was_loaded)
        );
        let (udp, tcp) = (udp.ok()?, tcp.ok()?);
        if was_loaded || self.0.shared.is_congested(to.key()) {
            let has_tcp = self.is_connected(ConnectionClass::Bulk, &to.key());
            let carrier = if has_tcp { ConnectionClass::Bulk } else { ConnectionClass::Control };
            let before = limits.probes.borrow().latest();
            return Some((
                verdict_under_load(before, udp, tcp, limits.link.is_busy().then_some(carrier)),
                true,
            ));
        }
        let is_busy = udp == TransportState::Works && tcp_bytes.get() - bytes_before >= BUSY_BYTES;
        // The first failure moves traffic, which must not wait for a closer look.
        let has_failed_before = limits.probes.borrow().latest().tcp != TransportState::Works;
        let tcp = match tcp {
            _ if is_busy => TransportState::Works,
            TransportState::Silent if has_failed_before && self.greets_over_tcp(to).await => {
                TransportState::DropsLargePackets
            }
            other => other,
        };
        Some((Reachability { udp, tcp }, false))
    }

    /// Whether short packets pass on a new TCP connection. The empty message cannot show this: a TLS handshake has large
    /// packets, and on an open connection, everything is stuck behind the first one that is lost.
    async fn greets_over_tcp(&self, to: &PeerAddress) -> bool {
        let addresses =
            timeout(GREETING_TIMEOUT, multiaddress::resolve(to.hosts())).await.unwrap_or_default();
        let greetings = addresses.into_iter().map(|address| async move {
            let greeting = timeout(GREETING_TIMEOUT, transport::greet(self.local_address().ip(), address));
            // The greeting has no key, and another node may have taken over the address.
            matches!(greeting.await, Ok(Ok(true)))
                && self
                    .node_at(address, TIMEOUT)
                    .await
                    .is_none_or(|node| node == NodeAtAddress::Peer(to.key()))
        });
        join_all(greetings).await.contains(&true)
    }

    async fn probe_on(
        &self,
        class: ConnectionClass,
        to: &PeerAddress,
        is_loaded: bool,
    ) -> Result<TransportState, CallError> {
        let limits = self.peer_limits(to, Protocol::Probe)?;
        let messages = {
            let history = limits.probes.borrow();
            messages(
                history.is_routine(),
                limits.bytes[class as usize].get() - history.bytes_moved[class as usize],
            )
        };
        for &(size, fault) in messages {
            let shared = &self.0.shared;
            if is_loaded && (size > 0 || class == ConnectionClass::Bulk) {
                break;
            }
            let is_far = shared.is_edge_link(to.key()) && *limits.link.round_trip.lock() >= FAR_ROUND_TRIP;
            let size = if is_far { size.min(FRAME_SIZE) } else { size };
            let transfer_time =
                if size > 0 && shared.is_edge_link(to.key()) { EDGE_TRANSFER_TIME } else { Duration::ZERO };
            let (message, deadline) =
                (vec![0; size], Instant::now() + TIMEOUT + transfer_time + shared.extra_time(to.key()));
            match self.call_on(class, to, &limits, Protocol::Probe, &message, deadline).await {
                Ok(_) => {}
                Err(error) if error.is_silence() => return Ok(fault),
                Err(error) => return Err(error),
            }
        }
        Ok(TransportState::Works)
    }
}

/// Returns the size of each message for one transport, and what its loss means. `moved`: its bytes since the last probe.
fn messages(is_routine: bool, moved: u64) -> &'static [(usize, TransportState)] {
    match is_routine {
        // That includes a probe by the peer. A failed request would have ended the routine.
        true if moved >= 2 * FRAME_SIZE as u64 => &[],
        // After a loss, full probes find out which fault it is.
        true => &[(FRAME_SIZE, TransportState::Silent)],
        false => &[(0, TransportState::Silent), (LARGE_SIZE, TransportState::DropsLargePackets)],
    }
}

/// On a full link, only the empty message over UDP says something: the others wait behind blobs, or are not sent.
/// `carrier`: the connection to this peer that moves blobs, if any.
fn verdict_under_load(
    before: Reachability,
    udp: TransportState,
    tcp: TransportState,
    carrier: Option<ConnectionClass>,
) -> Reachability {
    let udp = match (before.udp, udp) {
        (_, TransportState::Silent) => TransportState::Silent,
        (TransportState::DropsLargePackets, _) => TransportState::DropsLargePackets,
        _ => TransportState::Works,
    };
    let tcp = match udp {
        _ if carrier == Some(ConnectionClass::Bulk) => TransportState::Works,
        // The blobs found no way over TCP either.
        _ if carrier.is_some() && tcp == TransportState::Silent => TransportState::Silent,
        // The peer may be down, or have just come back.
        TransportState::Silent => TransportState::Silent,
        _ if !before.responds() => TransportState::Works,
        _ => before.tcp,
    };
    Reachability { udp, tcp }
}

#[cfg(test)]
mod tests {
    use ConnectionClass::{Bulk, Control};
    use TransportState::{Silent, Works};

    use super::*;

    #[test]
    fn a_transport_in_use_is_probed_only_in_doubt() {
        let sizes =
            |is_routine, moved| messages(is_routine, moved).iter().map(|(size, _)| *size).collect::<Vec<_>>();
        assert!(sizes(true, 10_000).is_empty());
        assert_eq!(sizes(true, 100), [FRAME_SIZE]);
        assert_eq!(sizes(false, 10_000), [0, LARGE_SIZE]);
    }

    #[test]
    fn under_load_silent_tcp_counts_only_if_the_blobs_use_udp() {
        for (before, seen, carrier, expected) in [
            (Works, Silent, Some(Control), Silent),
            (Works, Silent, Some(Bulk), Works),
            (Works, Silent, None, Works),
            // A message that was not sent does not end a fault.
            (Silent, Works, Some(Control), Silent),
            (Silent, Works, None, Silent),
        ] {
            let before = Reachability { tcp: before, ..Reachability::default() };
            assert_eq!(
                verdict_under_load(before, Works, seen, carrier).tcp,
                expected,
                "{before:?}, {carrier:?}"
            );
        }
    }
}
