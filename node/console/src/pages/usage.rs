//! Bytes stored and sent, by repository and by day.

use std::cmp::Reverse;

use askama::Template;
use proto::admin::usage::{Usage, UsageRow};

use crate::chart::Bar;
use crate::columns::Columns;
use crate::commands::quote;
use crate::frame::Frame;
use crate::text::{number, shorten, size};

const PATH: &str = "/usage";
/// Maximum number of columns in a chart, and of rows in its table. Each can stand for several days.
const MAX_PERIODS: usize = 31;
/// Maximum number of repositories in the table.
const MAX_REPOSITORIES: usize = 20;

#[derive(Template)]
#[template(path = "usage.html")]
pub struct UsagePage {
    frame: Frame,
    summary: String,
    from: String,
    to: String,
    /// Names and values of the other parameters, which stay when the user chooses another time.
    kept_fields: Vec<(&'static str, String)>,
    charts: [UsageChart; 2],
    orders: [Order; 2],
    repositories: Vec<RepositoryRow>,
    /// Says how many repositories the table leaves out. `command` lists up to 100,000.
    rest: Option<String>,
    command: String,
    /// The newest first.
    periods: Vec<PeriodRow>,
}

struct UsageChart {
    name: &'static str,
    largest: String,
    drawing: Columns,
}

struct Order {
    name: &'static str,
    address: String,
    is_current: bool,
}

struct RepositoryRow {
    name: String,
    address: String,
    stored: String,
    /// Share of all stored bytes.
    stored_share: Bar,
    sent: String,
    /// Share of all sent bytes.
    sent_share: Bar,
    pulls: String,
}

struct PeriodRow {
    name: String,
    stored: String,
    sent: String,
    pulls: String,
}

/// One or more days.
struct Period {
    name: String,
    /// Stored bytes, averaged over the days.
    stored: u64,
    sent: u64,
    pulls: u64,
}

impl UsagePage {
    /// Shows the usage of `registry`, written as `account/region`.
    pub fn new(frame: Frame, usage: &Usage, registry: &str, is_by_traffic: bool) -> Self {
        let periods = periods(&usage.days);
        let (from, to) = (usage.from.as_str(), usage.to.as_str());
        let order = |name, value, is_current| Order {
            name,
            address: frame.link(PATH, &[("from", from), ("to", to), ("order", value)]),
            is_current,
        };
        let order_value = if is_by_traffic { "sent" } else { "" };
        let kept = [("order", order_value.to_owned()), ("registry", frame.registry.clone())];
        let missing = usage.repositories.len().saturating_sub(MAX_REPOSITORIES);
        let more = if usage.more { "More than " } else { "" };
        Self {
            summary: summary(usage),
            kept_fields: kept.into_iter().filter(|(_, value)| !value.is_empty()).collect(),
            charts: [
                chart("Stored", &periods, |period| period.stored),
                chart("Sent", &periods, |period| period.sent),
            ],
            orders: [order("Most stored", "", !is_by_traffic), order("Most sent", "sent", is_by_traffic)],
            repositories: repository_rows(&frame, usage, registry, is_by_traffic),
            rest: (missing > 0)
                .then(|| format!("{more}{} others. This command lists all:", number(missing as u64))),
            command: format!("shoal usage --from {from} --to {to} --registry {}", quote(registry)),
            periods: periods.into_iter().rev().map(Period::into_row).collect(),
            from: from.to_owned(),
            to: to.to_owned(),
            frame,
        }
    }
}

impl Period {
    fn into_row(self) -> PeriodRow {
        let Self { name, stored, sent, pulls } = self;
        PeriodRow { name, stored: size(stored), sent: size(sent), pulls: number(pulls) }
    }
}

fn summary(usage: &Usage) -> String {
    if !usage.teams.is_empty() {
        let teams: Vec<&str> = usage.teams.iter().map(|team| team.as_str()).collect();
        return format!("Your teams: {}", teams.join(", "));
    }
    let stored: u64 = usage.registries.iter().map(|registry| registry.bytes).sum();
    let unique: u64 = usage.registries.iter().map(|registry| registry.unique_bytes).sum();
    format!("{} stored now, {} if shared layers count once", size(stored), size(unique))
}

fn sent_bytes(row: &UsageRow) -> u64 {
    row.near_bytes.saturating_add(row.outside_bytes)
}

/// Groups the days, the oldest first.
fn periods(days: &[UsageRow]) -> Vec<Period> {
    let group_size = days.len().div_ceil(MAX_PERIODS).max(1);
    let group = |group: &[UsageRow]| Period {
        name: match group {
            [first, .., last] => format!("{} to {}", first.name, last.name),
            _ => group.iter().map(|day| day.name.as_str()).collect(),
        },
        stored: group.iter().map(|day| day.byte_days).sum::<u64>() / group.len().max(1) as u64,
        sent: group.iter().map(sent_bytes).sum(),
        pulls: group.iter().map(|day| day.pulls).sum(),
    };
    days.chunks(group_size).map(group).collect()
}

fn chart(name: &'static str, periods: &[Period], value: fn(&Period) -> u64) -> UsageChart {
    let labelled = |period: &Period| (format!("{}: {}", period.name, size(value(period))), value(period));
    UsageChart {
        name,
        largest: size(periods.iter().map(value).max().unwrap_or_default()),
        drawing: Columns::new(
            format!("{name} bytes by day. The table below has the figures."),
            periods.iter().map(labelled),
        ),
    }
}

/// Returns the repositories that store or send most.
fn repository_rows(frame: &Frame, usage: &Usage, registry: &str, is_by_traffic: bool) -> Vec<RepositoryRow> {
    let all_stored = usage.repositories.iter().map(|row| row.byte_days).sum();
    let all_sent = usage.repositories.iter().map(sent_bytes).sum();
    let mut rows: Vec<&UsageRow> = usage.repositories.iter().collect();
    rows.sort_by_key(|row| Reverse(if is_by_traffic { sent_bytes(row) } else { row.byte_days }));
    let days = usage.days.len().max(1) as u64;
    let row = |row: &UsageRow| {
        let name = row.name.strip_prefix(registry).and_then(|name| name.strip_prefix('/'));
        let name = name.unwrap_or(&row.name);
        let (stored, sent) = (size(row.byte_days / days), size(sent_bytes(row)));
        RepositoryRow {
            name: shorten(name),
            address: frame.link(&format!("/repositories/{name}"), &[]),
            stored_share: Bar::new(
                "Share of all stored bytes".to_owned(),
                all_stored,
                [(stored.clone(), row.byte_days)],
            ),
            stored,
            sent_share: Bar::new(
                "Share of all sent bytes".to_owned(),
                all_sent,
                [(sent.clone(), sent_bytes(row))],
            ),
            sent,
            pulls: number(row.pulls),
        }
    };
    rows.into_iter().take(MAX_REPOSITORIES).map(row).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(name: &str, byte_days: u64, near_bytes: u64) -> UsageRow {
        UsageRow { name: name.to_owned(), byte_days, near_bytes, pulls: 1234, ..UsageRow::default() }
    }

    fn page(repositories: Vec<UsageRow>, days: Vec<UsageRow>, is_by_traffic: bool) -> String {
        let usage = Usage { repositories, days, ..Usage::default() };
        UsagePage::new(Frame::default(), &usage, "0/local", is_by_traffic).render().expect("a page")
    }

    #[test]
    fn the_repositories_that_use_most_are_first() {
        let days = vec![row("2026-01-01", 2 << 20, 0), row("2026-01-02", 4 << 20, 7 << 20)];
        let repositories = vec![row("0/local/a", 6 << 20, 0), row("0/local/team/b", 0, 7 << 20)];
        let html = page(repositories.clone(), days.clone(), false);
        for text in [r#"href="/repositories/team/b""#, "3.0 MiB", "7.0 MiB", "1,234", "2026-01-02: 4.0 MiB"] {
            assert!(html.contains(text), "{text}: {html}");
        }
        let place = |html: &str, name: &str| html.find(&format!(">{name}</a>"));
        assert!(place(&html, "a") < place(&html, "team/b"));
        let html = page(repositories, days, true);
        assert!(place(&html, "team/b") < place(&html, "a"));
    }

    #[test]
    fn a_page_stays_small() {
        let days = vec![row("2026-01-01", 1, 1); 400];
        let repositories = vec![row("0/local/a", 1, 1); 100_000];
        let html = page(repositories, days, false);
        assert!(html.contains("99,980 others") && html.len() < 40_000, "{} bytes", html.len());
        assert!(page(Vec::new(), Vec::new(), false).contains("Nothing was stored"));
    }
}
