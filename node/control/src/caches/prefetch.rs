//! Fetches images from upstream registries for prefetch rules. Each repository has one node that does so.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use macros::boxed;
use node_core::registry::Registry;
use node_core::registry::prefetch::rules;
use node_core::registry::upstream::{UpstreamSelection, advice};
use node_core::tasks::{PeriodicTask, RunsOn, TaskResult};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Time between two passes over a rule. A pass asks upstream only for tags whose time to live has ended.
const PASS_INTERVAL: Duration = Duration::from_secs(30);

pub struct UpstreamPrefetch {
    registry: Registry,
    /// By the rule's images and the log index of its last change.
    passes: BTreeMap<(String, u64), LastPass>,
}

struct LastPass {
    ended: Instant,
    has_failed: bool,
}

impl UpstreamPrefetch {
    pub fn new(registry: Registry) -> Self {
        Self { registry, passes: BTreeMap::new() }
    }
}

impl PeriodicTask for UpstreamPrefetch {
    const NAME: &'static str = "upstream_prefetch";
    const RUNS_ON: RunsOn = RunsOn::FullNodes;

    fn interval(&self) -> Duration {
        POLL_INTERVAL
    }

    #[boxed]
    async fn run_once(&mut self) -> TaskResult {
        let rules = rules(&self.registry.metadata.read_local()?)?;
        let (mut earlier, now_ms) = (std::mem::take(&mut self.passes), self.registry.clock.now_ms());
        for rule in rules.iter().filter(|rule| rule.prefetch.is_active(now_ms)) {
            let selection = UpstreamSelection::of(&self.registry, &rule.images)?;
            let fetcher =
                selection.as_ref().map(|selection| self.registry.fetching_node(&selection.repository));
            let is_of_other_node = fetcher.transpose()?.flatten().is_some();
            let key = (rule.images.to_string(), rule.changed_index);
            let pass = match earlier.remove(&key) {
                Some(last) if last.ended.elapsed() < PASS_INTERVAL => last,
                _ if is_of_other_node => continue,
                last => {
                    let fetched = match &selection {
                        Some(selection) => selection.fetch().await,
                        None => Ok(()),
                    };
                    let fetched = fetched.and(self.registry.complete_cached_images(&rule.images).await);
                    if let Err(error) = &fetched
                        && !last.is_some_and(|last| last.has_failed)
                    {
                        let reason = advice(
                            error,
                            selection.is_some_and(|selection| selection.upstream.credential.is_some()),
                        );
                        tracing::warn!(images = %rule.images, reason, "cannot prefetch from an upstream registry");
                    }
                    LastPass { ended: Instant::now(), has_failed: fetched.is_err() }
                }
            };
            self.passes.insert(key, pass);
        }
        Ok(())
    }
}
