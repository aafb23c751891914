//! `shoal scan enable` and `disable`: switch scans after each push and the updates of the advisories together.

use std::io::{self, Write as _};
use std::time::Duration;

use proto::admin::scan::{ScanOnPush, ScanOnPushPatterns};
use proto::admin::setting::Changed;
use proto::admin::vulndb::{UpdateSettings, UpdateStatus};

use crate::client::{Client, ClientError};
use crate::commands::registry_args::RegistryArgs;
use crate::commands::setting;
use crate::commands::vulndb::sources::{self, SourceArgs};
use crate::commands::vulndb::status::wait_for_update;
use crate::output::render;

const ALL_REPOSITORIES: &str = "*";

#[derive(Debug, clap::Args)]
pub struct EnableArgs {
    /// Time between two updates
    #[arg(long, value_name = "TIME", default_value = "24h", value_parser = humantime::parse_duration)]
    every: Duration,
    /// Download these ecosystems now, such as Debian,PyPI. Others follow when an image needs them, except Wolfi and
    /// Chainguard, whose licence forbids commercial use
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    ecosystems: Vec<String>,
    /// Do not wait for the first update
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    sources: SourceArgs,
    #[command(flatten)]
    args: RegistryArgs,
}

pub(super) fn enable(enable: EnableArgs) -> Result<String, ClientError> {
    let EnableArgs { every, ecosystems, no_wait, sources, args } = enable;
    let client = args.client()?;
    let ecosystems = ecosystems.iter().map(|name| name.trim().to_owned()).collect();
    let settings = UpdateSettings { urls: sources.urls(), interval_seconds: every.as_secs(), ecosystems };
    let _ = write!(
        io::stderr(),
        "the cluster will download vulnerability data from:\n{}",
        sources::list(&settings.urls)
    );
    let before: UpdateStatus = client.get("advisories/updates")?;
    let Changed::<UpdateStatus> { result: status, difference } =
        client.post("advisories/updates", &settings)?;
    setting::report(&difference);
    let ScanOnPushPatterns { patterns } = client.get(&args.path("scans/on-push", &[]))?;
    // A change of the settings keeps the operator's choice of repositories.
    let intro = if before.settings.is_some() && !patterns.is_empty() {
        format!("scanned after each push: {}\n", patterns.join(", "))
    } else {
        scan_all_on_push(&client, &args, true)?;
        let registry = args.option();
        format!(
            "images are scanned after each push; `shoal scan run '*'{registry}` scans those that are already here\n"
        )
    };
    if no_wait {
        return Ok(render(args.options.output, &status, |_| {
            format!("{intro}`shoal vulndb status` shows the first update\n")
        }));
    }
    wait_for_update(&client, status, args.options.output, &format!("{intro}\n"))
}

pub(super) fn disable(args: &RegistryArgs) -> Result<String, ClientError> {
    let client = args.client()?;
    let status: UpdateStatus = client.delete("advisories/updates")?;
    let ScanOnPushPatterns { mut patterns } = client.get(&args.path("scans/on-push", &[]))?;
    if patterns.extract_if(.., |pattern| pattern == ALL_REPOSITORIES).count() > 0 {
        scan_all_on_push(&client, args, false)?;
    }
    let others = if patterns.is_empty() {
        String::new()
    } else {
        format!("still scanned after each push: {}\n", patterns.join(", "))
    };
    let text =
        format!("the cluster contacts no source any more; advisories, results and gates stay\n{others}");
    Ok(render(args.options.output, &status, |_| text))
}

fn scan_all_on_push(client: &Client, args: &RegistryArgs, is_on: bool) -> Result<(), ClientError> {
    let request = ScanOnPush { registry: args.registry(), repositories: ALL_REPOSITORIES.to_owned(), is_on };
    client.post::<ScanOnPush>("scans/on-push", &request).map(drop)
}
