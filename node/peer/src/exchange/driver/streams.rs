//! Streams to holders, shared by all fetches: limits parallel requests to one holder, and keeps idle streams for reuse.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use proto::identity::NodeId;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

pub(super) struct Streams<T>(Mutex<HashMap<NodeId, HolderStreams<T>>>);

struct HolderStreams<T> {
    /// Slots for requests. Their number is set by the first request.
    slots: Option<Arc<Semaphore>>,
    /// Streams for reuse. There are never more than the highest number of parallel requests.
    idle: Vec<T>,
}

impl<T> Default for Streams<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T> Streams<T> {
    /// Waits for a slot for a request to `holder`, first come, first served. Cancel safe.
    pub(super) async fn acquire_slot(
        &self,
        holder: NodeId,
        max_slots: usize,
    ) -> Option<OwnedSemaphorePermit> {
        let slots = self.with(holder, |holder| {
            Arc::clone(holder.slots.get_or_insert_with(|| Arc::new(Semaphore::new(max_slots))))
        });
        slots.acquire_owned().await.ok()
    }

    /// Takes an idle stream. The other side may have closed it.
    pub(super) fn take(&self, holder: NodeId) -> Option<T> {
        self.with(holder, |holder| holder.idle.pop())
    }

    /// Stores a stream that can carry another request.
    pub(super) fn keep(&self, holder: NodeId, stream: T) {
        self.with(holder, |holder| holder.idle.push(stream));
    }

    /// Closes the idle streams to `holder`.
    pub(super) fn close(&self, holder: NodeId) {
        self.with(holder, |holder| holder.idle.clear());
    }

    pub(super) fn close_all(&self) {
        self.0.lock().values_mut().for_each(|holder| holder.idle.clear());
    }

    fn with<R>(&self, holder: NodeId, change: impl FnOnce(&mut HolderStreams<T>) -> R) -> R {
        let new_holder = || HolderStreams { slots: None, idle: Vec::new() };
        change(self.0.lock().entry(holder).or_insert_with(new_holder))
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn one_holder_has_its_turns_and_streams_go_from_one_fetch_to_the_next() {
        let (streams, [one, other]) =
            (Streams::default(), [1, 2].map(|id| NodeId::new(id).expect("not zero")));
        let slots = [streams.acquire_slot(one, 2).await, streams.acquire_slot(one, 2).await];
        assert!(streams.acquire_slot(one, 2).now_or_never().is_none(), "both slots are taken");
        assert!(streams.acquire_slot(other, 2).now_or_never().is_some(), "another holder has its own slots");
        drop(slots);
        assert!(streams.acquire_slot(one, 2).now_or_never().is_some());

        streams.keep(one, "stream");
        assert_eq!((streams.take(other), streams.take(one), streams.take(one)), (None, Some("stream"), None));
        streams.keep(one, "stream");
        streams.keep(other, "stream");
        streams.close(one);
        assert_eq!(streams.take(one), None);
        streams.close_all();
        assert_eq!(streams.take(other), None);
    }
}
