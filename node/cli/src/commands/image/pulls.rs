//! `shoal image pulls`: shows who pulled an image, from which address and at which site.

use std::time::Duration;

use proto::admin::audit_trail::{ImagePulls, Puller, PullsQuery};

use super::ImageArgs;
use crate::client::ClientError;
use crate::commands::audit::{since_ms, warn_of_gap};
use crate::output::{columns, format_time, or_dash};
use crate::query::with_query;

#[derive(Debug, clap::Args)]
pub struct PullsArgs {
    /// Show only pulls that are at most this old, such as 7d. Times are exact to an hour
    #[arg(long, value_parser = humantime::parse_duration, value_name = "TIME")]
    since: Option<Duration>,
    #[command(flatten)]
    image: ImageArgs,
}

pub(super) fn show(
    PullsArgs { since, image: ImageArgs { image, args } }: PullsArgs,
) -> Result<String, ClientError> {
    let query = PullsQuery { registry: args.registry(), image, since_ms: since_ms(since) };
    args.options.get(&with_query("audit/pulls", &query), table)
}

fn table(pulls: &ImagePulls) -> String {
    pulls.missing.iter().for_each(warn_of_gap);
    if pulls.pullers.is_empty() {
        return format!("no pull of {} is on record\n", pulls.digest);
    }
    puller_table(&pulls.pullers)
}

pub(in crate::commands) fn puller_table(pullers: &[Puller]) -> String {
    let row = |Puller { caller, address, site, first_ms, last_ms }| {
        let address = or_dash(Some(address).filter(|address: &String| !address.is_empty()));
        vec![caller, address, site, format_time(first_ms), format_time(last_ms)]
    };
    columns(&["CALLER", "ADDRESS", "SITE", "FIRST", "LAST"], pullers.iter().cloned().map(row))
}
