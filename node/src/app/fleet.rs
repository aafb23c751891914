//! Starts the tasks behind the reports of edges and the audit trail of all nodes.

use std::sync::Arc;

use control::Control;
use control::audit_trail::{AuditCopier, AuditSender, Trail};
use control::edges::own_rollouts::OwnRollouts;
use control::edges::removal::AutomaticRemoval;
use control::edges::reporter::{AuditBacklog, ReportSources, Reporter};
use control::edges::reports::{Fleet, FleetUpkeep};
use control::storage::bandwidth::BandwidthUsage;

use super::parts::NodeParts;
use crate::config::Config;

/// Blocks.
pub(super) fn start(
    config: &Config,
    parts: &NodeParts,
    control: &Control,
    fleet: &Fleet,
    bandwidth: Arc<BandwidthUsage>,
) -> (Trail, OwnRollouts) {
    let (runner, dir) = (&parts.runner, &config.data_dir);
    let trail =
        Trail::new([parts.audit.clone(), parts.pull_log.clone()], dir.join("audit-copies"), fleet.clone());
    let (rollouts, audit) = (OwnRollouts::default(), AuditBacklog::default());
    runner.start(FleetUpkeep::new(control.clone(), fleet.clone(), dir));
    runner.start(AutomaticRemoval(control.clone(), fleet.clone()));
    runner.start(AuditCopier::new(control.clone(), trail.clone()));
    runner.start(AuditSender::new(control.clone(), trail.clone(), audit.clone(), dir));
    let sources =
        ReportSources { absence: config.edge.absence, bandwidth, rollouts: rollouts.clone(), audit };
    runner.start(Reporter::new(control.clone(), fleet.clone(), sources, dir));
    runner.watch("pull_log", parts.pull_log.ended.clone());
    trail.serve(control);
    (trail, rollouts)
}
