//! Runs the steps that [`cluster_core::plan::fetch`] plans for a manifest: reads the state, plans, acts, and plans again.
//! Pulls, `shoal cache refresh`, prefetching and the hourly checks all fetch manifests this way.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use cluster::StateReader;
use cluster_core::command::fetched::Fetched;
use cluster_core::command::image::ImageCommand;
use cluster_core::key::RepositoryId;
use cluster_core::plan::fetch::{
    self, Answers, Download, Fetcher, Freshness, MAX_STEPS, Refusal, Reply, Request, Served, Step,
};
use cluster_core::state;
use outgoing::{Fault, RemoteError, RemoteManifest};
use proto::digest::Digest;
use proto::manifest::Manifest;
use proto::name::Reference;
use proto::upstream::Upstream;
use store::error::{RegistryError, Result};
use store::propose::propose;
use store::pull::{FoundManifest, find_in};
use store::recall::{recall_of_image, refuse_recalled_manifest};
use store::{ManifestRefusal, put_result};

use crate::server;
use crate::{AnswerKey, UpstreamError, Upstreams, ensure_repository_for, fetched, missing, watch};

#[derive(Clone, Copy, Debug, Default)]
pub struct ReadOptions {
    /// The client wants only an image that upstream confirms now.
    pub wants_newest: bool,
    /// False: the client asks only for the digest, the type and the size.
    pub needs_content: bool,
    /// The client may only be checking whether it has to push the content. So a failure of upstream is "not found".
    pub may_precede_push: bool,
}

/// Answer to a read.
#[derive(Clone, Debug)]
pub struct Resolved {
    /// With its bytes, if the client needs them. `None`: it is archived, or was deleted here during a move.
    pub manifest: Option<(FoundManifest, Vec<u8>)>,
    pub freshness: Freshness,
    /// See [`Served`], also for the next one.
    pub fetches_rest: bool,
    pub pending: Option<Digest>,
}

/// One read of one manifest.
pub(super) struct Run<'a> {
    pub(super) upstreams: &'a Upstreams,
    pub(super) repository: &'a RepositoryId,
    pub(super) upstream: &'a Upstream,
    pub(super) reference: &'a Reference,
    pub(super) options: ReadOptions,
    pub(super) tag_ttl: Duration,
    /// See [`Request::is_check`].
    pub(super) is_check: bool,
    pub(super) answers: Answers,
    /// Time of the first request to upstream.
    pub(super) asked_ms: Option<u64>,
}

impl<'a> Run<'a> {
    pub(super) fn new(
        upstreams: &'a Upstreams,
        repository: &'a RepositoryId,
        upstream: &'a Upstream,
        reference: &'a Reference,
        options: ReadOptions,
    ) -> Self {
        let answers = Answers::new(
            upstreams.0.answers.lock().get(&AnswerKey::new(repository, upstream, reference.clone())).copied(),
        );
        let tag_ttl = upstreams.ttl(upstream);
        Self {
            upstreams,
            repository,
            upstream,
            reference,
            options,
            tag_ttl,
            is_check: false,
            answers,
            asked_ms: None,
        }
    }

    /// Runs all steps at this node. Fails where a client would get a stale image.
    pub(super) async fn finish(&mut self) -> Result<Resolved, UpstreamError> {
        for _ in 0..MAX_STEPS {
            let reader = self.upstreams.store().metadata().read().await.map_err(RegistryError::from)?;
            match self.plan(&reader, &|| Fetcher::ThisNode)? {
                Step::Serve(served) => return Ok(self.resolve(&reader, served)?),
                Step::Refuse(refusal) => return Err(self.error(refusal)?),
                step => {
                    drop(reader);
                    self.act(step).await?;
                }
            }
        }
        Err(UpstreamError::Contended)
    }

    pub(super) fn plan(&self, reader: &StateReader, fetcher: &dyn Fn() -> Fetcher) -> Result<Step> {
        self.with_request(reader, fetcher, |request, now_ms| {
            Ok(fetch::plan(reader, request, &self.answers, now_ms)?)
        })
    }

    /// Returns the image that a client gets if the fetch fails.
    pub(super) fn fallback(&self, reader: &StateReader) -> Result<Option<Resolved>> {
        let find =
            |request: &Request<'_>, now_ms| Ok(fetch::fallback(reader, request, &self.answers, now_ms)?);
        self.with_request(reader, &|| Fetcher::Failed, find)?
            .map(|served| self.resolve(reader, served))
            .transpose()
    }

    fn with_request<T>(
        &self,
        reader: &StateReader,
        fetcher: &dyn Fn() -> Fetcher,
        plan: impl FnOnce(&Request<'_>, u64) -> Result<T>,
    ) -> Result<T> {
        let Self { upstreams, repository, upstream, reference, options, tag_ttl, is_check, .. } = *self;
        let recalls = upstreams.store().recalls().at(reader)?;
        let is_recalled =
            |image: &Digest| !matches!(recalls.check_image(reader, repository, image), Ok(None));
        let request = Request {
            repository,
            reference,
            upstream,
            has_recalls: recalls.count() > 0,
            is_recalled: &is_recalled,
            fetcher,
            tag_ttl,
            wants_newest: options.wants_newest,
            is_check,
        };
        plan(&request, upstreams.store().clock().now_ms())
    }

    /// Reads the manifest from the state that the plan has seen, so no eviction comes in between.
    pub(super) fn resolve(&self, reader: &StateReader, served: Served) -> Result<Resolved> {
        let Served { reference, freshness, fetches_rest, pending } = served;
        let mut manifest = find_in(reader, self.repository, &reference)?.map(|found| (found, Vec::new()));
        if let Some((found, content)) = manifest.as_mut().filter(|_| self.options.needs_content) {
            let stored = state::manifest::manifest_content(reader, self.repository, &found.digest)?;
            *content = stored.ok_or(RegistryError::Unexpected)?;
        }
        Ok(Resolved { manifest, freshness, fetches_rest, pending })
    }

    pub(super) fn error(&self, refusal: Refusal) -> Result<UpstreamError> {
        let Self { upstreams, repository, upstream, .. } = *self;
        Ok(match refusal {
            Refusal::Missing | Refusal::NotFetched(_) => missing(upstream),
            Refusal::Recalled(digest) => match recall_of_image(upstreams.store(), repository, &digest)? {
                Some(recalled) => {
                    upstreams.store().recalls().record_refusal(repository, &digest, &recalled);
                    ManifestRefusal::Recalled(recalled).into()
                }
                None => UpstreamError::Contended,
            },
            Refusal::CoolingDown { release_ms } => {
                upstreams.watch_metrics().refused.fetch_add(1, Relaxed);
                UpstreamError::CoolingDown { release_ms }
            }
        })
    }

    /// A refused command is no failure if the next plan can do something about it.
    async fn act(&mut self, step: Step) -> Result<(), UpstreamError> {
        let Self { upstreams, repository, upstream, .. } = *self;
        match step {
            Step::Ask(reference) => self.ask(reference, false).await?,
            Step::Fetch(reference) => self.ask(reference, true).await?,
            Step::Watch(watch, condition) => {
                self.answers.has_watched =
                    watch::store_watch(upstreams, repository, upstream, &watch, condition).await?;
            }
            Step::Store(fetched) => {
                let digest = fetched.manifest.digest;
                ensure_repository_for(upstreams.store(), repository, upstream).await?;
                let response =
                    fetched::store_fetched(upstreams.store(), upstream, Fetched::Manifest(*fetched)).await?;
                match put_result(upstreams.store(), repository, &digest, response)? {
                    Ok(()) => self.answers.has_stored = true,
                    Err(
                        ManifestRefusal::ConditionFailed(_)
                        | ManifestRefusal::TagImmutable(_)
                        | ManifestRefusal::TagKept { .. },
                    ) => {}
                    Err(refusal) => return Err(refusal.into()),
                }
            }
            Step::DropPending(tag, digest) => {
                let command = ImageCommand::DropPendingTag { repository: repository.clone(), tag, digest };
                propose(upstreams.store(), command.into()).await.map_err(RegistryError::from)?;
            }
            Step::Serve(_) | Step::Forward { .. } | Step::Refuse(_) => {}
        }
        Ok(())
    }

    async fn ask(&mut self, reference: Reference, downloads: bool) -> Result<(), UpstreamError> {
        let Self { upstreams, repository, upstream, .. } = *self;
        let server = server::server(upstreams, &repository.registry, upstream).await?;
        let (name, at_ms) = (&upstream.repository, upstreams.store().clock().now_ms());
        self.asked_ms.get_or_insert(at_ms);
        let reply = if downloads {
            let sent = server.request(name, server.remote.manifest(name, &reference)).await;
            sent.and_then(|sent| self.parse(server.remote.host(), &reference, sent))
        } else {
            let named = server.request(name, server.remote.resolve_strictly(name, &reference)).await;
            named.map(|named| named.map_or(Reply::Unnamed, Reply::Names))
        };
        let reply = reply
            .or_else(|error| if error.fault() == Fault::Missing { Ok(Reply::Deleted) } else { Err(error) })?;
        self.answers.add(reference, at_ms, reply);
        Ok(())
    }

    fn parse(
        &self,
        host: String,
        reference: &Reference,
        sent: RemoteManifest,
    ) -> Result<Reply, UpstreamError> {
        let (RemoteManifest { digest, media_type, content }, repository) = (sent, self.repository);
        let Ok(manifest) = Manifest::parse(media_type.as_deref(), &content) else {
            let source = RemoteError::InvalidResponse("the manifest is invalid or of an unsupported type");
            return Err(UpstreamError::Remote { host, source });
        };
        tracing::info!(%repository, %reference, %digest, host, "fetched a manifest from upstream");
        // From now on, this node knows the digest as recalled if it names something that is.
        refuse_recalled_manifest(self.upstreams.store(), repository, &digest, &manifest)?;
        Ok(Reply::Sent(Box::new(Download { digest, manifest, content: content.to_vec() })))
    }
}
