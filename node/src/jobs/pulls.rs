//! Reports to the cluster which images this node served, and how many bytes.
//!
//! Pulls that wait for a report are also kept in a file, because an edge may be switched off while it is cut off.

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use cluster_core::command::image::Pull;
use cluster_core::record::Traffic;
use peer::exchange::PeerLocality;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use node_core::adapters::exchange::BlobServer;
use node_core::registry::Registry;
use node_core::telemetry::log::error_chain;

const REPORT_INTERVAL: Duration = Duration::from_secs(60);
/// A power cut loses the pulls of this time.
const SAVE_INTERVAL: Duration = Duration::from_secs(5);

pub(crate) struct PullReporter {
    pub(crate) registry: Registry,
    /// Server of blobs for other nodes, which counts the bytes that it sends.
    pub(crate) server: Arc<BlobServer>,
    /// Exists only while pulls wait for a report.
    pub(crate) file: PathBuf,
}

impl PullReporter {
    /// Runs until `stop`, then reports once more. Dropping the future loses the traffic since the last report.
    pub(crate) async fn run(self, stop: CancellationToken) {
        tokio::join!(self.report_pulls(&stop), self.report_traffic(&stop));
    }

    async fn report_pulls(&self, stop: &CancellationToken) {
        let Registry { pulls, metadata, .. } = &self.registry;
        let mut saved = tokio::fs::read_to_string(&self.file).await.unwrap_or_default();
        saved.lines().filter_map(parse_pull).for_each(|pull| pulls.add(pull));
        let mut due = Instant::now() + if saved.is_empty() { REPORT_INTERVAL } else { Duration::ZERO };
        while stop.run_until_cancelled(tokio::time::sleep(SAVE_INTERVAL)).await.is_some() {
            self.save(&mut saved);
            if Instant::now() >= due {
                match stop.run_until_cancelled(pulls.report(metadata)).await {
                    Some(Err(error)) => tracing::debug!(reason = %error_chain(&error), "cannot report pulls"),
                    _ => due = Instant::now() + REPORT_INTERVAL,
                }
            }
        }
        // The process may end before the last report does.
        self.save(&mut saved);
        if pulls.report(metadata).await.is_ok() {
            self.save(&mut saved);
        }
    }

    async fn report_traffic(&self, stop: &CancellationToken) {
        let Registry { meter, metadata, .. } = &self.registry;
        let mut is_running = true;
        let mut reported = Traffic::default();
        while is_running {
            is_running = stop.run_until_cancelled(tokio::time::sleep(REPORT_INTERVAL)).await.is_some();
            let sent = self.sent_to_nodes();
            let new_traffic = Traffic {
                near_bytes: sent.near_bytes - reported.near_bytes,
                far_bytes: sent.far_bytes - reported.far_bytes,
                ..sent
            };
            reported = sent;
            meter.record(None, new_traffic);
            if let Err(error) = meter.report(metadata).await {
                tracing::debug!(reason = %error_chain(&error), "cannot report traffic");
            }
        }
    }

    /// Writes the unreported pulls to the file, unless they equal `saved`, its present text.
    fn save(&self, saved: &mut String) {
        tokio::task::block_in_place(|| {
            let Ok(pulls) = self.registry.pulls.unreported(&self.registry.metadata) else { return };
            let line = |Pull { repository, digest, at_ms }| format!("{repository} {digest} {at_ms}\n");
            let text: String = pulls.into_iter().map(line).collect();
            if text != *saved {
                match replace_file(&self.file, &text) {
                    Ok(()) => *saved = text,
                    Err(error) => {
                        tracing::warn!(%error, "cannot save the times of pulls: a restart may lose them")
                    }
                }
            }
        });
    }

    /// Returns the bytes that this node has sent to other nodes since its start.
    fn sent_to_nodes(&self) -> Traffic {
        let sent = |locality| self.server.sent_bytes(locality);
        let near_bytes = sent(PeerLocality::Zone) + sent(PeerLocality::Region);
        Traffic { near_bytes, far_bytes: sent(PeerLocality::OtherRegion), ..Traffic::default() }
    }
}

fn parse_pull(line: &str) -> Option<Pull> {
    let mut words = line.split(' ');
    Some(Pull {
        repository: words.next()?.parse().ok()?,
        digest: words.next()?.parse().ok()?,
        at_ms: words.next()?.parse().ok()?,
    })
}

/// Replaces the file durably, or deletes it if the text is empty.
fn replace_file(path: &Path, text: &str) -> io::Result<()> {
    if text.is_empty() {
        return if path.exists() { std::fs::remove_file(path) } else { Ok(()) };
    }
    let new = path.with_extension("new");
    let mut file = std::fs::File::create(&new)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    std::fs::rename(new, path)?;
    std::fs::File::open(path.with_file_name("."))?.sync_all()
}
