//! Pulls each update with docker over a slow link: at an edge, and through distribution as a pull-through cache.

use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::Context;

use super::codec;
use super::docker::Docker;
use super::pair::Pair;
use crate::cluster::clients::{Client, pull};
use crate::cluster::competitors::{start_cache, start_registry};
use crate::cluster::network::Network;
use crate::cluster::shoal::{Cluster, NodePlacement};
use crate::cluster::simulated_links::{FarLink, LinkQuality, USUAL_QUEUE};
use crate::cluster::table::{Row, Target, median};
use crate::cluster::{Bench, report_progress, wait_for};

pub(super) const SLOW_LINK: LinkQuality =
    LinkQuality { mbit: 10.0, delay: Duration::from_millis(40), lost: 0, queue: USUAL_QUEUE };
/// A link counts as idle when less than [`IDLE_BYTES`] cross it in this time.
const IDLE_TIME: Duration = Duration::from_millis(500);
const IDLE_BYTES: u64 = 20_000;
const IDLE_TIMEOUT: Duration = Duration::from_secs(300);

/// A registry behind a slow link, and docker beside it.
struct Site {
    registry: Client,
    link: FarLink,
    docker: Docker,
}

/// Seconds and bytes of a pull.
#[derive(Clone, Copy)]
struct Pulled {
    seconds: f64,
    bytes: f64,
}

impl Site {
    fn bytes(&self) -> u64 {
        self.link.sent_bytes(0, 1) + self.link.sent_bytes(1, 0)
    }

    async fn pull(&self, pair: &Pair) -> anyhow::Result<Pulled> {
        let before = self.bytes();
        let (seconds, after) = self.docker.pull(&pair.image(&self.registry, "new"), || self.bytes()).await?;
        // distribution fetches a layer once for the client and once for itself. That must not slow down the next pull.
        wait_for("an idle link", IDLE_TIMEOUT, async || {
            let before = self.bytes();
            tokio::time::sleep(IDLE_TIME).await;
            (self.bytes() - before < IDLE_BYTES).then_some(())
        })
        .await?;
        Ok(Pulled { seconds, bytes: (after - before) as f64 })
    }

    /// Gets the old layer into the registry.
    async fn prepare(&self, pair: &Pair) -> anyhow::Result<()> {
        pull(std::slice::from_ref(&self.registry), &pair.old.path).await.map(drop)
    }
}

pub(super) async fn measure(bench: &Bench, pairs: &[Pair]) -> anyhow::Result<Vec<Row>> {
    let mut network = Network::new("deltas");
    let switch = network.switch("switch")?;
    let (namespace, address, _) = network.node(&switch, None)?;
    let centre = NodePlacement { namespace: Some(namespace), address, ..NodePlacement::local(0) };
    let mut far_site = async |name: &str, deltas| {
        let (namespace, address, link) = network.far_node(&switch, SLOW_LINK)?;
        let docker = Docker::start(&bench.memory.join(name), &namespace).await?;
        let (namespace, region) = (Some(namespace), name.to_owned());
        anyhow::Ok((
            NodePlacement { namespace, address, region, deltas, ..NodePlacement::local(1) },
            link,
            docker,
        ))
    };
    let (edge, without, cache) =
        (far_site("a", None).await?, far_site("b", Some("never")).await?, far_site("c", None).await?);
    let (_upstream, upstream) = start_registry(&bench.disk.join("upstream"), &centre).await?;
    let cache_place = NodePlacement { address: Ipv4Addr::LOCALHOST, ..cache.0 };
    let (_cache, cache_client) = start_cache(&bench.disk.join("cache"), &cache_place, &upstream.url).await?;
    let cache = Site { registry: cache_client, link: cache.1, docker: cache.2 };

    let (mut rows, mut shares, mut time_ratios) = (Vec::new(), Vec::new(), Vec::new());
    let mut links = [(edge.1, edge.2), (without.1, without.2)].map(|(link, docker)| Site {
        registry: upstream.clone(),
        link,
        docker,
    });
    for pair in pairs {
        // A new cluster for each pair, because some pairs have a layer in common.
        let dir = tempfile::tempdir_in(&bench.disk)?;
        let mut cluster = Cluster::start(bench, dir.path(), centre.clone()).await?;
        let places = [edge.0.clone(), without.0.clone()];
        cluster.join(places[..if pair.is_related { 1 } else { 2 }].to_vec(), true).await?;
        links
            .iter_mut()
            .zip(&cluster.nodes[1..])
            .for_each(|(site, node)| site.registry = Client::beside(node));
        pair.push(&Client::beside(&cluster.nodes[0]))?;
        pair.push(&upstream)?;
        let [edge, without] = &links;
        // These wait for their links, and need little processor time.
        let (prepared, cached, bound) =
            tokio::join!(edge.prepare(pair), cache.pull(pair), codec::bound(pair, dir.path()));
        prepared?;
        let (cached, pulled) = (cached.context("distribution")?, edge.pull(pair).await?);
        let mut measured = pair_rows(pair, pulled, cached, bound?);
        if !pair.is_related {
            without.prepare(pair).await?;
            measured.extend(overhead_rows(pair, pulled, without.pull(pair).await?));
        }
        measured.iter().try_for_each(|row| report_progress(&row.line()))?;
        rows.extend(measured);
        if pair.counts() {
            shares.push(pulled.bytes / pair.new.size as f64);
            time_ratios.push(pulled.seconds / cached.seconds);
        }
    }
    for site in links.into_iter().chain([cache]) {
        site.docker.stop().await?;
    }
    let what = format!("median of {} related pairs pushed by docker", shares.len());
    rows.push(Row::new(&what, "layer / bytes on the link", 1.0 / median(&shares)).target(Target::Min(20.0)));
    rows.push(
        Row::new(&what, "times as fast as distribution", 1.0 / median(&time_ratios)).target(Target::Min(5.0)),
    );
    Ok(rows)
}

fn pair_rows(pair: &Pair, pulled: Pulled, cached: Pulled, bound: u64) -> Vec<Row> {
    let bytes = Row::new(&pair.name, "kB on the link", pulled.bytes / 1e3);
    vec![
        bytes.clone().compared_with("layer", pair.new.size as f64 / 1e3),
        bytes.clone().compared_with("distribution", cached.bytes / 1e3),
        bytes.compared_with("bound", bound as f64 / 1e3),
        Row::new(&pair.name, "s", pulled.seconds).compared_with("distribution", cached.seconds),
    ]
}

fn overhead_rows(pair: &Pair, pulled: Pulled, without: Pulled) -> [Row; 2] {
    let row =
        |figure, ours, theirs| Row::new(&pair.name, figure, ours).compared_with("without deltas", theirs);
    [
        row("kB on the link", pulled.bytes / 1e3, without.bytes / 1e3).target(Target::MaxRatio(1.02)),
        row("s", pulled.seconds, without.seconds).target(Target::MaxRatio(1.05)),
    ]
}
