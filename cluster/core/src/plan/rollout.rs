//! Decides at which sites an image is complete.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use proto::admin::edge_report::EdgeReport;
use proto::admin::edges::EdgeState;
use proto::admin::rollout::{Delay, Rollout, RolloutCost, UnfinishedSite};
use proto::digest::{Algorithm, Digest};
use proto::identity::NodeId;

/// Identifies the sorted blobs of an image. It changes when a platform or a signature is added.
pub fn fingerprint<'a>(blobs: impl Iterator<Item = &'a Digest>) -> u64 {
    let hash = Digest::of(Algorithm::Sha256, &blobs.flat_map(|blob| blob.to_bytes()).collect::<Vec<_>>());
    hash.hash().iter().take(8).fold(0, |number, byte| number << 8 | u64::from(*byte))
}

/// An image at one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// `None`: complete.
    pub delay: Option<Delay>,
    pub missing_bytes: Option<u64>,
    pub cost: RolloutCost,
}

impl Progress {
    /// From the last report of an edge. `None`: the edge has to be asked.
    pub fn reported(
        state: EdgeState,
        report: Option<&EdgeReport>,
        fingerprint: u64,
        pushed_ms: u64,
    ) -> Option<Self> {
        let absence = match state {
            EdgeState::Connected => None,
            EdgeState::Off => Some(Delay::Off),
            EdgeState::Away => Some(Delay::Away),
        };
        let obstacle = absence.max(report.is_some_and(|report| report.cannot_store).then_some(Delay::Disk));
        if let Some(image) =
            report.and_then(|report| report.rollouts.iter().find(|image| image.fingerprint == fingerprint))
        {
            let delay = image.delay.map(|delay| obstacle.unwrap_or(delay));
            return Some(Self { delay, missing_bytes: Some(image.missing_bytes), cost: image.cost });
        }
        let will_report = report.is_some_and(|report| report.unlisted_until_ms < Some(pushed_ms));
        (will_report || absence.is_some())
            .then(|| Self { delay: obstacle.or(Some(Delay::Fetching)), ..Self::default() })
    }

    /// From the answer of a node, if it gave one.
    pub fn asked(missing_bytes: Option<u64>) -> Self {
        let delay =
            missing_bytes.map_or(Some(Delay::NoAnswer), |missing| (missing > 0).then_some(Delay::Fetching));
        Self { delay, missing_bytes, ..Self::default() }
    }
}

/// Adds the sites and the cost to `rollout`. Each node comes with its region and zone.
pub fn count_sites<'a>(
    rollout: &mut Rollout,
    nodes: impl Iterator<Item = (NodeId, (&'a str, &'a str), Progress)>,
) {
    let mut worst: BTreeMap<(&str, &str), (NodeId, Progress)> = BTreeMap::new();
    for (node, site, progress) in nodes {
        rollout.cost = rollout.cost.plus(progress.cost);
        if worst.get(&site).is_none_or(|(_, known)| known.delay < progress.delay) {
            worst.insert(site, (node, progress));
        }
    }
    rollout.sites = worst.len() as u64;
    for ((region, zone), (node, Progress { delay, missing_bytes, .. })) in worst {
        let Some(delay) = delay.or(rollout.awaits_cache.then_some(Delay::Fetching)) else { continue };
        *rollout.delays.entry(delay).or_default() += 1;
        rollout.unfinished.push(UnfinishedSite {
            region: region.to_owned(),
            zone: zone.to_owned(),
            node: node.to_string(),
            delay,
            missing_bytes,
        });
    }
    rollout.complete_sites = rollout.sites - rollout.unfinished.len() as u64;
    rollout.unfinished.sort_by_key(|site| Reverse(site.delay));
}

#[cfg(test)]
mod tests {
    use proto::admin::edges::EdgeState::{Connected, Off};
    use proto::admin::rollout::RolloutReport;

    use super::*;

    #[test]
    fn only_a_report_about_the_same_blobs_makes_an_edge_complete() {
        let rollouts = vec![RolloutReport { fingerprint: 7, ..RolloutReport::default() }];
        let report = EdgeReport { rollouts, unlisted_until_ms: Some(100), ..EdgeReport::default() };
        let delay = |state, report, fingerprint, pushed_ms| {
            Progress::reported(state, report, fingerprint, pushed_ms).map(|progress| progress.delay)
        };
        assert_eq!(delay(Off, Some(&report), 7, 101), Some(None));
        assert_eq!(delay(Connected, Some(&report), 8, 101), Some(Some(Delay::Fetching)));
        assert_eq!(delay(Off, Some(&report), 8, 100), Some(Some(Delay::Off)));
        assert_eq!([delay(Connected, Some(&report), 8, 100), delay(Connected, None, 7, 101)], [None; 2]);
    }

    #[test]
    fn a_site_needs_all_its_nodes_and_the_whole_image() {
        let nodes = [("a", Some(0)), ("a", Some(5)), ("b", Some(0)), ("c", None)];
        let nodes = nodes
            .map(|(zone, missing)| (NodeId::new(1).expect("an id"), ("eu", zone), Progress::asked(missing)));
        for (awaits_cache, unfinished) in [(false, "ca"), (true, "cab")] {
            let mut rollout = Rollout { awaits_cache, ..Rollout::default() };
            count_sites(&mut rollout, nodes.into_iter());
            assert_eq!((rollout.sites, rollout.complete_sites), (3, u64::from(!awaits_cache)));
            assert_eq!(rollout.unfinished.into_iter().map(|site| site.zone).collect::<String>(), unfinished);
        }
    }
}
