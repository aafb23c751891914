//! How full the disk of a node is, as a bar and as text.

use proto::admin::NodeReport;
use proto::disk_usage::DiskUsage;

use crate::chart::Bar;
use crate::text::size;

/// Used share of a disk, in percent, from which it is shown as nearly full.
const NEARLY_FULL: u64 = 85;
/// Colour of warnings in a bar, see `console.css`.
const WARNING_COLOR: usize = 4;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Disk {
    pub(super) bar: Bar,
    /// Such as `61 % of 1.8 TiB`.
    pub(super) text: String,
}

impl Disk {
    /// Adds up the disks of nodes, each given by its size and its report. Nodes that reported nothing, such as those that
    /// do not respond, are left out. `None`: no node is left.
    pub(super) fn new<'a>(nodes: impl IntoIterator<Item = (u64, &'a NodeReport)>) -> Option<Self> {
        let known = nodes.into_iter().filter_map(|(capacity, report)| {
            let usage = report.disk_usage.or_else(|| DiskUsage::from_free(capacity, report.free_bytes?))?;
            Some([capacity, usage.used_bytes, usage.available_bytes])
        });
        let [capacity_bytes, used_bytes, available_bytes] =
            known.reduce(|sum, more| std::array::from_fn(|index| sum[index].saturating_add(more[index])))?;
        let usage = DiskUsage { used_bytes, available_bytes };
        let percent = usage.percent();
        let is_nearly_full = percent >= NEARLY_FULL;
        let warning = if is_nearly_full { ", nearly full" } else { "" };
        let text = format!("{percent} % of {}{warning}", size(capacity_bytes));
        let used = (format!("{} used", size(used_bytes)), used_bytes);
        let mut bar = Bar::new(format!("Used part of the disk: {text}"), usage.usable_bytes(), [used]);
        if is_nearly_full {
            bar.parts.iter_mut().for_each(|part| part.color = WARNING_COLOR);
        }
        Some(Self { bar, text })
    }
}

/// Returns `done` in percent of `total`, rounded down.
pub(super) fn percent(done: u64, total: u64) -> u64 {
    let percent = u128::from(done.min(total)) * 100 / u128::from(total.max(1));
    u64::try_from(percent).unwrap_or(100)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bar_has_its_figures_as_text() {
        let text = |capacity, report: NodeReport| Disk::new([(capacity, &report)]).map(|disk| disk.text);
        let disk_usage = Some(DiskUsage { used_bytes: 100, available_bytes: 200 });
        let with_reserve = NodeReport { disk_usage, free_bytes: Some(150), ..NodeReport::default() };
        assert_eq!(text(1024, with_reserve).as_deref(), Some("34 % of 1.0 KiB"));
        let disk = |capacity, free_bytes| text(capacity, NodeReport { free_bytes, ..NodeReport::default() });
        assert_eq!(disk(200 << 30, Some(80 << 30)).as_deref(), Some("60 % of 200 GiB"));
        assert_eq!(disk(100 << 30, Some(0)).as_deref(), Some("100 % of 100 GiB, nearly full"));
        assert_eq!(disk(1024, Some(u64::MAX)).as_deref(), Some("0 % of 1.0 KiB"));
        assert_eq!((disk(0, Some(1)), disk(1, None)), (None, None));
        assert_eq!((percent(5, 0), percent(u64::MAX, u64::MAX)), (0, 100));
    }
}
