//! The newest images of the prefetch rules, and how far one of them has come.

use askama::Template;
use proto::admin::rollout::{Rollout, UnfinishedSite};

use super::paging::{PAGE_SIZE, Paging};
use crate::chart::Bar;
use crate::commands::quote;
use crate::frame::Frame;
use crate::link::link;
use crate::text::{count, number, shorten, size};

#[derive(Template)]
#[template(path = "rollouts.html")]
pub struct RolloutsPage {
    frame: Frame,
    /// Each with the address of its page.
    rows: Vec<(String, Summary)>,
}

#[derive(Template)]
#[template(path = "rollout.html")]
pub struct RolloutPage {
    frame: Frame,
    summary: Summary,
    notes: Vec<String>,
    /// Names and sizes.
    cost: [(&'static str, String); 3],
    /// Address, name, reason and missing bytes of each unfinished site.
    sites: Vec<[String; 4]>,
    paging: Paging,
    command: String,
}

struct Summary {
    image: String,
    progress: String,
    bar: Bar,
    delays: String,
    received: String,
}

impl Summary {
    fn new(rollout: &Rollout) -> Self {
        let progress = format!("{} of {}", number(rollout.complete_sites), count(rollout.sites, "site"));
        let delays: Vec<_> = rollout
            .delays
            .iter()
            .rev()
            .map(|(delay, sites)| format!("{} {}", number(*sites), delay.words()))
            .collect();
        Self {
            image: shorten(&rollout.image),
            bar: Bar::new(
                format!("Complete at {progress}"),
                rollout.sites,
                [("complete".to_owned(), rollout.complete_sites)],
            ),
            progress,
            delays: delays.join(", "),
            received: size(rollout.cost.received_bytes()),
        }
    }
}

impl RolloutsPage {
    pub fn new(frame: Frame, rollouts: &[Rollout], default_registry: &str) -> Self {
        let row = |rollout: &Rollout| {
            let registry = if rollout.registry == default_registry && frame.registry.is_empty() {
                ""
            } else {
                &rollout.registry
            };
            (link("/rollouts", &[("image", &rollout.image), ("registry", registry)]), Summary::new(rollout))
        };
        Self { rows: rollouts.iter().map(row).collect(), frame }
    }
}

impl RolloutPage {
    /// `start`: the number of sites on earlier pages.
    pub fn new(frame: Frame, rollout: &Rollout, start: usize) -> Self {
        let site = |site: &UnfinishedSite| {
            [
                frame.link(&format!("/nodes/{}", site.node), &[]),
                format!("{} / {}", site.region, site.zone),
                site.delay.words().to_owned(),
                site.missing_bytes.map(size).unwrap_or_default(),
            ]
        };
        let (cost, registry) = (
            rollout.cost,
            if frame.registry.is_empty() { String::new() } else { format!(" --registry {}", frame.registry) },
        );
        Self {
            summary: Summary::new(rollout),
            notes: rollout.notes(),
            cost: [
                ("From the cluster", size(cost.cluster_bytes)),
                ("From other edges", size(cost.peer_bytes)),
                ("Saved by deltas", size(cost.saved_by_deltas)),
            ],
            sites: rollout.unfinished.iter().skip(start).take(PAGE_SIZE).map(site).collect(),
            paging: Paging::by_number(start, rollout.unfinished.len(), |after| {
                frame.link("/rollouts", &[("image", &rollout.image), ("after", after)])
            }),
            command: format!("shoal prefetch wait {}{registry}", quote(&rollout.image)),
            frame,
        }
    }
}
