//! Lists the tags of a repository that clients can pull at this node.

use cluster_core::key::RepositoryId;
use cluster_core::state::{self, Page};
use macros::boxed;
use proto::name::Tag;

use crate::Store;
use crate::error::Result;
use crate::outbox::lookup::queued_tags;

/// Returns the tags after `after`, or `None` if the repository does not exist.
#[boxed]
pub async fn tags(
    store: &Store,
    repository: &RepositoryId,
    after: Option<&str>,
    limit: usize,
) -> Result<Option<Page<Tag>>> {
    // Read first, so that a push which is delivered meanwhile is in one of the lists.
    let queued = queued_tags(store, repository)?;
    let reader = store.state_for_names().await?;
    if queued.is_empty() && state::repository::repository(&reader, repository)?.is_none() {
        return Ok(None);
    }
    Ok(Some(merge(state::tag::tags(&reader, repository, after, limit)?, &queued, after, limit)))
}

/// Returns the first `limit` tags after `after`, of a page and of a sorted list.
pub fn merge(own: Page<Tag>, others: &[Tag], after: Option<&str>, limit: usize) -> Page<Tag> {
    let start = others.partition_point(|tag| Some(tag.as_str()) <= after);
    let mut items = own.items;
    items.extend(others[start..].iter().take(limit.saturating_add(1)).cloned());
    items.sort();
    items.dedup();
    let more = own.more || items.len() > limit;
    items.truncate(limit);
    Page { items, more }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_have_each_tag_of_both_lists_once() {
        let tags = |text: &str| -> Vec<Tag> { text.split(' ').map(|tag| tag.parse().unwrap()).collect() };
        let (own, others) = (tags("B a c x y z"), tags("A a b c d"));
        for limit in 1..=10 {
            let (mut listed, mut more) = (Vec::<Tag>::new(), true);
            while more {
                let after = listed.last().map(Tag::as_str);
                let rest: Vec<_> = own.iter().filter(|tag| Some(tag.as_str()) > after).cloned().collect();
                let own = Page { more: rest.len() > limit, items: rest.into_iter().take(limit).collect() };
                let page = merge(own, &others, after, limit);
                assert!((1..=limit).contains(&page.items.len()));
                more = page.more;
                listed.extend(page.items);
            }
            assert_eq!(listed, tags("A B a b c d x y z"), "{limit} on a page");
        }
    }
}
