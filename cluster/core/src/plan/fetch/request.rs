//! Input and result of the planner.

use std::time::Duration;

use proto::cool_down::TagWatch;
use proto::digest::Digest;
use proto::identity::NodeId;
use proto::name::{Reference, Tag};
use proto::upstream::{Upstream, UpstreamImport};

use crate::command::fetched::FetchedManifest;
use crate::command::repository::DocumentCondition;
use crate::key::RepositoryId;
use crate::record::Source;
use crate::state::import::RepositoryRecords;
use crate::state::{self, StateResult};
use crate::view::View;

#[derive(Clone, Copy)]
pub struct Request<'a> {
    pub repository: &'a RepositoryId,
    pub reference: &'a Reference,
    pub upstream: &'a Upstream,
    pub has_recalls: bool,
    /// Whether a manifest, or something that it is known to contain, is recalled.
    pub is_recalled: &'a dyn Fn(&Digest) -> bool,
    /// Called only if the read cannot be answered from the state.
    pub fetcher: &'a dyn Fn() -> Fetcher,
    /// Time for which an earlier answer is valid.
    pub tag_ttl: Duration,
    /// No earlier answer counts, not even that the image is missing.
    pub wants_newest: bool,
    /// The hourly check of a held tag. It is no use of the tag, and downloads nothing for one that is not stored.
    pub is_check: bool,
}

/// Party that asks upstream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fetcher {
    ThisNode,
    Other(NodeId),
    /// The other node has failed.
    Failed,
    /// This is an edge without contact.
    CutOff,
    /// The caller may not make the cluster fetch.
    Denied,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    Serve(Served),
    Forward {
        node: NodeId,
        /// Whether this node has an answer if that one fails.
        is_cached: bool,
    },
    /// Asks upstream for a digest, by `HEAD`.
    Ask(Reference),
    /// Downloads a manifest.
    Fetch(Reference),
    /// Stores what was seen upstream.
    Watch(Box<TagWatch>, DocumentCondition),
    /// Stores a manifest and its pending tag, with the evictions that make room for it.
    Store(Box<FetchedManifest>),
    /// Upstream has moved the tag back before this image arrived.
    DropPending(Tag, Digest),
    Refuse(Refusal),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Served {
    /// What to read from the same state: the requested reference, or the digest of a pending tag. It may be missing.
    pub reference: Reference,
    pub freshness: Freshness,
    /// Whether layers are missing that this node should fetch for the client.
    pub fetches_rest: bool,
    /// Image that the tag takes once it has arrived.
    pub pending: Option<Digest>,
}

impl Served {
    pub(super) fn new(reference: Reference, freshness: Freshness) -> Self {
        Self { reference, freshness, fetches_rest: false, pending: None }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Freshness {
    Current,
    /// Upstream may have something newer. Contains the time since the last comparison, if it is known.
    Stale(Option<Duration>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// Nothing is stored, and this party does not fetch.
    NotFetched(Fetcher),
    /// Upstream does not have the image.
    Missing,
    Recalled(Digest),
    CoolingDown {
        release_ms: u64,
    },
}

impl Request<'_> {
    pub(super) fn serve_stored(&self, freshness: Freshness) -> Step {
        Step::Serve(Served::new(self.reference.clone(), freshness))
    }

    /// Returns the last step of a read for which this node does not ask upstream.
    pub(super) fn unless_fetched_here(&self, is_cached: bool, freshness: Freshness) -> Option<Step> {
        Some(match (self.fetcher)() {
            Fetcher::ThisNode => return None,
            Fetcher::Other(node) => Step::Forward { node, is_cached },
            // For such a caller, the cache is all there is.
            Fetcher::Denied if is_cached => self.serve_stored(Freshness::Current),
            Fetcher::Failed | Fetcher::CutOff if is_cached => self.serve_stored(freshness),
            nobody => Step::Refuse(Refusal::NotFetched(nobody)),
        })
    }
}

/// Whether upstream may be asked for a tag or a manifest. A move never fetches what was changed or deleted here.
pub fn may_ask<V: View>(
    view: &V,
    id: &RepositoryId,
    upstream: &Upstream,
    reference: &Reference,
) -> StateResult<bool, V> {
    let Some(UpstreamImport { name, settings, .. }) = &upstream.import else { return Ok(true) };
    let records = RepositoryRecords::new(name, id);
    Ok(match reference {
        Reference::Tag(tag) => {
            (settings.selection.takes_as_attached(tag) || settings.selects_tag(tag))
                && records.tag(view, tag)?.follows_source()
        }
        // A new index may have a platform that was deleted with an older one.
        Reference::Digest(digest) => {
            !records.is_deleted_here(view, *digest)?
                || !state::image::manifests_containing(view, id, digest, 1)?.is_empty()
        }
    })
}

/// False for a tag that another source has set, or that is stored and immutable. For a move, [`may_ask`] knows the source.
pub fn follows_upstream<V: View>(
    view: &V,
    id: &RepositoryId,
    upstream: &Upstream,
    tag: &Tag,
) -> StateResult<bool, V> {
    let Some(record) = state::tag::tag(view, id, tag)? else { return Ok(true) };
    let is_own = upstream.import.is_some()
        || Source::of_upstream(upstream).owns(&state::image::tag_source(view, id, tag, &record)?);
    Ok(is_own
        && !state::image::immutability::is_immutable(view, id, tag)?
        && !state::image::is_protected_tag(view, id, tag)?)
}
