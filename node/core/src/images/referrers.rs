//! Lists the manifests that refer to an image. A cache asks upstream first.

use cluster_core::key::RepositoryId;
use macros::boxed;
use proto::digest::Digest;

use super::{Answer, Checked, Fetcher, Forward, ImageError, Route, fetcher, may_fetch};
use crate::auth::actor::Actor;
use crate::authority::edge::CutOff;
use crate::registry::upstream::{Freshness, Withdrawals, revalidate};
use crate::registry::{ReferrerRow, Registry};

/// Size of a page, in bytes. It is large, because some clients read only the first page.
const MAX_PAGE_SIZE: usize = 4 << 20;

#[derive(Clone, Debug)]
pub struct ReferrerQuery {
    pub subject: Digest,
    pub artifact_type: Option<String>,
    /// [`ReferrerList::next`] of the previous page.
    pub after: Option<Digest>,
    /// The client wants only a list that upstream confirms now.
    pub wants_newest: bool,
    pub route: Route,
}

pub struct ReferrerList {
    /// Stored manifests with this subject. A list under the fallback tag adds none: its other entries are no referrers.
    pub rows: Vec<ReferrerRow>,
    /// `None`: this is the last page.
    pub next: Option<Digest>,
    pub freshness: Freshness,
}

/// The API has authorized the caller. One that may only pull what is cached gets the cached list, even if that is empty.
#[boxed]
pub async fn referrers(
    registry: &Registry,
    actor: &Actor,
    repository: &RepositoryId,
    query: ReferrerQuery,
) -> Result<Answer<ReferrerList>, ImageError> {
    let ReferrerQuery { subject, artifact_type, after, wants_newest, route } = query;
    let (cache, mut freshness) = (&registry.upstreams, Freshness::Current);
    if let Some(upstream) = registry.upstream_of_image(repository, &subject)?
        && let (age, is_valid) =
            cache.referrers_age(repository, &upstream, subject, registry.clock.now_ms()).unzip()
        && (wants_newest || is_valid != Some(true))
        && may_fetch(actor, repository, &upstream)?
    {
        let is_cached =
            age.is_some() || !registry.referrers(repository, &subject, None, None, 1).await?.0.is_empty();
        let refresh =
            || cache.refresh_referrers(registry, repository, &upstream, subject, Withdrawals::UnlessGated);
        match fetcher(registry, repository, route)? {
            Fetcher::ThisNode if is_cached => freshness = revalidate(repository, age, refresh()).await,
            Fetcher::ThisNode => refresh().await.map_err(ImageError::of_upstream(&upstream))?,
            Fetcher::Other(node) => {
                return Ok(Answer::Forward(Forward { node, is_cached, checks: Checked::Referrers(subject) }));
            }
            Fetcher::CutOff if !is_cached => return Err(CutOff.into()),
            Fetcher::CutOff | Fetcher::Failed | Fetcher::Denied => freshness = Freshness::Stale(age),
        }
    }
    let (rows, next) = registry.referrers(repository, &subject, artifact_type, after, MAX_PAGE_SIZE).await?;
    Ok(Answer::Here(ReferrerList { rows, next, freshness }))
}
