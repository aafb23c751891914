//! Checks, stores and tests the settings of webhooks and scanners, and says what each kind of integration needs.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use cluster::StateReader;
use cluster_core::record::Job;
use outgoing::{Login, Url};
use proto::admin::event::EVENT_KINDS;
use proto::admin::setting::Difference;
use proto::grant::GrantPattern;
use proto::identity::RegistryId;
use proto::integration::{ImageFilter, Scanner, Webhook};
use proto::secret::SecretKind::{WebhookAuthorization, WebhookSecret};
use proto::settings::DocumentId;
use runtime::wall_clock::now_ms;
use schemars::JsonSchema;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use store::credential;

use super::manager::Manager;
use super::receiver::{StoredWebhook, WebhookReceiver};
use super::scanner::Adapter;
use crate::documents::{Edit, Field, Fields, Format, Members, Setting, field};
use crate::random::random;
use crate::{Control, Error, Result};

pub(crate) type BoxError = Box<dyn std::error::Error + Send + Sync>;

const NO_KEY: &str = "the webhook cannot be decrypted: restore secrets.keys, or remove it and set it anew";
const SECRET_BYTES: usize = 32;
const MAX_HEADER_SIZE: usize = 8 << 10;

/// Registry and name of an integration.
pub(crate) type IntegrationId<'a> = (&'a RegistryId, &'a DocumentId);

/// Maximum number of webhooks in a registry. It can have as many exports, and as many scanners.
pub(crate) const MAX_INTEGRATIONS: usize = 50;
/// Maximum number of webhooks in the teams of one lead. Then this lead cannot add another.
///
/// So one lead cannot take all places.
const MAX_WEBHOOKS_OF_LEAD: usize = 10;

/// Fields of an [`ImageFilter`] in the member `selection`.
pub(crate) const FILTER_FIELDS: &[Field] = &[
    field("repository", "/selection/repositories"),
    field("except-repository", "/selection/except_repositories"),
    field("tag", "/selection/tags"),
    field("except-tag", "/selection/except_tags"),
];
const WEBHOOK_FIELDS: &[Field] = &[
    field("target", "/url").shown_as(Format::SecretUrl),
    field("format", "/format").shown_as(Format::With(|format| {
        format.as_str().filter(|name| *name != "cloudevents").map(str::to_owned)
    })),
    field("whole-images", "/whole_images"),
    field("authorization", "/authorization").shown_as(Format::Secret),
    field("team", "/team"),
    field("kind", "/kinds"),
];
const SCANNER_FIELDS: &[Field] =
    &[field("target", "/url"), field("pulls-from", "/registry"), field("credential", "/credential")];

impl Setting for StoredWebhook {
    const NOUN: &'static str = "webhook";
    const MAX_COUNT: usize = MAX_INTEGRATIONS;
    const FIELDS: Fields = &[WEBHOOK_FIELDS, FILTER_FIELDS];

    fn pattern<'a>(&'a self, _: &'a DocumentId) -> Option<&'a str> {
        self.team.as_ref().map(GrantPattern::as_str)
    }

    fn compared(&self, _: &DocumentId) -> Value {
        let authorization = self.authorization.as_ref().map(|_| "(encrypted)".to_owned());
        compared_webhook(&Webhook { authorization, ..self.webhook.clone() }, self.team.as_ref())
    }
}

impl Setting for Scanner {
    const NOUN: &'static str = "scanner";
    const MAX_COUNT: usize = MAX_INTEGRATIONS;
    const FIELDS: Fields = &[SCANNER_FIELDS, FILTER_FIELDS];
}

fn compared_webhook(webhook: &Webhook, team: Option<&GrantPattern>) -> Value {
    let mut compared = json!(webhook);
    compared["team"] = json!(team);
    compared
}

/// Settings of one kind of integration, as users send and see them.
pub trait IntegrationSettings:
    Clone + Serialize + DeserializeOwned + JsonSchema + Send + Sync + 'static
{
    type Stored: Setting;
    /// Returns the job that runs an integration.
    const JOB: fn(RegistryId, DocumentId) -> Job;

    /// Whether an integration of this kind can belong to a team.
    const IS_FOR_TEAMS: bool = false;

    fn team(_: &Self::Stored) -> Option<&GrantPattern> {
        None
    }

    fn selection(&mut self) -> &mut ImageFilter;

    /// Fails if the settings could never work.
    fn check(&self, reader: &StateReader, registry: &RegistryId) -> Result<()>;

    /// Fails if an update that has `named` these members may not make this of the `present` settings.
    fn check_update(&self, _present: &Value, _named: &Members) -> Result<()> {
        Ok(())
    }

    fn from_stored(
        control: &Control,
        id: IntegrationId<'_>,
        stored: Self::Stored,
    ) -> impl Future<Output = Self> + Send;

    /// Returns [`Setting::compared`] with the plain text of encrypted fields.
    fn decrypted(
        _: &Control,
        (_, name): IntegrationId<'_>,
        stored: &Self::Stored,
    ) -> impl Future<Output = Result<Value>> + Send {
        std::future::ready(Ok(stored.compared(name)))
    }

    /// Stores the settings. Also returns a new secret, which is shown only once.
    fn store(
        self,
        manager: &Manager<'_>,
        edit: &Edit<'_, Self::Stored>,
        team: Option<GrantPattern>,
    ) -> impl Future<Output = Result<(Difference, Option<String>)>> + Send;

    /// Contacts the integration's server, and fails if that does not work. `None`: there is no such integration.
    fn test(
        control: &Control,
        id: IntegrationId<'_>,
    ) -> impl Future<Output = Result<Option<()>, BoxError>> + Send;
}

impl IntegrationSettings for Webhook {
    type Stored = StoredWebhook;
    const JOB: fn(RegistryId, DocumentId) -> Job = Job::Webhook;
    const IS_FOR_TEAMS: bool = true;

    fn team(stored: &StoredWebhook) -> Option<&GrantPattern> {
        stored.team.as_ref()
    }

    fn selection(&mut self) -> &mut ImageFilter {
        &mut self.selection
    }

    fn check(&self, _: &StateReader, _: &RegistryId) -> Result<()> {
        check_url(&self.url)?;
        self.selection.check().map_err(Error::invalid)?;
        if self.kinds.iter().any(|kind| !EVENT_KINDS.contains(&kind.as_str())) {
            return Err(Error::Invalid(format!("the kinds of events are: {}", EVENT_KINDS.join(", "))));
        }
        let is_header = |value: &String| {
            (1..=MAX_HEADER_SIZE).contains(&value.len())
                && value.bytes().all(|byte| byte == b' ' || byte.is_ascii_graphic())
        };
        if !self.authorization.iter().all(is_header) {
            return Err(Error::invalid(
                "the value of Authorization is one line of up to 8 KiB, such as: Bearer TOKEN",
            ));
        }
        Ok(())
    }

    async fn from_stored(
        control: &Control,
        (registry, name): IntegrationId<'_>,
        mut stored: StoredWebhook,
    ) -> Self {
        // Without the key, as at an edge, the webhook is listed without its URL.
        let _ = stored.decrypt_url(&control.store.outbound().secrets, registry, name).await;
        stored.webhook
    }

    async fn decrypted(
        control: &Control,
        (registry, name): IntegrationId<'_>,
        stored: &StoredWebhook,
    ) -> Result<Value> {
        let (secrets, mut stored) = (&control.store.outbound().secrets, stored.clone());
        let unreadable = |_| Error::conflict(NO_KEY);
        stored.decrypt_url(secrets, registry, name).await.map_err(unreadable)?;
        if let Some(sealed) = stored.authorization {
            let owner = WebhookAuthorization.owner(registry, name);
            let login = credential::login(secrets, &owner, sealed).await.map_err(unreadable)?;
            stored.webhook.authorization = Some(login.password);
        }
        Ok(compared_webhook(&stored.webhook, stored.team.as_ref()))
    }

    fn check_update(&self, present: &Value, named: &Members) -> Result<()> {
        let origin = |url: &str| url.parse::<Url>().ok().map(|url| url.origin());
        let keeps_header = self.authorization.is_some() && !named.contains_key("authorization");
        // Otherwise everybody who manages the webhook could read its header at a server of their own.
        if keeps_header && origin(&self.url) != present["url"].as_str().and_then(origin) {
            return Err(Error::invalid(
                "the stored header Authorization is for another server: give --authorization, or --unset authorization",
            ));
        }
        Ok(())
    }

    async fn store(
        mut self,
        manager: &Manager<'_>,
        edit: &Edit<'_, StoredWebhook>,
        team: Option<GrantPattern>,
    ) -> Result<(Difference, Option<String>)> {
        let (Manager { control, actor, registry, .. }, name) = (manager, edit.id);
        let compared = compared_webhook(&self, team.as_ref());
        let others = control.documents(actor, registry).list::<StoredWebhook>().await?.into_iter();
        let of_lead = others.filter(|other| other.id != *name && manager.manages(other.value.team.as_ref()));
        if manager.is_lead() && of_lead.count() >= MAX_WEBHOOKS_OF_LEAD {
            return Err(Error::Conflict(format!(
                "your teams have {MAX_WEBHOOKS_OF_LEAD} webhooks: remove one first"
            )));
        }
        let secrets = &control.store.outbound().secrets;
        let authorization = match self.authorization.take() {
            Some(password) => {
                let login = Login { user: String::new(), password, realm: None };
                Some(
                    credential::seal(secrets, &WebhookAuthorization.owner(registry, name), None, &login)
                        .await?,
                )
            }
            None => None,
        };
        let password = format!("whsec_{}", STANDARD.encode(random::<SECRET_BYTES>()?));
        let login = Login { user: String::new(), password, realm: None };
        let secret = credential::seal(secrets, &WebhookSecret.owner(registry, name), None, &login).await?;
        let mut new = StoredWebhook { webhook: self, secret, encrypted_url: None, authorization, team };
        new.encrypt_url(secrets, registry, name).await?;
        // A webhook that exists keeps its secret, because its receiver knows that.
        if let Some(present) = &edit.present {
            new.secret = present.secret.clone();
        }
        Ok((
            edit.store_as(new, &compared).await?.difference,
            edit.present.is_none().then_some(login.password),
        ))
    }

    async fn test(control: &Control, (registry, name): IntegrationId<'_>) -> Result<Option<()>, BoxError> {
        let Some(receiver) = WebhookReceiver::find(&control.store, registry, name).await? else {
            return Ok(None);
        };
        Ok(Some(receiver.test(registry, now_ms()).await?))
    }
}

impl IntegrationSettings for Scanner {
    type Stored = Self;
    const JOB: fn(RegistryId, DocumentId) -> Job = Job::Scanner;

    fn selection(&mut self) -> &mut ImageFilter {
        &mut self.selection
    }

    fn check(&self, reader: &StateReader, registry: &RegistryId) -> Result<()> {
        check_url(&self.url)?;
        check_registry(&self.registry)?;
        self.selection.check().map_err(Error::invalid)?;
        check_credential(reader, registry, self.credential.as_deref(), &self.url)
    }

    async fn from_stored(_: &Control, _: IntegrationId<'_>, stored: Self) -> Self {
        stored
    }

    async fn store(
        self,
        _: &Manager<'_>,
        edit: &Edit<'_, Self>,
        _: Option<GrantPattern>,
    ) -> Result<(Difference, Option<String>)> {
        Ok((edit.store(self).await?.difference, None))
    }

    async fn test(control: &Control, (registry, name): IntegrationId<'_>) -> Result<Option<()>, BoxError> {
        let Some(adapter) = Adapter::find(&control.store, registry, name).await? else { return Ok(None) };
        Ok(Some(adapter.ping().await?))
    }
}

/// Checks the URL of a registry, which must have no path.
pub(crate) fn check_registry(text: &str) -> Result<()> {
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
    url.ok_or_else(|| {
        Error::invalid(
            "expected a URL that begins with https:// and contains no login, with a valid host and port",
        )
    })
}
