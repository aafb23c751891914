//! The list of edges, the worst first.

use askama::Template;
use proto::admin::edges::{EdgeCounts, EdgeInfo, EdgeQuery, EdgeState};

use super::paging::{PAGE_SIZE, Paging};
use crate::commands::quote;
use crate::frame::Frame;
use crate::text::{DisplayTime, shorten, size};

const PROBLEMS: [(&str, &str); 8] = [
    ("", "All"),
    ("edges-away", "Away"),
    ("edge-releases", "Releases"),
    ("edge-disks", "Disks"),
    ("edge-certificates", "Certificates"),
    ("edge-outboxes", "Outboxes"),
    ("edge-budgets", "Budgets"),
    ("edge-clocks", "Clocks"),
];

#[derive(Template)]
#[template(path = "edges.html")]
pub struct EdgesPage {
    frame: Frame,
    counts: EdgeCounts,
    region: String,
    zone: String,
    problem: String,
    rows: Vec<EdgeRow>,
    paging: Paging,
    command: String,
}

struct EdgeRow {
    name: String,
    address: String,
    site: String,
    state: &'static str,
    class: &'static str,
    contact: DisplayTime,
    free: String,
    remarks: String,
}

impl EdgesPage {
    /// `start`: the number of edges on earlier pages.
    pub fn new(frame: Frame, edges: &[EdgeInfo], query: &EdgeQuery, start: usize, now_ms: u64) -> Self {
        let [region, zone, problem] =
            [&query.region, &query.zone, &query.problem].map(|value| value.clone().unwrap_or_default());
        let filters = [("region", region.as_str()), ("zone", &zone), ("problem", &problem)];
        let flags = filters
            .iter()
            .filter(|(_, value)| !value.is_empty())
            .map(|(name, value)| format!(" --{name} {}", quote(value)));
        let row = |edge: &EdgeInfo| EdgeRow {
            name: edge.name.clone(),
            address: frame.link(&format!("/nodes/{}", edge.id), &[]),
            site: format!("{} / {}", edge.region, edge.zone),
            state: edge.state.as_str(),
            class: match edge.state {
                EdgeState::Connected => "good",
                EdgeState::Off => "",
                EdgeState::Away => "bad",
            },
            contact: DisplayTime::new(edge.last_contact_ms, now_ms),
            free: edge.report.as_ref().and_then(|report| report.free_bytes).map(size).unwrap_or_default(),
            remarks: shorten(&edge.remarks()),
        };
        Self {
            counts: EdgeCounts::of(edges),
            rows: edges.iter().skip(start).take(PAGE_SIZE).map(row).collect(),
            paging: Paging::by_number(start, edges.len(), |after| {
                frame.link("/edges", &[&filters[..], &[("after", after)]].concat())
            }),
            command: format!("shoal edge list{}", flags.collect::<String>()),
            region,
            zone,
            problem,
            frame,
        }
    }
}
