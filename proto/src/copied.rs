//! The two dates that travel with each copy of an image, so that a lifecycle rule keeps the same images in the target as
//! in the source.

/// Header of a manifest's push with [`Copied::first_push_ms`].
pub const FIRST_PUSHED_HEADER: &str = "shoal-first-pushed";
/// Header of a manifest's push with [`Copied::last_push_ms`].
pub const LAST_PUSHED_HEADER: &str = "shoal-last-pushed";
/// First push of an image that was imported without a date.
pub const UNKNOWN_AGE_MS: u64 = 0;
/// A time that the receiver replaces with that of the arrival, like every time in the future.
pub const AT_ARRIVAL_MS: u64 = u64::MAX;

/// When an image was pushed, anywhere, in milliseconds since 1970. A new tag and a restore count as a push.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Copied {
    pub first_push_ms: u64,
    pub last_push_ms: u64,
}

impl Copied {
    /// Returns the dates of a copy that counts as a new push.
    pub fn pushed_again(first_push_ms: u64) -> Self {
        Self { first_push_ms, last_push_ms: AT_ARRIVAL_MS }
    }

    pub fn is_dated(self) -> bool {
        self.first_push_ms != UNKNOWN_AGE_MS
    }

    /// Returns the dates without any after `now_ms`, and with no last push before the first.
    #[must_use]
    pub fn until(self, now_ms: u64) -> Self {
        let first_push_ms = self.first_push_ms.min(now_ms);
        Self { first_push_ms, last_push_ms: self.last_push_ms.clamp(first_push_ms, now_ms) }
    }

    /// The earlier first push and the later last push win, so the order in which copies arrive does not matter.
    #[must_use]
    pub fn merge(self, other: Self) -> Self {
        let known = [self, other].into_iter().filter(|dates| dates.is_dated());
        Self {
            first_push_ms: known.map(|dates| dates.first_push_ms).min().unwrap_or(UNKNOWN_AGE_MS),
            last_push_ms: self.last_push_ms.max(other.last_push_ms),
        }
    }

    pub fn headers(self) -> [(&'static str, u64); 2] {
        [(FIRST_PUSHED_HEADER, self.first_push_ms), (LAST_PUSHED_HEADER, self.last_push_ms)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn dates((first_push_ms, last_push_ms): (u64, u64)) -> Copied {
        Copied { first_push_ms, last_push_ms }
    }

    #[test]
    fn dates_merge_in_either_order_and_a_known_one_wins() {
        for (one, other, merged) in
            [((3, 9), (2, 5), (2, 9)), ((0, 4), (2, 5), (2, 5)), ((0, 4), (0, 6), (0, 6))]
        {
            assert_eq!(dates(one).merge(dates(other)), dates(merged));
            assert_eq!(dates(other).merge(dates(one)), dates(merged));
        }
    }

    #[test]
    fn no_date_lies_in_the_future() {
        assert_eq!(Copied::pushed_again(3).until(7), dates((3, 7)));
        assert_eq!(dates((9, 2)).until(7), dates((7, 7)));
        assert_eq!(dates((5, 2)).until(7), dates((5, 5)));
    }
}
