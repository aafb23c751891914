//! Repeats an operation after failures that pass.

use std::time::Duration;

/// Runs `attempt`, and repeats it at most `limit` times. `delay_after` returns the pause after an error, or `None` if
/// that error is the result.
pub async fn retry<T, E, F: Future<Output = Result<T, E>>>(
    limit: usize,
    attempt: impl Fn() -> F,
    mut delay_after: impl FnMut(&E) -> Option<Duration>,
) -> Result<T, E> {
    for _ in 0..limit {
        let delay = match attempt().await {
            Ok(value) => return Ok(value),
            Err(error) => delay_after(&error).ok_or(error)?,
        };
        tokio::time::sleep(delay).await;
    }
    attempt().await
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use tokio::time::Instant;

    use super::*;

    /// Returns the result and the seconds of pauses. Attempt N fails with N, and a pause of N seconds follows.
    async fn run(limit: usize, succeeds_at: u64, lasts_at: u64) -> (Result<u64, u64>, u64) {
        let (start, count) = (Instant::now(), Cell::new(0));
        let attempt = async || {
            count.set(count.get() + 1);
            if count.get() == succeeds_at { Ok(count.get()) } else { Err(count.get()) }
        };
        let delay_after = |error: &u64| (*error != lasts_at).then(|| Duration::from_secs(*error));
        (retry(limit, attempt, delay_after).await, start.elapsed().as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn it_ends_at_a_success_a_lasting_error_or_the_limit_and_never_pauses_at_the_end() {
        assert_eq!(run(5, 3, 9).await, (Ok(3), 3));
        assert_eq!(run(5, 9, 2).await, (Err(2), 1));
        assert_eq!(run(3, 9, 9).await, (Err(4), 6));
        assert_eq!(run(0, 9, 9).await, (Err(1), 0));
    }
}
