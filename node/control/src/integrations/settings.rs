//! Checks, stores and tests the settings of webhooks, exports and scanners.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use cluster::StateReader;
use cluster_core::record::{Job, RegistryDocument};
use cluster_core::{format_level, state};
use outgoing::{Login, Url};
use proto::admin::event::EVENT_KINDS;
use proto::identity::RegistryId;
use proto::integration::{Export, Scanner, Webhook};
use proto::name::RepositoryName;
use proto::settings::DocumentId;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::random::random;
use crate::{Control, Error, Result};
use node_core::registry::credential;
use node_core::registry::export::Exporter;
use node_core::registry::scan::Adapter;
use node_core::registry::webhook::{StoredWebhook, WebhookReceiver, secret_id};
use node_core::telemetry::log::now_ms;

type BoxError = Box<dyn std::error::Error + Send + Sync>;

const SECRET_BYTES: usize = 32;

/// Registry and name of an integration.
type IntegrationId<'a> = (&'a RegistryId, &'a DocumentId);

/// Settings of one kind of integration.
pub trait IntegrationSettings: Serialize + DeserializeOwned + Send + Sync + 'static {
    const KIND: RegistryDocument;
    /// Returns the job that runs an integration.
    const JOB: fn(RegistryId, DocumentId) -> Job;

    /// Fails if the settings could never work.
    fn check(&self, reader: &StateReader, registry: &RegistryId) -> Result<()>;

    fn read(
        _control: &Control,
        _id: IntegrationId<'_>,
        text: &str,
    ) -> impl Future<Output = Option<Self>> + Send {
        std::future::ready(serde_json::from_str(text).ok())
    }

    /// Returns the text to store instead of `previous`, and a new secret, which is shown only once.
    fn store(
        self,
        _control: &Control,
        _id: IntegrationId<'_>,
        _previous: Option<&str>,
    ) -> impl Future<Output = Result<(String, Option<String>)>> + Send {
        async move { Ok((to_json(&self)?, None)) }
    }

    /// Contacts the integration's server, and fails if that does not work. `None`: there is no such integration.
    fn test(
        control: &Control,
        id: IntegrationId<'_>,
    ) -> impl Future<Output = Result<Option<()>, BoxError>> + Send;
}

impl IntegrationSettings for Webhook {
    const KIND: RegistryDocument = RegistryDocument::Webhook;
    const JOB: fn(RegistryId, DocumentId) -> Job = Job::Webhook;

    fn check(&self, _: &StateReader, _: &RegistryId) -> Result<()> {
        check_url(&self.url)?;
        self.selection.check().map_err(Error::invalid)?;
        if self.kinds.iter().any(|kind| !EVENT_KINDS.contains(&kind.as_str())) {
            return Err(Error::Invalid(format!("the kinds of events are: {}", EVENT_KINDS.join(", "))));
        }
        Ok(())
    }

    async fn read(control: &Control, (registry, name): IntegrationId<'_>, text: &str) -> Option<Self> {
        let mut stored: StoredWebhook = serde_json::from_str(text).ok()?;
        // Without the key, as at an edge, the webhook is listed without its URL.
        let _ = stored.decrypt_url(&control.registry.outbound.secrets, registry, name).await;
        Some(stored.webhook)
    }

    async fn store(
        self,
        control: &Control,
        (registry, name): IntegrationId<'_>,
        previous: Option<&str>,
    ) -> Result<(String, Option<String>)> {
        let previous: Option<StoredWebhook> = previous.and_then(|text| serde_json::from_str(text).ok());
        let (secret, result) = if let Some(previous) = previous {
            (previous.secret, None)
        } else {
            let password = format!("whsec_{}", STANDARD.encode(random::<SECRET_BYTES>()?));
            let login = Login { user: String::new(), password: password.clone(), realm: None };
            let id = secret_id(name).map_err(Error::invalid)?;
            (
                credential::seal(&control.registry.outbound.secrets, (registry, &id), None, &login).await?,
                Some(password),
            )
        };
        let mut stored = StoredWebhook { webhook: self, secret, encrypted_url: None };
        if state::node::level(&control.metadata.read_local()?)? >= format_level::ENCRYPTED_WEBHOOK_URLS {
            stored.encrypt_url(&control.registry.outbound.secrets, registry, name).await?;
        }
        Ok((to_json(&stored)?, result))
    }

    async fn test(control: &Control, (registry, name): IntegrationId<'_>) -> Result<Option<()>, BoxError> {
        let Some(receiver) = WebhookReceiver::find(&control.registry, registry, name).await? else {
            return Ok(None);
        };
        Ok(Some(receiver.test(&control.registry, registry, now_ms()).await?))
    }
}

impl IntegrationSettings for Export {
    const KIND: RegistryDocument = RegistryDocument::Export;
    const JOB: fn(RegistryId, DocumentId) -> Job = Job::Export;

    fn check(&self, reader: &StateReader, registry: &RegistryId) -> Result<()> {
        check_registry(&self.url)?;
        self.selection.check().map_err(Error::invalid)?;
        if !self.prefix.is_empty() {
            self.prefix.parse::<RepositoryName>().map_err(Error::invalid)?;
        }
        check_credential(reader, registry, self.credential.as_deref(), &self.url)
    }

    async fn test(control: &Control, (registry, name): IntegrationId<'_>) -> Result<Option<()>, BoxError> {
        let Some(exporter) = Exporter::find(&control.registry, registry, name).await? else {
            return Ok(None);
        };
        Ok(Some(exporter.ping().await?))
    }
}

impl IntegrationSettings for Scanner {
    const KIND: RegistryDocument = RegistryDocument::Scanner;
    const JOB: fn(RegistryId, DocumentId) -> Job = Job::Scanner;

    fn check(&self, reader: &StateReader, registry: &RegistryId) -> Result<()> {
        check_url(&self.url)?;
        check_registry(&self.registry)?;
        self.selection.check().map_err(Error::invalid)?;
        check_credential(reader, registry, self.credential.as_deref(), &self.url)
    }

    async fn test(control: &Control, (registry, name): IntegrationId<'_>) -> Result<Option<()>, BoxError> {
        let Some(adapter) = Adapter::find(&control.registry, registry, name).await? else { return Ok(None) };
        Ok(Some(adapter.ping().await?))
    }
}

/// Checks the URL of a registry, which must have no path.
fn check_registry(text: &str) -> Result<()> {
    match check_url(text)?.path() {
        "" | "/" => Ok(()),
        _ => Err(Error::invalid("the URL of the registry must have no path")),
    }
}

/// Fails if the credential does not exist, or belongs to another server than the one at `url`.
pub(crate) fn check_credential(
    reader: &StateReader,
    registry: &RegistryId,
    name: Option<&str>,
    url: &str,
) -> Result<()> {
    let Some(name) = name else { return Ok(()) };
    let id = name.parse().map_err(Error::invalid)?;
    match credential::find(reader, registry, &id).map_err(Error::invalid)? {
        Some(credential) => credential.check(&check_url(url)?).map_err(Error::invalid),
        None => Err(Error::NotFound("there is no such credential: create it with `shoal credential set`")),
    }
}

fn check_url(text: &str) -> Result<Url> {
    let is_valid = |url: &Url| {
        matches!(url.scheme(), "http" | "https")
            && url.has_host()
            && (url.username(), url.password(), url.fragment()) == ("", None, None)
    };
    let url = text.parse().ok().filter(is_valid);
    url.ok_or_else(|| Error::invalid("expected a URL that begins with https:// and contains no login"))
}

fn to_json(document: &impl Serialize) -> Result<String> {
    serde_json::to_string(document).map_err(Error::invalid)
}
