//! The task that orders certificates. It runs on every node with `--tls acme`, because only those have the settings. A
//! conditional write of the document lets one of them begin.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, Result};
use cluster_core::state;
use instant_acme::CertificateIdentifier;
use macros::boxed;
use proto::settings::DocumentId;
use runtime::tasks::{PeriodicTask, RunsOn, TaskResult};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use time::OffsetDateTime;

use super::account;
use super::http::AcmeHttp;
use super::order::{NewCertificate, OrderRun, STATUS_TIMEOUT};
use super::state::{ADVICE_INTERVAL_MS, Attempt, ORDER_TIMEOUT_MS, OrderState, Step};
use crate::certificates::acme_settings::{AcmeSettings, ORDER_PREFIX};
use crate::certificates::stored::{AUTHOR, SealedKey, read_local};
use crate::random::random;
use crate::{Control, Error};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub struct AcmeOrders {
    control: Control,
    settings: AcmeSettings,
    /// A certificate that could not be stored for lack of a quorum. It counts against the server's limits, so it is kept.
    unsaved: Option<NewCertificate>,
}

impl PeriodicTask for AcmeOrders {
    const NAME: &'static str = "acme_orders";
    const RUNS_ON: RunsOn = RunsOn::FullNodes;

    fn interval(&self) -> Duration {
        POLL_INTERVAL
    }

    #[boxed]
    async fn run_once(&mut self) -> TaskResult {
        // Until all planned nodes are members, a load balancer may send the server to one that knows no challenges.
        let cluster = state::cluster::cluster(&self.control.metadata.read_local()?)?;
        if cluster.is_none_or(|cluster| cluster.is_incomplete) {
            return Ok(());
        }
        let id = self.settings.order_id()?;
        if self.unsaved.is_none() {
            self.take_step(&id).await?;
        }
        Ok(self.save(&id).await?)
    }
}

/// Returns the cluster's time, so that nodes agree on when a pause ends.
pub(super) fn now_ms(control: &Control) -> u64 {
    control.node.authenticator.tokens.clock.now_ms()
}

/// Returns the id by which the server knows the certificate (RFC 9773 §4.1).
fn identifier(state: &OrderState) -> Option<CertificateIdentifier<'static>> {
    let der = CertificateDer::from_pem_slice(state.certificate.as_ref()?.chain.as_bytes()).ok()?;
    Some(CertificateIdentifier::try_from(&der).ok()?.into_owned())
}

impl AcmeOrders {
    pub fn new(control: Control, settings: AcmeSettings) -> Self {
        Self { control, settings, unsaved: None }
    }

    async fn take_step(&mut self, id: &DocumentId) -> Result<()> {
        let seen = read_local::<OrderState>(&self.control, id)?.unwrap_or_default();
        let (this_node, now_ms) = (self.control.this_node(), now_ms(&self.control));
        // Runs of this task never overlap, so an attempt of this node is one from before its restart.
        let mut others = BTreeSet::new();
        if seen.running.is_some() {
            let responding = self.control.metadata.member_statuses(STATUS_TIMEOUT).await.into_keys();
            others.extend(responding.filter(|node| *node != this_node).map(|node| node.to_string()));
        }
        match seen.next_step(now_ms, |node| others.contains(node)) {
            Step::Wait => {}
            Step::Order => {
                let started = seen.clone().started(this_node.to_string(), now_ms);
                if self.claim(id, &seen, &started).await?
                    && let Some(attempt) = &started.running
                {
                    self.order(id, attempt, identifier(&seen)).await?;
                }
            }
            Step::AskForAdvice => {
                if self.claim(id, &seen, &seen.clone().advised(None, ADVICE_INTERVAL_MS, 0, now_ms)).await? {
                    self.follow_advice(id, &seen).await?;
                }
            }
        }
        Ok(())
    }

    /// Stores `new` if the document is still as `seen`. Returns false if another node was faster.
    async fn claim(&self, id: &DocumentId, seen: &OrderState, new: &OrderState) -> Result<bool> {
        let replace = |stored: Option<OrderState>| {
            (stored.unwrap_or_default() == *seen).then(|| new.clone()).ok_or(Error::conflict("claimed"))
        };
        match self.control.documents_of_task(AUTHOR).update(id, replace).await {
            Err(Error::Conflict(_)) => Ok(false),
            stored => Ok(stored.map(|_| true)?),
        }
    }

    fn http(&self) -> Result<AcmeHttp> {
        let client = self.control.store.outbound().client.clone();
        client
            .map(AcmeHttp::new)
            .context("this node cannot send requests to other servers: its log tells why")
    }

    /// Orders a certificate, or stores why that failed.
    async fn order(
        &mut self,
        id: &DocumentId,
        attempt: &Attempt,
        replaced: Option<CertificateIdentifier<'static>>,
    ) -> Result<()> {
        let (control, settings) = (&self.control, &self.settings);
        tracing::info!(server = %settings.directory, names = ?settings.names, "ordering a certificate");
        let (http, mut records) = (self.http(), Vec::new());
        let ordered = async {
            let http = http.as_ref().map_err(|error| anyhow::anyhow!("{error}"))?;
            let run = OrderRun { control, settings, http, attempt, records: &mut records }.execute(replaced);
            tokio::time::timeout(Duration::from_millis(ORDER_TIMEOUT_MS), run)
                .await
                .context("the order took too long")?
        };
        let ordered = ordered.await;
        for (record, program) in records.iter().zip(settings.dns_command.iter().cycle()) {
            if let Err(error) = record.run(program, "cleanup").await {
                tracing::warn!(
                    host = record.host,
                    reason = format!("{error:#}"),
                    "a TXT record of ACME was not removed"
                );
            }
        }
        let reason = match ordered {
            Ok(certificate) => {
                self.unsaved = Some(certificate);
                return Ok(());
            }
            Err(error) => format!("the ACME server {}: {error:#}", settings.directory),
        };
        let pause = http.ok().and_then(|http| http.retry_after());
        let pause_ms = pause.map(|pause| u64::try_from(pause.as_millis()).unwrap_or(u64::MAX));
        let fail = |stored: Option<OrderState>| {
            let stored = stored.unwrap_or_default();
            let is_own = stored.running.as_ref().is_some_and(|running| {
                (&running.node, running.started_ms) == (&attempt.node, attempt.started_ms)
            });
            Ok(if is_own { stored.failed(reason.clone(), pause_ms, now_ms(control)) } else { stored })
        };
        control.documents_of_task(AUTHOR).update(id, fail).await?;
        Ok(())
    }

    /// Stores the ordered certificate, and deletes the orders of settings that no node has any more.
    async fn save(&mut self, id: &DocumentId) -> Result<()> {
        let Some(NewCertificate { key, chain, info }) = &self.unsaved else { return Ok(()) };
        let (documents, now_ms) = (self.control.documents_of_task(AUTHOR), now_ms(&self.control));
        let key = SealedKey::seal(&self.control, id, &key.serialize_pem()).await?;
        documents.put(id, OrderState::issued(chain.clone(), key, info, now_ms)).await?;
        self.unsaved = None;
        for other in documents.list::<OrderState>().await? {
            if other.id.as_str().starts_with(ORDER_PREFIX) && other.value.is_abandoned(now_ms) {
                documents.delete::<OrderState>(&other.id).await?;
            }
        }
        Ok(())
    }

    /// Asks the server when to renew the certificate of `seen`. Without an answer, the time stays as it is.
    async fn follow_advice(&self, id: &DocumentId, seen: &OrderState) -> Result<()> {
        let asked = async {
            let account =
                account::find(&self.control, &self.settings, &self.http()?).await?.context("no account")?;
            anyhow::Ok(
                account.renewal_info(&identifier(seen).context("the certificate has no key id")?).await?,
            )
        };
        let (advice, ask_in) = match asked.await {
            Ok(answer) => answer,
            Err(error) => {
                tracing::debug!(
                    reason = format!("{error:#}"),
                    "the ACME server gives no advice on when to renew"
                );
                return Ok(());
            }
        };
        let milliseconds = |time: OffsetDateTime| u64::try_from(time.unix_timestamp()).unwrap_or(0) * 1000;
        let window =
            Some((milliseconds(advice.suggested_window.start), milliseconds(advice.suggested_window.end)));
        let (ask_in_ms, random) =
            (u64::try_from(ask_in.as_millis()).unwrap_or(u64::MAX), u64::from_ne_bytes(random()?));
        let follow = |stored: Option<OrderState>| {
            let stored = stored.unwrap_or_default();
            let is_same = stored.certificate == seen.certificate;
            Ok(if is_same {
                stored.advised(window, ask_in_ms, random, now_ms(&self.control))
            } else {
                stored
            })
        };
        self.control.documents_of_task(AUTHOR).update(id, follow).await?;
        Ok(())
    }
}
