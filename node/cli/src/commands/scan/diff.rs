//! `shoal scan diff`: compares the findings of two images. For indexes, compares the images of matching platforms.

use std::collections::{BTreeMap, BTreeSet};

use proto::admin::images::ImageDetails;
use proto::admin::scan::{PlatformScan, ScanResult};
use proto::finding::Severity;

use super::result::{ImageArgs, findings, image_name, is_platform, select_platform};
use crate::client::{Client, ClientError};
use crate::commands::registry_args::RegistryArgs;
use crate::output::{columns, render, warn};

/// Severities by name of the vulnerability and affected package.
type Findings = BTreeMap<(String, String), Severity>;

/// Finding that only one image has. The output is sorted by the fields, in this order.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Difference {
    /// `+` if only the new image has the finding, `-` if only the old one has it.
    sign: &'static str,
    /// Name of the vulnerability.
    name: String,
    package: String,
    severity: Severity,
}

/// Images to compare.
#[derive(Debug, Default)]
struct Pairs<'a> {
    images: Vec<[&'a PlatformScan; 2]>,
    /// Platforms that only one of two indexes has.
    unmatched: Vec<&'a str>,
}

pub(super) fn run(image: &ImageArgs, other: &str) -> Result<String, ClientError> {
    let ImageArgs { image, platform, args } = image;
    let client = args.client()?;
    let (old, new) = (findings(&client, args, image)?, findings(&client, args, other)?);
    if platform.is_some() && old.images.is_empty() && new.images.is_empty() {
        return Err(ClientError::refused("both are single images: omit --platform"));
    }
    let (mut old, mut new) = (images(old, platform.as_deref())?, images(new, platform.as_deref())?);
    if old.len() + new.len() > 2 {
        add_platform(&client, args, &mut old)?;
        add_platform(&client, args, &mut new)?;
    }
    let pairs = pair(&old, &new);
    if pairs.images.is_empty() {
        return Err(ClientError::refused(
            "the images have no platform in common: choose one of an index with --platform",
        ));
    }
    if !pairs.unmatched.is_empty() {
        warn(&format!("not compared, because only one index has it: {}", pairs.unmatched.join(", ")));
    }
    let mut differences = BTreeSet::new();
    for [old, new] in pairs.images {
        let (old, new) = (counted_findings(&client, args, old)?, counted_findings(&client, args, new)?);
        differences.extend(difference(&old, &new));
    }
    let row = |Difference { sign, name, package, severity }| {
        vec![sign.to_owned(), severity.to_string(), name, package]
    };
    let rows: Vec<Vec<String>> = differences.into_iter().map(row).collect();
    Ok(render(args.options.output, &rows, |rows| {
        if rows.is_empty() {
            return "both images have the same findings\n".to_owned();
        }
        columns(&["", "SEVERITY", "NAME", "PACKAGE"], rows.iter().cloned())
    }))
}

/// Returns the images of an index, or only that for `platform`. For a single image, returns the image itself.
fn images(result: ScanResult, platform: Option<&str>) -> Result<Vec<PlatformScan>, ClientError> {
    match platform {
        _ if result.images.is_empty() => {
            Ok(vec![PlatformScan { platform: String::new(), scan: result.scan }])
        }
        None => Ok(result.images),
        Some(platform) => Ok(vec![select_platform(&result.images, platform)?.clone()]),
    }
}

/// Reads the platform of a single image.
fn add_platform(
    client: &Client,
    args: &RegistryArgs,
    images: &mut [PlatformScan],
) -> Result<(), ClientError> {
    if let [image] = images
        && image.platform.is_empty()
    {
        let name = image_name(image);
        let details: ImageDetails = client.get(&args.path("images/show", &[("image", &name)]))?;
        image.platform = details.image.platforms.into_iter().next().unwrap_or_default();
    }
    Ok(())
}

/// Pairs the images for the same platform. Two single images are compared whatever their platforms are.
fn pair<'a>(old: &'a [PlatformScan], new: &'a [PlatformScan]) -> Pairs<'a> {
    if let ([old], [new]) = (old, new) {
        return Pairs { images: vec![[old, new]], unmatched: Vec::new() };
    }
    let mut pairs = Pairs::default();
    for image in old {
        match new.iter().find(|other| is_same_platform(image, other)) {
            Some(other) => pairs.images.push([image, other]),
            None => pairs.unmatched.push(&image.platform),
        }
    }
    let is_unmatched = |image: &&PlatformScan| !old.iter().any(|other| is_same_platform(image, other));
    pairs.unmatched.extend(new.iter().filter(is_unmatched).map(|image| image.platform.as_str()));
    if old.len() == 1 || new.len() == 1 {
        pairs.unmatched.clear();
    }
    pairs
}

fn is_same_platform(a: &PlatformScan, b: &PlatformScan) -> bool {
    is_platform(&a.platform, &b.platform) || is_platform(&b.platform, &a.platform)
}

fn counted_findings(
    client: &Client,
    args: &RegistryArgs,
    image: &PlatformScan,
) -> Result<Findings, ClientError> {
    let result = findings(client, args, &image_name(image))?;
    let message = || format!("{}: {}", image_name(image), result.scan.description);
    let report = result.report.as_ref().ok_or_else(|| ClientError::refused(message()))?;
    if report.coverage.gaps().next().is_some() {
        let (name, registry) = (image_name(image), args.option());
        warn(&format!(
            "{name} was not scanned completely, so it may have more findings: see `shoal scan show {name}{registry}`"
        ));
    }
    let counted = report.findings.iter().filter(|finding| finding.is_counted());
    Ok(counted.map(|finding| ((finding.name.clone(), finding.package.clone()), finding.severity)).collect())
}

fn difference(old: &Findings, new: &Findings) -> Vec<Difference> {
    let only = |these: &Findings, those: &Findings, sign: &'static str| {
        let missing = these.iter().filter(|(key, _)| !those.contains_key(*key));
        missing
            .map(|((name, package), severity)| Difference {
                sign,
                name: name.clone(),
                package: package.clone(),
                severity: *severity,
            })
            .collect::<Vec<_>>()
    };
    [only(new, old, "+"), only(old, new, "-")].concat()
}

#[cfg(test)]
mod tests {
    use proto::admin::scan::ScanInfo;

    use super::*;

    fn index(platforms: &[&str]) -> Vec<PlatformScan> {
        let scan = ScanInfo {
            registry: String::new(),
            repository: "app".to_owned(),
            digest: String::new(),
            tags: Vec::new(),
            index_tags: Vec::new(),
            status: "COMPLETE".to_owned(),
            description: String::new(),
            ended_ms: None,
            counts: BTreeMap::new(),
            part_of: None,
        };
        let image = |platform: &&str| PlatformScan { platform: (*platform).to_owned(), scan: scan.clone() };
        platforms.iter().map(image).collect()
    }

    #[test]
    fn images_for_the_same_platform_are_compared() {
        const ALL_MATCHED: &[&str] = &[];
        let (amd64, arm64, v8) = ("linux/amd64", "linux/arm64", "linux/arm64/v8");
        for (old, new, expected, unmatched) in [
            (&[amd64, v8][..], &[arm64][..], &[(v8, arm64)][..], ALL_MATCHED),
            (&[arm64], &[amd64, v8], &[(arm64, v8)], ALL_MATCHED),
            (&[amd64], &[arm64], &[(amd64, arm64)], ALL_MATCHED),
            (&[""], &[arm64], &[("", arm64)], ALL_MATCHED),
            (&[""], &[amd64, arm64], &[], ALL_MATCHED),
            (&[amd64, arm64], &[arm64, amd64], &[(amd64, amd64), (arm64, arm64)], ALL_MATCHED),
            (&[amd64, "linux/s390x"], &[amd64, arm64], &[(amd64, amd64)], &["linux/s390x", arm64]),
        ] {
            let (old, new) = (index(old), index(new));
            let pairs = pair(&old, &new);
            let platforms: Vec<(&str, &str)> = pairs
                .images
                .iter()
                .map(|[old, new]| (old.platform.as_str(), new.platform.as_str()))
                .collect();
            assert_eq!((&platforms[..], &pairs.unmatched[..]), (expected, unmatched));
        }
    }

    #[test]
    fn findings_of_one_image_only_are_marked() {
        let findings = |names: &[&str]| -> Findings {
            names.iter().map(|name| (((*name).to_owned(), "tar".to_owned()), Severity::High)).collect()
        };
        let difference = difference(&findings(&["CVE-1", "CVE-2"]), &findings(&["CVE-2", "CVE-3"]));
        let signs: Vec<_> =
            difference.iter().map(|Difference { sign, name, .. }| format!("{sign}{name}")).collect();
        assert_eq!(signs, ["+CVE-3", "-CVE-1"]);
    }
}
