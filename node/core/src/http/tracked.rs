//! Reports to the connection when requests end.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use http_body::{Body, Frame, SizeHint};

use super::stream::Activity;

/// A request in progress. It ends when the last clone is dropped.
#[derive(Clone)]
pub(super) struct RequestActivity(
    #[expect(dead_code, reason = "dropping it ends the request")] Arc<EndOnDrop>,
);

struct EndOnDrop(Activity);

/// Whether a request's body was read to its end.
#[derive(Clone)]
pub(super) struct BodyEnd(Arc<AtomicBool>);

impl BodyEnd {
    pub(super) fn is_reached(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

impl RequestActivity {
    /// Begins a request, whose head was just read.
    pub(super) fn begin(activity: Activity) -> Self {
        activity.begin();
        Self(Arc::new(EndOnDrop(activity)))
    }
}

impl Drop for EndOnDrop {
    fn drop(&mut self) {
        self.0.end();
    }
}

/// The body of a request or response.
pub(super) struct TrackedBody<B> {
    body: B,
    /// Keeps the request in progress until the body is dropped.
    _request: RequestActivity,
    end: Option<BodyEnd>,
}

impl<B> TrackedBody<B> {
    /// Wraps `body`. The request lasts at least as long as the body.
    pub(super) fn new(body: B, request: RequestActivity) -> Self {
        Self { body, _request: request, end: None }
    }
}

impl<B: Body> TrackedBody<B> {
    /// Also returns a handle that tells whether the body was read to its end.
    pub(super) fn with_end_flag(self) -> (Self, BodyEnd) {
        let end = BodyEnd(Arc::new(AtomicBool::new(self.body.is_end_stream())));
        (Self { end: Some(end.clone()), ..self }, end)
    }
}

impl<B: Body + Unpin> Body for TrackedBody<B> {
    type Data = B::Data;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Self::Data>, Self::Error>>> {
        let polled = Pin::new(&mut self.body).poll_frame(cx);
        if let Some(end) = &self.end
            && (matches!(polled, Poll::Ready(None)) || self.body.is_end_stream())
        {
            end.0.store(true, Ordering::Relaxed);
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
