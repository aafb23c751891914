//! `shoal prefetch`: manages the rules that copy images to nodes before anyone pulls them.

mod wait;

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use clap::Subcommand;
use proto::admin::prefetch::{NewPrefetch, NodeProgress, PrefetchInfo, PrefetchProgress, Prefetches};
use proto::admin::rollout::Rollout;
use proto::daily_window::DailyWindow;
use proto::identity::NodeLabel;
use proto::prefetch::NodeSelector;

use super::registry_args::RegistryArgs;
use super::setting;
use crate::CommonArgs;
use crate::client::ClientError;
use crate::output::{Format, api_name, bytes, columns, format_time, or_dash, render};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List the rules.
    List(CommonArgs),
    /// Make nodes fetch these images now, and matching ones when they are pushed, and keep them. Replaces an earlier
    /// rule for the same images.
    Set(Box<SetArgs>),
    /// Wait until the sites have an image. Exit code 4: not in time.
    Wait(wait::WaitArgs),
    /// Show at how many sites an image is complete, or how much of the images of a rule each node has.
    #[command(mut_arg("images", |images| images.add(crate::complete::prefetch())))]
    Show(ImagesArgs),
    /// Remove a rule. The images stay until the cache needs their space.
    #[command(mut_arg("images", |images| images.add(crate::complete::prefetch())))]
    Remove(ImagesArgs),
}

#[derive(Debug, clap::Args)]
pub struct ImagesArgs {
    /// Images such as team/app:v1, 'team/*:v2.*' or team/app@sha256:…; * matches any text
    #[arg(value_name = "IMAGES", add = crate::complete::image())]
    images: String,
    #[command(flatten)]
    args: RegistryArgs,
}

/// Settings of a rule. It covers the nodes that match all given conditions; without conditions, all nodes.
#[derive(Debug, clap::Args)]
pub struct SetArgs {
    #[command(flatten)]
    images: ImagesArgs,
    /// Only nodes in this region. Can be given several times
    #[arg(long = "region", value_name = "REGION", add = crate::complete::region())]
    regions: Vec<String>,
    /// Only nodes in this zone; for edges, the zone is their site. Can be given several times
    #[arg(long = "zone", value_name = "ZONE", add = crate::complete::zone())]
    zones: Vec<String>,
    /// Only nodes with this label of `shoal node label`. Can be given several times
    #[arg(long = "label", value_name = "LABEL", add = crate::complete::label())]
    labels: Vec<NodeLabel>,
    /// Only this node, by its name or id. Can be given several times
    #[arg(long = "node", value_name = "ID", add = crate::complete::node())]
    nodes: Vec<String>,
    /// Only edges
    #[arg(long)]
    edges: bool,
    /// Only this percentage of the nodes. If you raise it later, the nodes chosen before stay
    #[arg(long, value_name = "PERCENT", default_value_t = 100, value_parser = clap::value_parser!(u8).range(1..=100))]
    percent: u8,
    /// Fetch only between these hours (UTC), such as 22:00-06:00
    #[arg(long, value_name = "HOURS")]
    window: Option<DailyWindow>,
    /// After this time from now, such as 12h, fetch at any hour, also images that are pushed later
    #[arg(long, value_name = "TIME", requires = "window", value_parser = humantime::parse_duration)]
    deadline: Option<Duration>,
    /// End the rule after this time, such as 30d [default: at `remove`]
    #[arg(long = "for", value_name = "TIME", value_parser = humantime::parse_duration)]
    keep: Option<Duration>,
    /// Only show which nodes the rule covers, and which of the images they already have
    #[arg(long)]
    dry_run: bool,
}

impl SetArgs {
    fn into_request(self) -> (NewPrefetch, RegistryArgs) {
        let ImagesArgs { images, args } = self.images;
        let Self { regions, zones, labels, nodes, edges, percent, .. } = self;
        let request = NewPrefetch {
            registry: args.registry(),
            images,
            nodes: NodeSelector { regions, zones, labels, nodes, edges, percent },
            hours: self.window,
            deadline_seconds: self.deadline.map(|time| time.as_secs()),
            keep_seconds: self.keep.map(|time| time.as_secs()),
            is_trial: self.dry_run,
        };
        (request, args)
    }
}

pub(crate) fn run(command: Command) -> Result<String, ClientError> {
    match command {
        Command::List(options) => options.get("prefetches", list),
        Command::Set(set) => {
            let (request, args) = set.into_request();
            let ending = if request.is_trial { "This was a dry run. Nothing was changed.\n" } else { "" };
            setting::post(&args.options, "prefetches", &request, |rule| show(rule) + ending)
        }
        Command::Wait(args) => wait::wait(&args),
        Command::Show(ImagesArgs { images, args }) => show_progress(images, &args),
        Command::Remove(ImagesArgs { images, args }) => {
            args.options.delete(&args.path("prefetches", &[("images", &images)]), list)
        }
    }
}

/// The fields of both are one document, because programs read those of the rule.
#[derive(serde::Serialize)]
struct Shown {
    #[serde(flatten)]
    rollout: Option<Rollout>,
    #[serde(flatten)]
    rule: Option<PrefetchProgress>,
}

fn show_progress(image: String, args: &RegistryArgs) -> Result<String, ClientError> {
    /// With more sites, people get no table of all nodes.
    const MAX_SITES: u64 = 20;
    let of_rule = args.path("prefetches/progress", &[("images", &image)]);
    if image.contains('*') {
        return args.options.get(&of_rule, show);
    }
    let client = args.client()?;
    let rollout = client.get::<Rollout>(&args.path("rollouts/show", &[("image", &image)]));
    let is_enough = args.options.output == Format::Table
        && rollout.as_ref().is_ok_and(|rollout| rollout.sites > MAX_SITES);
    let rule: Option<PrefetchProgress> = if is_enough { None } else { client.get(&of_rule).ok() };
    // Edges know only rules.
    let has_image = rule
        .as_ref()
        .is_some_and(|rule| rule.blobs + rule.upstream_images > 0 || rule.upstream_problem.is_some());
    let rollout = if has_image { rollout.ok() } else { Some(rollout?) };
    Ok(render(args.options.output, &Shown { rollout, rule }, |Shown { rollout, rule }| {
        rollout.iter().map(wait::describe).chain(rule.iter().map(show)).collect::<Vec<_>>().join("\n")
    }))
}

fn list(all: &Prefetches) -> String {
    let row = |PrefetchInfo { registry, images, rule, .. }: &PrefetchInfo| {
        let is_past = |ms: u64| UNIX_EPOCH + Duration::from_millis(ms) <= SystemTime::now();
        let hours = match (rule.hours, rule.deadline_ms) {
            (Some(hours), None) => hours.to_string(),
            (Some(hours), Some(ms)) if !is_past(ms) => format!("{hours}, any from {}", format_time(ms)),
            _ => "any".to_owned(),
        };
        let until =
            or_dash(rule.until_ms.map(|ms| format_time(ms) + if is_past(ms) { " (ended)" } else { "" }));
        vec![registry.clone(), images.clone(), describe_nodes(&rule.nodes), hours, until]
    };
    columns(&["REGISTRY", "IMAGES", "NODES", "HOURS", "UNTIL"], all.rules.iter().map(row))
}

fn describe_nodes(selector: &NodeSelector) -> String {
    let NodeSelector { regions, zones, labels, nodes, edges, percent } = selector;
    let labels: Vec<_> = labels.iter().map(ToString::to_string).collect();
    let named = [("region", regions), ("zone", zones), ("label", &labels), ("node", nodes)];
    let named = named.into_iter().filter(|(_, names)| !names.is_empty());
    let mut parts: Vec<String> = named.map(|(what, names)| format!("{what} {}", names.join(","))).collect();
    parts.extend(edges.then(|| "edges".to_owned()));
    parts.extend((*percent < 100).then(|| format!("{percent} %")));
    if parts.is_empty() { "all".to_owned() } else { parts.join("; ") }
}

fn show(progress: &PrefetchProgress) -> String {
    let row = |node: &NodeProgress| {
        let held = node.held_bytes.map_or_else(
            || "no response".to_owned(),
            |held| format!("{} of {}", bytes(held), bytes(progress.bytes)),
        );
        vec![node.id.clone(), api_name(node.kind), node.region.clone(), node.zone.clone(), held]
    };
    let upstream = match (&progress.upstream_problem, progress.upstream_images) {
        (Some(problem), _) => format!("The cache cannot fetch the images yet: {problem}\n"),
        (None, 0) => String::new(),
        (None, images) => format!("Images that the cache has yet to fetch, not counted above: {images}\n"),
    };
    let unused = if progress.nodes.is_empty() {
        "The rule selects no node now: compare it with `shoal node list`.\n"
    } else {
        ""
    };
    columns(&["NODE", "KIND", "REGION", "ZONE", "HAS"], progress.nodes.iter().map(row)) + &upstream + unused
}
