//! Keeps a result for a short time, so that many open browsers do not mean many requests to other nodes.

use std::time::Duration;

use crate::Result;
use tokio::sync::Mutex;
use tokio::time::Instant;

const MAX_AGE: Duration = Duration::from_secs(2);

/// The last result, with the time when it was complete.
pub struct RecentResult<T>(Mutex<Option<(Instant, T)>>);

impl<T> Default for RecentResult<T> {
    fn default() -> Self {
        Self(Mutex::new(None))
    }
}

impl<T: Clone> RecentResult<T> {
    /// Returns the last result if it is younger than [`MAX_AGE`], or else awaits `fresh`. Errors are not kept.
    pub async fn get<E>(&self, fresh: impl Future<Output = Result<T, E>>) -> Result<T, E> {
        // Other requests wait here, and then get the same result.
        let mut last = self.0.lock().await;
        if let Some((time, result)) = &*last
            && time.elapsed() < MAX_AGE
        {
            return Ok(result.clone());
        }
        let result = fresh.await?;
        *last = Some((Instant::now(), result.clone()));
        Ok(result)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures::future::join_all;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn two_hundred_browsers_cause_one_request_in_two_seconds() {
        let (recent, requests) = (RecentResult::default(), Cell::new(0));
        let request = || async {
            tokio::time::sleep(Duration::from_millis(700)).await;
            requests.set(requests.get() + 1);
            Ok::<_, ()>(requests.get())
        };
        assert_eq!(join_all((0..200).map(|_| recent.get(request()))).await, [Ok(1); 200]);
        tokio::time::sleep(MAX_AGE / 2).await;
        assert_eq!(recent.get(request()).await, Ok(1));
        tokio::time::sleep(MAX_AGE / 2).await;
        assert_eq!(recent.get(request()).await, Ok(2));
    }
}
