//! The picture of the cluster, drawn by `picture.html`: a box for each region, with a circle for each full node and a
//! square for each site. Each box is an SVG on a fixed grid, so that they can wrap on a narrow screen.

use std::cmp::Reverse;

use crate::text::{count, number, size};

/// Beyond these numbers, healthy regions and sites become counts.
const MAX_BOXES: usize = 12;
const MAX_SITES: usize = 200;
/// Marks in a box of such a cluster.
const MAX_MARKS: usize = 20;
/// With more marks of a kind in a box, their names are only tooltips.
const MAX_NAMED: usize = 6;
/// Sizes in SVG units, see `picture.html`.
const LEFT: u64 = 26;
const CELL: u64 = 30;
const COLUMNS: u64 = 10;
const TITLE_HEIGHT: u64 = 38;
const TEXT_HEIGHT: u64 = 22;
const LINE_LENGTH: u64 = 48;
const MAX_LINE_WIDTH: u64 = 8;

/// Ordered from the best state to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    Works,
    Off,
    Problem,
    Away,
}

impl State {
    pub const ALL: [Self; 4] = [Self::Works, Self::Off, Self::Problem, Self::Away];

    /// Returns the class in `console.css`, the sign inside the mark, and the state in words.
    pub fn look(&self) -> (&'static str, &'static str, &'static str) {
        match self {
            Self::Works => ("works", "", "working"),
            Self::Off => ("off", "", "off as expected"),
            Self::Problem => ("trouble", "!", "with a problem"),
            Self::Away => ("away", "×", "away"),
        }
    }
}

/// A full node or a site.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    pub name: String,
    pub address: String,
    pub state: State,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Region {
    pub name: String,
    /// Address of the list of its edges.
    pub address: String,
    pub nodes: Vec<Place>,
    pub sites: Vec<Place>,
    /// Bytes of 24 hours: from outside, and between its nodes. `None`: only a sum with other regions is known.
    pub bytes: Option<(u64, u64)>,
}

impl Region {
    /// Counts the sites in each state.
    pub fn site_counts(&self) -> Vec<String> {
        let counts = State::ALL
            .map(|state| (state, self.sites.iter().filter(|site| site.state == state).count() as u64));
        counts
            .iter()
            .filter(|(_, count)| *count > 0)
            .map(|(state, count)| format!("{} {}", number(*count), state.look().2))
            .collect()
    }

    pub fn sizes(&self) -> [String; 2] {
        self.bytes.map_or(["unknown"; 2].map(str::to_owned), |(outside, inside)| [outside, inside].map(size))
    }
}

#[derive(Debug)]
pub struct Picture {
    /// The regions with full nodes are above the line that joins all boxes, the others below it.
    pub rows: [Vec<RegionBox>; 2],
    /// Drawn above them.
    pub bucket: Option<BucketBox>,
}

#[derive(Debug)]
pub struct BucketBox {
    pub url: String,
    pub state: State,
    pub texts: [String; 2],
}

impl BucketBox {
    pub fn title(&self) -> String {
        cut(&self.url, 26)
    }
}

#[derive(Debug)]
pub struct RegionBox {
    pub region: Region,
    pub title: String,
    /// Top and height of the box, and the height of the drawing with the line.
    pub top: u64,
    pub box_height: u64,
    pub height: u64,
    pub marks: Vec<Mark>,
    /// Each with its baseline.
    pub texts: Vec<(u64, String)>,
    /// Top and width of the line. `None`: there is no other box.
    pub line: Option<(u64, u64)>,
}

#[derive(Debug)]
pub struct Mark {
    pub place: Place,
    pub x: u64,
    pub y: u64,
    pub is_round: bool,
    pub label: String,
}

impl Picture {
    /// `all_edges`: the address of the list of all edges. `other_bytes`: the sum for regions without bytes of their own.
    pub fn new(mut regions: Vec<Region>, all_edges: String, other_bytes: (u64, u64)) -> Self {
        let is_large = regions.iter().map(|region| region.sites.len()).sum::<usize>() > MAX_SITES;
        if regions.len() > MAX_BOXES {
            regions.sort_by_cached_key(|region| {
                (
                    region.nodes.is_empty(),
                    Reverse(region.sites.iter().filter(|site| site.state > State::Off).count()),
                )
            });
            let rest = regions.split_off(MAX_BOXES - 1);
            let add = |sum: (u64, u64), more: (u64, u64)| {
                (sum.0.saturating_add(more.0), sum.1.saturating_add(more.1))
            };
            regions.push(Region {
                name: format!("{} more regions", number(rest.len() as u64)),
                address: all_edges,
                bytes: Some(rest.iter().filter_map(|region| region.bytes).fold(other_bytes, add)),
                nodes: rest.iter().flat_map(|region| region.nodes.clone()).collect(),
                sites: rest.into_iter().flat_map(|region| region.sites).collect(),
            });
        }
        let most_bytes = regions
            .iter()
            .map(|region| region.bytes.unwrap_or_default().0)
            .max()
            .filter(|_| regions.len() > 1);
        let (above, below) = regions
            .into_iter()
            .map(|region| RegionBox::new(region, is_large, most_bytes))
            .partition(|drawn| !drawn.region.nodes.is_empty());
        Self { rows: [above, below], bucket: None }
    }
}

impl RegionBox {
    fn new(region: Region, is_large: bool, most_bytes: Option<u64>) -> Self {
        let (top, title) = (if region.nodes.is_empty() { LINE_LENGTH } else { 1 }, cut(&region.name, 28));
        let mut drawn = Self {
            region: Region::default(),
            title,
            top,
            box_height: TITLE_HEIGHT,
            height: 0,
            marks: Vec::new(),
            texts: Vec::new(),
            line: None,
        };
        if !region.nodes.is_empty() {
            drawn.add_text(count(region.nodes.len() as u64, "full node"));
            drawn.add_marks(region.nodes.iter(), true, MAX_SITES);
        }
        if !region.sites.is_empty() {
            drawn.add_text(count(region.sites.len() as u64, "site"));
            let shown = region.sites.iter().filter(|site| !is_large || site.state > State::Off);
            drawn.add_marks(shown, false, if is_large { MAX_MARKS } else { MAX_SITES });
            region
                .site_counts()
                .chunks(2)
                .filter(|_| is_large)
                .for_each(|counts| drawn.add_text(counts.join(", ")));
        }
        let (outside, inside) = region.bytes.unwrap_or_default();
        if inside > 0 {
            drawn.add_text(format!("{} passed between them", size(inside)));
        }
        drawn.box_height += 10;
        let width = |most: u64| {
            2 + (u128::from(outside) * u128::from(MAX_LINE_WIDTH - 2) / u128::from(most.max(1))) as u64
        };
        let line = most_bytes
            .map(|most| (if region.nodes.is_empty() { 0 } else { top + drawn.box_height }, width(most)));
        let height = (top + drawn.box_height + 1).max(line.map_or(0, |(start, _)| start + LINE_LENGTH));
        Self { region, line, height, ..drawn }
    }

    fn add_text(&mut self, text: String) {
        self.texts.push((self.top + self.box_height + 13, text));
        self.box_height += TEXT_HEIGHT;
    }

    /// Draws the worst first.
    fn add_marks<'a>(&mut self, places: impl Iterator<Item = &'a Place>, is_round: bool, limit: usize) {
        let mut places: Vec<_> = places.collect();
        places.sort_by_key(|place| Reverse(place.state));
        places.truncate(limit);
        let is_named = places.len() <= MAX_NAMED;
        let columns = if is_named { 2 } else { COLUMNS };
        for (at, place) in (0..).zip(&places) {
            let (x, y) = (
                LEFT + at % columns * (COLUMNS / columns) * CELL,
                self.top + self.box_height + at / columns * CELL,
            );
            let label = if is_named { cut(&place.name, 13) } else { String::new() };
            self.marks.push(Mark { place: (*place).clone(), x, y, is_round, label });
        }
        self.box_height += (places.len() as u64).div_ceil(columns) * CELL;
    }
}

/// Keeps both ends, because names often differ only in a number.
fn cut(name: &str, max_length: usize) -> String {
    let letters: Vec<char> = name.chars().collect();
    if letters.len() <= max_length {
        return name.to_owned();
    }
    letters[..max_length / 2].iter().chain(&['…']).chain(&letters[letters.len() - max_length / 2..]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marks_stay_in_their_box_and_no_fault_is_hidden_behind_healthy_sites() {
        for (regions, sites, boxes, marks) in [(1, 2, 1, 2), (4, 50, 4, 200), (80, 25, 12, 1)] {
            let place = Place { name: "store".to_owned(), address: String::new(), state: State::Works };
            let mut all = vec![Region { sites: vec![place; sites], ..Region::default() }; regions];
            all[regions - 1].sites[sites - 1].state = State::Away;
            let [_, drawn] = Picture::new(all, String::new(), (0, 0)).rows;
            assert_eq!((drawn.len(), drawn.iter().flat_map(|drawn| &drawn.marks).count()), (boxes, marks));
            assert_eq!(drawn.iter().map(|drawn| drawn.region.sites.len()).sum::<usize>(), regions * sites);
            assert!(
                drawn
                    .iter()
                    .filter_map(|drawn| drawn.marks.first())
                    .any(|mark| mark.place.state == State::Away)
            );
            for RegionBox { marks, top, box_height, .. } in drawn {
                assert!(marks.is_sorted_by(|a, b| (a.y, a.x + CELL) <= (b.y, b.x)));
                assert!(
                    marks
                        .iter()
                        .all(|mark| mark.x < LEFT + COLUMNS * CELL && mark.y + CELL <= top + box_height)
                );
            }
        }
    }
}
