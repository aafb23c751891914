//! HTTP clients with the time limits and trusted certificates of all commands.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use proto::admin::certificate::{CertificateProof, PROOF_PATH};
use proto::cluster_key::ClusterKey;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use trust::Trusted;
use ureq::Agent;

use crate::error::ClientError;
use crate::server_url::ServerUrl;
use crate::text_file::read_text;
use crate::tls::{self, KeyVerifier};

/// Longest time for one request whose response is not streamed.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Longest time to connect to a node, and for its first response. Then the command tries the next address, or ends with
/// exit code 3.
pub(crate) const FIRST_RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// Longest time without any bytes in a streamed transfer. It is long because a node may write a whole large blob to
/// disk before it responds.
pub(crate) const IDLE_TIMEOUT: Duration = Duration::from_secs(300);
/// Largest proof of a certificate that is read, in bytes.
const MAX_PROOF_BYTES: u64 = 128 << 10;

/// Returns an HTTP client for large files on other servers.
pub(crate) fn download_agent() -> Agent {
    let config = Agent::config_builder().timeout_connect(Some(FIRST_RESPONSE_TIMEOUT));
    tls::agent(
        config.timeout_recv_response(Some(REQUEST_TIMEOUT)).timeout_per_read(Some(IDLE_TIMEOUT)).build(),
        None,
    )
}

fn node_config() -> ureq::config::Config {
    Agent::config_builder()
        .timeout_global(Some(REQUEST_TIMEOUT))
        .timeout_connect(Some(FIRST_RESPONSE_TIMEOUT))
        .max_redirects(0)
        .http_status_as_error(false)
        .proxy(None)
        .build()
}

/// Returns an HTTP client for nodes. With `ca_file`, it trusts only the certificates in that file.
pub(crate) fn agent(ca_file: Option<&Path>) -> Result<Agent, ClientError> {
    let Some(path) = ca_file else { return Ok(tls::agent(node_config(), None)) };
    let pem = read_text(path)?;
    let certificates = CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<_, _>>();
    certificates.ok().and_then(agent_trusting).ok_or_else(|| ClientError::NoCertificate(path.to_owned()))
}

/// Returns an HTTP client that trusts only `certificates`.
pub(crate) fn agent_trusting(certificates: Vec<CertificateDer<'static>>) -> Option<Agent> {
    Some(tls::agent(node_config(), Some(trust::verifier(Trusted::Only(certificates))?)))
}

/// Returns the certificates that the server at `url` sends, without any check.
pub(crate) fn fetch_chain(url: &ServerUrl) -> Result<Vec<CertificateDer<'static>>, ureq::Error> {
    let verifier = Arc::new(KeyVerifier::default());
    let agent = tls::agent(node_config(), Some(verifier.clone()));
    agent.get(format!("{url}/healthz")).call()?;
    Ok(verifier.chain.get().cloned().unwrap_or_default())
}

/// Returns an HTTP client for the certificate that the node at `url` vouches for with the cluster key. `None`: it does
/// not have that key. The one request over an unchecked connection contains nothing secret.
pub(crate) fn agent_by_cluster_key(url: &ServerUrl, key: &ClusterKey) -> Option<Agent> {
    let nonce: [u8; 16] = aws_lc_rs::rand::generate(&aws_lc_rs::rand::SystemRandom::new()).ok()?.expose();
    let nonce = format!("{:032x}", u128::from_be_bytes(nonce));
    let unchecked = tls::agent(node_config(), Some(Arc::new(KeyVerifier::default())));
    let mut response = unchecked.get(format!("{url}{PROOF_PATH}?nonce={nonce}")).call().ok()?;
    let proof: CertificateProof =
        response.body_mut().with_config().limit(MAX_PROOF_BYTES).read_json().ok()?;
    if !key.verifies(&proof.message(&nonce), &STANDARD.decode(&proof.proof).ok()?) {
        return None;
    }
    let certificate = CertificateDer::from(STANDARD.decode(&proof.certificate).ok()?);
    if proof.is_authority {
        // Edges have certificates of this authority too, so the name must fit.
        return agent_trusting(vec![certificate]);
    }
    let verifier = KeyVerifier { pinned: Some(certificate), ..KeyVerifier::default() };
    Some(tls::agent(node_config(), Some(Arc::new(verifier))))
}
