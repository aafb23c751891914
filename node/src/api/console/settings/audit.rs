//! `/settings/audit`.

use ::console::pages::settings::{ListQuery, Listing, audit as page};
use control::{Result, audit_trail};
use proto::admin::audit_trail::{MAX_LAST, TrailQuery};

use super::PageRequest;

/// Parameters that narrow the list.
pub(super) const PARAMETERS: [&str; 2] = ["since", "result"];

const HOUR_MS: u64 = 3_600_000;

pub(super) async fn list(request: &PageRequest, query: &ListQuery) -> Result<Listing> {
    let (since, hours) = match request.query.get("since") {
        "1h" => ("1h", 1),
        "7d" => ("7d", 7 * 24),
        _ => ("24h", 24),
    };
    let (since_ms, only_denied) =
        (request.now_ms().saturating_sub(hours * HOUR_MS), request.query.get("result") == "denied");
    let pulls = request.query.get("result") == "pulls";
    let (last, text) =
        (Some(query.needed_rows().min(MAX_LAST)), Some(query.text.clone()).filter(|text| !text.is_empty()));
    let query = TrailQuery { last, since_ms, pulls, denied: only_denied, text, ..TrailQuery::default() };
    let trail =
        audit_trail::list(request.control(), &request.actor, query.clone(), request.state.trail.clone())
            .await?;
    Ok(page::listing(&trail, since, &query, request.now_ms()))
}
