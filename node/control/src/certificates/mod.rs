//! Certificates for HTTPS that the cluster gets by itself: from an authority of its own, or from an ACME server.
//!
//! The authority, ACME accounts and ordered certificates are documents of the default registry, with encrypted keys.
//! Each node also keeps its certificate on disk, so that it can start without a quorum.

mod acme;
mod authority;
mod node_certificate;
mod private;
mod stored;
mod updater;
mod x509;

use cluster_core::access::Action;
use cluster_core::command::NodeCommand;
use cluster_core::record::NodeKind;
use cluster_core::state;
use node_core::auth::actor::Actor;
use proto::admin::Node;
use proto::admin::certificate::{CertificateSource, CertificateStatus, EdgeTlsNames, RenewalRequest};
use proto::tls_name::{MAX_TLS_NAMES, TlsNames};

pub use acme::{AcmeOrders, AcmeSettings, ExternalAccount, answer_tls_challenges, http_challenge_response};
use authority::Authority;
pub use node_certificate::{NodeCertificate, TlsSettings};
pub use private::serve_edges;
pub use updater::CertificateUpdater;

use crate::names::find_node;
use crate::nodes::change_node;
use crate::{Control, Error, Result};

/// Returns the certificate of this node. Needs no quorum.
pub async fn show(control: &Control, actor: &Actor) -> Result<CertificateStatus> {
    actor.require_on_cluster(Action::ReadMetrics)?;
    status(control)
}

fn status(control: &Control) -> Result<CertificateStatus> {
    let own = control.node.certificate.as_deref();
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
pub async fn renew(control: &Control, actor: &Actor, request: RenewalRequest) -> Result<CertificateStatus> {
    actor.require_on_cluster(Action::ManageCluster)?;
    if request.authority {
        control.refuse_on_edge()?;
        Authority::replace(control, actor).await?;
        control.metadata.wait_until_current().await?;
        return status(control);
    }
    let Some(own) = &control.node.certificate else {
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
    status(control)
}

/// Replaces the names for which an edge gets certificates. One that it has already stays valid.
pub async fn allow_edge_names(
    control: &Control,
    actor: &Actor,
    id: String,
    request: EdgeTlsNames,
) -> Result<Node> {
    actor.require_on_cluster(Action::ManageCluster)?;
    let reader = control.metadata.read().await?;
    let node = find_node(&reader, &id)?;
    let kind = state::node::node(&reader, node)?.map_or(NodeKind::Edge, |record| record.kind);
    check_edge_names(control, kind, &request.names)?;
    change_node(control, node, NodeCommand::SetTlsNames { node, names: request.names }).await
}

/// Fails unless a node of this kind can be limited to these names.
pub(crate) fn check_edge_names(control: &Control, kind: NodeKind, names: &TlsNames) -> Result<()> {
    if kind != NodeKind::Edge {
        return Err(Error::invalid(
            "only edges need names to be allowed: a full node takes `shoal serve --tls-names`",
        ));
    }
    if names.len() > MAX_TLS_NAMES {
        return Err(Error::Invalid(format!("a certificate has at most {MAX_TLS_NAMES} names")));
    }
    stored::check_level(control)
}
