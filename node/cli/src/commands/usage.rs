//! `shoal usage`: shows how much was stored and transferred, and what that costs by a price list.

use std::collections::BTreeMap;
use std::path::PathBuf;

use proto::admin::usage::{Usage, UsageRow};
use proto::identity::RegistryId;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::CommonArgs;
use crate::client::ClientError;
use crate::output::{bytes, columns, printable, render, warn_if_limited};
use crate::query::with_query;
use crate::text_file::read_json;

const GIB: f64 = (1_u64 << 30) as f64;
const DAYS_PER_MONTH: f64 = 30.0;

#[derive(Debug, clap::Args)]
pub struct Command {
    /// First day, such as 2026-01-31 [default: 29 days before the last one]
    #[arg(long, value_name = "DAY")]
    from: Option<String>,
    /// Last day, in UTC [default: today]
    #[arg(long, value_name = "DAY")]
    to: Option<String>,
    /// Only this registry, such as 111122223333/eu-west-1
    #[arg(long, value_name = "ACCOUNT/REGION")]
    registry: Option<RegistryId>,
    /// Show one line for each repository, account or day
    #[arg(long, value_enum, default_value_t = Grouping::Repository)]
    by: Grouping,
    /// File with prices, as JSON: `{"currency": "EUR", "gib_month": 0.1, "near_gib": 0, "outside_gib": 0.09,
    /// "million_requests": 1, "bucket_gib_month": 0.023}`
    #[arg(long, value_name = "FILE")]
    prices: Option<PathBuf>,
    /// Print comma-separated values, with sizes in bytes
    #[arg(long, conflicts_with = "output")]
    csv: bool,
    #[command(flatten)]
    options: CommonArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Grouping {
    Repository,
    Account,
    Day,
}

/// Prices for `--prices`. `near_gib` is for traffic to private networks, `outside_gib` for all other traffic.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Prices {
    currency: String,
    gib_month: f64,
    near_gib: f64,
    outside_gib: f64,
    million_requests: f64,
    /// For the bucket as a whole, in which repositories share layers.
    bucket_gib_month: Option<f64>,
}

impl Prices {
    fn amount(&self, used: &UsageRow) -> f64 {
        used.byte_days as f64 / GIB / DAYS_PER_MONTH * self.gib_month
            + used.near_bytes as f64 / GIB * self.near_gib
            + used.outside_bytes as f64 / GIB * self.outside_gib
            + used.requests as f64 / 1e6 * self.million_requests
    }
}

#[derive(Clone, Debug, Serialize)]
struct UsageLine {
    #[serde(flatten)]
    used: UsageRow,
    /// Average over the days that the line covers.
    stored_bytes: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    amount: Option<f64>,
}

pub(crate) fn run(command: Command) -> Result<String, ClientError> {
    let Command { from, to, registry, by, prices, csv, options } = command;
    let prices: Option<Prices> = prices.map(|file| read(&file)).transpose()?;
    let registry = registry.map(|registry| registry.to_string());
    let query = json!({"from": from, "to": to, "registry": registry});
    let usage: Usage = options.client()?.get(&with_query("usage", &query))?;
    if usage.more {
        let message = "too many repositories, more than 100000: use --registry, or fewer days";
        return Err(ClientError::refused(message));
    }
    warn_if_limited(&usage.teams);
    let days = if by == Grouping::Day { 1 } else { usage.days.len().max(1) as u64 };
    let line = |used: UsageRow| {
        let amount = prices.as_ref().map(|prices| prices.amount(&used));
        UsageLine { stored_bytes: used.byte_days / days, used, amount }
    };
    let lines: Vec<UsageLine> = grouped(&usage, by).into_iter().map(line).collect();
    let bucket = usage.bucket_bytes.map(|size| bucket_line(size, prices.as_ref())).unwrap_or_default();
    let currency = prices.map(|prices| prices.currency);
    Ok(match (csv, options.output) {
        (true, _) => as_csv(&lines),
        (false, format) => {
            render(format, &lines, |lines| as_table(lines, currency.as_deref()) + &summary(&usage) + &bucket)
        }
    })
}

fn read(file: &std::path::Path) -> Result<Prices, ClientError> {
    let refused = |reason: &dyn std::fmt::Display| {
        ClientError::refused(format!("{} is not a price file: {reason}", file.display()))
    };
    serde_json::from_str(&read_json(file)?).map_err(|error| refused(&error))
}

fn grouped(usage: &Usage, by: Grouping) -> Vec<UsageRow> {
    match by {
        Grouping::Repository => usage.repositories.clone(),
        Grouping::Day => usage.days.clone(),
        Grouping::Account => {
            let mut accounts: BTreeMap<&str, UsageRow> = BTreeMap::new();
            for used in &usage.repositories {
                let account = used.name.split('/').next().unwrap_or_default();
                let sum = accounts
                    .entry(account)
                    .or_insert_with(|| UsageRow { name: account.to_owned(), ..UsageRow::default() });
                sum.byte_days += used.byte_days;
                sum.requests += used.requests;
                sum.pulls += used.pulls;
                sum.near_bytes += used.near_bytes;
                sum.outside_bytes += used.outside_bytes;
            }
            accounts.into_values().collect()
        }
    }
}

/// Formats lines as CSV without quoting, because names of repositories and accounts need none.
fn as_csv(lines: &[UsageLine]) -> String {
    let mut text = "of,stored_bytes,byte_days,requests,pulls,near_bytes,outside_bytes,amount\n".to_owned();
    for UsageLine { used, stored_bytes, amount } in lines {
        let UsageRow { name, byte_days, requests, pulls, near_bytes, outside_bytes } = used;
        let amount = amount.map(|amount| format!("{amount:.4}")).unwrap_or_default();
        text += &format!(
            "{name},{stored_bytes},{byte_days},{requests},{pulls},{near_bytes},{outside_bytes},{amount}\n"
        );
    }
    text
}

fn as_table(lines: &[UsageLine], currency: Option<&str>) -> String {
    let mut titles = vec!["OF", "STORED (AVERAGE)", "REQUESTS", "PULLS", "TO PRIVATE NETWORKS", "OUTSIDE"];
    titles.extend(currency.map(|name| if name.is_empty() { "AMOUNT" } else { name }));
    let row = |UsageLine { used, stored_bytes, amount }: &UsageLine| {
        let (near, outside) = (bytes(used.near_bytes), bytes(used.outside_bytes));
        let (requests, pulls) = (used.requests.to_string(), used.pulls.to_string());
        let mut row = vec![used.name.clone(), bytes(*stored_bytes), requests, pulls, near, outside];
        row.extend(amount.map(|amount| format!("{amount:.2}")));
        row
    };
    columns(&titles, lines.iter().map(row))
}

fn bucket_line(size: u64, prices: Option<&Prices>) -> String {
    let cost = prices.and_then(|prices| {
        let amount =
            format!("{:.2} {}", size as f64 / GIB * prices.bucket_gib_month?, printable(&prices.currency));
        Some(format!(": {} a month", amount.trim_end()))
    });
    format!("the bucket has {} now, with its backups{}\n", bytes(size), cost.unwrap_or_default())
}

fn summary(usage: &Usage) -> String {
    let mut text = format!("\nfrom {} to {}\n", usage.from, usage.to);
    if !usage.teams.is_empty() {
        return text;
    }
    for registry in &usage.registries {
        let (all, unique) = (bytes(registry.bytes), bytes(registry.unique_bytes));
        text += &format!("{} has {all} now, {unique} without duplicate layers\n", registry.registry);
    }
    let (peers, regions) = (bytes(usage.peer_bytes), bytes(usage.other_region_bytes));
    text + &format!("nodes sent {peers} to nodes of their own region, {regions} to other regions\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accounts_add_up_and_prices_make_amounts() {
        let used = |name: &str| UsageRow {
            name: name.to_owned(),
            byte_days: 30 << 30,
            requests: 500_000,
            pulls: 1,
            near_bytes: 0,
            outside_bytes: 2 << 30,
        };
        let repositories = vec![used("1/home/a"), used("1/home/b"), used("2/home/a")];
        let usage = Usage { repositories, ..Usage::default() };
        let accounts = grouped(&usage, Grouping::Account);
        assert_eq!(
            accounts.iter().map(|used| (&*used.name, used.requests)).collect::<Vec<_>>(),
            [("1", 1_000_000), ("2", 500_000)]
        );
        let prices: Prices =
            serde_json::from_str(r#"{"gib_month": 0.1, "outside_gib": 0.5, "million_requests": 2}"#).unwrap();
        assert!((prices.amount(&accounts[0]) - (0.2 + 2.0 + 2.0)).abs() < 1e-9);
    }
}
