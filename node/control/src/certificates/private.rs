//! Certificates from the cluster's own authority. Each node keeps its own key. A full node signs for itself, and an edge
//! asks a full node, which gives it only the names in its record.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use cluster_core::record::NodeKind;
use cluster_core::state;
use member::node_key::derive_node_id;
use peer::{PeerKey, Protocol};
use prost::Message as _;
use proto::admin::certificate::CertificateInfo;
use proto::identity::NodeId;
use proto::tls_name::TlsNames;
use proto::wire::peer::certificate_reply::Outcome;
use proto::wire::peer::{CertificateReply, CertificateRequest};
use rcgen::{KeyPair, PublicKeyData as _, SubjectPublicKeyInfo};
use runtime::wall_clock::now_ms;

use super::authority::Authority;
use super::node_certificate::NodeCertificate;
use super::x509::{self, BACKDATING_MS, DAY_MS};
use crate::Control;

/// Age at which a certificate is replaced. It is valid for three times as long, for edges that are cut off.
const RENEWAL_AGE_MS: u64 = 30 * DAY_MS;
/// An authority with less time left is reported, because every client has to trust its successor.
const AUTHORITY_WARNING_MS: u64 = 90 * DAY_MS;
/// Time limit for the reply of a full node, which may have to make the authority first.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of full nodes that an edge asks in one attempt.
const MAX_ASKED_NODES: usize = 5;

pub(super) fn renew_ms(certificate: &CertificateInfo) -> u64 {
    certificate.valid_from_ms + BACKDATING_MS + RENEWAL_AGE_MS
}

/// Whether `certificate` can stay. It must also not be from the future: the clock was wrong when it was made.
fn is_current(certificate: &CertificateInfo, names: &TlsNames, now_ms: u64) -> bool {
    certificate.names == *names && (certificate.valid_from_ms..renew_ms(certificate)).contains(&now_ms)
}

/// Gives this node a new certificate if it needs one. `names` are those of a full node.
pub(super) async fn update(control: &Control, own: &Arc<NodeCertificate>, names: &TlsNames) -> Result<()> {
    let names = if control.is_edge() { &edge_names(control, control.this_node())? } else { names };
    let authority = Authority::read(control)?.and_then(Authority::info);
    let has_authority =
        authority.as_ref().is_some_and(|known| own.issuer_fingerprint().as_ref() == Some(&known.fingerprint));
    if own.is_renewal_requested()
        || !has_authority
        || !own.info().is_some_and(|info| is_current(&info, names, now_ms()))
    {
        let key = KeyPair::generate()?;
        let chain = match control.is_edge() {
            true => request(control, &key).await?,
            false => Authority::issue(control, &key, names).await?,
        };
        own.install(key.serialize_pem() + &chain).await?;
    }
    let Some(authority) = authority else { return Ok(()) };
    ensure!(
        x509::describe(&authority.pem)?.valid_from_ms <= now_ms(),
        "the cluster's authority is not valid yet: if the clock was ahead when it was made, run `shoal certificate renew \
         --authority`"
    );
    ensure!(
        now_ms() + AUTHORITY_WARNING_MS < authority.expires_ms,
        "the cluster's authority expires within 90 days: run `shoal certificate renew --authority`, then `shoal trust` \
         on all clients"
    );
    Ok(())
}

fn edge_names(control: &Control, node: NodeId) -> Result<TlsNames> {
    let record = state::node::node(&control.metadata.read_local()?, node)?;
    let edge = record
        .filter(|record| record.kind == NodeKind::Edge)
        .context("the node is no edge of this cluster")?;
    ensure!(
        !edge.tls_names.is_empty(),
        "no names are allowed for this edge: run `shoal certificate allow {node} NAME` at a full node"
    );
    Ok(edge.tls_names)
}

/// Asks full nodes for a certificate for this edge, its gateway first.
async fn request(control: &Control, key: &KeyPair) -> Result<String> {
    let copies = control.store.copies();
    let voters = control.metadata.members().borrow().voters.clone();
    let leader = control.metadata.gateway();
    let nodes = leader.into_iter().chain(voters.into_iter().filter(|voter| Some(*voter) != leader));
    let message = CertificateRequest { public_key: key.subject_public_key_info() }.encode_to_vec();
    for address in nodes.filter_map(|node| copies.address_book.address(node)).take(MAX_ASKED_NODES) {
        let reply =
            copies.peers.call(&address, Protocol::Certificate, message.clone(), REQUEST_TIMEOUT).await;
        match reply.ok().and_then(|reply| CertificateReply::decode(reply.as_slice()).ok()?.outcome) {
            Some(Outcome::Chain(chain)) => return Ok(chain),
            Some(Outcome::Refusal(reason)) => bail!(reason),
            None => {}
        }
    }
    bail!("no full node answers the request for a certificate")
}

/// Signs certificates for edges from now on, whatever certificate this node has itself.
pub fn serve_edges(control: &Control) {
    if control.is_edge() {
        return;
    }
    let server = control.clone();
    control.store.copies().peers.serve(Protocol::Certificate, move |caller, message| {
        let control = server.clone();
        async move {
            let outcome = match sign_for_edge(&control, caller, &message).await {
                Ok(chain) => Outcome::Chain(chain),
                Err(error) => Outcome::Refusal(format!("{error:#}")),
            };
            Some(CertificateReply { outcome: Some(outcome) }.encode_to_vec())
        }
    });
}

async fn sign_for_edge(control: &Control, caller: PeerKey, message: &[u8]) -> Result<String> {
    let node = derive_node_id(caller.as_bytes()).context("the key cannot be a node's")?;
    // An edge that was removed, or has lost a name, must not get it from a node that is behind.
    control.metadata.wait_until_current().await?;
    let names = edge_names(control, node)?;
    let key = SubjectPublicKeyInfo::from_der(&CertificateRequest::decode(message)?.public_key)?;
    let chain = Authority::issue(control, &key, &names).await?;
    tracing::info!(edge = %node, ?names, "signed a certificate for an edge");
    Ok(chain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_replaced_monthly_and_when_its_names_change() {
        let names: TlsNames = ["a.example".parse().unwrap()].into();
        let (issuer, fingerprint) = Default::default();
        let info = CertificateInfo {
            names: names.clone(),
            issuer,
            valid_from_ms: 9 * DAY_MS,
            expires_ms: 100 * DAY_MS,
            fingerprint,
        };
        let on_day = |day: u64| is_current(&info, &names, day * DAY_MS);
        assert_eq!([8, 10, 39, 40].map(on_day), [false, true, true, false]);
        assert!(!is_current(&info, &TlsNames::new(), 10 * DAY_MS));
    }
}
