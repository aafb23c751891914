//! `/settings/audit`.

use std::collections::VecDeque;

use ::console::pages::settings::{ListQuery, Listing, audit as page};
use control::Result;
use control::access::audit::{self, PageQuery};
use node_core::telemetry::log::now_ms;

use super::PageRequest;

/// Parameters that narrow the list.
pub(super) const PARAMETERS: [&str; 2] = ["since", "result"];
/// Maximum number of pages of the log that one request reads. Each has up to 1 MiB.
const MAX_PAGES: usize = 256;
const HOUR_MS: u64 = 3_600_000;

pub(super) async fn list(request: &PageRequest, query: &ListQuery) -> Result<Listing> {
    let (since, hours) = match request.query.get("since") {
        "1h" => ("1h", 1),
        "7d" => ("7d", 7 * 24),
        _ => ("24h", 24),
    };
    let (since_ms, only_denied) =
        (now_ms().saturating_sub(hours * HOUR_MS), request.query.get("result") == "denied");
    // The log can only be read from old to new, so the newest matches are kept on the way.
    let (mut newest, mut next, mut more) = (VecDeque::new(), None, false);
    for _ in 0..MAX_PAGES {
        let read = audit::list(request.control(), &request.actor, PageQuery { since_ms, next }).await?;
        for entry in read.entries.into_iter().filter(|entry| !(only_denied && entry.is_allowed)) {
            if query.text.is_empty() || page::texts(&entry).iter().any(|text| query.matches(text)) {
                newest.push_front(entry);
                newest.truncate(query.needed_rows());
            }
        }
        (next, more) = (Some(read.next), read.more);
        if !more {
            break;
        }
    }
    let mut listing = page::listing(newest.iter(), since, only_denied, now_ms());
    listing.notes.extend(more.then(|| "This time has too many entries, so the newest are missing. Choose a shorter time, or use the command.".to_owned()));
    Ok(listing)
}
