//! Request bodies with a minimum speed and, where they are kept in memory, a maximum size.

use std::time::Duration;

use axum::body::Body;
use bytes::{Bytes, BytesMut};
use futures::{Stream, StreamExt, stream};
use macros::boxed;
use prometheus_client::metrics::counter::Counter;
use tokio::time::{Instant, timeout};

/// Length of the period in which a client must send that minimum. Only time in which the node waits for bytes counts.
const SPEED_CHECK_PERIOD: Duration = Duration::from_secs(10);
/// Minimum that a client must send in each period, in bytes. A slower request gets 408, and its upload can be resumed.
const MIN_BYTES_PER_PERIOD: usize = 10 << 10;

#[derive(Debug, thiserror::Error)]
pub enum BodyError {
    /// The connection broke, or the framing is invalid.
    #[error("the body could not be read")]
    Broken(#[source] axum::Error),
    #[error("the body arrives too slowly")]
    Slow,
    #[error("the body is larger than {limit} bytes")]
    TooLarge { limit: usize },
}

/// Returns the bytes of `body` as they arrive. Ends with [`BodyError::Slow`] below the minimum speed.
pub fn with_min_speed(body: Body) -> impl Stream<Item = Result<Bytes, BodyError>> + Send + Unpin {
    let start = (Some(body.into_data_stream()), Duration::ZERO, 0);
    Box::pin(stream::unfold(start, |(body, mut waited, mut received)| async move {
        let mut body = body?;
        let began = Instant::now();
        let next = timeout(SPEED_CHECK_PERIOD.saturating_sub(waited), body.next()).await;
        waited += began.elapsed();
        match next {
            Ok(None) => None,
            Ok(Some(Err(error))) => Some((Err(BodyError::Broken(error)), (None, waited, 0))),
            Ok(Some(Ok(bytes))) => {
                received += bytes.len();
                if received >= MIN_BYTES_PER_PERIOD {
                    (waited, received) = (Duration::ZERO, 0);
                }
                Some((Ok(bytes), (Some(body), waited, received)))
            }
            Err(_) => Some((Err(BodyError::Slow), (None, waited, 0))),
        }
    }))
}

/// Passes `body` on. Ends with [`BodyError::TooLarge`] after more than `limit` bytes.
pub fn with_max_size(
    body: impl Stream<Item = Result<Bytes, BodyError>> + Send + Unpin,
    limit: u64,
) -> impl Stream<Item = Result<Bytes, BodyError>> + Send + Unpin {
    let mut left = limit;
    body.map(move |part| {
        let part = part?;
        let limit = usize::try_from(limit).unwrap_or(usize::MAX);
        left = left.checked_sub(part.len() as u64).ok_or(BodyError::TooLarge { limit })?;
        Ok(part)
    })
}

/// Passes `body` on and adds its bytes to `counter` as they arrive.
pub fn with_counter(
    body: impl Stream<Item = Result<Bytes, BodyError>> + Send + Unpin,
    counter: Counter,
) -> impl Stream<Item = Result<Bytes, BodyError>> + Send + Unpin {
    body.inspect(move |part| {
        if let Ok(bytes) = part {
            counter.inc_by(bytes.len() as u64);
        }
    })
}

/// Reads a body of at most `limit` bytes into memory. Fails at the first frame that exceeds the limit.
#[boxed]
pub async fn read_all(body: Body, limit: usize) -> Result<Bytes, BodyError> {
    let mut body = with_min_speed(body);
    let mut whole = BytesMut::new();
    while let Some(part) = body.next().await {
        let part = part?;
        if whole.len() + part.len() > limit {
            return Err(BodyError::TooLarge { limit });
        }
        whole.extend_from_slice(&part);
    }
    Ok(whole.freeze())
}
