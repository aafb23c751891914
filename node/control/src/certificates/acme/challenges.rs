//! Proves to an ACME server that the cluster controls a name.

use std::cmp::Reverse;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use cluster::Metadata;
use cluster_core::document::Document as _;
use cluster_core::state;
use instant_acme::ChallengeType;
use proto::identity::RegistryId;
use runtime::wall_clock::now_ms;

use super::state::{Challenge, OrderState};
use crate::Control;
use crate::certificates::acme_settings::{AcmeSettings, ORDER_PREFIX};
use crate::certificates::node_certificate::NodeCertificate;
use crate::certificates::x509;

/// Time limit for the DNS command, which waits until all name servers have the record.
const DNS_COMMAND_TIMEOUT: Duration = Duration::from_secs(300);
/// Number of characters from the end of its error output that a failure shows.
const MAX_SHOWN_CHARS: usize = 300;

/// Returns the kinds of challenges that this node can use, the preferred one first.
pub(super) fn usable_kinds(settings: &AcmeSettings) -> Vec<ChallengeType> {
    match (&settings.dns_command, settings.http_listen) {
        (Some(_), _) => vec![ChallengeType::Dns01],
        (None, Some(_)) => vec![ChallengeType::Http01, ChallengeType::TlsAlpn01],
        // HTTP-01 then needs a server on port 80 that redirects to HTTPS.
        (None, None) => vec![ChallengeType::TlsAlpn01, ChallengeType::Http01],
    }
}

/// Returns what the operator can check after a challenge of this kind has failed.
pub(super) fn advice(kind: &ChallengeType) -> &'static str {
    match kind {
        ChallengeType::Dns01 => "--acme-dns-command must end only when all name servers have the record",
        ChallengeType::Http01 => "port 80 of the name must lead to --acme-http-listen",
        _ => "port 443 of the name must lead to a node, with TLS passed through; else use --acme-http-listen",
    }
}

/// Returns the challenges of all running orders by this node's state, the newest first.
fn pending(metadata: &Metadata, registry: &RegistryId) -> Vec<Challenge> {
    let documents = metadata.read_local().ok().and_then(|reader| {
        state::document::documents(&reader, registry, OrderState::KIND, None, usize::MAX).ok()
    });
    let orders = documents
        .into_iter()
        .flat_map(|page| page.items)
        .filter(|(id, _)| id.as_str().starts_with(ORDER_PREFIX));
    let mut attempts: Vec<_> =
        orders.filter_map(|(_, record)| OrderState::from_text(&record.text)?.running).collect();
    // An attempt whose node died stays in a document that no node uses any more.
    attempts.sort_by_key(|attempt| Reverse(attempt.started_ms));
    attempts.into_iter().flat_map(|attempt| attempt.challenges).collect()
}

/// Returns the body of `/.well-known/acme-challenge/TOKEN`.
pub fn http_challenge_response(control: &Control, token: &str) -> Option<String> {
    let found =
        pending(&control.metadata, control.default_registry()).into_iter().find(|known| known.token == token);
    found.map(|challenge| challenge.key_authorization)
}

/// Makes this node answer TLS-ALPN-01 from now on, also for the orders of other nodes.
pub fn answer_tls_challenges(control: &Control, certificate: &NodeCertificate) {
    if control.is_edge() {
        return;
    }
    let (metadata, registry) = (control.metadata.clone(), control.default_registry().clone());
    certificate.served.answer_challenges(move |host| {
        let found =
            pending(&metadata, &registry).into_iter().find(|known| known.host.eq_ignore_ascii_case(host))?;
        x509::challenge_response(host, &found.key_authorization, now_ms()).ok()
    });
}

/// A TXT record of DNS-01.
pub(super) struct DnsRecord {
    pub(super) host: String,
    pub(super) value: String,
}

impl DnsRecord {
    /// Runs `PROGRAM ACTION _acme-challenge.HOST. VALUE`, as lego's provider `exec` does.
    pub(super) async fn run(&self, program: &Path, action: &str) -> Result<()> {
        let mut command = tokio::process::Command::new(program);
        command.args([action, &format!("_acme-challenge.{}.", self.host), &self.value]);
        let running = command.stdin(Stdio::null()).kill_on_drop(true).output();
        let output = tokio::time::timeout(DNS_COMMAND_TIMEOUT, running).await;
        let output = output.context("--acme-dns-command did not end within 5 minutes")?;
        let output = output.context("--acme-dns-command cannot be started")?;
        let said = String::from_utf8_lossy(&output.stderr);
        let said: String =
            said.trim().chars().skip(said.chars().count().saturating_sub(MAX_SHOWN_CHARS)).collect();
        ensure!(output.status.success(), "--acme-dns-command {action} ended with {}: {said}", output.status);
        Ok(())
    }
}
