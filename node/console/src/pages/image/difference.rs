//! Finds the differences between two images. Pure functions.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use proto::admin::images::{ImageDetails, LayerInfo};
use proto::digest::{Algorithm, Digest};
use proto::finding::Finding;

use super::packages::ListedPackage;
use crate::commands::quote;
use crate::text::short_digest;

/// A named value that only one image has, or that the two have differently.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Change {
    pub(super) name: String,
    pub(super) old: Option<String>,
    pub(super) new: Option<String>,
}

pub(super) type Values = BTreeMap<String, String>;

/// Returns the changes, sorted by name.
pub(super) fn changes(old: &Values, new: &Values) -> Vec<Change> {
    let names: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
    let changed = names.into_iter().filter(|name| old.get(*name) != new.get(*name));
    changed
        .map(|name| Change { name: name.clone(), old: old.get(name).cloned(), new: new.get(name).cloned() })
        .collect()
}

/// Returns the layers that `other` lacks, each once.
pub(super) fn layers_without<'a>(layers: &'a [LayerInfo], other: &[LayerInfo]) -> Vec<&'a LayerInfo> {
    let mut known: BTreeSet<&str> = other.iter().map(|layer| layer.digest.as_str()).collect();
    layers.iter().filter(|layer| known.insert(&layer.digest)).collect()
}

/// Returns the findings that count, and that `other` lacks in the same package; the most severe first.
pub(super) fn findings_without<'a>(findings: &'a [Finding], other: &'a [Finding]) -> Vec<&'a Finding> {
    let counted = |findings: &'a [Finding]| findings.iter().filter(|finding| finding.is_counted());
    let key = |finding: &'a Finding| (&finding.name, finding.kind, &finding.package);
    let mut known: BTreeSet<_> = counted(other).map(key).collect();
    let mut found: Vec<_> = counted(findings).filter(|finding| known.insert(key(finding))).collect();
    found.sort_by_key(|finding| Reverse(finding.severity));
    found
}

/// Returns the versions of each package. An image can have several.
pub(super) fn versions(packages: &[ListedPackage]) -> Values {
    let mut versions: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for package in packages {
        versions.entry(&package.name).or_default().insert(&package.version);
    }
    versions.into_iter().map(|(name, all)| (name.to_owned(), Vec::from_iter(all).join(", "))).collect()
}

/// Returns the settings of an image or a chart. `platforms` are those of its index.
pub(super) fn settings(image: &ImageDetails, platforms: &[String]) -> Values {
    let (configuration, chart) =
        (image.configuration.clone().unwrap_or_default(), image.chart.clone().unwrap_or_default());
    let words = |words: &[String]| words.iter().map(|word| quote(word)).collect::<Vec<_>>().join(" ");
    let hash = |text: String| short_digest(&Digest::of(Algorithm::Sha256, text.as_bytes()).to_string());
    let single = [
        ("Platforms", platforms.join(", ")),
        ("Entry point", words(&configuration.entrypoint)),
        ("Command", words(&configuration.command)),
        ("User", configuration.user.unwrap_or_default()),
        ("Ports", configuration.ports.join(", ")),
        ("Directory", configuration.working_directory.unwrap_or_default()),
        ("Volumes", configuration.volumes.join(", ")),
        ("Chart version", chart.version),
        ("Application version", chart.app_version.unwrap_or_default()),
        ("values.yaml", chart.values.map(hash).unwrap_or_default()),
    ];
    let single = single
        .into_iter()
        .filter(|(_, value)| !value.is_empty())
        .map(|(name, value)| (name.to_owned(), value));
    let variables = configuration.environment.iter().map(|variable| {
        let (name, value) = variable.split_once('=').unwrap_or((variable, ""));
        (format!("Variable {name}"), value.to_owned())
    });
    let labels = configuration.labels.into_iter().map(|(name, value)| (format!("Label {name}"), value));
    single.chain(variables).chain(labels).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_package_with_two_versions_changes_when_one_of_them_does() {
        let packages = |all: &[(&str, &str)]| {
            let package = |(name, version): &(&str, &str)| ListedPackage {
                name: (*name).to_owned(),
                version: (*version).to_owned(),
                path: format!("{}", all.len()),
            };
            versions(&all.iter().map(package).collect::<Vec<_>>())
        };
        let old = packages(&[("a", "1"), ("a", "2"), ("gone", "1"), ("moved", "1"), ("moved", "1")]);
        let new = packages(&[("a", "3"), ("a", "1"), ("moved", "1"), ("new", "")]);
        let found = changes(&old, &new);
        let found: Vec<_> =
            found.iter().map(|one| (&*one.name, one.old.as_deref(), one.new.as_deref())).collect();
        assert_eq!(
            found,
            [("a", Some("1, 2"), Some("1, 3")), ("gone", Some("1"), None), ("new", None, Some(""))]
        );
    }

    #[test]
    fn a_layer_counts_once_wherever_it_lies() {
        let layers = |digests: &str| {
            let layer = |digest: char| LayerInfo {
                digest: digest.to_string(),
                media_type: String::new(),
                size_bytes: 1,
                created_by: None,
            };
            digests.chars().map(layer).collect::<Vec<_>>()
        };
        let (old, new) = (layers("abc"), layers("caddx"));
        let added: String = layers_without(&new, &old).iter().map(|layer| &*layer.digest).collect();
        assert_eq!((added.as_str(), layers_without(&old, &new).len()), ("dx", 1));
    }
}
