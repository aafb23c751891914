//! One image: how to pull it, what it runs, its layers, its signatures, and whether it is vulnerable.

mod change;
mod comparison;
mod configuration;
mod copy;
mod deletions;
mod difference;
mod export;
mod findings;
mod layers;
mod packages;
mod place;
mod rights;

use askama::Template;
use proto::admin::gate::GateCheck;
use proto::admin::images::{ArtifactKind, HelmChart, ImageDetails, ImageInfo};
use proto::admin::scan::ScanResult;

use super::about::About;
use super::gate::GateVerdict;
use super::image_row::{finding_counts, scan_state};
use super::severity::{SeverityBadge, badges};
use crate::commands::RegistryAddress;
use crate::frame::Frame;
use crate::text::{DisplayTime, author, short_digest, shorten, size, visible};
pub use change::ChangeKind;
pub use comparison::{ComparedImage, ComparisonPage};
use configuration::Configuration;
pub use copy::{CopyForm, CopyPage};
pub use deletions::DELETE_IMAGES;
pub use export::findings_csv;
pub use findings::{FindingFilter, FindingsPage};
use layers::Layers;
pub use packages::{ListedPackage, PackagesPage};
pub(super) use place::TextLink;
use place::{ImagePlace, PlatformLink};
pub use rights::ImageRights;

/// Maximum number of other tags on the page.
const MAX_TAGS: usize = 50;

#[derive(Template)]
#[template(path = "image.html")]
pub struct ImagePage {
    frame: Frame,
    place: ImagePlace,
    digest: String,
    summary: String,
    pushed: DisplayTime,
    author: String,
    last_pull: Option<DisplayTime>,
    other_tags: Vec<TextLink>,
    about: About,
    gate: Option<GateVerdict>,
    notes: Vec<String>,
    /// Addresses of the form that copies the image: within its repository, and to another one.
    tagging: Option<String>,
    promotion: Option<String>,
    buttons: Vec<ChangeButton>,
    /// Address of the page on which the user confirms the deletion of the image.
    deletion: Option<String>,
    /// Link to the form that recalls the image, or to its recall.
    recall: Option<TextLink>,
    /// Reason of that recall.
    recalled: Option<String>,
    pulls: [String; 2],
    docker_setting: Option<String>,
    platforms: Vec<PlatformLink>,
    signers: String,
    attached: Vec<TextLink>,
    indexes: Vec<TextLink>,
    chart: Option<HelmChart>,
    configuration: Option<Configuration>,
    layers: Option<Layers>,
    findings: Vec<String>,
    severities: Vec<SeverityBadge>,
    may_read_findings: bool,
    /// Date of the advisories with which the image was compared.
    compared: String,
}

/// Documents that the page shows.
pub struct ImageFacts<'a> {
    /// Such as `team/app:v1`.
    pub name: &'a str,
    pub details: &'a ImageDetails,
    /// The image for the chosen platform, if `details` is about an index.
    pub platform: Option<&'a ImageDetails>,
    /// `None`: the user may not see it.
    pub gate: Option<&'a GateCheck>,
    /// `None`: there is no scan, or the user may not see it.
    pub scan: Option<&'a ScanResult>,
    pub rights: ImageRights,
    pub address: &'a RegistryAddress,
    pub now_ms: u64,
}

/// Button for a change that is made at once, without a page that asks for confirmation.
struct ChangeButton {
    text: &'static str,
    change: &'static str,
}

impl ImagePage {
    pub fn new(frame: Frame, facts: &ImageFacts<'_>) -> Self {
        let ImageFacts { name, details, platform, gate, scan, rights, address, now_ms } = *facts;
        let (image, repository) = (&details.image, details.repository.as_str());
        let place = ImagePlace::new(&frame, name, rights, "Details");
        let copy = |to: &str| frame.link(&place.path, &[("do", ChangeKind::Copy.name()), ("repository", to)]);
        let link = |text: String, reference: &str| TextLink {
            text,
            address: frame.link(&format!("/repositories/{repository}{reference}"), &[]),
        };
        let by_digest = |text: String, digest: &str| link(text, &format!("@{digest}"));
        let is_other = |tag: &&String| !name.ends_with(&format!(":{tag}"));
        let other_tags = image.tags.iter().filter(is_other).take(MAX_TAGS);
        let attached = details.attached.iter().map(|artifact| {
            let kind = artifact.artifact_type.as_deref().unwrap_or_default();
            by_digest(artifact_name(kind), &artifact.digest)
        });
        let shown = platform.unwrap_or(details);
        let pull = |name: &str| address.pull(name, image.artifact_type.as_deref());
        let compared =
            scan.and_then(|scan| scan.report.as_ref()).and_then(|report| report.data_changed.get(..10));
        Self {
            digest: image.digest.clone(),
            summary: size(image.size_bytes),
            pushed: DisplayTime::new(image.pushed_ms, now_ms),
            author: image.pushed_by.as_deref().map(author).unwrap_or_default(),
            last_pull: image.last_pulled_ms.map(|pulled_ms| DisplayTime::new(pulled_ms, now_ms)),
            other_tags: other_tags.map(|tag| link(shorten(tag), &format!(":{tag}"))).collect(),
            about: About::new(&details.about),
            gate: gate.and_then(GateVerdict::new),
            notes: notes(image, now_ms),
            tagging: rights.may_tag.then(|| copy(repository)),
            promotion: rights.may_promote.then(|| copy("")),
            buttons: buttons(image, rights, now_ms),
            deletion: rights.may_delete.then(|| {
                let parameters = [("do", ChangeKind::Delete.name()), ("current", image.digest.as_str())];
                frame.link(&place.path, &parameters)
            }),
            recall: rights.may_recall.then(|| recall_link(&frame, repository, image)),
            recalled: image.recalled.as_ref().map(|recalled| visible(&recalled.reason)),
            pulls: [pull(name), pull(&format!("{repository}@{}", image.digest))],
            docker_setting: address.docker_setting(),
            platforms: place.platforms(&frame, &[], &details.images, &shown.image.digest),
            signers: gate.map(|gate| shorten(&gate.signers.join(", "))).unwrap_or_default(),
            attached: attached.collect(),
            indexes: details.indexes.iter().map(|digest| by_digest(short_digest(digest), digest)).collect(),
            chart: details.chart.as_ref().map(visible_chart),
            configuration: shown.configuration.as_ref().map(Configuration::new),
            layers: (!shown.layers.is_empty()).then(|| Layers::new(&shown.layers)),
            findings: findings_of_platform(image, &shown.image, scan),
            severities: shown.image.findings.as_ref().map(badges).unwrap_or_default(),
            may_read_findings: rights.may_read_findings,
            compared: compared.map(visible).unwrap_or_default(),
            place,
            frame,
        }
    }
}

fn recall_link(frame: &Frame, repository: &str, image: &ImageInfo) -> TextLink {
    let link = |text: &str, parameters: &[(&str, &str)]| TextLink {
        text: text.to_owned(),
        address: frame.link("/settings/recalls", parameters),
    };
    match &image.recalled {
        Some(recalled) => link("Show recall", &[("digest", &recalled.digest.to_string())]),
        None => link("Recall…", &[("do", "add"), ("image", &format!("{repository}@{}", image.digest))]),
    }
}

fn visible_chart(chart: &HelmChart) -> HelmChart {
    HelmChart {
        name: shorten(&chart.name),
        version: shorten(&chart.version),
        app_version: chart.app_version.as_deref().map(shorten),
        description: None,
        values: chart.values.as_ref().map(|values| values.lines().map(|line| visible(line) + "\n").collect()),
    }
}

fn is_protected(image: &ImageInfo, now_ms: u64) -> bool {
    image.protected_until_ms.is_some_and(|until_ms| until_ms > now_ms)
}

fn notes(image: &ImageInfo, now_ms: u64) -> Vec<String> {
    let mut notes = Vec::new();
    if image.archived {
        notes.push("This image is archived. It cannot be pulled until it is restored.".to_owned());
    }
    if is_protected(image, now_ms) {
        let until = image.protected_until_ms.filter(|until_ms| *until_ms < u64::MAX);
        let until = until.map(|until_ms| format!(" until {}", DisplayTime::new(until_ms, now_ms).text));
        notes.push(format!("This image is protected from deletion{}.", until.unwrap_or_default()));
    }
    notes
}

fn buttons(image: &ImageInfo, rights: ImageRights, now_ms: u64) -> Vec<ChangeButton> {
    let scan = ChangeButton { text: "Scan", change: ChangeKind::Scan.name() };
    let protection = if is_protected(image, now_ms) {
        ChangeButton { text: "End protection", change: ChangeKind::Unprotect.name() }
    } else {
        ChangeButton { text: "Protect", change: ChangeKind::Protect.name() }
    };
    let scan = rights.may_scan.then_some(scan);
    scan.into_iter().chain(rights.may_protect.then_some(protection)).collect()
}

/// Says what an attached artifact is.
fn artifact_name(kind: &str) -> String {
    match ArtifactKind::of(kind) {
        Some(name) => format!("{name} ({})", shorten(kind)),
        None if kind.is_empty() => "artifact of unknown type".to_owned(),
        None => shorten(kind),
    }
}

/// Describes the findings of the image that the page shows, besides their counts, and those of its whole index if they
/// differ.
fn findings_of_platform(index: &ImageInfo, shown: &ImageInfo, scan: Option<&ScanResult>) -> Vec<String> {
    let is_running = scan.is_some_and(|scan| scan.scan.status == findings::IN_PROGRESS);
    let state = if is_running { "A scan is running." } else { scan_state(shown) };
    let report = scan.and_then(|scan| scan.report.as_ref());
    let worst =
        report.and_then(|report| report.findings.iter().find(|finding| finding.is_counted())).map(|worst| {
            format!(
                "The worst is in {}, {}",
                shorten(&format!("{} {}", worst.package, worst.version)),
                findings::fix(worst)
            )
        });
    let of_all = Some(finding_counts(index)).filter(|of_all| *of_all != finding_counts(shown));
    let of_all = of_all.map(|of_all| format!("All platforms: {of_all}"));
    [state.to_owned()].into_iter().filter(|state| !state.is_empty()).chain(worst).chain(of_all).collect()
}

#[cfg(test)]
#[path = "image_test.rs"]
mod tests;
