//! `shoal node replace`: moves the copies and the vote of one node to another, and removes the old one.
//!
//! Each step can be repeated, so an interrupted command continues when it is run again.

use std::io::Write;
use std::time::{Duration, Instant};

use proto::admin::{Node, NodeReplacement, Status};

use crate::CommonArgs;
use crate::client::{Client, ClientError};
use crate::commands::drain::drain_and_remove;
use crate::commands::node_view::{node_path, show};
use crate::output::render;
use crate::waiting::Waiting;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, clap::Args)]
pub struct ReplaceArgs {
    /// Node to remove; it may be unreachable
    #[arg(value_name = "OLD", add = crate::complete::node())]
    old: String,
    /// Node that takes over; it must have joined
    #[arg(value_name = "NEW", add = crate::complete::node())]
    new: String,
    /// Maximum time to wait until the copies are moved
    #[arg(long, default_value = "12h", value_parser = humantime::parse_duration, value_name = "TIME")]
    timeout: Duration,
    #[command(flatten)]
    options: CommonArgs,
}

pub(crate) fn run(replace: &ReplaceArgs) -> Result<String, ClientError> {
    let client = replace.options.client()?.without_progress();
    let request = NodeReplacement { by: replace.new.clone() };
    let old: Node = client.post(&format!("{}/replace", node_path(&replace.old)), &request)?;
    drain_and_remove(&client, &old.id, replace.timeout)?;
    print_progress(&format!("{} is removed", old.id));
    wait_for_voters(&client, &old.id, replace.timeout)?;
    let new: Node = client.get(&node_path(&replace.new))?;
    Ok(render(replace.options.output, &new, show))
}

/// Waits until the old node is no longer a member, and the cluster has as many voters as it should.
fn wait_for_voters(client: &Client, old: &str, timeout: Duration) -> Result<(), ClientError> {
    let (began, mut waiting) = (Instant::now(), Waiting::new());
    loop {
        let status: Status = client.get("status")?;
        let is_gone = status.nodes.iter().all(|node| node.id != old);
        let wanted = status.voters_wanted;
        if is_gone && status.quorum && status.voters >= wanted {
            print_progress(&format!("{} voters, {} may fail", status.voters, status.voters_spare));
            return Ok(());
        }
        if began.elapsed() > timeout {
            return Err(ClientError::Timeout(format!("{} voters of {wanted}", status.voters)));
        }
        let awaited = format!("a quorum of {wanted} voters without {old}; there are {}", status.voters);
        waiting.sleep(client, &awaited, POLL_INTERVAL);
    }
}

/// Prints progress to standard error. Standard output only has the result.
fn print_progress(text: &str) {
    let _ = writeln!(std::io::stderr(), "{text}");
}
