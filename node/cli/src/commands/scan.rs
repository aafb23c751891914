//! `shoal scan`: scans images, and shows and searches their vulnerabilities.

mod diff;
mod enable;
mod on_push;
mod result;
mod start;

use clap::Subcommand;
use proto::admin::scan::Scans;

use super::finding_filter::FindingFilter;
use super::findings::{list, show};
use super::registry_args::RegistryArgs;
use super::{report, search};
use crate::CommonArgs;
use crate::client::ClientError;
use crate::output::{render, warn_if_limited};
use result::ImageArgs;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Scan all images after their push, and download and update the vulnerability data for them
    Enable(Box<enable::EnableArgs>),
    /// Undo `enable`. Advisories, results and gates stay
    Disable(RegistryArgs),
    /// Scan an image, or all images of several repositories, and wait for the results
    Run(start::StartArgs),
    /// Scan the images of repositories after each push
    OnPush(on_push::OnPushArgs),
    /// Show the known vulnerabilities of a scanned image.
    Show {
        #[command(flatten)]
        image: ImageArgs,
        #[command(flatten)]
        filter: FindingFilter,
        /// Show the report of this third-party scanner; see shoal scanner
        #[arg(long, value_name = "SCANNER", conflicts_with = "all", add = crate::complete::scanner())]
        by: Option<String>,
    },
    /// List scanned images with the numbers of their findings.
    List(CommonArgs),
    /// Find all scanned images with a vulnerability or package
    Search {
        /// Any id of the vulnerability, in any case
        #[arg(value_name = "VULNERABILITY", conflicts_with = "package")]
        vulnerability: Option<String>,
        /// Name of the package or of its source package, in any case, with or without its group; or a package URL
        #[arg(long, value_name = "NAME", required_unless_present = "vulnerability")]
        package: Option<String>,
        /// Only versions older than this one, and those that cannot be compared. The epoch may be left out
        #[arg(long, value_name = "VERSION", requires = "package")]
        below: Option<String>,
        #[command(flatten)]
        options: CommonArgs,
    },
    /// Compare the findings of two images, or of the same platforms of two indexes
    Diff {
        #[command(flatten)]
        image: ImageArgs,
        /// Second image. Findings marked + are only in this one, those marked - only in the first
        #[arg(value_name = "OTHER", add = crate::complete::image())]
        other: String,
    },
}

pub(crate) fn run(command: Command) -> Result<String, ClientError> {
    match command {
        Command::Enable(args) => enable::enable(*args),
        Command::Disable(args) => enable::disable(&args),
        Command::Run(images) => start::run(&images),
        Command::OnPush(repositories) => on_push::run(repositories),
        Command::Show { image, filter, by: Some(by) } => {
            let client = image.args.client()?;
            let name = match &image.platform {
                None => image.image.clone(),
                Some(_) => {
                    let scan = image.findings(&client)?.scan;
                    format!("{}@{}", scan.repository, scan.digest)
                }
            };
            let path = image.args.path("findings/others", &[("image", &name)]);
            let (report, hidden) = report::find(&client, &path, &by, &filter)?;
            Ok(render(image.args.options.output, &report, |report| report::show(report, &hidden)))
        }
        Command::Show { image, filter, by: None } => {
            let mut result = image.findings(&image.args.client()?)?;
            let hidden = filter.apply(&mut result);
            Ok(render(image.args.options.output, &result, |result| show(result, &hidden)))
        }
        Command::List(options) => {
            let client = options.client()?;
            let (mut scans, mut after) = (Vec::new(), String::new());
            loop {
                let page: Scans = client.get(&format!("scans{after}"))?;
                scans.extend(page.scans);
                match page.next {
                    Some(next) => after = format!("?after={next}"),
                    None => break warn_if_limited(&page.teams),
                }
            }
            Ok(render(options.output, &scans, |scans| list(scans)))
        }
        Command::Search { vulnerability, package, below, options } => {
            let hits = search::find(&options.client()?, [&package, &below, &vulnerability])?;
            Ok(render(options.output, &hits, search::show))
        }
        Command::Diff { image, other } => diff::run(&image, &other),
    }
}
