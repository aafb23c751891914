//! Splits an operation on all repositories of a registry into pages by time, so that its caller sees progress.

use std::time::{Duration, Instant};

const MIN_PAGE_TIME: Duration = Duration::from_secs(5);
/// Each page lists the repositories again. Its work takes at least this many times as long as that.
const LISTING_FACTOR: u32 = 10;

pub(crate) struct RepositoryPage {
    names: std::vec::IntoIter<String>,
    deadline: Instant,
    last: Option<String>,
}

impl RepositoryPage {
    /// Begins after the name `after`. `names` are sorted, and their listing began at `listed_since`.
    pub(crate) fn new(mut names: Vec<String>, after: Option<String>, listed_since: Instant) -> Self {
        names.retain(|name| Some(name) > after.as_ref());
        let deadline = Instant::now() + MIN_PAGE_TIME.max(listed_since.elapsed() * LISTING_FACTOR);
        Self { names: names.into_iter(), deadline, last: None }
    }

    /// Returns the next repository. `None`: the page is full, or there is no further one.
    pub(crate) fn next_name(&mut self) -> Option<String> {
        if self.last.is_some() && Instant::now() >= self.deadline {
            return None;
        }
        self.last = Some(self.names.next()?);
        self.last.clone()
    }

    /// Returns the name after which the next page begins, if there is one.
    pub(crate) fn cursor(self) -> Option<String> {
        self.last.filter(|_| self.names.len() > 0)
    }
}
