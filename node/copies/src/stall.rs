//! Tells a node that is slow to make a copy from one that has stopped.

use std::pin::pin;
use std::time::Duration;

use tokio::time::{Instant, sleep_until, timeout};

/// Waits until a node has made no progress for `limit`. `ask` returns the time since its last progress, if it says.
/// While `is_link_in_use`, a late answer is waited for, because it may be queued behind blobs.
pub(super) async fn wait_until_stalled<F: Future<Output = Option<Duration>>>(
    limit: Duration,
    ask: impl Fn() -> F,
    is_link_in_use: impl Fn() -> bool,
) {
    let (half, mut deadline) = (limit / 2, Instant::now() + limit);
    while Instant::now() < deadline {
        sleep_until(deadline.min(Instant::now() + half)).await;
        let mut answer = pin!(ask());
        let idle = match timeout(half, &mut answer).await {
            Ok(idle) => idle,
            Err(_) if is_link_in_use() => answer.await,
            Err(_) => None,
        };
        if let Some(left) = idle.and_then(|idle| limit.checked_sub(idle)) {
            deadline = deadline.max(Instant::now() + left);
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_node_has_stalled_only_when_its_bytes_stop_or_it_says_nothing() {
        let ms = Duration::from_millis;
        for (what, fetches, round_trip, is_link_in_use, stalled) in [
            ("never begins", 0..0, 0, true, 300),
            ("begins late", 200..1000, 0, true, 1300),
            ("takes an hour", 0..3_600_000, 0, true, 3_600_300),
            ("is dead", 0..60_000, 2000, false, 300),
            ("is behind a full link", 0..6000, 850, true, 7000),
        ] {
            let began = Instant::now();
            let ask = || async {
                sleep(ms(round_trip)).await;
                let now = began.elapsed();
                (!fetches.is_empty() && now >= ms(fetches.start)).then(|| now.saturating_sub(ms(fetches.end)))
            };
            wait_until_stalled(ms(300), ask, || is_link_in_use).await;
            assert_eq!(began.elapsed(), ms(stalled), "a node that {what}");
        }
    }
}
