//! `/api/v1/events`: a page, or a stream of server-sent events.

use std::convert::Infallible;

use axum::Json;
use axum::http::header;
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use control::events::{self, EventsQuery};
use futures::{StreamExt as _, stream};
use proto::admin::event::Events;

use super::problem::AdminResult;
use super::request::AdminRequest;

pub(super) async fn list(admin: AdminRequest) -> AdminResult<Response> {
    let (actor, mut query): (_, EventsQuery) = (admin.actor().await?, admin.query()?);
    let wants_stream =
        admin.headers.get(header::ACCEPT).is_some_and(|accepted| accepted == "text/event-stream");
    if !wants_stream || query.last.is_some() {
        return Ok(Json(events::list(&admin.control, &actor, query).await?).into_response());
    }
    // Browsers send this header when they reconnect (HTML standard, server-sent events).
    let last = admin.headers.get("last-event-id").and_then(|id| id.to_str().ok()?.parse().ok());
    query.after = last.unwrap_or(query.after);
    let pages = events::follow(&admin.control, &actor, &query)?;
    let sent = pages.flat_map(|page| stream::iter(server_sent_events(&page)).map(Ok::<_, Infallible>));
    Ok(Sse::new(sent).keep_alive(KeepAlive::default()).into_response())
}

fn server_sent_events(page: &Events) -> Vec<Event> {
    let gap = page.missed.then(|| Event::default().event("missed").data("{}"));
    let events = page.events.iter().map(|event| {
        let text = serde_json::to_string(event).unwrap_or_default();
        Event::default().id(event.id.to_string()).event(&event.kind).data(text)
    });
    gap.into_iter().chain(events).collect()
}
