//! Plans a delta: chooses a base, cuts the target into segments, and finds the regions of the base that resemble each.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io::{self, Read, Seek, SeekFrom};

use crate::error::DeltaError;
use crate::segment::{MAX_BASE_SIZE, MAX_BASE_SPANS, Segment, TOKENS_PER_SEGMENT};
use crate::sketch::{Region, Regions};
use crate::span::Span;

/// Largest layer that is sent as a delta, or used as its base, in bytes.
///
/// Larger ones would have too few samples in each region.
pub const MAX_BLOB_SIZE: u64 = 16 << 30;
/// A delta that has more than this percentage of the bytes is not worth its cost.
const MAX_PERCENT: u64 = 70;
/// Distance of samples, in bytes, unless the target would then have more than about [`USUAL_SAMPLES`].
const MIN_SPACING: u64 = 256;
const USUAL_SAMPLES: u64 = 1 << 19;
/// Bounds the memory for a target whose tokens are many times its size: about 100 MB. Later regions get no base.
const MAX_SAMPLES: usize = 3 << 19;
/// Percentages of samples that the base must have: to be tried at all, and so that no other base is looked at.
const MIN_RESEMBLANCE: usize = 10;
const GOOD_RESEMBLANCE: usize = 50;
/// Number of regions of the base that are remembered for one sample.
const PLACES: usize = 4;
const NO_PLACE: u32 = u32::MAX;

/// Whether a delta of `delta_size` bytes should be sent in place of `size` bytes.
pub fn is_worthwhile(delta_size: u64, size: u64) -> bool {
    delta_size.saturating_mul(100) <= size.saturating_mul(MAX_PERCENT)
}

/// The segments of a delta before they are computed.
pub struct Plan {
    base: usize,
    /// A span of the target, and the spans of the base that resemble it.
    segments: Vec<(Span, Vec<Span>)>,
}

impl Plan {
    /// Reads the target, and then bases until one resembles it well. `None`: none resembles it enough.
    ///
    /// # Errors
    /// A reader failed.
    pub fn new<B: Read + Seek>(bases: &mut [B], target: impl Read + Seek) -> io::Result<Option<Self>> {
        let Some(target) = Target::read(target)? else { return Ok(None) };
        let mut best: Option<(usize, usize, Base)> = None;
        for (index, base) in bases.iter_mut().enumerate() {
            let Some(base) = Base::read(base, &target)? else { continue };
            let resemblance = base.resemblance(&target.regions);
            if resemblance >= best.as_ref().map_or(MIN_RESEMBLANCE, |(best, ..)| best + 1) {
                best = Some((resemblance, index, base));
            }
            if resemblance >= GOOD_RESEMBLANCE {
                break;
            }
        }
        Ok(best.map(|(_, index, base)| {
            let segment = |regions: &[Region]| {
                let span = Span { end: regions.last()?.span.end, ..regions.first()?.span };
                Some((span, base.spans_like(regions)))
            };
            Self { base: index, segments: cut(&target.regions).into_iter().filter_map(segment).collect() }
        }))
    }

    /// Returns the index of the chosen base.
    pub fn base(&self) -> usize {
        self.base
    }

    pub fn segment_count(&self) -> usize {
        self.segments.len()
    }

    /// Computes a segment, and applies it once to check it. Segments in order cover the target without gaps.
    ///
    /// # Errors
    /// A reader failed, or returned other bytes than before.
    ///
    /// # Panics
    /// If `index` is not below [`Plan::segment_count`].
    pub fn segment(
        &self,
        index: usize,
        base: &mut (impl Read + Seek),
        target: &mut (impl Read + Seek),
    ) -> Result<Segment, DeltaError> {
        let (span, base_spans) = &self.segments[index];
        Segment::compute((base, base_spans), (target, *span))
    }
}

/// Groups regions into segments.
fn cut(regions: &[Region]) -> Vec<&[Region]> {
    let mut size = 0;
    let ends_segment = |region: &Region| {
        size = if size >= TOKENS_PER_SEGMENT { region.size } else { size + region.size };
        size >= TOKENS_PER_SEGMENT
    };
    regions.split_inclusive(ends_segment).collect()
}

struct Target {
    size: u64,
    spacing: u64,
    regions: Vec<Region>,
    /// Sorted samples of all regions.
    samples: Vec<u32>,
}

impl Target {
    fn read(mut blob: impl Read + Seek) -> io::Result<Option<Self>> {
        let size = blob.seek(SeekFrom::End(0))?;
        if size > MAX_BLOB_SIZE {
            return Ok(None);
        }
        let spacing = (size / USUAL_SAMPLES).max(MIN_SPACING);
        let (mut reader, mut regions, mut samples) = (Regions::new(blob, spacing)?, Vec::new(), Vec::new());
        while let Some(mut region) = reader.next()? {
            if samples.len() >= MAX_SAMPLES {
                region.samples = Vec::new();
            }
            samples.extend(&region.samples);
            regions.push(region);
        }
        samples.sort_unstable();
        Ok(Some(Self { size, spacing, regions, samples }))
    }
}

struct Base {
    /// Each with its size in bytes of tokens and layout.
    regions: Vec<(Span, usize)>,
    /// For samples of the target, the first regions that have them.
    places: HashMap<u32, [u32; PLACES]>,
}

impl Base {
    /// `None`: so much of the base is unlike the target that reading on would only delay an ordinary transfer.
    fn read(mut blob: impl Read + Seek, target: &Target) -> io::Result<Option<Self>> {
        if blob.seek(SeekFrom::End(0))? > MAX_BLOB_SIZE {
            return Ok(None);
        }
        let mut reader = Regions::new(blob, target.spacing)?;
        let mut base = Self { regions: Vec::new(), places: HashMap::new() };
        let mut has_resembled = false;
        while let Some(Region { span, size, samples }) = reader.next()? {
            let mut shared = 0;
            for sample in samples.iter().filter(|sample| target.samples.binary_search(sample).is_ok()) {
                let places = base.places.entry(*sample).or_insert([NO_PLACE; PLACES]);
                if let Some(free) = places.iter_mut().find(|place| **place == NO_PLACE) {
                    *free = base.regions.len() as u32;
                }
                shared += 1;
            }
            base.regions.push((span, size));
            has_resembled |= shared * 100 > samples.len() * MIN_RESEMBLANCE;
            if !has_resembled && !is_worthwhile(span.end / 8, target.size) {
                return Ok(None);
            }
        }
        Ok(Some(base))
    }

    /// Returns the percentage of the samples in these regions of the target that the base has, too.
    fn resemblance(&self, regions: &[Region]) -> usize {
        let samples = || regions.iter().flat_map(|region| &region.samples);
        samples().filter(|sample| self.places.contains_key(sample)).count() * 100 / samples().count().max(1)
    }

    /// Returns the spans against which these regions of the target are compressed.
    fn spans_like(&self, regions: &[Region]) -> Vec<Span> {
        if self.resemblance(regions) < MIN_RESEMBLANCE {
            return Vec::new();
        }
        let mut spans: Vec<Span> = Vec::new();
        for (span, _) in self.cover(regions).into_iter().map(|index| self.regions[index as usize]) {
            match spans.last_mut() {
                Some(last) if last.end == span.start => last.end = span.end,
                _ => spans.push(span),
            }
        }
        spans
    }

    /// Chooses few regions of the base that have most samples of `regions` (greedy set cover). The receiver must decode
    /// each of them.
    fn cover(&self, regions: &[Region]) -> BTreeSet<u32> {
        let samples = regions.iter().flat_map(|region| &region.samples);
        let mut uncovered: Vec<[u32; PLACES]> =
            samples.filter_map(|sample| self.places.get(sample).copied()).collect();
        let mut gains: BTreeMap<u32, usize> = BTreeMap::new();
        uncovered.iter().flatten().for_each(|place| *gains.entry(*place).or_default() += 1);
        gains.remove(&NO_PLACE);
        // A single sample is shared by chance, or is a short text that many files have.
        let min_gain = if uncovered.len() > 1000 { 3 } else { 1 };
        let (mut chosen, mut room) = (BTreeSet::new(), MAX_BASE_SIZE as u64 / 2);
        while let Some((&best, _)) =
            gains.iter().filter(|(_, gain)| **gain >= min_gain).max_by_key(|(_, gain)| **gain)
        {
            let (span, size) = self.regions[best as usize];
            let size = (size as u64).max((span.end - span.start) / 8);
            if size > room || chosen.len() == MAX_BASE_SPANS {
                break;
            }
            room -= size;
            chosen.insert(best);
            for place in uncovered.extract_if(.., |places| places.contains(&best)).flatten() {
                gains.entry(place).and_modify(|gain| *gain -= 1);
            }
        }
        chosen
    }
}
