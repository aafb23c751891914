//! Merges equal requests: callers that need the same work at the same time share one task.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use tokio_util::task::TaskTracker;

type Running<K, V> = HashMap<K, Shared<BoxFuture<'static, Option<V>>>>;

/// Running tasks by their keys. Clones share them.
pub(super) struct SingleFlight<K, V>(Arc<Mutex<Running<K, V>>>);

impl<K, V> Clone for SingleFlight<K, V> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<K, V> Default for SingleFlight<K, V> {
    fn default() -> Self {
        Self(Arc::default())
    }
}

impl<K, V> SingleFlight<K, V>
where
    K: Clone + Eq + Hash + Send + 'static,
    V: Clone + Send + Sync + 'static,
{
    /// Starts the task for `key`, or joins the running task, and returns its result. The task continues even if all
    /// callers stop waiting. `None`: the process is shutting down.
    pub(super) async fn run<F>(&self, tasks: &TaskTracker, key: K, work: impl FnOnce() -> F) -> Option<V>
    where
        F: Future<Output = V> + Send + 'static,
    {
        let joined = {
            let mut running = self.0.lock();
            match running.get(&key) {
                Some(flight) => flight.clone(),
                None => {
                    let (flights, ended, work) = (self.clone(), key.clone(), work());
                    // The table is locked, so the task removes its entry only after it was inserted.
                    let task = tasks.spawn(async move {
                        let done = work.await;
                        flights.0.lock().remove(&ended);
                        done
                    });
                    let shared = task.map(Result::ok).boxed().shared();
                    running.insert(key, shared.clone());
                    shared
                }
            }
        };
        joined.await
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

    use super::*;

    #[tokio::test]
    async fn who_comes_while_it_is_done_gets_the_same_and_who_comes_later_another() {
        let (flights, tasks) = (SingleFlight::default(), TaskTracker::new());
        let begun = Arc::new(AtomicU32::new(0));
        let join = || {
            let begun = begun.clone();
            flights.run(&tasks, "key", move || async move {
                tokio::task::yield_now().await;
                begun.fetch_add(1, Relaxed)
            })
        };
        assert_eq!(tokio::join!(join(), join(), join()), (Some(0), Some(0), Some(0)));
        assert_eq!(join().await, Some(1));
    }
}
