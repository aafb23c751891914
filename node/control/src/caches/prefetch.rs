//! Fetches images from upstream registries for prefetch rules. Each repository has one node that does so.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use macros::boxed;
use runtime::tasks::{PeriodicTask, RunsOn, TaskResult};
use store::prefetch::rules;
use upstream::prefetch::complete_cached_images;
use upstream::{UpstreamSelection, Upstreams, advice, fetching_node};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Time between two passes over a rule. A pass asks upstream only for tags whose time to live has ended.
const PASS_INTERVAL: Duration = Duration::from_secs(30);

pub struct UpstreamPrefetch {
    upstreams: Upstreams,
    /// By the rule's images and the log index of its last change.
    passes: BTreeMap<(String, u64), LastPass>,
}

struct LastPass {
    ended: Instant,
    has_failed: bool,
}

impl UpstreamPrefetch {
    pub fn new(upstreams: Upstreams) -> Self {
        Self { upstreams, passes: BTreeMap::new() }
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
        let rules = rules(&self.upstreams.store().metadata().read_local()?)?;
        let (mut earlier, now_ms) =
            (std::mem::take(&mut self.passes), self.upstreams.store().clock().now_ms());
        for rule in rules.iter().filter(|rule| rule.prefetch.is_active(now_ms)) {
            let selection = UpstreamSelection::of(&self.upstreams, &rule.images)?;
            let fetcher = selection
                .as_ref()
                .map(|selection| fetching_node(self.upstreams.store(), &selection.repository));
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
                    let fetched = fetched.and(complete_cached_images(&self.upstreams, &rule.images).await);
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
