//! Lists the manifests that refer to an image. A cache asks upstream first.

use auth::actor::Actor;
use cluster_core::key::RepositoryId;
use macros::boxed;
use member::authority::edge::CutOff;
use proto::digest::Digest;
use store::ReferrerRow;
use upstream::referrers::{referrers_age, refresh_referrers};
use upstream::{Freshness, Upstreams, revalidate, upstream_of_image};

use super::{Answer, Checked, Fetcher, Forward, ImageError, Route, fetcher, may_fetch};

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
    upstreams: &Upstreams,
    actor: &Actor,
    repository: &RepositoryId,
    query: ReferrerQuery,
) -> Result<Answer<ReferrerList>, ImageError> {
    let ReferrerQuery { subject, artifact_type, after, wants_newest, route } = query;
    let (cache, mut freshness) = (&upstreams, Freshness::Current);
    if let Some(upstream) = upstream_of_image(upstreams.store(), repository, &subject)?
        && let (age, is_valid) =
            referrers_age(cache, repository, &upstream, subject, upstreams.store().clock().now_ms()).unzip()
        && (wants_newest || is_valid != Some(true))
        && may_fetch(actor, repository, &upstream)?
    {
        let is_cached = age.is_some()
            || !store::pull::referrers(upstreams.store(), repository, &subject, None, None, 1)
                .await?
                .0
                .is_empty();
        let refresh = || refresh_referrers(upstreams, repository, &upstream, subject);
        match fetcher(upstreams.store(), repository, route)? {
            Fetcher::ThisNode if is_cached => freshness = revalidate(repository, age, refresh()).await,
            Fetcher::ThisNode => refresh().await.map_err(ImageError::of_upstream(&upstream))?,
            Fetcher::Other(node) => {
                return Ok(Answer::Forward(Forward { node, is_cached, checks: Checked::Referrers(subject) }));
            }
            Fetcher::CutOff if !is_cached => return Err(CutOff.into()),
            Fetcher::CutOff | Fetcher::Failed | Fetcher::Denied => freshness = Freshness::Stale(age),
        }
    }
    let (rows, next) =
        store::pull::referrers(upstreams.store(), repository, &subject, artifact_type, after, MAX_PAGE_SIZE)
            .await?;
    Ok(Answer::Here(ReferrerList { rows, next, freshness }))
}
