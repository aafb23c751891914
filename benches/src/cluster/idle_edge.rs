//! Counts the bytes at the interface of an edge without clients: alone, and beside many edges that serve pulls.

use std::time::Duration;

use anyhow::Context;
use tokio::time::{Instant, sleep};

use super::clients::{Client, pull};
use super::far::metric;
use super::network::{Network, forget_connections};
use super::shoal::{Cluster, NodePlacement};
use super::simulated_links::{FarLink, LinkQuality, USUAL_QUEUE};
use super::slow_links::{budget_row, carried, centre};
use super::table::{Row, Target};
use super::{Bench, wait_for};

const QUALITY: LinkQuality =
    LinkQuality { mbit: 1.0, delay: Duration::from_millis(20), lost: 0, queue: USUAL_QUEUE };
const EDGE: usize = 3;
/// Time until the connections of a start are closed.
const SETTLING_TIME: Duration = Duration::from_secs(70);
/// Each of the other edges serves one pull in this time, and so has traffic to report each minute.
const PULL_INTERVAL: Duration = Duration::from_secs(45);

/// Measures the section `idle`.
///
/// # Errors
/// This process may not create namespaces, a node does not start, or a pull fails.
pub async fn measure(bench: &Bench) -> anyhow::Result<(Vec<Row>, Vec<String>)> {
    let mut network = Network::new("idle");
    let (mut cluster, switch) = centre(bench, &mut network).await?;
    let path = Client::beside(&cluster.nodes[0]).push(Some(Cluster::user_and_password()), 1000).await?;
    let (namespace, address, link) = network.far_node(&switch, QUALITY)?;
    forget_connections(&namespace)?;
    let (namespace, region) = (Some(namespace), "site".into());
    cluster
        .join(
            vec![NodePlacement { namespace, address, region, is_metered: true, ..NodePlacement::local(0) }],
            true,
        )
        .await?;
    let (alone, [budget, routed_budget]) = count(bench, &cluster, &link).await?;
    let delay = change_delay(&cluster).await?;

    for number in 0..bench.scale.edges {
        let (region, zone) = ("others".into(), format!("site-{number}"));
        cluster
            .join(
                vec![NodePlacement { region, zone, low_priority: true, ..cluster.nodes[0].place.clone() }],
                true,
            )
            .await?;
    }
    let pulls = async {
        for node in cluster.nodes[EDGE + 1..].iter().cycle() {
            pull(&[Client::beside(node)], &path).await?;
            sleep(PULL_INTERVAL / u32::try_from(bench.scale.edges)?).await;
        }
        anyhow::bail!("there are no other edges")
    };
    let (beside, _) = tokio::select! {
        counted = count(bench, &cluster, &link) => counted?,
        failed = pulls => return failed,
    };
    let what = format!("an idle edge beside {} that serve pulls", bench.scale.edges);
    let rows = vec![
        Row::new("an idle edge", "MB a day", alone).target(Target::Max(5.0)),
        budget,
        routed_budget,
        Row::new("a change reaches the idle edge", "s at most", delay).target(Target::Max(1.0)),
        Row::new(what, "MB a day", beside).compared_with("alone", alone).target(Target::MaxRatio(2.0)),
    ];
    let note = format!(
        "Idle edge: behind a firewall that forgets after 30 s; {} s of Ethernet frames in both directions.",
        bench.scale.idle_seconds
    );
    Ok((rows, vec![note]))
}

/// Returns the MB a day, and the rows about the budget.
async fn count(bench: &Bench, cluster: &Cluster, link: &FarLink) -> anyhow::Result<(f64, [Row; 2])> {
    let counts =
        || anyhow::Ok((metric(cluster, EDGE, "wide_area_used_bytes")?, carried(link), link.arp_bytes()));
    sleep(SETTLING_TIME).await;
    let before = counts()?;
    sleep(Duration::from_secs(bench.scale.idle_seconds)).await;
    let after = counts()?;
    let (counted, bytes, arp) = (after.0 - before.0, after.1 - before.1, after.2 - before.2);

    Ok((
        bytes as f64 * 86_400.0 / bench.scale.idle_seconds as f64 / 1e6,
        [
            budget_row("an idle edge", counted, bytes),
            budget_row("an idle edge, without ARP", counted, bytes - arp),
        ],
    ))
}

async fn change_delay(cluster: &Cluster) -> anyhow::Result<f64> {
    cluster.run_operator_command(&["repo", "create", "bench/new"]).context("a change")?;
    let (begin, index) = (Instant::now(), metric(cluster, 0, "raft_applied_index")?);
    wait_for("the change", SETTLING_TIME, async || {
        (metric(cluster, EDGE, "raft_applied_index").ok()? >= index).then_some(())
    })
    .await?;
    Ok(begin.elapsed().as_secs_f64())
}
