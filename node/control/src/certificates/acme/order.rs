//! One order at an ACME server, from the request to the checked certificate.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use instant_acme::{
    Account, AuthorizationStatus, CertificateIdentifier, ChallengeType, Identifier, NewOrder, Order,
    OrderStatus, RetryPolicy,
};
use proto::admin::certificate::CertificateInfo;
use rcgen::KeyPair;

use super::account::{self, is_problem};
use super::challenges::{self, DnsRecord};
use super::http::AcmeHttp;
use super::state::{Attempt, Challenge, OrderState};
use crate::certificates::acme_settings::AcmeSettings;
use crate::certificates::stored::AUTHOR;
use crate::certificates::x509;
use crate::{Control, Error};

/// Waiting for the server to validate the challenges, and to sign.
const POLLING: RetryPolicy = RetryPolicy::new().backoff(1.5).timeout(Duration::from_secs(180));
/// Time limit for the status of a node. One that takes longer counts as unreachable.
pub(super) const STATUS_TIMEOUT: Duration = Duration::from_secs(2);
/// Longest wait for nodes that respond, but lack the challenges.
const SPREAD_TIMEOUT: Duration = Duration::from_secs(30);
const SPREAD_POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct OrderRun<'a> {
    pub(super) control: &'a Control,
    pub(super) settings: &'a AcmeSettings,
    pub(super) http: &'a AcmeHttp,
    /// This run, as the document has it.
    pub(super) attempt: &'a Attempt,
    /// Records that the DNS command was asked to add. The caller removes them, however the run ends.
    pub(super) records: &'a mut Vec<DnsRecord>,
}

pub(super) struct NewCertificate {
    pub(super) key: KeyPair,
    /// PEM.
    pub(super) chain: String,
    pub(super) info: CertificateInfo,
}

impl OrderRun<'_> {
    /// `replaced`: the present certificate, whose renewal some servers exempt from their limits.
    pub(super) async fn execute(
        mut self,
        replaced: Option<CertificateIdentifier<'static>>,
    ) -> Result<NewCertificate> {
        let mut order = self.place(replaced).await?;
        self.prepare_challenges(&mut order).await?;
        self.validate(&mut order).await?;
        let key = KeyPair::generate()?;
        order
            .finalize_csr(&x509::signing_request(&self.settings.names, &key)?)
            .await
            .context("it does not sign")?;
        let chain = order.poll_certificate(&POLLING).await.context("it does not sign")?;
        x509::parse(&(key.serialize_pem() + &chain)).context("its certificate is not for our key")?;
        let info = x509::describe(&chain)?;
        ensure!(info.names.is_superset(&self.settings.names), "its certificate lacks some of the names");
        ensure!(
            info.expires_ms > self.attempt.started_ms,
            "its certificate has expired already: check the clocks"
        );
        Ok(NewCertificate { key, chain, info })
    }

    async fn place(&self, replaced: Option<CertificateIdentifier<'static>>) -> Result<Order> {
        let Self { control, settings, http, .. } = *self;
        let names: Vec<Identifier> =
            settings.names.iter().map(|name| Identifier::Dns(name.to_string())).collect();
        if let Some(account) = account::find(control, settings, http).await? {
            match new_order(&account, &names, replaced).await {
                Err(error) if is_problem(&error, "accountDoesNotExist") => {}
                order => return order.context("it refuses the order"),
            }
        }
        new_order(&account::create(control, settings, http).await?, &names, None)
            .await
            .context("it refuses the order")
    }

    /// Returns the kind of challenge to use among those that the server offers.
    fn choose(&self, offered: &[instant_acme::Challenge]) -> Result<ChallengeType> {
        let mut usable = challenges::usable_kinds(self.settings).into_iter();
        usable.find(|kind| offered.iter().any(|challenge| challenge.r#type == *kind)).context(
            "it offers no challenge that the settings allow: --acme-dns-command chooses DNS-01, and without it \
             TLS-ALPN-01 and HTTP-01 are used",
        )
    }

    /// Puts the responses where the server will look for them.
    async fn prepare_challenges(&mut self, order: &mut Order) -> Result<()> {
        let names = &self.settings.names;
        ensure!(
            order.state().authorizations.len() <= names.len(),
            "it demands more proofs than there are names"
        );
        let (mut authorizations, mut for_nodes) = (order.authorizations(), Vec::new());
        while let Some(authorization) = authorizations.next().await {
            let mut authorization = authorization?;
            if authorization.status == AuthorizationStatus::Valid {
                continue;
            }
            let kind = self.choose(&authorization.challenges)?;
            let challenge = authorization.challenge(kind).context("the challenge is gone")?;
            // The host becomes an argument of the operator's program, so it must be one of the operator's names.
            let host = match challenge.identifier().identifier {
                Identifier::Dns(host) if names.iter().any(|name| name.domain() == host) => host.clone(),
                _ => bail!("it demands a proof for a name that was not ordered"),
            };
            let response = challenge.key_authorization();
            if let Some(program) = &self.settings.dns_command {
                self.records
                    .push_mut(DnsRecord { host, value: response.dns_value() })
                    .run(program, "present")
                    .await?;
            } else {
                let (token, key_authorization) = (challenge.token.clone(), response.as_str().to_owned());
                for_nodes.push(Challenge { host, token, key_authorization });
            }
        }
        if for_nodes.is_empty() { Ok(()) } else { self.publish(for_nodes).await }
    }

    /// Stores the challenges, and waits until all full nodes that respond have them.
    async fn publish(&self, challenges: Vec<Challenge>) -> Result<()> {
        let add = |state: Option<OrderState>| {
            let mut state = state.filter(|state| state.running.as_ref() == Some(self.attempt));
            let running = state.as_mut().and_then(|state| state.running.as_mut());
            running.into_iter().for_each(|attempt| attempt.challenges.clone_from(&challenges));
            state.ok_or(Error::conflict("another node has taken over the order"))
        };
        self.control.documents_of_task(AUTHOR).update(&self.settings.order_id()?, add).await?;
        let metadata = &self.control.metadata;
        metadata.wait_until_current().await?;
        let (index, edges) = (metadata.applied_index(), metadata.members().borrow().edges.clone());
        let spread = async {
            loop {
                let statuses = metadata.member_statuses(STATUS_TIMEOUT).await;
                if statuses.iter().all(|(node, status)| edges.contains(node) || status.applied_index >= index)
                {
                    return;
                }
                tokio::time::sleep(SPREAD_POLL_INTERVAL).await;
            }
        };
        // A node that stays behind is not ready, so load balancers send it nothing.
        let _ = tokio::time::timeout(SPREAD_TIMEOUT, spread).await;
        Ok(())
    }

    /// Asks the server to check the responses, and waits for the result.
    async fn submit(&self, order: &mut Order) -> Result<OrderStatus> {
        let mut authorizations = order.authorizations();
        while let Some(authorization) = authorizations.next().await {
            let mut authorization = authorization?;
            if authorization.status == AuthorizationStatus::Pending {
                let kind = self.choose(&authorization.challenges)?;
                authorization.challenge(kind).context("the challenge is gone")?.set_ready().await?;
            }
        }
        Ok(order.poll_ready(&POLLING).await?)
    }

    /// Has the names validated. A fast server reports a failure in its response to the request, others only later.
    async fn validate(&self, order: &mut Order) -> Result<()> {
        let error = match self.submit(order).await {
            Ok(OrderStatus::Ready) => return Ok(()),
            Ok(_) => anyhow!("the order is invalid"),
            Err(error) => error,
        };
        // Only the challenge tells what went wrong.
        let mut authorizations = order.authorizations();
        while let Some(Ok(mut authorization)) = authorizations.next().await {
            let Ok(state) = authorization.refresh().await else { break };
            if let Some((kind, problem)) =
                state.challenges.iter().find_map(|c| Some((&c.r#type, c.error.as_ref()?)))
            {
                let detail = problem.detail.as_deref().unwrap_or("no reason given");
                bail!("it cannot validate {}: {detail}; {}", state.identifier(), challenges::advice(kind));
            }
        }
        Err(error.context("it does not validate the names"))
    }
}

async fn new_order(
    account: &Account,
    names: &[Identifier],
    replaced: Option<CertificateIdentifier<'static>>,
) -> Result<Order, instant_acme::Error> {
    if let Some(replaced) = replaced {
        match account.new_order(&NewOrder::new(names).replaces(replaced)).await {
            Err(error) if is_problem(&error, "rateLimited") => return Err(error),
            // The server knows no RFC 9773, or an earlier order has named this certificate.
            Err(_) => {}
            order => return order,
        }
    }
    account.new_order(&NewOrder::new(names)).await
}
