//! Stored and transferred bytes by repository and by day.

use auth::actor::Actor;
use cluster_core::access::Action;
use cluster_core::record::RegistryBytesRecord;
use cluster_core::state::{self, usage};
use macros::boxed;
use proto::admin::usage::{MAX_REPOSITORIES, RegistryBytes, Usage, UsageRow};
use proto::day::Day;
use proto::ecr::OperationName as Ecr;
use proto::identity::RegistryId;
use schemars::JsonSchema;
use serde::Deserialize;

use crate::access::delegation::ReportScope;
use crate::{Control, Error, Result};

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct UsageQuery {
    /// First day, such as 2026-01-31. By default, 29 days before the last one.
    pub from: Option<String>,
    /// Last day. By default, today.
    pub to: Option<String>,
    /// Only this registry, as `account/region`.
    pub registry: Option<String>,
}

#[boxed]
pub async fn show(control: &Control, actor: &Actor, query: UsageQuery) -> Result<Usage> {
    report(control, actor, query, ReportScope::of(control, actor, Action::ReadMetrics)?).await
}

/// Returns the usage of the repositories in `scope`. Only the report of all has the totals of registries and nodes.
pub(crate) async fn report(
    control: &Control,
    actor: &Actor,
    query: UsageQuery,
    scope: ReportScope,
) -> Result<Usage> {
    let registry: Option<RegistryId> =
        query.registry.map(|text| text.parse().map_err(Error::invalid)).transpose()?;
    let reader = control.read().await?;
    let today = usage::day(state::log_time(&reader)?);
    let to = query.to.as_deref().map(parse_day).transpose()?.unwrap_or(today).min(today);
    let from = query.from.as_deref().map(parse_day).transpose()?.unwrap_or(to.saturating_sub(29));
    if from > to || today - from >= usage::RETENTION_DAYS {
        let message = format!(
            "the first day must be one of the last {} days, and not after the last day",
            usage::RETENTION_DAYS
        );
        return Err(Error::Invalid(message));
    }
    let (actor, metadata) = (actor.clone(), control.metadata.clone());
    let compute = move || {
        let mut report = usage::report(
            &reader,
            from..=to,
            today,
            registry.as_ref(),
            scope.filter(&actor, Ecr::DescribeRepositories),
        )?;
        if !matches!(scope, ReportScope::All) {
            (report.registries, report.between_nodes) = Default::default();
        }
        let mut registries = Vec::new();
        for registry in &report.registries {
            let RegistryBytesRecord { bytes, unique_bytes } = usage::registry_bytes(&reader, registry)?;
            registries.push(RegistryBytes { registry: registry.to_string(), bytes, unique_bytes });
        }
        let bucket = crate::bucket::status::summary(&metadata)?
            .filter(|_| matches!(scope, ReportScope::All) && registry.is_none());
        let more = report.repositories.len() > MAX_REPOSITORIES;
        let repositories = report.repositories.into_iter().take(MAX_REPOSITORIES);
        Ok(Usage {
            from: day_text(from),
            to: day_text(to),
            repositories: repositories.map(|(id, sum)| usage_document(id.to_string(), sum)).collect(),
            more,
            days: report.days.into_iter().map(|(day, sum)| usage_document(day_text(day), sum)).collect(),
            registries,
            peer_bytes: report.between_nodes.near_bytes,
            other_region_bytes: report.between_nodes.far_bytes,
            bucket_bytes: bucket.map(|(bucket, _)| bucket.total_bytes()),
            teams: scope.teams(),
        })
    };
    let usage = tokio::task::spawn_blocking(compute).await;
    usage.map_err(|_| Error::Unavailable("the usage could not be computed"))?
}

fn usage_document(name: String, sum: usage::UsageSum) -> UsageRow {
    let usage::UsageSum { byte_days, traffic } = sum;
    let (near_bytes, outside_bytes) = (traffic.near_bytes, traffic.far_bytes);
    UsageRow { name, byte_days, requests: traffic.requests, pulls: traffic.pulls, near_bytes, outside_bytes }
}

/// Parses a day such as 2026-01-31.
fn parse_day(text: &str) -> Result<u32> {
    let day = text.parse::<Day>().ok().and_then(|day| u32::try_from(day.since(Day::of_ms(0))).ok());
    day.ok_or_else(|| Error::invalid("expected a day such as 2026-01-31"))
}

fn day_text(day: u32) -> String {
    Day::of_ms(u64::from(day) * DAY_MS).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn days_are_read_as_they_are_written() {
        assert_eq!((day_text(0), day_text(20_484)), ("1970-01-01".to_owned(), "2026-01-31".to_owned()));
        assert!(parse_day("2026-01-31").is_ok_and(|day| day == 20_484));
        for bad in ["", "2026-13-01", "2026-01-31T00:00:00Z", "yesterday", "1969-01-01"] {
            assert!(parse_day(bad).is_err(), "{bad}");
        }
    }
}
