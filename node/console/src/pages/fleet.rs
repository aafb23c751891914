//! The top of the cluster's page: its picture, and where the bytes came from.

use std::collections::BTreeMap;

use proto::admin::bucket::{BucketMode, BucketSummary};
use proto::admin::edge_report::ByteCounts;
use proto::admin::edges::{EdgeInfo, EdgeState, FleetTraffic};
use proto::admin::{NodeKind, Status};
use proto::day::Day;

use crate::columns::Columns;
use crate::frame::Frame;
use crate::picture::{BucketBox, Picture, Place, Region, State};
use crate::text::size;

const DAYS: usize = 30;
const DAY_MS: u64 = 86_400_000;
/// Names and colours, in the order of [`ByteCounts::by_source`].
const SOURCES: [(&str, usize); 5] = [
    ("Served from disk", 7),
    ("From the same site", 1),
    ("From the region", 0),
    ("From other regions", 4),
    ("From upstream", 3),
];

pub(super) struct FleetView {
    pub(super) picture: Picture,
    pub(super) drawing: Columns,
    /// Name, colour and sum of each source.
    pub(super) sources: Vec<(&'static str, usize, String)>,
    /// The days with any bytes, the newest first.
    pub(super) days: Vec<(Day, [String; 5])>,
    pub(super) first_day: Day,
    pub(super) saved_by_peers: String,
    pub(super) saved_by_deltas: String,
}

impl FleetView {
    pub(super) fn new(
        frame: &Frame,
        status: &Status,
        edges: &[EdgeInfo],
        traffic: &FleetTraffic,
        now_ms: u64,
    ) -> Self {
        let day = |age: usize| {
            let counts =
                traffic.regions.iter().filter_map(|region| region.days.iter().nth_back(age).copied());
            (
                Day::of_ms(now_ms.saturating_sub(age as u64 * DAY_MS)),
                counts.fold(ByteCounts::default(), ByteCounts::plus),
            )
        };
        let days: Vec<_> = (0..DAYS).rev().map(day).collect();
        let sum = days.iter().fold(ByteCounts::default(), |sum, (_, counts)| sum.plus(*counts));
        let stack = |(day, counts): &(Day, ByteCounts)| {
            SOURCES
                .iter()
                .zip(counts.by_source())
                .map(|((name, color), (_, bytes))| (format!("{day}: {name}: {}", size(bytes)), *color, bytes))
                .collect()
        };
        let used_days = days.iter().rev().filter(|(_, counts)| *counts != ByteCounts::default());
        Self {
            picture: Picture { bucket: bucket(status), ..picture(frame, status, edges, traffic) },
            drawing: Columns::stacked(
                "Bytes of each day, by their source".to_owned(),
                days.iter().map(stack).collect(),
            ),
            sources: SOURCES
                .iter()
                .zip(sum.by_source())
                .map(|((name, color), (_, bytes))| (*name, *color, size(bytes)))
                .collect(),
            days: used_days
                .map(|(day, counts)| (*day, counts.by_source().map(|(_, bytes)| size(bytes))))
                .collect(),
            first_day: days[0].0,
            saved_by_peers: size(sum.saved_by_peers),
            saved_by_deltas: size(sum.saved_by_deltas),
        }
    }
}

fn bucket(status: &Status) -> Option<BucketBox> {
    let BucketSummary { url, mode, stored, waiting, .. } = status.bucket.as_ref()?;
    let has_problem = status.problems.iter().any(|problem| problem.kind.starts_with("bucket-"));
    let texts = match mode {
        BucketMode::Removing => ["The bucket is being removed".to_owned(), format!("To copy back: {stored}")],
        _ => [format!("In the bucket: {stored}"), format!("Waiting for it: {waiting}")],
    };
    Some(BucketBox {
        url: url.clone(),
        state: if has_problem { State::Problem } else { State::Works },
        texts,
    })
}

fn edge_state(edge: &EdgeInfo) -> State {
    match edge.state {
        EdgeState::Away => State::Away,
        _ if !edge.problems.is_empty() => State::Problem,
        EdgeState::Off => State::Off,
        EdgeState::Connected => State::Works,
    }
}

fn picture(frame: &Frame, status: &Status, edges: &[EdgeInfo], traffic: &FleetTraffic) -> Picture {
    let (mut regions, mut sites) = (BTreeMap::<&str, Region>::new(), BTreeMap::<_, Vec<&EdgeInfo>>::new());
    let page_of = |id: &str| frame.link(&format!("/nodes/{id}"), &[]);
    for node in status.nodes.iter().filter(|node| node.kind == NodeKind::Full) {
        let has_problem = status
            .problems
            .iter()
            .filter_map(|problem| problem.subject.as_ref())
            .any(|subject| subject.contains(&node.id));
        let state = if node.lag_entries.is_none() {
            State::Away
        } else if has_problem {
            State::Problem
        } else {
            State::Works
        };
        let name = node.name.as_ref().map_or_else(|| node.id.clone(), ToString::to_string);
        regions.entry(&node.region).or_default().nodes.push(Place {
            name,
            address: page_of(&node.id),
            state,
        });
    }
    edges
        .iter()
        .for_each(|edge| sites.entry((edge.region.as_str(), edge.zone.as_str())).or_default().push(edge));
    for ((region, zone), edges) in sites {
        let address = if let [only] = edges[..] {
            page_of(&only.id)
        } else {
            frame.link("/edges", &[("region", region), ("zone", zone)])
        };
        let state = edges.into_iter().map(edge_state).max().unwrap_or(State::Works);
        regions.entry(region).or_default().sites.push(Place { name: zone.to_owned(), address, state });
    }
    let bytes = |name: &str| {
        let counts = traffic.regions.iter().find(|region| region.region == name)?.last_24_hours;
        Some((
            counts.other_regions.saturating_add(counts.upstream),
            counts.site.saturating_add(counts.region),
        ))
    };
    let regions = regions.into_iter().map(|(name, mut region)| {
        region.nodes.sort_by(|a, b| a.name.cmp(&b.name));
        Region {
            name: name.to_owned(),
            address: frame.link("/edges", &[("region", name)]),
            bytes: bytes(name),
            ..region
        }
    });
    Picture::new(regions.collect(), frame.link("/edges", &[]), bytes("other").unwrap_or_default())
}
