//! Keeps the state of an edge up to date: fetches committed entries from the nearest full node, and from another one if
//! that fails.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::{Duration, Instant};

use cluster::{FetchEntriesError, Member, Metadata};
use cluster_core::{plan, state};
use macros::boxed;
use member::address_book::AddressBook;
use proto::identity::{NodeId, Region, Zone};
use tokio_util::sync::CancellationToken;

/// Time limit for a response, which may be a large manifest over a slow connection. A dead connection ends the request
/// earlier.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(300);
/// Delay after no node has responded.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// Time after which nearer nodes are tried again. One that is still down delays new entries by some seconds.
const MAX_TIME_AT_SOURCE: Duration = Duration::from_secs(3600);

#[derive(Clone)]
pub struct EdgeSync {
    metadata: Metadata,
    address_book: AddressBook,
    location: (Region, Zone),
    /// Time for which a request waits for new entries.
    wait: Duration,
}

impl EdgeSync {
    /// Creates the job. `location` is the region and zone of this node.
    pub fn new(
        metadata: &Metadata,
        address_book: &AddressBook,
        location: (&Region, &Zone),
        wait: Duration,
    ) -> Self {
        let location = (location.0.clone(), location.1.clone());
        Self { metadata: metadata.clone(), address_book: address_book.clone(), location, wait }
    }

    /// Runs until `stop`. Only for an edge.
    #[boxed]
    pub async fn run(self, stop: CancellationToken) {
        stop.run_until_cancelled(self.fetch_forever()).await;
    }

    /// Fetches entries forever. Cancel-safe.
    #[boxed]
    pub async fn fetch_forever(&self) -> Infallible {
        let (mut failed, mut pause) = (BTreeSet::new(), RETRY_DELAY);
        loop {
            let Some(source) = self.sources().into_iter().find(|source| !failed.contains(source)) else {
                failed.clear();
                tokio::time::sleep(pause).await;
                // If hundreds of edges lose the cluster at once, their requests must not overload it when it comes
                // back.
                pause = (2 * pause).min(self.metadata.poll_interval(RETRY_DELAY));
                continue;
            };
            match self.fetch_from(source, &mut pause).await {
                Ok(()) => failed.clear(),
                Err(error) => {
                    tracing::debug!(node.id = %source, %error, "cannot fetch entries from a node");
                    failed.insert(source);
                }
            }
        }
    }

    /// Fetches entries from `source` until a request fails, or for [`MAX_TIME_AT_SOURCE`]. Each response resets
    /// `pause`.
    async fn fetch_from(&self, source: NodeId, pause: &mut Duration) -> Result<(), FetchEntriesError> {
        let started = Instant::now();
        while started.elapsed() < MAX_TIME_AT_SOURCE {
            let address = self.address_book.address(source).map(|address| address.to_string());
            let member = Member { node: source, address: address.unwrap_or_default() };
            self.metadata.fetch_entries(&member, self.wait, REQUEST_TIMEOUT).await?;
            *pause = RETRY_DELAY;
        }
        Ok(())
    }

    /// Returns the nodes to fetch from, the preferred ones first.
    fn sources(&self) -> Vec<NodeId> {
        let own_node = self.address_book.this_node();
        let nodes = self.metadata.read_local().ok().and_then(|reader| state::node::nodes(&reader).ok());
        let nodes = nodes.unwrap_or_default();
        let mut sources =
            plan::log_sources::nearest_full_nodes(own_node, (&self.location.0, &self.location.1), &nodes);
        // Adds the nodes that only the address book knows: the local state may be missing, or older than their joins.
        let mut unlisted = &self.address_book.nodes() - &self.metadata.members().borrow().edges;
        for listed in nodes.iter().map(|(node, _)| node).chain([&own_node]) {
            unlisted.remove(listed);
        }
        sources.extend(unlisted);
        sources
    }
}
