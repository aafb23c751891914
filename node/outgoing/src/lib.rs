//! Requests to servers outside the cluster: other registries, buckets, scanners, webhooks and identity providers.
//!
//! This crate limits what such requests can do: which addresses they reach, which redirects they follow, how much they
//! read, and which hosts receive credentials. It also says what an answer means ([`Fault`]), and when requests pause
//! ([`Pacer`]). It is the only crate that uses `reqwest`. It knows nothing of this
//! cluster's repositories.

mod amazon;
mod authorization;
mod bucket;
mod challenge;
mod client;
mod ecr_token;
mod error;
mod failure;
mod fallback_index;
mod fault;
mod inspect;
mod issuer;
mod login;
mod networks;
mod pace;
mod pacer;
mod pages;
mod proxies;
mod pull;
mod push;
mod reason;
mod referrers;
mod remote;
mod resolver;
mod response;
mod retry_after;
mod root;
pub mod source;
mod tag_locks;

pub use bucket::{
    Bucket, BucketAddress, BucketError, BucketFeatures, BucketLogin, ListedObject, ObjectWriter,
};
pub use client::Client;
pub use ecr_token::ecr_endpoint;
pub use error::{OutgoingError, ServerError};
pub use failure::ConnectionFailure;
pub use fault::Fault;
pub use inspect::PresentManifest;
pub use issuer::{CodeExchange, IssuedTokens, IssuerClient, IssuerError};
pub use login::{Login, MACHINE_ROLE_USER, temporary_secret};
pub use networks::AllowedNetworks;
pub use pace::Pause;
pub use pacer::{JOB_PATIENCE, Pacer};
pub use proxies::ProxyError;
pub use push::{BandwidthLimit, LayerSource};
pub use reason::ServerReason;
pub use remote::{Denial, RegistryClient, RemoteError, RemoteManifest};
pub use reqwest::{Method, StatusCode, Url, header};
pub use response::HttpResponse;
