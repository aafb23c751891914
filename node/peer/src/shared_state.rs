//! State that the parts of this crate share.

use std::sync::Arc;

use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::members::Members;
use crate::metrics::Metrics;
use crate::settings::Limits;
use crate::stream_limits::StreamLimits;

pub(crate) struct SharedState {
    pub(crate) members: watch::Receiver<Members>,
    pub(crate) limits: Limits,
    pub(crate) stream_limits: StreamLimits,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) tasks: TaskTracker,
    /// First step of a shutdown: no new calls or streams are accepted.
    pub(crate) closing: CancellationToken,
    /// Second step of a shutdown: everything is cancelled.
    pub(crate) stopped: CancellationToken,
    /// Cancelled when one of the event loops ends.
    pub(crate) loop_ended: CancellationToken,
}
