//! Links to other parts of a long list, for `pages.html`.

/// Entries on one page of a list.
pub const PAGE_SIZE: usize = 50;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Paging {
    pub(super) first: String,
    pub(super) next: Option<String>,
    /// Whether the page does not begin with the first entry.
    pub(super) is_later: bool,
}

impl Paging {
    /// For a list of `length` entries whose page begins at `start`. `link` gets the value of the parameter `after`.
    pub(super) fn by_number(start: usize, length: usize, link: impl Fn(&str) -> String) -> Self {
        let end = start.saturating_add(PAGE_SIZE);
        Self { first: link(""), next: (end < length).then(|| link(&end.to_string())), is_later: start > 0 }
    }
}
