//! Counts scanned images by their most severe finding.

use std::collections::BTreeMap;

use super::scan::ScanInfo;
use crate::finding::Severity;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FindingTotals {
    /// By repository and digest. The platforms of an index are one image. `None`: it has no findings.
    worst: BTreeMap<(String, String), Option<Severity>>,
    /// Whether there were too many scans to count all.
    pub is_partial: bool,
}

impl FindingTotals {
    pub fn add(&mut self, scan: &ScanInfo) {
        let worst = scan.counts.iter().rev().find(|(_, count)| **count > 0);
        if worst.is_some() || scan.status == "COMPLETE" {
            let image = (scan.repository.clone(), scan.part_of.as_ref().unwrap_or(&scan.digest).clone());
            let known = self.worst.entry(image).or_default();
            *known = worst.map(|(severity, _)| *severity).max(*known);
        }
    }

    pub fn images(&self) -> u64 {
        self.worst.len() as u64
    }

    /// Returns the number of images by their most severe finding.
    pub fn by_worst(&self) -> BTreeMap<Severity, u32> {
        let mut counts = BTreeMap::new();
        self.worst.values().flatten().for_each(|severity| *counts.entry(*severity).or_default() += 1);
        counts
    }
}
