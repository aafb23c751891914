//! `shoal scan run`: starts scans and waits for their results.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use proto::admin::images::{ImageInfo, ImageListQuery};
use proto::admin::scan::{ScanInfo, ScanRequest, ScanResult};

use super::result::{findings, image_name, select_platform};
use crate::client::{Client, ClientError};
use crate::commands::finding_filter::FindingFilter;
use crate::commands::findings::{list, name, show};
use crate::commands::registry_args::{RegistryArgs, images};
use crate::output::{print, render, warn};
use crate::waiting::Waiting;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum time to wait for the end of a scan.
const SCAN_TIMEOUT: Duration = Duration::from_secs(3600);

#[derive(Debug, clap::Args)]
pub struct StartArgs {
    /// Image such as team/app:v1, or all images of a repository such as team/app, or of several such as 'team/*'
    #[arg(value_name = "IMAGE|REPOSITORY", add = crate::complete::image())]
    image: String,
    /// For an index, show only the findings of this platform, such as linux/arm64
    #[arg(long, value_name = "OS/ARCH")]
    platform: Option<String>,
    #[command(flatten)]
    args: RegistryArgs,
}

pub(super) fn run(start: &StartArgs) -> Result<String, ClientError> {
    let StartArgs { image, platform, args } = start;
    let is_one_image = image.contains([':', '@']);
    if !is_one_image && platform.is_some() {
        return Err(ClientError::refused(
            "--platform is for a single image: name one, such as team/app:v1, or omit --platform",
        ));
    }
    let client = args.client()?;
    if !is_one_image {
        let scans = scan_repositories(&client, args, image)?;
        return finish(render(args.options.output, &scans, |scans| table(scans)), scans.iter());
    }
    request_scan(&client, args, image)?;
    let mut result = wait_for_scan(&client, args, image)?;
    if let Some(platform) = platform {
        result = findings(&client, args, &image_name(select_platform(&result.images, platform)?))?;
    }
    let hidden = FindingFilter::default().apply(&mut result);
    let text = render(args.options.output, &result, |result| show(result, &hidden));
    let own = std::iter::once(&result.scan).filter(|_| result.images.is_empty());
    finish(text, own.chain(result.images.iter().map(|image| &image.scan)))
}

/// Returns `text`. If a scan has ended without a result, prints it and fails.
fn finish<'a>(text: String, scans: impl Iterator<Item = &'a ScanInfo>) -> Result<String, ClientError> {
    let has_failed = |scan: &&ScanInfo| ["FAILED", "IMAGE_SIZE_EXCEEDED"].contains(&scan.status.as_str());
    let failed: Vec<&ScanInfo> = scans.filter(has_failed).collect();
    let Some(first) = failed.first() else { return Ok(text) };
    print(&text);
    let others = if failed.len() > 1 { format!(" and {} more", failed.len() - 1) } else { String::new() };
    let image = name(&first.repository, &first.digest, &first.tags, &first.index_tags);
    Err(ClientError::refused(format!("the scan of {image}{others} failed: {}", first.description)))
}

/// Scans all container images of the repositories that match `pattern`.
fn scan_repositories(
    client: &Client,
    args: &RegistryArgs,
    pattern: &str,
) -> Result<Vec<ScanInfo>, ClientError> {
    let mut names = Vec::new();
    for repository in args.matching(client, pattern)? {
        let query = ImageListQuery {
            registry: args.registry(),
            repository: repository.clone(),
            ..ImageListQuery::default()
        };
        let is_container_image = |image: &ImageInfo| image.artifact_type.is_none();
        let images = images(client, query, usize::MAX)?.into_iter().filter(is_container_image);
        names.extend(images.map(|image| format!("{repository}@{}", image.digest)));
    }
    let requested = request_scans(client, args, names)?;
    requested.iter().map(|name| Ok(wait_for_scan(client, args, name)?.scan)).collect()
}

/// Requests a scan of each image, and returns those that can be scanned. Build caches, for example, are indexes without
/// images. Fails if all requests are refused.
fn request_scans(
    client: &Client,
    args: &RegistryArgs,
    images: Vec<String>,
) -> Result<Vec<String>, ClientError> {
    let (mut requested, mut refusal) = (Vec::new(), None);
    for image in images {
        match request_scan(client, args, &image) {
            Ok(()) => requested.push(image),
            Err(error @ ClientError::Refused { .. }) => {
                warn(&format!("{image} is not scanned: {error}"));
                refusal = Some(error);
            }
            Err(error) => return Err(error),
        }
    }
    match refusal {
        Some(refusal) if requested.is_empty() => Err(refusal),
        _ => Ok(requested),
    }
}

fn request_scan(client: &Client, args: &RegistryArgs, image: &str) -> Result<(), ClientError> {
    let request = ScanRequest { registry: args.registry(), image: image.to_owned() };
    client.post::<ScanInfo>("scans", &request).map(drop)
}

fn wait_for_scan(client: &Client, args: &RegistryArgs, image: &str) -> Result<ScanResult, ClientError> {
    let (began, mut waiting) = (Instant::now(), Waiting::new());
    loop {
        let result = findings(client, args, image)?;
        if result.scan.status != "IN_PROGRESS" {
            return Ok(result);
        }
        if began.elapsed() > SCAN_TIMEOUT {
            return Err(ClientError::Timeout(result.scan.description));
        }
        waiting.sleep(client, &format!("the scan of {image}: {}", result.scan.description), POLL_INTERVAL);
    }
}

/// Formats the scans, and below them the reasons why some have no findings.
fn table(scans: &[ScanInfo]) -> String {
    if scans.is_empty() {
        return "there are no images to scan\n".to_owned();
    }
    let failed = scans.iter().filter(|scan| scan.status != "COMPLETE");
    let reasons: BTreeSet<&str> = failed.map(|scan| scan.description.as_str()).collect();
    let reasons: String = reasons.iter().map(|reason| format!("\n{reason}\n")).collect();
    list(scans) + &reasons
}
