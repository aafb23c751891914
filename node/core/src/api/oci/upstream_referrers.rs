//! Signatures and other referrers of cached images: they are fetched from upstream before they are listed, and before a
//! gate needs them.

use crate::images;
use proto::digest::Digest;
use proto::name::{Reference, RepositoryName};
use proto::upstream::Upstream;

use super::error::OciResult;
use super::request::OciRequest;
use super::upstream::{UpstreamCheck, may_import, refresh_referrers, wants_newest};
use crate::registry::upstream::CachedContent;

/// Fetches the manifests that refer to an image upstream, if necessary, by the same rules as manifests.
pub(super) async fn check_referrers(
    request: &OciRequest<'_>,
    name: &RepositoryName,
    subject: &Digest,
) -> OciResult<UpstreamCheck> {
    let (registry, repository) = (&request.state.registry, request.repository(name));
    let Some(upstream) = registry.upstream_of(&repository)? else { return Ok(UpstreamCheck::Current) };
    let reference = Reference::Digest(*subject);
    let (age, is_fresh) = registry.upstreams.age(&repository, &reference).unzip();
    let is_fresh = is_fresh.unwrap_or_default() && !wants_newest(request);
    // A caller that may only pull what is cached gets the cached list, even if that is empty.
    if is_fresh || registry.is_pushed_here(&repository, subject)? || !may_import(request, name)? {
        return Ok(UpstreamCheck::Current);
    }
    let (known, _) = registry.referrers(&repository, subject, None, None, 1).await?;
    let exists = age.is_some() || !known.is_empty();
    let cached = CachedContent { exists, is_fresh, age, may_precede_push: false };
    let refresh = registry.upstreams.refresh_referrers(registry, &repository, &upstream, *subject);
    refresh_referrers(request, (name, &reference), &upstream, cached, refresh).await
}

/// Fetches the signatures of an image if its gate would refuse it without them.
pub(super) async fn check_signatures(
    request: &OciRequest<'_>,
    name: &RepositoryName,
    upstream: &Upstream,
    digest: &Digest,
) -> OciResult<UpstreamCheck> {
    let (registry, repository) = (&request.state.registry, request.repository(name));
    let Some(cached) = images::missing_signatures(registry, &repository, digest).await? else {
        return Ok(UpstreamCheck::Current);
    };
    let reference = Reference::Digest(*digest);
    let refresh = registry.fetch_signatures(&repository, upstream, digest);
    refresh_referrers(request, (name, &reference), upstream, cached, refresh).await
}
