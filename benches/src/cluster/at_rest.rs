//! Measures the bytes and the processor time of three full nodes that have no clients.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::Bench;
use super::network::Network;
use super::shoal::{Cluster, NodePlacement};
use super::table::{Row, Target};

/// Time for the first probes and the last changes of a new cluster.
const SETTLING_TIME: Duration = Duration::from_secs(10);
const SECONDS_PER_DAY: f64 = 86_400.0;

/// Measures the section `rest`.
///
/// # Errors
/// The network cannot be created, or a node does not start.
pub async fn measure(bench: &Bench) -> anyhow::Result<(Vec<Row>, Vec<String>)> {
    let mut network = Network::new("rest");
    let switch = network.switch("switch")?;
    let (mut places, mut interfaces) = (Vec::new(), Vec::new());
    for index in 0..3 {
        let (namespace, address, interface) = network.node(&switch, None)?;
        places.push(NodePlacement { namespace: Some(namespace), address, ..NodePlacement::local(index) });
        interfaces.push(interface);
    }
    let mut cluster = Cluster::start(bench, &bench.disk.join("rest"), places.remove(0)).await?;
    cluster.join(places, false).await?;
    cluster.wait_until_settled().await?;
    sleep(SETTLING_TIME).await;
    let sent = || interfaces.iter().map(|interface| Ok(interface.bytes()?.1)).sum::<anyhow::Result<u64>>();
    let (before, cpu_before, start) = (sent()?, cluster.cpu_seconds(), Instant::now());
    sleep(Duration::from_secs(bench.scale.idle_seconds)).await;
    let gigabytes = (sent()? - before) as f64 / 1e9 * SECONDS_PER_DAY / start.elapsed().as_secs_f64();
    let note = format!("At rest: the Ethernet frames that the nodes send in {} s.", bench.scale.idle_seconds);
    let percent = (cluster.cpu_seconds() - cpu_before) * 100.0 / start.elapsed().as_secs_f64();
    let row = |figure, value, most| Row::new("three idle nodes", figure, value).target(Target::Max(most));
    Ok((vec![row("GB a day", gigabytes, 1.0), row("% of a core", percent, 2.5)], vec![note]))
}
