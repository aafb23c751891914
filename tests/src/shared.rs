//! Starts servers that several tests share.
//!
//! They are in a `static`, which is never dropped. The watchdog of each [`crate::process::Daemon`] ends them with the test
//! process.

use std::sync::LazyLock;

use crate::cluster::Cluster;
use crate::server::{Server, ServerOptions};

/// Starts a server that runs until this process ends.
pub fn start(options: ServerOptions) -> &'static Server {
    Box::leak(Box::new(Server::start(options)))
}

/// Returns three voters for the tests that break nothing. Each of these uses names of its own, and no metric or setting
/// of the whole cluster.
pub fn cluster() -> &'static Cluster {
    static CLUSTER: LazyLock<Cluster> = LazyLock::new(|| Cluster::start(3));
    &CLUSTER
}
