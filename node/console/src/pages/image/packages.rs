//! Packages that a scan has found in an image.

use askama::Template;
use proto::admin::images::PlatformImage;

use super::place::{ImagePlace, PlatformLink};
use super::rights::ImageRights;
use crate::commands::quote;
use crate::frame::Frame;
use crate::pages::paging::{PAGE_SIZE, Paging};
use crate::text::{count, shorten};

#[derive(Template)]
#[template(path = "packages.html")]
pub struct PackagesPage {
    frame: Frame,
    place: ImagePlace,
    summary: String,
    platforms: Vec<PlatformLink>,
    /// Why there are no rows.
    missing: Option<String>,
    rows: Vec<ListedPackage>,
    /// Command that prints the whole list.
    command: String,
    paging: Paging,
}

/// A component of the image's bill of materials.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ListedPackage {
    pub name: String,
    pub version: String,
    /// File in which the scan found the package.
    pub path: String,
}

impl PackagesPage {
    /// Shows one page of the packages, sorted by name, or why they are unknown. `start` is the number of packages to skip.
    /// `shown` is the one of `platforms` that has them.
    pub fn new(
        frame: Frame,
        (name, rights): (&str, ImageRights),
        (platforms, shown): (&[PlatformImage], Option<&PlatformImage>),
        packages: Result<Vec<ListedPackage>, String>,
        start: usize,
    ) -> Self {
        let place = ImagePlace::new(&frame, name, rights, "Packages");
        let summary = packages.as_ref().map(|all| count(all.len() as u64, "package")).unwrap_or_default();
        let missing = match &packages {
            Ok(all) => all.is_empty().then(|| "The scan found no package.".to_owned()),
            Err(reason) => Some(shorten(reason)),
        };
        let mut packages = packages.unwrap_or_default();
        packages.sort();
        let digest = shown.map_or("", |shown| shown.digest.as_str());
        let link = |after: &str| {
            frame.link(&place.path, &[("view", "packages"), ("platform", digest), ("after", after)])
        };
        let end = start.saturating_add(PAGE_SIZE);
        let next = (end < packages.len()).then(|| link(&end.to_string()));
        let row = |ListedPackage { name, version, path }: &ListedPackage| ListedPackage {
            name: shorten(name),
            version: shorten(version),
            path: shorten(path),
        };
        let repository = name.split(['@', ':']).next().unwrap_or_default();
        let image = if shown.is_some() { format!("{repository}@{digest}") } else { name.to_owned() };
        let mut command = format!("shoal image sbom {}", quote(&image));
        if !frame.registry.is_empty() {
            command += &format!(" --registry {}", quote(&frame.registry));
        }
        Self {
            summary,
            missing,
            platforms: place.platforms(&frame, &[("view", "packages")], platforms, digest),
            rows: packages.iter().skip(start).take(PAGE_SIZE).map(row).collect(),
            command,
            paging: Paging { first: link(""), next, is_later: start > 0 },
            place,
            frame,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packages_come_in_pages_by_name_and_stay_text() {
        let package = |number: usize| ListedPackage {
            name: format!("lib{number:03}"),
            version: "<b>".to_owned(),
            path: "usr/\u{202e}".to_owned(),
        };
        let page = |start| {
            let packages = (0..120).rev().map(package).collect();
            PackagesPage::new(
                Frame::default(),
                ("team/app:v1", ImageRights::default()),
                (&[], None),
                Ok(packages),
                start,
            )
            .render()
            .expect("a page")
        };
        let first = page(0);
        for text in
            ["120 packages", "lib000", "lib049", "after=50", "[U+202E]", "shoal image sbom team/app:v1"]
        {
            assert!(first.contains(text), "{text}: {first}");
        }
        assert!(!first.contains("lib050") && !first.contains("<b>"), "{first}");
        assert!(page(100).contains("lib119") && !page(100).contains("Next"));
    }
}
