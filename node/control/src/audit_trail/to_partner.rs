//! Copies the audit logs of a full node to one other full node, and passes on the copies that would otherwise be alone.

use std::collections::BTreeSet;
use std::io;
use std::time::{Duration, Instant};

use macros::boxed;
use proto::identity::NodeId;
use runtime::tasks::{PeriodicTask, RunsOn, TaskResult};
use runtime::telemetry::audit_files::{LogFiles, Position};

use super::Trail;
use super::copies::Chunk;
use super::from_edges::DAY;
use crate::Control;
use crate::report_protocol::{Topic, call, full_nodes};

/// Time between two looks for new lines, and between two calls without any.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const IDLE_INTERVAL: Duration = Duration::from_secs(60);
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// A partner that fails for this long is replaced. That costs a whole copy, so a restart should take less.
const PARTNER_TIMEOUT: Duration = Duration::from_secs(20);
/// Bytes of each log in one call.
const CHUNK_BYTES: u64 = 512 << 10;

pub struct AuditCopier {
    control: Control,
    trail: Trail,
    partner: Option<NodeId>,
    /// Ends of the partner's copies. `None`: it has not told them yet.
    ends: Option<[Position; 2]>,
    called: Instant,
    failing_since: Option<Instant>,
    /// Partners that were given up. They come last.
    failed: Vec<NodeId>,
    cleaned: Instant,
    /// Origins of the copies that the partner has got from this node.
    passed_on: BTreeSet<NodeId>,
}

impl PeriodicTask for AuditCopier {
    const NAME: &'static str = "audit_copy";
    const RUNS_ON: RunsOn = RunsOn::FullNodes;
    const STARTS_AT_ONCE: bool = true;

    fn interval(&self) -> Duration {
        POLL_INTERVAL
    }

    #[boxed]
    async fn run_once(&mut self) -> TaskResult {
        if self.cleaned.elapsed() >= DAY {
            self.cleaned = Instant::now();
            tokio::task::block_in_place(|| {
                self.trail.copies.delete_old(self.control.store.clock().now_ms())
            })?;
        }
        let Some(partner) = self.choose_partner() else { return Ok(()) };
        while let Some(chunk) = tokio::task::block_in_place(|| self.next_chunk())? {
            let ends = call(&self.control.store, partner, Topic::AuditCopy, &chunk, CALL_TIMEOUT).await;
            (self.ends, self.called) = (ends.ok(), Instant::now());
            self.failing_since = ends.is_err().then(|| self.failing_since.unwrap_or(self.called));
            if let Err(error) = ends
                && self.failing_since.take_if(|since| since.elapsed() >= PARTNER_TIMEOUT).is_some()
            {
                if !self.failed.contains(&partner) {
                    tracing::info!(node.id = %partner, %error, "a node takes no copy of the audit log: trying the next one");
                }
                self.failed.retain(|node| *node != partner);
                self.failed.push(partner);
            }
            if ends.is_err() || chunk.is_last {
                break;
            }
        }
        if self.ends.is_some() {
            self.pass_on(partner).await?;
        }
        Ok(())
    }

    #[boxed]
    async fn on_stop(&mut self) {
        _ = tokio::time::timeout(POLL_INTERVAL / 2, self.run_once()).await;
    }
}

impl AuditCopier {
    pub fn new(control: Control, trail: Trail) -> Self {
        let now = Instant::now();
        Self {
            control,
            trail,
            partner: None,
            ends: None,
            called: now,
            failing_since: None,
            failed: Vec::new(),
            cleaned: now,
            passed_on: BTreeSet::new(),
        }
    }

    /// Prefers another zone of the same region. Among equals it is the next id, so that each node gets about one copy.
    fn choose_partner(&mut self) -> Option<NodeId> {
        let (this, nodes) = (self.control.this_node(), full_nodes(&self.control.store));
        let (_, own) = nodes.iter().find(|(node, _)| *node == this)?;
        let best = nodes.iter().filter(|(node, _)| *node != this).min_by_key(|(node, record)| {
            let (failure, is_far) =
                (self.failed.iter().position(|failed| failed == node), record.region != own.region);
            (
                failure,
                !is_far && record.zone == own.zone,
                is_far,
                Some(*node) != self.partner,
                node.get().wrapping_sub(this.get()),
            )
        });
        let partner = best.map(|(node, _)| *node);
        if partner != self.partner {
            (self.partner, self.ends, self.failing_since) = (partner, None, None);
            self.passed_on.clear();
        }
        partner
    }

    /// Sends the copies whose sender has left the cluster. So the entries of a removed node stay on two disks.
    async fn pass_on(&mut self, partner: NodeId) -> io::Result<()> {
        let (store, copies) = (&self.control.store, &self.trail.copies);
        let members: BTreeSet<u64> = full_nodes(store).iter().map(|(node, _)| node.get()).collect();
        for (origin, label) in tokio::task::block_in_place(|| copies.list()) {
            let mut ends = None;
            while !members.contains(&label.sender) && !self.passed_on.contains(&origin) {
                let chunk = tokio::task::block_in_place(|| read_chunk(&copies.files(origin), ends))?;
                let chunk = Chunk { copy_of: Some(label.clone()), ..chunk };
                let Ok(new_ends) = call(store, partner, Topic::AuditCopy, &chunk, CALL_TIMEOUT).await else {
                    return Ok(());
                };
                if ends.replace(new_ends) == Some(new_ends) || chunk.is_last {
                    self.passed_on.insert(origin);
                }
            }
        }
        Ok(())
    }

    /// `None`: no call is due. Blocks.
    fn next_chunk(&self) -> io::Result<Option<Chunk>> {
        let chunk = read_chunk(&self.trail.files(), self.ends)?;
        let is_idle = chunk.is_last && chunk.lines.iter().all(|lines| lines.text.is_empty());
        Ok((!is_idle || self.called.elapsed() >= IDLE_INTERVAL).then_some(chunk))
    }
}

/// Returns the lines after `ends`. Without these, the chunk only asks for them. Blocks.
fn read_chunk(logs: &[LogFiles; 2], ends: Option<[Position; 2]>) -> io::Result<Chunk> {
    let mut chunk = Chunk { is_last: ends.is_some(), ..Chunk::default() };
    for (log, files) in logs.iter().enumerate() {
        let end = files.end()?;
        if let Some(ends) = ends
            && ends[log] < end
            && let Some(lines) = files.lines_after(ends[log], CHUNK_BYTES)?
        {
            chunk.is_last &= lines.end() >= end;
            chunk.lines[log] = lines;
        }
        chunk.ends[log] = end.max(chunk.lines[log].end());
    }
    Ok(chunk)
}
