//! Starts what keeps the certificate of a node current, and tells the operator how clients can trust it.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use control::Control;
use control::certificates::{
    self, AcmeOrders, CertificateUpdater, NodeCertificate, OwnCertificate, TlsSettings,
};
use node_core::http::server;
use node_core::http::trusted_proxies::TrustedProxies;
use runtime::tasks::TaskRunner;
use runtime::telemetry::metrics::ConnectionMetrics;
use tokio::net::TcpListener;

use crate::api::acme;
use crate::config::Config;

/// Longest time for which a new node keeps clients waiting for its first certificate from the cluster's own authority.
const FIRST_CERTIFICATE_TIMEOUT: Duration = Duration::from_secs(15);
/// Time for the responses to challenges to finish when the node stops.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

/// `None`: the node serves plain HTTP.
pub(super) async fn open(config: &Config) -> Result<Option<Arc<NodeCertificate>>> {
    let Some(settings) = config.tls.clone() else { return Ok(None) };
    let (data_dir, address) = (config.data_dir.clone(), client_address(config.listen.ip()));
    tokio::task::spawn_blocking(move || NodeCertificate::open(settings, &data_dir, address)).await?.map(Some)
}

pub(super) fn start(control: &Control, certificate: OwnCertificate, runner: &TaskRunner) -> Result<()> {
    certificates::serve_edges(control);
    let Some(certificate) = certificate else { return Ok(()) };
    certificates::answer_tls_challenges(control, &certificate);
    match certificate.settings.clone() {
        TlsSettings::Files(files) => {
            runner.supervise("certificate_reload", |stop| {
                files.reload_on_change(certificate.served.clone(), stop)
            });
            return Ok(());
        }
        TlsSettings::Private(_) => {}
        TlsSettings::Acme(settings) => {
            ensure!(
                !control.is_edge(),
                "an edge cannot use --tls acme, because it gets no keys of the cluster: use --tls private, or --tls-cert"
            );
            if let Some(address) = settings.http_listen {
                let listener = std::net::TcpListener::bind(address)
                    .and_then(|socket| {
                        socket.set_nonblocking(true).and_then(|()| TcpListener::from_std(socket))
                    })
                    .with_context(|| {
                        format!("cannot listen on {address}; --acme-http-listen takes another address")
                    })?;
                let (router, proxies, metrics) =
                    (acme::router(control.clone()), TrustedProxies::default(), ConnectionMetrics::default());
                runner.supervise("acme_http", |stop| async move {
                    server::serve(listener, None, router, proxies, metrics, stop, DRAIN_TIMEOUT).await;
                });
            }
            runner.start(AcmeOrders::new(control.clone(), *settings));
        }
    }
    runner.start(CertificateUpdater { control: control.clone(), certificate });
    Ok(())
}

/// Gives a node a moment to get its certificate from the cluster's own authority. An ACME server, in contrast, must
/// reach the node first.
pub(super) async fn wait_for_certificate(certificate: Option<&NodeCertificate>) {
    if let Some(certificate) = certificate.filter(|certificate| is_private(certificate)) {
        // After that, the log tells why the node has none.
        let _ = tokio::time::timeout(FIRST_CERTIFICATE_TIMEOUT, certificate.wait_for_update()).await;
    }
}

fn is_private(certificate: &NodeCertificate) -> bool {
    matches!(certificate.settings, TlsSettings::Private(_))
}

/// Returns an address at which HTTPS clients reach a node that listens on `listen`, if possible also from elsewhere.
pub(super) fn client_address(listen: IpAddr) -> IpAddr {
    if !listen.is_unspecified() {
        return listen;
    }
    let is_usable =
        |found: &if_addrs::Interface| found.is_oper_up() && !found.is_loopback() && !found.is_link_local();
    let mut addresses =
        if_addrs::get_if_addrs().into_iter().flatten().filter(is_usable).map(|found| found.ip());
    addresses.find(|address| address.is_ipv4() || listen.is_ipv6()).unwrap_or(Ipv4Addr::LOCALHOST.into())
}

/// Returns the line with the command that makes clients trust this node at `host`, if they need one. Until its first
/// certificate, that holds only at the node's own address `here`, and for this start.
pub(super) fn trust_hint(certificate: &NodeCertificate, host: &str, here: SocketAddr) -> Option<String> {
    if let Some(fingerprint) = certificate.temporary_fingerprint() {
        return Some(format!(
            "until it has a certificate, commands reach it after: shoal trust https://{here} --fingerprint {fingerprint}\n"
        ));
    }
    let fingerprint = certificate.issuer_fingerprint().filter(|_| is_private(certificate))?;
    Some(format!("trust it with: shoal trust https://{host} --fingerprint {fingerprint}\n"))
}
