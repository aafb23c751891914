//! Merges equal fetches: callers that need the same work at the same time share one task.

use std::any::Any;
use std::collections::HashMap;
use std::sync::Arc;

use cluster_core::key::RepositoryId;
use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use proto::digest::Digest;
use proto::name::{Reference, Tag};
use tokio_util::task::TaskTracker;

use crate::{UpstreamError, UpstreamResult};

/// What a task fetches for a repository. All tasks of one kind return the same type.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Part {
    Manifest(Reference),
    /// Only the start of the download.
    Layer(Digest),
    /// All layers of a manifest.
    Layers(Digest),
    /// What a pending tag waits for.
    PendingTag(Tag, Digest),
    /// A platform of an index of which no client chooses one.
    Platform(Digest),
    Referrers(Digest),
    WholeImage(Digest),
    TagList,
}

type Key = (RepositoryId, Part);
type Done = UpstreamResult<Arc<dyn Any + Send + Sync>>;
type Task = Shared<BoxFuture<'static, Done>>;

pub(super) struct RunningFetches {
    pub(super) tasks: TaskTracker,
    running: Arc<Mutex<HashMap<Key, Task>>>,
}

impl RunningFetches {
    pub(super) fn new(tasks: TaskTracker) -> Self {
        Self { tasks, running: Arc::default() }
    }

    /// Starts `work`, or joins the running task for the same part. The task starts at once, and continues even if nobody
    /// waits for its result.
    pub(super) fn share<T: Clone + Send + Sync + 'static>(
        &self,
        repository: &RepositoryId,
        part: Part,
        work: impl Future<Output = UpstreamResult<T>> + Send + 'static,
    ) -> BoxFuture<'static, UpstreamResult<T>> {
        let work = work.map(|done| done.map(|value| -> Arc<dyn Any + Send + Sync> { Arc::new(value) }));
        let task = self.join((repository.clone(), part), work.boxed());
        async { task.await?.downcast_ref().cloned().ok_or_else(|| Arc::new(UpstreamError::Stopping)) }.boxed()
    }

    fn join(&self, key: Key, work: BoxFuture<'static, Done>) -> Task {
        let start = |key: &Key| {
            let (running, key) = (self.running.clone(), key.clone());
            // The table is locked, so the task removes its entry only after it was inserted.
            let task = self.tasks.spawn(async move {
                let done = work.await;
                running.lock().remove(&key);
                done
            });
            task.map(|done| done.unwrap_or_else(|_| Err(Arc::new(UpstreamError::Stopping)))).boxed().shared()
        };
        self.running.lock().entry(key).or_insert_with_key(start).clone()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU32;
    use std::sync::atomic::Ordering::Relaxed;

    use super::*;

    #[tokio::test]
    async fn callers_share_a_running_task_and_later_ones_start_another() {
        let (fetches, begun) = (RunningFetches::new(TaskTracker::new()), Arc::new(AtomicU32::new(0)));
        let repository =
            RepositoryId { registry: "000000000001/home".parse().unwrap(), name: "a".parse().unwrap() };
        let join = || {
            let begun = begun.clone();
            fetches
                .share(&repository, Part::TagList, async move { Ok(begun.fetch_add(1, Relaxed)) })
                .map(Result::ok)
        };
        assert_eq!(tokio::join!(join(), join(), join()), (Some(0), Some(0), Some(0)));
        assert_eq!(join().await, Some(1));
    }
}
