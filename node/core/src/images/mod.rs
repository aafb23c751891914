//! The ways to read, store, delete and complete an image, for every API and job.
//!
//! They choose between this node's state, an upstream registry and the outbox of an edge. Where another node has to
//! answer, they say so, and the API forwards its request. `layers` does the same for blobs.

mod change;
mod complete;
pub mod copy;
mod during_move;
mod lists;
mod pull;
mod read;
mod referrers;
pub mod served;
pub mod signatures;

use std::sync::Arc;

use auth::actor::{AccessError, Actor, PolicyAction};
use cluster::ReadError;
use cluster_core::access::Action;
use cluster_core::key::RepositoryId;
use gates::Gates;
use gates::gate::GateDecision;
use member::authority::edge::CutOff;
use proto::admin::recall::Recalled;
use proto::identity::NodeId;
use proto::image_manifests::TooManyManifests;
use proto::upstream::Upstream;
use store::{RegistryError, Store};
use upstream::{UpstreamError, Upstreams, fetching_node};

pub use self::change::{Deletion, delete, put, sparse_warning};
pub use self::complete::{CompleteImage, Completion, complete, complete_cached, complete_for_push};
pub use self::pull::Purpose;
pub(crate) use self::pull::{Pull, may_sign};
pub(crate) use self::read::read;
pub use self::read::{Read, ReadImage, read_here};
pub use self::referrers::{ReferrerList, ReferrerQuery, referrers};
use self::served::ServedImages;
pub(crate) use upstream::Fetcher;

/// Everything that a read or a change of an image may need. Clones share it.
#[derive(Clone)]
pub struct Images {
    gates: Gates,
    upstreams: Upstreams,
    served: ServedImages,
}

impl Images {
    /// `gates` and `upstreams` must share one store.
    pub fn new(gates: Gates, upstreams: Upstreams) -> Self {
        Self { gates, upstreams, served: ServedImages::default() }
    }

    pub fn store(&self) -> &Store {
        self.gates.store()
    }

    pub fn gates(&self) -> &Gates {
        &self.gates
    }

    pub fn upstreams(&self) -> &Upstreams {
        &self.upstreams
    }

    /// Images whose signatures an edge keeps.
    pub fn served(&self) -> &ServedImages {
        &self.served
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
    /// Only upstream can have the content, and the caller may not make the cache fetch it.
    #[error("the image is not cached")]
    MayNotFetch,
    #[error(transparent)]
    CutOff(#[from] CutOff),
    #[error(transparent)]
    TooMany(#[from] TooManyManifests),
    #[error("{0}")]
    Gate(Arc<GateDecision>),
    #[error(transparent)]
    Recalled(Arc<Recalled>),
    #[error(transparent)]
    Registry(#[from] RegistryError),
}

impl From<ReadError> for ImageError {
    fn from(error: ReadError) -> Self {
        Self::Registry(error.into())
    }
}

impl ImageError {
    pub(crate) fn of_upstream(upstream: &Upstream) -> impl Fn(Arc<UpstreamError>) -> Self {
        let has_login = upstream.credential.is_some();
        move |source| Self::Upstream { source, has_login }
    }
}

/// Where content may come from that only upstream has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// From the node that fetches for the repository, if that is another one.
    Anywhere,
    /// This node fetches. The request was forwarded already, cannot be forwarded, or the other node is unreachable.
    Here,
    /// Nothing is fetched: the other node has failed, and what is cached will do.
    Cached,
    /// The caller wants only what a cache has stored.
    Stored,
}

pub enum Answer<T> {
    Here(T),
    Forward(Forward),
}

/// Another node has to answer.
#[derive(Clone, Copy, Debug)]
pub struct Forward {
    pub node: NodeId,
    /// Whether [`Route::Cached`] has an answer.
    pub is_cached: bool,
    /// The content that this other node compares with upstream.
    pub checks: Checked,
}

#[derive(Clone, Copy, Debug)]
pub enum Checked {
    /// The requested manifest or layer.
    Content,
    /// The attachments of this manifest.
    Referrers(proto::digest::Digest),
}

/// Possible next step of a client that sends `HEAD`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Intent {
    Pull,
    /// Its token is for pulls only, but its owner may push. Helm checks with such a token what it has to send. So this is
    /// a pull, except that the content counts as missing in an outage.
    PossiblePush,
    /// Its login allows pushes. The client sends what is missing, so that is not waited for.
    Push,
}

impl Intent {
    pub fn of(actor: &Actor, repository: &RepositoryId) -> Result<Self, AccessError> {
        Ok(if actor.may(Action::FinishUpload, repository)? {
            Self::Push
        } else if actor.identity().grants.is_some()
            && actor.without_scope().may(Action::FinishUpload, repository)?
        {
            Self::PossiblePush
        } else {
            Self::Pull
        })
    }
}

/// Whether `actor` may make the cluster fetch from upstream. The images of a move belong to this registry already, so the
/// permission to pull them is enough. A token's scope does not matter: Docker asks only for `pull`.
pub fn may_fetch(actor: &Actor, repository: &RepositoryId, upstream: &Upstream) -> Result<bool, AccessError> {
    Ok(upstream.import.is_some()
        || actor.without_scope().may(PolicyAction::ImportUpstreamImage, repository)?)
}

/// Chooses the node that asks upstream. An edge cannot do so for its clients.
pub(crate) fn fetcher(
    store: &Store,
    repository: &RepositoryId,
    route: Route,
) -> Result<Fetcher, RegistryError> {
    Ok(match route {
        Route::Here => Fetcher::ThisNode,
        Route::Cached | Route::Stored => Fetcher::Failed,
        Route::Anywhere => match fetching_node(store, repository)? {
            Some(node) => Fetcher::Other(node),
            None if store.edge().is_none() => Fetcher::ThisNode,
            None => Fetcher::CutOff,
        },
    })
}

/// Whether a check for content that has failed with `error` is answered with "not found", so that a push can go on.
pub fn counts_as_missing(
    store: &Store,
    actor: &Actor,
    repository: &RepositoryId,
    error: &ImageError,
) -> Result<bool, AccessError> {
    let is_outage = match error {
        ImageError::Upstream { source, .. } => source.fault().is_outage(),
        ImageError::CutOff(_) | ImageError::Registry(RegistryError::Read(ReadError::Unavailable(_))) => {
            store.edge().is_some_and(|edge| edge.accepts_pushes())
        }
        _ => false,
    };
    Ok(is_outage && Intent::of(actor, repository)? != Intent::Pull)
}
