//! Objects in a bucket of S3, Google Cloud Storage or Azure Blob Storage.
//!
//! Names of objects are relative to the prefix of the bucket's URL. Requests are repeated after temporary failures.
//! Dropping a future cancels its requests.

mod checksum;
mod connector;
mod encryption;
mod error;
mod probe;
mod s3_connector;
mod store;
mod upload;

use std::collections::HashSet;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt as _, stream};
use macros::boxed;
use object_store::list::PaginatedListOptions;
use object_store::path::Path;
use object_store::{GetOptions, ObjectStoreExt as _};
use proto::bucket::BucketUrl;
use proto::bucket::layout::{OWNER, Owner};
use tokio::sync::Semaphore;

use crate::client::Client;
use crate::pace::Pause;
use crate::pacer::Pacer;
pub use error::BucketError;
use error::Operation;
pub(crate) use error::role_failure;
pub use probe::BucketFeatures;
pub(crate) use store::aws_role;
pub use store::{BucketAddress, BucketLogin};
pub use upload::ObjectWriter;

/// Longest time for which a request waits because the server asks for that.
const PATIENCE: Duration = Duration::from_secs(30);
/// Bytes that one request reads. After a broken connection, only these are read again.
const RANGE_SIZE: u64 = 8 << 20;
/// Ranges of one object that are read at the same time.
const MAX_CONCURRENT_RANGES: usize = 2;
/// Maximum number of pages of a list. They usually have 1,000 objects each.
const MAX_PAGES: usize = 100_000;

/// Client of one bucket. Clones share connections, and the memory for uploads.
#[derive(Clone)]
pub struct Bucket {
    store: Arc<dyn store::Store>,
    url: BucketUrl,
    /// Has a permit for each MiB that uploads may keep in memory.
    memory: Arc<Semaphore>,
    /// Parts that an object may have at this server.
    max_parts: u64,
    /// Whether S3 has left a delete marker at a deletion of this client.
    has_delete_markers: Arc<AtomicBool>,
    pacer: Pacer,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedObject {
    pub name: String,
    pub size: u64,
}

impl Bucket {
    /// Sends no request.
    ///
    /// # Errors
    /// [`BucketError::Settings`].
    pub fn new(client: &Client, address: &BucketAddress, login: BucketLogin) -> Result<Self, BucketError> {
        let memory = Arc::new(Semaphore::new(upload::MAX_MEMORY_MIB as usize));
        let (max_parts, has_delete_markers) = (upload::max_parts(address.server()), Arc::default());
        let client = client.for_essential_server(address.server().authority(), PATIENCE);
        let store = store::build(&client, address, login, Arc::clone(&has_delete_markers))?;
        Ok(Self {
            store,
            url: address.url().clone(),
            memory,
            max_parts,
            has_delete_markers,
            pacer: client.pacer().clone(),
        })
    }

    /// Returns the reason while the server has asked this node to wait.
    pub fn slow_down(&self) -> Option<Pause> {
        self.pacer.asked_pause()
    }

    pub fn url(&self) -> &BucketUrl {
        &self.url
    }

    /// Returns a client whose uploads share their memory with those of `other`, or else with none.
    #[must_use]
    pub fn with_memory_of(self, other: Option<&Self>) -> Self {
        let own = || Arc::new(Semaphore::new(upload::MAX_MEMORY_MIB as usize));
        Self { memory: other.map_or_else(own, |other| other.memory.clone()), ..self }
    }

    fn path(&self, name: &str) -> Path {
        Path::from(format!("{}{name}", self.url.prefix()))
    }

    fn failed(&self, operation: Operation, name: &str) -> impl Fn(object_store::Error) -> BucketError {
        move |error| operation.error(self.url.kind(), name, &error)
    }

    /// Calls `visit` for each object whose name begins with `folder`. After an error, some objects were not visited. In
    /// Azure, the library leaves out an object with exactly that name.
    pub async fn list(&self, folder: &str, mut visit: impl FnMut(ListedObject)) -> Result<(), BucketError> {
        let prefix = format!("{}{folder}", self.url.prefix());
        let (mut page_token, mut seen) = (None, HashSet::new());
        while seen.len() < MAX_PAGES {
            let options = PaginatedListOptions { page_token, ..PaginatedListOptions::default() };
            let page = self.store.list_paginated(Some(&prefix), options).await;
            let page = page.map_err(self.failed(Operation::List, folder))?;
            for object in page.result.objects {
                let name = object.location.as_ref().strip_prefix(self.url.prefix());
                if let Some(name) = name.filter(|name| name.starts_with(folder)) {
                    visit(ListedObject { name: name.to_owned(), size: object.size });
                }
            }
            page_token = page.page_token.filter(|token| !token.is_empty());
            match &page_token {
                None => return Ok(()),
                Some(token) if !seen.insert(upload::short_hash(token)) => break,
                Some(_) => {}
            }
        }
        Err(Operation::List.failed(folder, "the server's pages do not end"))
    }

    /// Returns the content of a small object, or `None` if it does not exist.
    #[boxed]
    pub async fn get(&self, name: &str) -> Result<Option<Bytes>, BucketError> {
        let content = async { self.store.get(&self.path(name)).await?.bytes().await };
        match content.await.map_err(self.failed(Operation::Read, name)) {
            Err(BucketError::NoObject(_)) => Ok(None),
            content => content.map(Some),
        }
    }

    /// Returns the cluster that owns the prefix. `None`: the bucket names none.
    #[boxed]
    pub async fn owner(&self) -> Result<Option<Owner>, BucketError> {
        Ok(self.get_listed(OWNER).await?.map(|content| Owner::parse(&content)))
    }

    /// Like [`Self::get`]. S3 may respond with 403 for a missing object, if the login may list only a prefix.
    #[boxed]
    pub async fn get_listed(&self, name: &str) -> Result<Option<Bytes>, BucketError> {
        match self.get(name).await {
            Err(BucketError::Denied(..)) if self.is_unlisted(name).await? => Ok(None),
            content => content,
        }
    }

    async fn is_unlisted(&self, name: &str) -> Result<bool, BucketError> {
        let mut exists = self.url.kind() != proto::bucket::BucketKind::S3;
        self.list(name, |object| exists |= object.name == name).await?;
        Ok(!exists)
    }

    /// Requests a range of an object of `size` bytes, and returns its bytes as they arrive. The caller limits their
    /// number and the pauses between them.
    #[boxed]
    pub async fn open_range(
        &self,
        name: &str,
        size: u64,
        range: Range<u64>,
    ) -> Result<BoxStream<'static, Result<Bytes, BucketError>>, BucketError> {
        // An empty object has no range.
        let mut options = GetOptions { range: (size > 0).then(|| range.into()), ..GetOptions::default() };
        options.extensions.insert(connector::Streamed);
        match self.store.get_opts(&self.path(name), options).await.map_err(self.failed(Operation::Read, name))
        {
            Ok(response) if response.meta.size == size => {
                let (kind, name) = (self.url.kind(), name.to_owned());
                Ok(response
                    .into_stream()
                    .map(move |bytes| bytes.map_err(|error| Operation::Read.error(kind, &name, &error)))
                    .boxed())
            }
            Ok(_) => Err(BucketError::WrongSize(name.to_owned())),
            Err(BucketError::Denied(..)) if self.is_unlisted(name).await == Ok(true) => {
                Err(BucketError::NoObject(name.to_owned()))
            }
            Err(error) => Err(error),
        }
    }

    /// Streams the bytes of an object in `range`, which must lie inside it.
    pub fn read(
        &self,
        name: &str,
        range: Range<u64>,
    ) -> impl Stream<Item = Result<Bytes, BucketError>> + use<> {
        let (bucket, name, end) = (self.clone(), name.to_owned(), range.end);
        let requests = stream::iter(range.step_by(RANGE_SIZE as usize)).map(move |start| {
            let (bucket, name) = (bucket.clone(), name.clone());
            async move {
                let (path, range) = (bucket.path(&name), start..end.min(start.saturating_add(RANGE_SIZE)));
                let bytes = bucket.store.get_range(&path, range.clone()).await;
                let bytes = bytes.map_err(bucket.failed(Operation::Read, &name))?;
                if bytes.len() as u64 != range.end - range.start {
                    return Err(Operation::Read.failed(&name, "the server sent another range than requested"));
                }
                Ok(bytes)
            }
        });
        requests.buffered(MAX_CONCURRENT_RANGES)
    }

    /// Creates or replaces a small object.
    #[boxed]
    pub async fn put(&self, name: &str, content: Bytes) -> Result<(), BucketError> {
        let stored = self.store.put(&self.path(name), content.into()).await;
        stored.map(drop).map_err(self.failed(Operation::Write, name))
    }

    /// Deletes an object, if it exists.
    #[boxed]
    pub async fn delete(&self, name: &str) -> Result<(), BucketError> {
        match self.store.delete(&self.path(name)).await.map_err(self.failed(Operation::Delete, name)) {
            Err(BucketError::NoObject(_)) => Ok(()),
            deleted => deleted,
        }
    }
}
