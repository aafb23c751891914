//! `shoal prefetch wait`: waits until the sites have an image.

use std::time::{Duration, Instant};

use proto::admin::rollout::{Rollout, RolloutQuery};

use crate::client::ClientError;
use crate::commands::registry_args::RegistryArgs;
use crate::output::{count, print, render, warn};
use crate::query::with_query;
use crate::waiting::Waiting;

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Time between two lines about the progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(30);
/// Sites that are named for each reason.
const MAX_NAMES: usize = 3;

#[derive(Debug, clap::Args)]
pub struct WaitArgs {
    /// Image such as team/app:v1 or team/app@sha256:…
    #[arg(value_name = "IMAGE", add = crate::complete::image())]
    image: String,
    /// Maximum time to wait
    #[arg(long, default_value = "30m", value_parser = humantime::parse_duration, value_name = "TIME")]
    timeout: Duration,
    /// Share of the sites that is enough
    #[arg(long, value_name = "PERCENT", default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..=100))]
    min_percent: u64,
    /// Leave out the edges that are off or away
    #[arg(long)]
    connected_only: bool,
    #[command(flatten)]
    args: RegistryArgs,
}

pub(super) fn wait(
    WaitArgs { image, timeout, min_percent, connected_only, args }: &WaitArgs,
) -> Result<String, ClientError> {
    if image.contains('*') {
        return Err(ClientError::refused("name one image, such as team/app:v1: `wait` takes no pattern"));
    }
    let mut query =
        RolloutQuery { registry: args.registry(), image: image.clone(), connected_only: *connected_only };
    let (started, mut shown, mut client) =
        (Instant::now(), Instant::now(), args.client()?.without_progress());
    let (mut last, mut waiting) = (None::<Rollout>, Waiting::new());
    loop {
        let answer = client.get_if_available::<Rollout>(&with_query("rollouts/show", &query));
        if answer.is_err() && query.image != *image {
            warn(&format!(
                "note: the wait was for {}; its tag or its rule may have changed since",
                query.image
            ));
        }
        let (state, awaited) = match answer? {
            Ok(rollout) => {
                let is_first = last.is_none();
                let rollout = last.insert(Rollout { image: image.clone(), ..rollout });
                if let Some(digest) = &rollout.digest {
                    query.image = format!("{}@{digest}", image.split([':', '@']).next().unwrap_or_default());
                    if rollout.sites == 0 && (is_first || rollout.disconnected_edges == 0) {
                        let notes: String = rollout.notes().iter().map(|note| format!("; {note}")).collect();
                        return Err(ClientError::refused(format!(
                            "there is no node to wait for: see `shoal prefetch list`{notes}"
                        )));
                    }
                }
                if rollout.sites > 0 && rollout.complete_sites * 100 >= rollout.sites * min_percent {
                    return Ok(render(args.options.output, &*rollout, describe));
                }
                let lines = describe(rollout);
                let lines = Vec::from_iter(lines.lines().map(str::trim)).join("; ");
                (headline(rollout), Some(format!("the sites: {lines}")))
            }
            Err(error) => {
                // Another address of the cluster may answer.
                client = args.client().map_or(client, |other| other.without_progress());
                (error.to_string(), None)
            }
        };
        let Some(left) = timeout.checked_sub(started.elapsed()) else {
            last.inspect(|rollout| _ = print(&render(args.options.output, rollout, describe)));
            return Err(ClientError::Timeout(state));
        };
        if shown.elapsed() >= PROGRESS_INTERVAL {
            shown = Instant::now();
            warn(&state);
        }
        match awaited {
            Some(awaited) => waiting.sleep(&client, &awaited, left.min(POLL_INTERVAL)),
            // The node would not send its status either.
            None => std::thread::sleep(left.min(POLL_INTERVAL)),
        }
    }
}

fn headline(Rollout { image, digest, sites, complete_sites, .. }: &Rollout) -> String {
    match digest {
        Some(digest) => {
            format!("{image} ({digest:.19}) is complete at {complete_sites} of {}", count(*sites, "site"))
        }
        None => format!("{image} is not in the cluster yet: pull it once to make the cache ask for it now"),
    }
}

pub(super) fn describe(rollout: &Rollout) -> String {
    let reasons = rollout.delays.iter().map(|(delay, sites)| {
        let names: Vec<&str> = rollout
            .unfinished
            .iter()
            .filter(|site| site.delay == *delay)
            .map(|site| site.zone.as_str())
            .collect();
        match names.split_at(names.len().min(MAX_NAMES)) {
            ([], _) => format!("{sites} {}", delay.words()),
            (first, others) => format!(
                "{sites} {}: {}{}",
                delay.words(),
                first.join(", "),
                if others.is_empty() { "" } else { ", …" }
            ),
        }
    });
    let details = [reasons.collect::<Vec<_>>().join("; ")]
        .into_iter()
        .chain(rollout.notes().into_iter().filter(|_| rollout.digest.is_some()))
        .filter(|line| !line.is_empty());
    let cost = (rollout.cost.received_bytes() > 0).then(|| rollout.cost.describe());
    [headline(rollout)]
        .into_iter()
        .chain(details.map(|line| format!("  {line}")))
        .chain(cost)
        .map(|line| line + "\n")
        .collect()
}
