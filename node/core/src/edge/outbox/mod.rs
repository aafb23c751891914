//! Delivers the pushes that an edge accepted without contact to the cluster, the oldest first.
//!
//! A delivery is a normal push. It goes to the leader over the connection between nodes, with the credentials in the
//! operator's file: an edge has no permissions of its own, and does not store the passwords of its users. A tag moves
//! only if the cluster still has the digest that this edge knew when the image was pushed; lists of signatures are
//! joined. A push that the cluster refuses is set aside. If the cluster cannot answer, delivery stops and is retried.

mod blob_upload;
mod delivery_result;
mod whole_image;

use std::path::PathBuf;
use std::time::Duration;

use axum::body::Body;
use axum::http::request::Builder;
use axum::http::{HeaderValue, Request, header};
use axum::response::Response;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use blobs::BlobStore;
use cluster::Metadata;
use cluster_core::state;
use macros::boxed;
use member::authority::edge::{Edge, ReadConsistency, RequestKind};
use proto::copied::Copied;
use proto::identity::NodeId;
use proto::image_manifests::is_own_tag;
use proto::name::Reference;
use proto::referrer_list::{LIST_BASE_HEADER, ListBase};
use proto::text_file;
use runtime::tasks::{PeriodicTask, RunsOn, TaskResult};
use runtime::telemetry::log::error_chain;
use store::outbox::{Outbox, OutboxError, PushRefusal, QueuedBlob, QueuedPush};

use blob_upload::UploadSession;
use delivery_result::DeliveryResult;

use crate::forwarder::RequestForwarder;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Delay after a failed delivery.
const RETRY_DELAY: Duration = Duration::from_secs(5);
/// Time limit for a response of the leader.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(120);
/// Maximum size of the credentials in bytes.
const MAX_CREDENTIALS_SIZE: usize = 4096;

pub struct OutboxDelivery {
    pub edge: Edge,
    pub outbox: Outbox,
    pub metadata: Metadata,
    pub blobs: BlobStore,
    pub forwarder: RequestForwarder,
    /// File with `user:password`. It is read for each request, so that it can be replaced.
    pub login: Option<PathBuf>,
    /// Upload that a broken connection interrupted.
    pub session: Option<UploadSession>,
}

/// Reason why delivery has to wait. The same push may succeed later.
#[derive(Debug, thiserror::Error)]
enum DeliveryError {
    #[error("no credentials: set --outbox-login-file")]
    MissingCredentials,
    #[error("the file with the credentials cannot be read: {0}")]
    UnreadableCredentials(std::io::Error),
    #[error("the file with the credentials does not contain user:password")]
    InvalidCredentials,
    #[error("the cluster does not accept the credentials in the file")]
    CredentialsRefused,
    #[error("the cluster cannot be reached")]
    Unreachable,
    #[error("the cluster cannot accept the push now: {0}")]
    Unavailable(String),
    #[error(transparent)]
    Outbox(#[from] OutboxError),
}

impl PeriodicTask for OutboxDelivery {
    const NAME: &'static str = "outbox_delivery";
    const RUNS_ON: RunsOn = RunsOn::Edges;

    fn interval(&self) -> Duration {
        POLL_INTERVAL
    }

    fn retry_delay(&self) -> Duration {
        RETRY_DELAY
    }

    /// Cancel-safe: an interrupted push is sent again.
    #[boxed]
    async fn run_once(&mut self) -> TaskResult {
        let result = self.deliver_all().await;
        self.outbox.set_problem(result.as_ref().err().map(|error| error_chain(error)));
        Ok(result?)
    }
}

impl OutboxDelivery {
    /// Delivers all pushes in the outbox.
    async fn deliver_all(&mut self) -> Result<(), DeliveryError> {
        if self.outbox.stats().bytes == 0 {
            return Ok(());
        }
        if self.edge.check_consistency(RequestKind::Change).await != Ok(ReadConsistency::Current) {
            return Err(DeliveryError::Unreachable);
        }
        self.outbox.expire().await?;
        while let Some(push) = self.outbox.next_push() {
            match self.deliver(&push).await? {
                DeliveryResult::Accepted => {
                    // This edge continues with its own state, which must include the push before the outbox forgets it.
                    self.metadata.read().await.map_err(OutboxError::from)?;
                    self.outbox.finish(push.number).await?;
                    tracing::info!(%push, "push of the outbox delivered");
                }
                DeliveryResult::Refused(reason) => {
                    tracing::warn!(
                        %push, reason,
                        "the cluster refused a push of the outbox: see `shoal edge outbox list`"
                    );
                    let at_ms = self.metadata.applied_log_time().map_err(OutboxError::from)?;
                    self.outbox.refuse(push.number, PushRefusal { reason, at_ms }).await?;
                }
            }
        }
        Ok(())
    }

    /// Sends the blobs of a push, then its manifest.
    async fn deliver(&mut self, push: &QueuedPush) -> Result<DeliveryResult, DeliveryError> {
        if let Some(result) = self.earlier_result(push).await? {
            return Ok(result);
        }
        let mut copies: Vec<_> =
            push.blobs.iter().filter_map(|digest| self.outbox.blob(&push.repository, digest)).collect();
        for copy in push.borrowed.iter().map(QueuedBlob::copy) {
            if self.blobs.has_copy(&copy.digest, copy.generation).await.unwrap_or(false) {
                copies.push(copy);
            }
        }
        for copy in &copies {
            if let refusal @ DeliveryResult::Refused(_) = self.send_blob(push, copy).await? {
                return Ok(refusal);
            }
        }
        let content = match self.outbox.content(push).await {
            Err(OutboxError::Io(error)) => {
                return Ok(DeliveryResult::Refused(format!("the manifest cannot be read: {error}")));
            }
            content => content?,
        };
        if let Some(platform) = self.lost_platform(push, &content).await? {
            let reason = format!("the cluster lacks the platform {platform}: push the image again");
            return Ok(DeliveryResult::Refused(reason));
        }
        let name = &push.repository.name;
        let target = match &push.reference {
            Reference::Tag(tag) => format!("/v2/{name}/manifests/{}?tag={tag}", push.digest),
            Reference::Digest(digest) => format!("/v2/{name}/manifests/{digest}"),
        };
        let mut request = Request::put(target)
            .header(header::CONTENT_TYPE, &push.media_type)
            .header(LIST_BASE_HEADER, push.base.map_or(ListBase::None, ListBase::List).to_string());
        // A tag that is set only now counts as a push, however long it has waited.
        for (name, time_ms) in Copied::pushed_again(push.pushed_ms).headers() {
            request = request.header(name, time_ms);
        }
        let base = push.base_without(&self.outbox.refused_pushes());
        if let Some((name, value)) = delivery_result::tag_condition(push, base) {
            request = request.header(name, value);
        }
        // `earlier_result` takes the manifest's presence as proof that a sent push arrived. So the push is marked only
        // if the cluster lacks the manifest now.
        if !push.is_sent && !self.has_manifest(push)? {
            self.outbox.mark_sent(push.number).await?;
        }
        let response = self.send_request(self.leader()?, push, request, content.into()).await?;
        delivery_result::from_manifest_response(push, response).await
    }

    /// Returns the result of a push to a tag that was sent before, if it arrived. Does not send it again, because the
    /// tag may have been changed since.
    async fn earlier_result(&self, push: &QueuedPush) -> Result<Option<DeliveryResult>, DeliveryError> {
        let Reference::Tag(tag) = &push.reference else { return Ok(None) };
        if !push.is_sent || push.is_forced {
            return Ok(None);
        }
        let reader = self.metadata.read().await.map_err(OutboxError::from)?;
        if !self.has_manifest(push)? {
            return Ok(None);
        }
        let current = state::tag::tag(&reader, &push.repository, tag).map_err(OutboxError::from)?;
        Ok(Some(match current {
            Some(current) if current.digest == push.digest => DeliveryResult::Accepted,
            // The tag of a joined list names another manifest.
            Some(_) if !is_own_tag(tag, &push.digest) => DeliveryResult::Accepted,
            _ => DeliveryResult::Refused("the cluster has the image, but its tag was moved since".to_owned()),
        }))
    }

    /// Returns whether the cluster has the manifest, according to this edge's state.
    fn has_manifest(&self, push: &QueuedPush) -> Result<bool, OutboxError> {
        let reader = self.metadata.read_local()?;
        Ok(state::manifest::manifest(&reader, &push.repository, &push.digest)?.is_some())
    }

    fn leader(&self) -> Result<NodeId, DeliveryError> {
        self.metadata.gateway().ok_or(DeliveryError::Unreachable)
    }

    /// Sends a request with the operator's credentials to the registry of `push`.
    async fn send_request(
        &self,
        node: NodeId,
        push: &QueuedPush,
        request: Builder,
        body: Body,
    ) -> Result<Response, DeliveryError> {
        let request = request
            .header(header::HOST, &push.host)
            .header(header::AUTHORIZATION, self.authorization().await?);
        let invalid = |error| DeliveryError::Unavailable(format!("the request is not valid: {error}"));
        let request = request.body(body).map_err(invalid)?;
        match tokio::time::timeout(REQUEST_TIMEOUT, self.forwarder.send(node, request)).await {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(error)) => Err(DeliveryError::Unavailable(error_chain(&error))),
            Err(_) => Err(DeliveryError::Unavailable("no response in time".to_owned())),
        }
    }

    async fn authorization(&self) -> Result<HeaderValue, DeliveryError> {
        let bytes = tokio::fs::read(self.login.as_ref().ok_or(DeliveryError::MissingCredentials)?).await;
        let text = bytes.and_then(|bytes| text_file::read(&bytes[..], text_file::MAX_SIZE));
        let text = text.map_err(DeliveryError::UnreadableCredentials)?;
        let credentials =
            text_file::secret_line(text.trim()).map_err(DeliveryError::UnreadableCredentials)?;
        if credentials.len() > MAX_CREDENTIALS_SIZE || !credentials.contains(':') {
            return Err(DeliveryError::InvalidCredentials);
        }
        let mut value = HeaderValue::from_str(&format!("Basic {}", STANDARD.encode(credentials)))
            .map_err(|_| DeliveryError::InvalidCredentials)?;
        value.set_sensitive(true);
        Ok(value)
    }
}
