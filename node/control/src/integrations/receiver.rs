//! Sends events of a registry to webhooks.
//!
//! Requests are signed as Standard Webhooks 1.0 specifies. An event keeps its id when it is sent again, so that
//! receivers can recognise repeated ones.

use std::time::Duration;

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use cluster::StateReader;
use cluster_core::record::{Change, EventRecord, Job, RegistryDocument};
use cluster_core::state;
use member::secrets::SecretStore;
use outgoing::{
    Client, Fault, Pacer, ServerError,
    header::{self, HeaderMap, HeaderName, HeaderValue},
};
use outgoing::{Login, Method, OutgoingError, StatusCode, Url};
use proto::admin::event::EventInfo;
use proto::grant::GrantPattern;
use proto::identity::RegistryId;
use proto::integration::{EventFormat, Webhook};
use proto::secret::SecretKind::{WebhookAuthorization, WebhookSecret, WebhookUrl};
use proto::settings::DocumentId;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use store::credential::{CredentialError, StoredCredential};
use store::outbound::OutboundError;
use store::{RegistryError, Store, credential};

use super::slack;
use crate::job_run::error::JobError;

/// Maximum time for the receiver of a webhook to respond.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);
/// Maximum number of bytes that are read of a response's body. The body is ignored.
const MAX_RESPONSE_SIZE: usize = 64 << 10;

#[derive(Debug, thiserror::Error)]
pub(crate) enum WebhookError {
    #[error("the webhook's receiver {} with status {status}", if *.fault == Fault::BadRequest { "refused the event" } else { "failed" })]
    Status { status: StatusCode, fault: Fault },
    #[error(transparent)]
    Outgoing(#[from] OutgoingError),
    /// The settings or the secret of the webhook cannot be used.
    #[error(transparent)]
    Outbound(#[from] OutboundError),
}

impl ServerError for WebhookError {
    fn fault(&self) -> Fault {
        match self {
            Self::Status { fault, .. } => *fault,
            Self::Outgoing(error) => error.fault(),
            Self::Outbound(_) => Fault::Local,
        }
    }
}

impl From<WebhookError> for JobError {
    fn from(error: WebhookError) -> Self {
        Self::Integration(error.into())
    }
}

/// A webhook with the key that signs its requests.
pub(crate) struct WebhookReceiver {
    pub(crate) webhook: Webhook,
    secret: hmac::Key,
    team: Option<GrantPattern>,
    url: Url,
    client: Client,
    authorization: Option<String>,
    /// First bytes of the cluster's id, in hexadecimal. They distinguish the event ids of different clusters.
    cluster: String,
}

/// A webhook as it is stored, in JSON.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StoredWebhook {
    pub(crate) webhook: Webhook,
    pub(crate) secret: StoredCredential,
    /// Many receivers take the URL itself as the password, and edges have this document. `None`: it was stored before
    /// format level 10, and `webhook` has the URL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) encrypted_url: Option<StoredCredential>,
    /// Value of the header `Authorization`. `webhook` never has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) authorization: Option<StoredCredential>,
    /// Team whose leads manage the webhook. Its selection has only repositories of the team.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) team: Option<GrantPattern>,
}

cluster_core::json_document!(StoredWebhook, Webhook, jobs: |_, registry, id| vec![Job::Webhook(registry.clone(), id.clone())]);

impl StoredWebhook {
    /// Moves the URL from `webhook` to `encrypted_url`. A text that is no URL takes its place.
    pub(crate) async fn encrypt_url(
        &mut self,
        secrets: &SecretStore,
        registry: &RegistryId,
        name: &DocumentId,
    ) -> Result<(), CredentialError> {
        let login = Login { user: String::new(), password: self.webhook.url.clone(), realm: None };
        self.encrypted_url =
            Some(credential::seal(secrets, &WebhookUrl.owner(registry, name), None, &login).await?);
        "(encrypted)".clone_into(&mut self.webhook.url);
        Ok(())
    }

    /// Puts the URL back into `webhook`. Fails at edges, which have no keys.
    pub(crate) async fn decrypt_url(
        &mut self,
        secrets: &SecretStore,
        registry: &RegistryId,
        name: &DocumentId,
    ) -> Result<(), CredentialError> {
        if let Some(url) = self.encrypted_url.take() {
            self.webhook.url =
                credential::login(secrets, &WebhookUrl.owner(registry, name), url).await?.password;
        }
        Ok(())
    }
}

impl WebhookReceiver {
    /// Reads the webhook's current settings. `None`: it was deleted.
    pub(crate) async fn find(
        store: &Store,
        registry_id: &RegistryId,
        name: &DocumentId,
    ) -> Result<Option<Self>, OutboundError> {
        let read = |reader: &StateReader| {
            let found = state::document::document(reader, registry_id, RegistryDocument::Webhook, name)?;
            let cluster = state::cluster::cluster(reader)?.map(|cluster| cluster.cluster_id);
            Ok::<_, RegistryError>((found, cluster))
        };
        let (found, cluster) = read(&store.metadata().read_local().map_err(RegistryError::from)?)?;
        let Some(found) = found else { return Ok(None) };
        let mut stored: StoredWebhook =
            serde_json::from_str(&found.text).map_err(|_| OutboundError::Settings)?;
        stored.decrypt_url(&store.outbound().secrets, registry_id, name).await?;
        let StoredWebhook { webhook, secret, authorization, team, .. } = stored;
        let authorization = match authorization {
            Some(sealed) => Some(
                credential::login(
                    &store.outbound().secrets,
                    &WebhookAuthorization.owner(registry_id, name),
                    sealed,
                )
                .await?
                .password,
            ),
            None => None,
        };
        let url: Url = webhook.url.parse().map_err(|_| OutboundError::Settings)?;
        let login =
            credential::login(&store.outbound().secrets, &WebhookSecret.owner(registry_id, name), secret)
                .await?;
        let secret = login.password.strip_prefix("whsec_").and_then(|text| STANDARD.decode(text).ok());
        let secret = hmac::Key::new(hmac::HMAC_SHA256, &secret.ok_or(OutboundError::Settings)?);
        let cluster = cluster.unwrap_or_default()[..4].iter().map(|byte| format!("{byte:02x}")).collect();
        // For many receivers, the URL is the login.
        let client = store
            .outbound()
            .client()?
            .for_server(&url, [url.as_str()].into_iter().chain(authorization.as_deref()));
        let client = client.with_post_timeout(RESPONSE_TIMEOUT);
        Ok(Some(Self { webhook, secret, team, url, client, authorization, cluster }))
    }

    pub(crate) fn pacer(&self) -> &Pacer {
        self.client.pacer()
    }

    /// Whether the webhook selects this event.
    pub(crate) fn selects(&self, event: &EventRecord, kind: &str) -> bool {
        let Webhook { selection, kinds, .. } = &self.webhook;
        let tag = match &event.change {
            Change::TagMoved { tag, .. } | Change::TagHeld { tag, .. } => selection.matches_tag(tag),
            _ => true,
        };
        selection.matches_repository(&event.repository.name)
            && tag
            && (kinds.is_empty() || kinds.contains(kind))
    }

    /// Sends a test event.
    pub(crate) async fn test(&self, registry_id: &RegistryId, now_ms: u64) -> Result<(), WebhookError> {
        let event = EventInfo {
            time_ms: now_ms,
            kind: "webhook.tested".to_owned(),
            registry: registry_id.to_string(),
            repository: "test".to_owned(),
            ..EventInfo::default()
        };
        // Receivers drop an id that they have seen. The 1 sets it apart from the ids of events.
        let number = getrandom::u64().unwrap_or(now_ms) >> 16;
        self.post(&self.client, format!("{}-0001-8000-8000-{number:012x}", self.cluster), &event, now_ms)
            .await
    }

    /// Sends an event. If the future is dropped, the event may have been sent or not.
    pub(crate) async fn send(&self, event: &EventInfo, now_ms: u64) -> Result<(), WebhookError> {
        // Leads see neither the addresses of clients, nor refused events from before the webhook was theirs.
        if self.team.as_ref().is_some_and(|team| !team.includes(&event.repository)) {
            return Ok(());
        }
        let event =
            &EventInfo { source: event.source.clone().filter(|_| self.team.is_none()), ..event.clone() };
        // The id is a UUID of version 8 (RFC 9562 §5.8), which readers of Amazon's events expect.
        let (client, id) =
            (self.client.clone().patient(), format!("{}-0000-8000-8000-{:012x}", self.cluster, event.id));
        client.pacer().ask(&event.repository, self.post(&client, id, event, now_ms)).await
    }

    async fn post(
        &self,
        client: &Client,
        id: String,
        event: &EventInfo,
        now_ms: u64,
    ) -> Result<(), WebhookError> {
        let (media_type, body) = match self.webhook.format {
            EventFormat::CloudEvents => ("application/cloudevents+json", cloud_event(&id, event)),
            EventFormat::EventBridge => ("application/json", event_bridge(&id, event)),
            EventFormat::Slack => ("application/json", slack::message(event)),
        };
        let (body, seconds) = (body.to_string(), now_ms / 1000);
        let signed = hmac::sign(&self.secret, format!("{id}.{seconds}.{body}").as_bytes());
        let headers = [
            (header::CONTENT_TYPE, media_type.to_owned()),
            (HeaderName::from_static("webhook-id"), id),
            (HeaderName::from_static("webhook-timestamp"), seconds.to_string()),
            (HeaderName::from_static("webhook-signature"), format!("v1,{}", STANDARD.encode(signed))),
        ];
        let authorization = self.authorization.clone().map(|value| (header::AUTHORIZATION, value));
        let value = |(name, text): (HeaderName, String)| Some((name, HeaderValue::from_str(&text).ok()?));
        let headers: HeaderMap = headers.into_iter().chain(authorization).filter_map(value).collect();
        let response = client.upload(Method::POST, &self.url, headers, body).await?;
        let (status, fault) = (response.status(), response.fault().map(Fault::at_shared_url));
        // Reading the body allows the connection to be reused.
        let _ = response.read(MAX_RESPONSE_SIZE, RESPONSE_TIMEOUT).await;
        fault.map_or(Ok(()), |fault| Err(WebhookError::Status { status, fault }))
    }
}

fn time(event: &EventInfo) -> String {
    let at = std::time::UNIX_EPOCH + Duration::from_millis(event.time_ms);
    humantime::format_rfc3339_millis(at).to_string()
}

/// Converts an event to CloudEvents 1.0 (§3, and JSON event format §3).
fn cloud_event(id: &str, event: &EventInfo) -> Value {
    let name = event
        .tag
        .as_ref()
        .map(|tag| format!(":{tag}"))
        .or(event.digest.as_ref().map(|digest| format!("@{digest}")));
    json!({
        "specversion": "1.0",
        "id": id,
        "source": format!("/registries/{}", event.registry),
        "type": format!("shoal.{}", event.kind),
        "subject": format!("{}{}", event.repository, name.unwrap_or_default()),
        "time": time(event),
        "datacontenttype": "application/json",
        "data": event,
    })
}

/// Converts an event to Amazon EventBridge's format. Changes for which ECR has no event get a type of Shoal's own.
fn event_bridge(id: &str, event: &EventInfo) -> Value {
    let (account, region) = event.registry.split_once('/').unwrap_or_default();
    let arn = format!("arn:aws:ecr:{region}:{account}:repository/{}", event.repository);
    let mut detail = json!({ "result": "SUCCESS", "repository-name": event.repository });
    let mut set = |name: &str, value: Option<&str>| {
        if let Some(value) = value {
            detail[name] = value.into();
        }
    };
    set("image-digest", event.digest.as_deref().or(event.previous.as_deref()));
    set("image-tag", event.tag.as_deref());
    set("reason", event.reason.as_deref());
    let (detail_type, action) = match (event.kind.as_str(), &event.replicated_from) {
        ("image.pushed" | "tag.moved", Some(from)) => {
            let (account, region) = from.split_once('/').unwrap_or_default();
            set("source-account", Some(account));
            set("source-region", Some(region));
            ("ECR Replication Action", "REPLICATE")
        }
        ("image.pushed" | "tag.moved", None) => ("ECR Image Action", "PUSH"),
        ("image.deleted" | "tag.deleted", _) => ("ECR Image Action", "DELETE"),
        ("image.archived", _) => {
            set("target-storage-class", Some("ARCHIVE"));
            ("ECR Image Action", "UPDATE_STORAGE_CLASS")
        }
        ("image.restored", _) => {
            set("target-storage-class", Some("STANDARD"));
            ("ECR Image Action", "UPDATE_STORAGE_CLASS")
        }
        ("image.pulled", _) => ("ECR Image Pull", "PULL"),
        ("image.scanned", _) => ("ECR Image Scan", "SCAN"),
        ("repository.created", _) => ("ECR Repository Action", "CREATE"),
        ("repository.deleted", _) => ("ECR Repository Action", "DELETE"),
        ("tag.held", _) => ("Shoal Cool-down", "HOLD"),
        ("image.recalled", _) => ("Shoal Recall", "RECALL"),
        ("recall.removed", _) => ("Shoal Recall", "REMOVE"),
        _ => ("Shoal Webhook Test", "TEST"),
    };
    set("action-type", Some(action));
    if let Some(findings) = &event.findings {
        detail["scan-status"] = "COMPLETE".into();
        detail["image-tags"] = json!(event.tags);
        detail["finding-severity-counts"] = json!(findings);
    }
    let resources = if detail_type == "ECR Image Action" { Vec::new() } else { vec![arn] };
    json!({
        "version": "0",
        "id": id,
        "detail-type": detail_type,
        "source": "aws.ecr",
        "account": account,
        "time": time(event),
        "region": region,
        "resources": resources,
        "detail": detail,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(kind: &str) -> EventInfo {
        EventInfo {
            from_trash: false,
            id: 7,
            time_ms: 1_700_000_000_000,
            kind: kind.to_owned(),
            registry: "000000000001/eu-west-1".to_owned(),
            repository: "team/app".to_owned(),
            digest: Some("sha256:aa".to_owned()),
            tag: Some("v1".to_owned()),
            tags: Vec::new(),
            previous: None,
            findings: None,
            reason: None,
            release_ms: None,
            actor: "x".to_owned(),
            source: None,
            replicated_from: None,
        }
    }

    #[test]
    fn events_look_as_their_readers_expect() {
        let cloud = cloud_event("c-7", &event("tag.moved"));
        assert_eq!((&cloud["type"], &cloud["subject"]), (&json!("shoal.tag.moved"), &json!("team/app:v1")));
        assert_eq!(cloud["time"], "2023-11-14T22:13:20.000Z");
        let bridge = event_bridge("c-7", &event("tag.moved"));
        let detail = json!({ "result": "SUCCESS", "repository-name": "team/app", "image-digest": "sha256:aa",
            "image-tag": "v1", "action-type": "PUSH" });
        assert_eq!((&bridge["detail"], &bridge["resources"]), (&detail, &json!([])));
        let replicated =
            EventInfo { replicated_from: Some("000000000002/home".to_owned()), ..event("tag.moved") };
        let bridge = event_bridge("c-7", &replicated);
        assert_eq!(
            (&bridge["detail-type"], &bridge["detail"]["source-region"]),
            (&json!("ECR Replication Action"), &json!("home"))
        );
        assert_eq!(event_bridge("c-7", &event("tag.deleted"))["detail"]["action-type"], "DELETE");
        let (tags, findings) =
            (vec!["v1".to_owned(), "latest".to_owned()], Some(std::collections::BTreeMap::new()));
        let scanned = EventInfo { tag: None, tags, findings, ..event("image.scanned") };
        assert_eq!(event_bridge("c-7", &scanned)["detail"]["image-tags"], json!(["v1", "latest"]));
    }
}
