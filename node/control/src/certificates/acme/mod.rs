//! Certificates from an ACME server (RFC 8555).
//!
//! Nodes with the same server and names share one document, and so one order. The node that first claims the document
//! orders. Its challenges are in the document too, so that any full node behind a load balancer can answer them.

mod account;
mod challenges;
mod http;
mod order;
mod orders;
mod state;

use std::sync::Arc;

use anyhow::bail;
use auth::actor::Actor;

pub use challenges::{answer_tls_challenges, http_challenge_response};
pub use orders::AcmeOrders;
use state::OrderState;

use super::acme_settings::AcmeSettings;
use super::node_certificate::NodeCertificate;
use super::stored::{AUTHOR, read_local};
use super::x509;
use crate::{Control, Result};

/// Serves the cluster's newest certificate. Fails with the reason of the last order, if that failed.
pub(super) async fn update(
    control: &Control,
    own: &Arc<NodeCertificate>,
    settings: &AcmeSettings,
) -> anyhow::Result<()> {
    let id = settings.order_id()?;
    let Some(state) = read_local::<OrderState>(control, &id)? else { return Ok(()) };
    // After a change of the settings, the stored one may have expired while this node has one that works.
    if let Some(issued) = state.certificate.filter(|issued| issued.expires_ms > orders::now_ms(control))
        && own.info() != Some(x509::describe(&issued.chain)?)
    {
        match issued.key.open(control, &id).await? {
            Some(key) => own.install(key + &issued.chain).await?,
            None => {
                tracing::warn!(
                    "the key of the stored certificate cannot be decrypted: the cluster orders another"
                );
                let forget = |state: Option<OrderState>| Ok(state.unwrap_or_default().without(&issued));
                control.documents_of_task(AUTHOR).update(&id, forget).await?;
            }
        }
    }
    match state.failure {
        Some(reason) => bail!("{reason}. Once the cause is gone, `shoal certificate renew` ends the pause"),
        None => Ok(()),
    }
}

/// Returns when the cluster orders next. `None`: it has not begun.
pub(super) fn next_attempt_ms(control: &Control, settings: &AcmeSettings) -> Result<Option<u64>> {
    Ok(read_local::<OrderState>(control, &settings.order_id()?)?.map(|state| state.next_attempt_ms()))
}

/// Makes an order due now, also if the last one failed a moment ago.
pub(super) async fn request_renewal(control: &Control, actor: &Actor, settings: &AcmeSettings) -> Result<()> {
    let now_ms = orders::now_ms(control);
    let request = |state: Option<OrderState>| Ok(state.unwrap_or_default().requested(now_ms));
    control
        .documents(actor, control.default_registry())
        .update(&settings.order_id()?, request)
        .await
        .map(drop)
}
