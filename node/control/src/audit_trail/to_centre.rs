//! Sends the audit entries of an edge to the full node that it follows.

use std::path::Path;
use std::time::{Duration, Instant};

use macros::boxed;
use proto::admin::audit::AuditEntry;
use runtime::tasks::{PeriodicTask, RunsOn, TaskResult};
use runtime::telemetry::audit_files::{Lines, Position};
use serde::{Deserialize, Serialize};

use super::Trail;
use super::from_edges::{Batch, DAY, MAX_BATCH_BYTES, MAX_DAILY_BYTES};
use crate::Control;
use crate::edges::reporter::AuditBacklog;
use crate::report_protocol::{Topic, call};
use crate::saved_file::SavedFile;

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Shortest time between two rounds of calls.
const SEND_INTERVAL: Duration = Duration::from_secs(60);
const CALL_TIMEOUT: Duration = Duration::from_secs(20);
/// Issued tokens are not sent: the pulls that follow have entries of their own.
const TOKEN_ACTION: &str = "ecr:GetAuthorizationToken";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Sent {
    ends: [Position; 2],
    /// Days since 1970, and the bytes of that day.
    day: u64,
    bytes: u64,
    dropped: u64,
}

pub struct AuditSender {
    control: Control,
    trail: Trail,
    backlog: AuditBacklog,
    file: SavedFile,
    sent: Sent,
    /// The part of this process's dropped entries that `sent` has.
    counted_drops: u64,
    called: Option<Instant>,
    /// Calls that have failed in a row. The first ones are soon repeated: a node that starts is followed before it takes entries.
    failures: u32,
}

impl PeriodicTask for AuditSender {
    const NAME: &'static str = "audit_delivery";
    const RUNS_ON: RunsOn = RunsOn::Edges;

    fn interval(&self) -> Duration {
        POLL_INTERVAL
    }

    #[boxed]
    async fn run_once(&mut self) -> TaskResult {
        let pause = if (1..5).contains(&self.failures) {
            POLL_INTERVAL * (1 << self.failures)
        } else {
            SEND_INTERVAL
        };
        // After an outage, the entries go at once.
        self.called.take_if(|at| at.elapsed() >= pause || self.control.metadata.followed_node().is_none());
        if self.called.is_some() {
            return Ok(());
        }
        let (before, today) = (self.sent.clone(), self.control.store.clock().now_ms() / 1000 / DAY.as_secs());
        if self.sent.day != today {
            (self.sent.day, self.sent.bytes) = (today, 0);
        }
        let dropped = self.trail.dropped();
        self.sent.dropped += dropped - std::mem::replace(&mut self.counted_drops, dropped);
        let behind = [self.send(0).await?, self.send(1).await?];
        *self.backlog.lock() = (behind.into_iter().flatten().min(), self.sent.dropped);
        if self.sent != before {
            self.file.save(&self.sent);
        }
        Ok(())
    }

    #[boxed]
    async fn on_stop(&mut self) {
        self.called = None;
        _ = tokio::time::timeout(Duration::from_secs(1), self.run_once()).await;
    }
}

impl AuditSender {
    /// Continues where an earlier process stopped. Blocks.
    pub fn new(control: Control, trail: Trail, backlog: AuditBacklog, data_dir: &Path) -> Self {
        let (file, mut sent): (_, Sent) = SavedFile::open(data_dir, "audit-sent.json");
        // A power cut can have taken the last lines, after they were sent.
        for (end, log) in sent.ends.iter_mut().zip(trail.files()) {
            *end = log.end().unwrap_or(*end).min(*end);
        }
        Self { control, trail, backlog, file, sent, counted_drops: 0, called: None, failures: 0 }
    }

    /// Sends the new entries of a log. Returns the time of the first one that has to wait.
    async fn send(&mut self, log: usize) -> std::io::Result<Option<u64>> {
        let files = self.trail.logs[log].files();
        while let Some(lines) =
            tokio::task::block_in_place(|| files.lines_after(self.sent.ends[log], MAX_BATCH_BYTES))?
        {
            let batch = batch(log, &lines);
            if let Some((_, first)) = batch.entries.first()
                && !self.deliver(&batch).await
            {
                return Ok(Some(first.time_ms));
            }
            if lines.start.0 > self.sent.ends[log].0 && files.start()? == Some((lines.start.0, true)) {
                tracing::warn!(
                    "audit entries were deleted before they reached the cluster: raise --audit-size"
                );
                self.sent.dropped += 1;
            }
            self.sent.ends[log] = lines.end();
        }
        Ok(None)
    }

    async fn deliver(&mut self, batch: &Batch) -> bool {
        let Some(to) = self.control.metadata.followed_node() else { return false };
        self.called = Some(Instant::now());
        let bytes = self.sent.bytes + batch.size();
        let is_stored = bytes <= MAX_DAILY_BYTES
            && call::<()>(&self.control.store, to, Topic::AuditEntries, batch, CALL_TIMEOUT).await.is_ok();
        self.failures = if is_stored { 0 } else { self.failures.saturating_add(1) };
        if is_stored {
            self.sent.bytes = bytes;
        }
        is_stored
    }
}

fn batch(log: usize, lines: &Lines) -> Batch {
    let (file, mut offset) = lines.start;
    let entries = lines.text.split_inclusive('\n').filter_map(|line| {
        offset += line.len() as u64;
        let entry: AuditEntry = serde_json::from_str(line).ok()?;
        (!entry.is_allowed || entry.action != TOKEN_ACTION).then_some(((file, offset), entry))
    });
    Batch { log, entries: entries.collect() }
}
