//! I15: a leased generation is not dropped. After an acknowledged commit, the record keeps this generation until log
//! time has passed the end of the lease. A rewind moves that end.

use cluster::StateReader;
use cluster_core::state;

use crate::simulation::client::SharedHistory;
use crate::simulation::world::SimulatedCluster;

pub(crate) fn check(world: &SimulatedCluster, known: &SharedHistory, reader: &StateReader) {
    let Ok(now) = state::log_time(reader) else { return };
    let Ok(rewind) = state::last_rewind(reader) else { return };
    let rewound_at = rewind.map_or(0, |rewind| rewind.index);
    for (digest, (generation, _, until)) in
        known.lock().leases.iter().filter(|(_, lease)| lease.1 >= rewound_at)
    {
        let Ok(record) = state::blob::blob(reader, digest) else { continue };
        if now <= *until && record.as_ref().map(|record| record.generation) != Some(*generation) {
            world.violated("I15", format!("{digest} is leased until {until}, at {now} it is {record:?}"));
        }
    }
}
