//! `shoal scrub`: checks all copies on one node against their digests.

use std::time::Duration;

use clap::Subcommand;
use proto::admin::Scrub;

use crate::CommonArgs;
use crate::client::ClientError;
use crate::output::{bytes, format_time, pairs, render};
use crate::waiting::Waiting;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Show the progress of the scrub on the node at --url, and the result of its last pass.
    Show(CommonArgs),
    /// Start a pass on the node at --url now, without the speed limit of --scrub-rate.
    Start {
        /// Wait until the pass has ended
        #[arg(long)]
        wait: bool,
        #[command(flatten)]
        options: CommonArgs,
    },
}

pub(crate) fn run(command: Command) -> Result<String, ClientError> {
    match command {
        Command::Show(options) => options.get("scrub", table),
        Command::Start { wait, options } => {
            let client = options.client()?;
            let begun: Scrub = client.post("scrub", &())?;
            let (mut scrub, mut waiting) = (begun.clone(), Waiting::new());
            while wait && scrub.running && scrub.passes == begun.passes {
                let awaited = format!("the scrub, which has checked {}", bytes(scrub.checked_bytes));
                waiting.sleep(&client, &awaited, POLL_INTERVAL);
                scrub = client.get("scrub")?;
            }
            Ok(render(options.output, &scrub, table))
        }
    }
}

fn table(scrub: &Scrub) -> String {
    let state = match (scrub.running, scrub.unlimited) {
        (true, true) => "running without a limit",
        (true, false) => "running",
        (false, _) => "waiting for its next pass",
    };
    let time = |ms: Option<u64>| ms.map_or("never".to_owned(), format_time);
    pairs([
        ("scrub", state.to_owned()),
        ("pass began", time(scrub.began_ms)),
        ("checked", bytes(scrub.checked_bytes)),
        ("damaged copies", scrub.found.to_string()),
        ("last pass ended", time(scrub.ended_ms)),
    ])
}
