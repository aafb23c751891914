//! Certificates for HTTPS that the cluster gets by itself: from an authority of its own, or from an ACME server.
//!
//! The authority, ACME accounts and ordered certificates are documents of the default registry, with encrypted keys.
//! Each node also keeps its certificate on disk, so that it can start without a quorum.

mod acme;
mod acme_settings;
mod authority;
mod node_certificate;
mod private;
mod stored;
mod updater;
mod x509;

use std::sync::Arc;

use auth::actor::Actor;
use cluster_core::access::Action;
use macros::boxed;
use proto::admin::certificate::{CertificateSource, CertificateStatus, RenewalRequest};

pub use acme::{AcmeOrders, answer_tls_challenges, http_challenge_response};
pub use acme_settings::{AcmeSettings, ExternalAccount};
use authority::Authority;
pub use node_certificate::{NodeCertificate, TlsSettings};
pub use private::serve_edges;

pub use updater::CertificateUpdater;

use crate::{Control, Error, Result};

/// The certificate of this node. `None`: it serves plain HTTP.
pub type OwnCertificate = Option<Arc<NodeCertificate>>;

/// Returns the certificate of this node. Needs no quorum.
#[boxed]
pub async fn show(control: &Control, actor: &Actor, own: OwnCertificate) -> Result<CertificateStatus> {
    actor.require_on_cluster(Action::ReadMetrics)?;
    status(control, own.as_deref())
}

fn status(control: &Control, own: Option<&NodeCertificate>) -> Result<CertificateStatus> {
    let certificate = own.and_then(NodeCertificate::info);
    let (source, renew_ms) = match own.map(|own| &own.settings) {
        None => (CertificateSource::None, None),
        Some(TlsSettings::Files(_)) => (CertificateSource::Files, None),
        Some(TlsSettings::Private(_)) => {
            (CertificateSource::Private, certificate.as_ref().map(private::renew_ms))
        }
        Some(TlsSettings::Acme(settings)) => {
            (CertificateSource::Acme, acme::next_attempt_ms(control, settings)?)
        }
    };
    let authority = Authority::read(control)?.and_then(|authority| authority.info());
    Ok(CertificateStatus {
        source,
        certificate,
        renew_ms,
        failure: own.and_then(NodeCertificate::failure),
        authority,
    })
}

/// Begins to renew the certificate of this node, or replaces the cluster's own authority.
#[boxed]
pub async fn renew(
    control: &Control,
    actor: &Actor,
    own: OwnCertificate,
    request: RenewalRequest,
) -> Result<CertificateStatus> {
    actor.require_on_cluster(Action::ManageCluster)?;
    if request.authority {
        control.refuse_on_edge()?;
        Authority::replace(control, actor).await?;
        control.metadata.wait_until_current().await?;
        return status(control, own.as_deref());
    }
    let Some(own) = own else {
        return Err(Error::conflict(
            "this node serves plain HTTP: start it with --tls private or --tls acme",
        ));
    };
    match &own.settings {
        TlsSettings::Files(_) => {
            return Err(Error::conflict("this node has its certificate from --tls-cert: replace that file"));
        }
        TlsSettings::Private(_) => own.request_renewal(),
        TlsSettings::Acme(settings) => {
            acme::request_renewal(control, actor, settings).await?;
            control.metadata.wait_until_current().await?;
        }
    }
    status(control, Some(&own))
}
