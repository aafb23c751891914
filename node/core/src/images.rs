//! The one way to read an image for a caller: authorizes, asks upstream, resolves the tag, applies the gate and records
//! the pull.
//!
//! The OCI API may forward a request to another node between these steps, so it calls them one by one. The other APIs
//! call [`read`].

use std::sync::Arc;
use std::time::Duration;

use cluster_core::access::Action;
use cluster_core::key::RepositoryId;
use macros::boxed;
use proto::digest::Digest;
use proto::ecr::OperationName;
use proto::name::Reference;
use proto::upstream::Upstream;

use crate::auth::actor::{AccessError, Actor, PolicyAction};
use crate::registry::gate::GateDecision;
use crate::registry::upstream::{CachedContent, UpstreamError};
use crate::registry::{FoundManifest, Registry, RegistryError};

/// Time after which upstream is asked again for missing signatures. An image is often signed shortly after its push.
const MISSING_SIGNATURES_TTL: Duration = Duration::from_secs(30);

/// Why an image is read. Replication and this cluster's exports read the state directly: they are exempt from all of
/// this.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// An OCI client reads the manifest.
    Pull,
    /// An OCI client asks for the digest only. If it has the image already, that is its whole pull.
    Check,
    /// ECR's `BatchGetImage`.
    BatchGet,
    Copy,
    /// A copy that deletes its source.
    Move,
    /// A third-party scanner reads the image.
    Scan,
    /// [`Self::Pull`] by the export of another cluster, which compares its images with those here.
    ExportPull,
    /// [`Self::Check`] by such an export.
    ExportCheck,
}

impl Purpose {
    /// A move that is repeated after its end would fetch the image again.
    fn asks_upstream(self) -> bool {
        self != Self::Move
    }

    /// Whether retention counts the read as a use of the image.
    fn is_use(self) -> bool {
        !matches!(self, Self::Move | Self::Scan | Self::ExportPull | Self::ExportCheck)
    }

    /// Whether the manifest is served although the gate refuses the image. Its layers never are, so nobody can run it.
    fn is_exempt(
        self,
        actor: &Actor,
        repository: &RepositoryId,
        decision: &GateDecision,
    ) -> Result<bool, AccessError> {
        // A client that adds a signature first reads the manifest, with a token for pulls only.
        let signs =
            || Ok(decision.lacks_signatures() && actor.without_scope().may(Action::PutManifest, repository)?);
        // A client that pushes first checks whether its tag exists, with a token for pushes.
        let pushes = || {
            Ok::<_, AccessError>(
                actor.identity().grants.is_some() && actor.may(Action::PutManifest, repository)?,
            )
        };
        match self {
            Self::Check | Self::ExportCheck if pushes()? => Ok(true),
            Self::Pull | Self::Check | Self::ExportPull | Self::ExportCheck => signs(),
            // Gates depend on the findings of scanners.
            Self::Scan => Ok(true),
            Self::BatchGet | Self::Copy | Self::Move => Ok(false),
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub enum ImageError {
    #[error(transparent)]
    Access(#[from] AccessError),
    /// The image does not exist, or is archived.
    #[error("there is no such image")]
    NotFound,
    #[error("the upstream registry did not send the image")]
    Upstream {
        source: Arc<UpstreamError>,
        /// Whether the cache has a login for it.
        has_login: bool,
    },
    #[error("{0}")]
    Gate(Arc<GateDecision>),
    #[error(transparent)]
    Registry(#[from] RegistryError),
}

/// Returns a manifest with its bytes.
#[boxed]
pub async fn read(
    registry: &Registry,
    actor: &Actor,
    repository: &RepositoryId,
    reference: &Reference,
    purpose: Purpose,
) -> Result<(FoundManifest, Vec<u8>), ImageError> {
    let tags = match reference {
        Reference::Tag(tag) => std::slice::from_ref(tag),
        Reference::Digest(_) => &[],
    };
    actor.require_on_image(OperationName::BatchGetImage, repository, tags)?;
    let upstream = allowed_upstream(registry, actor, repository)?.filter(|_| purpose.asks_upstream());
    let resolved = match &upstream {
        Some(upstream) => resolve_upstream(registry, repository, upstream, reference).await?,
        None => reference.clone(),
    };
    let (manifest, content) =
        registry.read_manifest(repository, &resolved).await?.ok_or(ImageError::NotFound)?;
    if let Some(upstream) = &upstream
        && let Some(cached) = missing_signatures(registry, repository, &manifest.digest).await?
    {
        // Without an answer, the gate decides with the signatures that are here.
        let refresh = registry.fetch_signatures(repository, upstream, &manifest.digest);
        let _ = registry.upstreams.revalidate(repository, upstream, cached, refresh).await;
    }
    admit(registry, actor, repository, &manifest.digest, purpose).await?;
    Ok((manifest, content))
}

/// Waits until a cache has a layer, if upstream has it. Dropping the future does not stop the fetch.
#[boxed]
pub async fn fetch_layer(
    registry: &Registry,
    actor: &Actor,
    repository: &RepositoryId,
    digest: Digest,
) -> Result<(), ImageError> {
    let Some(upstream) = allowed_upstream(registry, actor, repository)? else { return Ok(()) };
    match registry.upstreams.fetch_layer(registry, repository, &upstream, digest).await {
        Err(source) if !source.is_missing() => {
            Err(ImageError::Upstream { source, has_login: upstream.credential.is_some() })
        }
        _ => Ok(()),
    }
}

/// Returns the upstream of a cache, if `actor` may fetch from it.
fn allowed_upstream(
    registry: &Registry,
    actor: &Actor,
    repository: &RepositoryId,
) -> Result<Option<Upstream>, ImageError> {
    let Some(upstream) = registry.upstream_of(repository)? else { return Ok(None) };
    let is_allowed = upstream.import.is_some() || actor.may(PolicyAction::ImportUpstreamImage, repository)?;
    Ok(is_allowed.then_some(upstream))
}

async fn resolve_upstream(
    registry: &Registry,
    repository: &RepositoryId,
    upstream: &Upstream,
    reference: &Reference,
) -> Result<Reference, ImageError> {
    match registry.upstreams.read_through(registry, repository, upstream, reference).await {
        Err(error) if error.is_missing() => Ok(reference.clone()),
        resolved => resolved
            .map_err(|source| ImageError::Upstream { source, has_login: upstream.credential.is_some() }),
    }
}

/// Returns what is known of the signatures of a cached image, if upstream has to be asked because the gate would refuse
/// the image without more of them.
pub(crate) async fn missing_signatures(
    registry: &Registry,
    repository: &RepositoryId,
    digest: &Digest,
) -> Result<Option<CachedContent>, RegistryError> {
    let decision = registry.check_image(repository, digest).await?;
    let age = registry.upstreams.age(repository, &Reference::Digest(*digest)).map(|(age, _)| age);
    // Signatures may be pushed after their image, so they are checked more often than tags.
    let is_fresh = age.is_some_and(|age| age < MISSING_SIGNATURES_TTL);
    let is_needed = !is_fresh
        && decision.is_some_and(|decision| decision.lacks_signatures())
        && !registry.is_pushed_here(repository, digest)?;
    Ok(is_needed.then_some(CachedContent { exists: true, is_fresh, age, may_precede_push: false }))
}

/// Applies the gate, and records the use of the image. Requests a scan if the gate needs one. Returns the decision if the
/// image is served although it does not pass.
pub(crate) async fn admit(
    registry: &Registry,
    actor: &Actor,
    repository: &RepositoryId,
    digest: &Digest,
    purpose: Purpose,
) -> Result<Option<Arc<GateDecision>>, ImageError> {
    let mut violation = None;
    if purpose != Purpose::Scan
        && let Some(decision) = registry.check_image(repository, digest).await?
    {
        Box::pin(registry.scan_for_gate(repository, &decision)).await;
        if decision.reasons.is_empty() {
            registry.remember_passed_blobs(repository, digest, &decision)?;
        } else {
            let is_served = decision.is_allowed() || purpose.is_exempt(actor, repository, &decision)?;
            registry.gates.record_violation(repository, digest, &decision, is_served);
            if !is_served {
                return Err(ImageError::Gate(decision));
            }
            violation = Some(decision);
        }
    }
    if purpose.is_use() {
        registry.record_pull(actor.caller(), repository, digest)?;
    }
    Ok(violation)
}
