//! `shoal bandwidth`: shows the bandwidth limits of a node, how much of its monthly budget is used, and what deltas
//! have saved.

use proto::admin::bandwidth::{AllowedTransfers, BandwidthStatus, DeltaStatus};
use proto::deltas::DeltaBytes;

use super::blob::locality_name;
use crate::CommonArgs;
use crate::client::ClientError;
use crate::output::{bytes, format_time, pairs};

pub(crate) fn show(options: &CommonArgs) -> Result<String, ClientError> {
    options.get("link", table)
}

fn table(status: &BandwidthStatus) -> String {
    let rate = |rate: Option<u64>| match rate {
        Some(rate) => format!("{} a second", bytes(rate)),
        None => "unlimited".to_owned(),
    };
    let mut rows = vec![
        ("site rate", rate(status.zone_rate)),
        ("region rate", rate(status.region_rate)),
        ("wide area rate", rate(status.wide_area_rate)),
    ];
    match &status.budget {
        None => rows.push(("budget", "unlimited".to_owned())),
        Some(budget) => rows.extend([
            ("budget", format!("{} a month", bytes(budget.bytes))),
            ("used", format!("{} since {}", bytes(budget.used_bytes), format_time(budget.since_ms))),
            ("left", bytes(budget.bytes.saturating_sub(budget.used_bytes))),
            (
                "allowed now",
                match budget.open {
                    AllowedTransfers::ForAll => "all transfers",
                    AllowedTransfers::ForClients => "only transfers for waiting clients and running pushes",
                    AllowedTransfers::ForNobody => "no transfers",
                }
                .to_owned(),
            ),
            ("resets", format_time(budget.until_ms)),
        ]),
    }
    let DeltaStatus { mode, links, savings } = &status.deltas;
    let links: Vec<_> = links.iter().map(|link| locality_name(*link)).collect();
    let links =
        if links.is_empty() { "no link".to_owned() } else { format!("these links: {}", links.join(", ")) };
    let saved = |deltas: DeltaBytes| {
        deltas.describe(bytes).map_or("none".to_owned(), |text| text + " since the start")
    };
    rows.extend([
        ("deltas", format!("{mode}; now for {links}")),
        ("deltas received", saved(savings.received)),
        ("deltas sent", saved(savings.sent)),
    ]);
    rows.extend(status.warnings.iter().map(|warning| ("WARNING", warning.clone())));
    pairs(rows)
}

#[cfg(test)]
mod tests {
    use proto::admin::bandwidth::BandwidthBudget;
    use proto::deltas::{DeltaMode, DeltaSavings};

    use super::*;

    #[test]
    fn the_rest_of_a_budget_is_for_clients() {
        let budget = BandwidthBudget {
            bytes: 10,
            used_bytes: 8,
            open: AllowedTransfers::ForClients,
            since_ms: 0,
            until_ms: 1000,
        };
        let (zone_rate, region_rate, wide_area_rate) = (None, None, None);
        let mut savings = DeltaSavings::default();
        savings.received.add(3, 90);
        let (budget, deltas) =
            (Some(budget), DeltaStatus { mode: DeltaMode::Auto, links: Vec::new(), savings });
        let shown = table(&BandwidthStatus {
            zone_rate,
            region_rate,
            wide_area_rate,
            budget,
            deltas,
            warnings: Vec::new(),
        });
        for line in [
            "left             2 B",
            "allowed now      only transfers for waiting clients and running pushes",
            "resets           1970-01-01T00:00:01Z",
            "deltas received  3 B in place of 90 B since the start",
            "deltas sent      none",
            "deltas           auto; now for no link",
        ] {
            assert!(shown.lines().any(|found| found == line), "{shown}");
        }
    }
}
