//! Keeps the advisories ready for gates, and collects the facts about both for the cluster's status.

use std::time::Duration;

use cluster::StateReader;
use cluster_core::plan::problems::{ScanGate, ScanningFacts, ungated_replicas};
use cluster_core::record::RegistryDocument;
use cluster_core::state;
use gates::Gates;
use gates::scan::advisory_store::{advisories, advisories_digest, advisories_time_ms, loaded_advisories};
use macros::boxed;
use proto::advisory_source::Feed;
use proto::gate::{Gate, GateMode, MAX_GATES};
use runtime::tasks::{PeriodicTask, RunsOn, TaskResult};
use store::RegistryError;

use super::vulndb::stored::StoredUpdates;

const POLL_INTERVAL: Duration = Duration::from_secs(2);
const RETRY_DELAY: Duration = Duration::from_secs(30);

/// Fetches new advisories as soon as they are stored, if a gate needs them. Otherwise the first pull after an update
/// would wait for them, and an edge that has lost its link since would refuse all images.
pub struct AdvisoryLoader(pub Gates);

impl PeriodicTask for AdvisoryLoader {
    const NAME: &'static str = "advisories";
    const RUNS_ON: RunsOn = RunsOn::EveryNode;

    fn interval(&self) -> Duration {
        POLL_INTERVAL
    }

    fn retry_delay(&self) -> Duration {
        RETRY_DELAY
    }

    #[boxed]
    async fn run_once(&mut self) -> TaskResult {
        let gates = &self.0;
        let is_missing = advisories_digest(gates.store()).is_ok_and(|digest| digest.is_some())
            && loaded_advisories(gates).is_none();
        if is_missing && !scan_gates(&gates.store().metadata().read_local()?)?.is_empty() {
            advisories(gates).await?;
        }
        Ok(())
    }
}

/// Returns the gates that are in use and have a condition on scans.
pub(crate) fn scan_gates(reader: &StateReader) -> Result<Vec<ScanGate>, RegistryError> {
    let (default, mut gates) = (state::cluster::cluster(reader)?.map(|cluster| cluster.registry), Vec::new());
    for registry in state::document::registries(reader)? {
        for (id, document) in
            state::document::documents(reader, &registry, RegistryDocument::Gate, None, MAX_GATES)?.items
        {
            let gate = Gate::read(&document.text).ok().filter(|gate| gate.mode != GateMode::Off);
            let Some(condition) = gate.and_then(|gate| gate.scan) else { continue };
            let registry = Some(registry.clone()).filter(|registry| Some(registry) != default.as_ref());
            gates.push(ScanGate { registry, pattern: id.to_string(), condition });
        }
    }
    Ok(gates)
}

pub(crate) fn scanning_facts(gates: &Gates, reader: &StateReader) -> Result<ScanningFacts, RegistryError> {
    let (updates, data) = (StoredUpdates::read(reader)?, loaded_advisories(gates));
    let mut replicas = Vec::new();
    for registry in state::document::registries(reader)? {
        replicas.extend(ungated_replicas(reader, &registry)?);
    }
    Ok(ScanningFacts {
        advisories_ms: advisories_time_ms(gates.store())?,
        feeds: data.map(|data| Feed::ALL.into_iter().filter(|feed| data.has_feed(*feed)).collect()),
        has_updates: updates.is_some(),
        failed_sources: updates.map(|(updates, _)| updates.failed_sources()).unwrap_or_default(),
        gates: scan_gates(reader)?,
        ungated_replicas: replicas,
    })
}
