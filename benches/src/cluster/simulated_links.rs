//! Simulates slow, lossy links between network namespaces, since the kernels of many machines cannot.
//!
//! This process carries frames between virtual devices, like a switch with a separate link for each pair of ports. The
//! devices are removed when [`FarLink`] is dropped.

use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use anyhow::Context;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};
use tokio_tun::Tun;

use super::network::run_in_namespace;

/// [`LinkQuality::queue`] of an ordinary modem.
pub const USUAL_QUEUE: Duration = Duration::from_millis(200);
/// Maximum size of a frame, in bytes.
const MAX_FRAME_BYTES: usize = 1600;
const ETHER_TYPE_ARP: [u8; 2] = [0x08, 0x06];

/// Properties of a link, the same in both directions.
#[derive(Clone, Copy, Debug)]
pub struct LinkQuality {
    /// Rate in Mbit/s.
    pub mbit: f64,
    /// Delay in one direction: half a round trip.
    pub delay: Duration,
    /// Lost frames per thousand.
    pub lost: u64,
    /// Longest time that a frame waits for the link. Later frames are lost, but one frame can always wait.
    pub queue: Duration,
}

/// Links between virtual devices, one for each pair.
#[derive(Debug)]
pub struct FarLink {
    is_cut: Arc<AtomicBool>,
    carried: Arc<ByteCounters>,
    arp_bytes: Arc<AtomicU64>,
    _tasks: JoinSet<()>,
}

/// Number of bytes from one end to another.
type ByteCounters = BTreeMap<(usize, usize), AtomicU64>;

/// End behind which each MAC address is, as a switch learns it from frames.
type MacTable = Arc<Mutex<HashMap<Vec<u8>, usize>>>;

impl FarLink {
    /// Creates a device in the namespace of each of the `ends`, and starts to carry frames. Must be called inside a
    /// tokio runtime.
    ///
    /// # Errors
    /// This process may not create devices.
    pub fn new(ends: &[(&str, &str)], quality: LinkQuality) -> anyhow::Result<Self> {
        let runtime = Handle::current();
        let open = |(namespace, device): &(&str, &str)| {
            run_in_namespace(namespace, || {
                let _runtime = runtime.enter();
                let mut made = Tun::builder().name(device).tap().up().build()?;
                made.pop().map(Arc::new).context("no device")
            })
        };
        let devices: Vec<Arc<Tun>> = ends.iter().map(open).collect::<anyhow::Result<_>>()?;
        let all = 0..devices.len();
        let pairs = all.clone().flat_map(|from| all.clone().map(move |to| (from, to)));
        let carried: Arc<ByteCounters> =
            Arc::new(pairs.filter(|(from, to)| from != to).map(|pair| (pair, AtomicU64::new(0))).collect());
        let (is_cut, places, mut tasks) =
            (Arc::new(AtomicBool::new(false)), MacTable::default(), JoinSet::new());
        let arp_bytes = Arc::<AtomicU64>::default();
        for (from, device) in devices.iter().enumerate() {
            let mut ways = Vec::new();
            for (to, other) in devices.iter().enumerate().filter(|(to, _)| *to != from) {
                let (sender, waiting) = mpsc::unbounded_channel();
                ways.push(PortLink { to, free: Instant::now(), sender });
                tasks.spawn(deliver_frames(other.clone(), waiting));
            }
            let (device, places) = (device.clone(), places.clone());
            let (is_cut, carried, arp_bytes) = (is_cut.clone(), carried.clone(), arp_bytes.clone());
            tasks.spawn(
                Port { from, device, quality, is_cut, carried, arp_bytes, places, ways }.forward_frames(),
            );
        }
        Ok(Self { is_cut, carried, arp_bytes, _tasks: tasks })
    }

    /// Interrupts all links, or restores them.
    pub fn cut(&self, is_cut: bool) {
        self.is_cut.store(is_cut, Relaxed);
    }

    /// Number of bytes sent so far from one end to another, by their index in `ends`. Includes headers and lost
    /// frames.
    pub fn sent_bytes(&self, from: usize, to: usize) -> u64 {
        self.carried.get(&(from, to)).map_or(0, |carried| carried.load(Relaxed))
    }

    /// Number of bytes of ARP in all directions. A router does not pass these on.
    pub fn arp_bytes(&self) -> u64 {
        self.arp_bytes.load(Relaxed)
    }
}

struct Port {
    from: usize,
    device: Arc<Tun>,
    quality: LinkQuality,
    is_cut: Arc<AtomicBool>,
    carried: Arc<ByteCounters>,
    arp_bytes: Arc<AtomicU64>,
    places: MacTable,
    ways: Vec<PortLink>,
}

/// Link to another end, with the time at which it is free again.
struct PortLink {
    to: usize,
    free: Instant,
    sender: mpsc::UnboundedSender<(Instant, Vec<u8>)>,
}

impl Port {
    /// Reads frames from the device and schedules their arrival at the other ends.
    async fn forward_frames(mut self) {
        let (random, mut frame) = (RandomState::new(), vec![0; MAX_FRAME_BYTES]);
        let frame_time = Duration::from_secs_f64(MAX_FRAME_BYTES as f64 * 8.0 / (self.quality.mbit * 1e6));
        // The device is removed with its namespace.
        while let Ok(length) = self.device.recv(&mut frame).await {
            let (now, frame) = (Instant::now(), &frame[..length]);
            let Some((receiver, sender)) = frame.get(..12).map(|addresses| addresses.split_at(6)) else {
                continue;
            };
            let known = {
                // Valid even if the lock is poisoned: no change under it stops halfway.
                let mut places = self.places.lock();
                places.insert(sender.to_vec(), self.from);
                places.get(receiver).copied()
            };
            for way in self.ways.iter_mut().filter(|way| known.is_none_or(|known| known == way.to)) {
                way.free = way.free.max(now);
                if self.is_cut.load(Relaxed) || way.free - now > self.quality.queue.max(frame_time) {
                    continue;
                }
                way.free += Duration::from_secs_f64(length as f64 * 8.0 / (self.quality.mbit * 1e6));
                let Some(carried) = self.carried.get(&(self.from, way.to)) else { continue };
                let number = carried.fetch_add(length as u64, Relaxed);
                if frame[12..].starts_with(&ETHER_TYPE_ARP) {
                    self.arp_bytes.fetch_add(length as u64, Relaxed);
                }
                if random.hash_one((number, now)) % 1000 < self.quality.lost {
                    continue;
                }
                if way.sender.send((way.free + self.quality.delay, frame.to_vec())).is_err() {
                    return;
                }
            }
        }
    }
}

/// Writes frames to the device when they are due.
async fn deliver_frames(to: Arc<Tun>, mut waiting: mpsc::UnboundedReceiver<(Instant, Vec<u8>)>) {
    while let Some((at, frame)) = waiting.recv().await {
        sleep_until(at).await;
        // Frames for a removed device are lost, as on a real link.
        let _ = to.send(&frame).await;
    }
}
