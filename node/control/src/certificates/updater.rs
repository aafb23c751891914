//! Keeps the certificate of this node current, and records why it cannot.

use std::sync::Arc;
use std::time::Duration;

use macros::boxed;
use runtime::tasks::{PeriodicTask, RunsOn, TaskResult};

use super::node_certificate::{NodeCertificate, TlsSettings};
use super::{acme, private};
use crate::Control;

/// A run without a change reads one document from this node's state.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Time between attempts of an edge that has a certificate, and may be cut off for weeks.
const EDGE_RETRY_DELAY: Duration = Duration::from_secs(30);

pub struct CertificateUpdater {
    pub control: Control,
    pub certificate: Arc<NodeCertificate>,
}

impl PeriodicTask for CertificateUpdater {
    const NAME: &'static str = "certificate";
    const RUNS_ON: RunsOn = RunsOn::EveryNode;
    const STARTS_AT_ONCE: bool = true;

    fn interval(&self) -> Duration {
        POLL_INTERVAL
    }

    fn retry_delay(&self) -> Duration {
        if self.control.is_edge() && self.certificate.info().is_some() {
            EDGE_RETRY_DELAY
        } else {
            POLL_INTERVAL
        }
    }

    #[boxed]
    async fn run_once(&mut self) -> TaskResult {
        let Self { control, certificate } = &*self;
        let result = match &certificate.settings {
            TlsSettings::Files(_) => Ok(()),
            TlsSettings::Private(names) => private::update(control, certificate, names).await,
            TlsSettings::Acme(settings) => acme::update(control, certificate, settings).await,
        };
        certificate.record_update(result.as_ref().err().map(|error| format!("{error:#}")));
        Ok(result?)
    }
}
