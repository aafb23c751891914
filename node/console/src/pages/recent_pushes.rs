//! Recent pushes on the first page, for `pushes.html`.

use proto::admin::images::RecentPush;

use super::gate::GateVerdict;
use super::image_row::ImageRow;
use crate::frame::Frame;
use crate::text::{DisplayTime, author, shorten};

pub(super) struct PushRow {
    pub(super) image: ImageRow,
    pub(super) gate: Option<GateVerdict>,
    /// Stands in for a verdict.
    pub(super) no_gate: &'static str,
}

pub(super) fn rows(frame: &Frame, pushes: &[RecentPush], now_ms: u64) -> Vec<PushRow> {
    let row = |RecentPush { event, image, gate }: &RecentPush| {
        let row = ImageRow::new(frame, &event.repository, image, "", now_ms);
        PushRow {
            // The image may be much older than its new tag.
            image: ImageRow {
                repository: shorten(&event.repository),
                pushed: DisplayTime::new(event.time_ms, now_ms),
                author: author(&event.actor),
                ..row
            },
            gate: gate.as_ref().and_then(GateVerdict::new),
            no_gate: match gate {
                None => "unknown",
                Some(gate) if gate.is_allowed => "no gate",
                Some(_) => "recalled",
            },
        }
    };
    pushes.iter().map(row).collect()
}
