//! Identifies the package of an archive that has no `pom.properties` file for itself.

use std::borrow::Cow;

use super::group_paths::GroupPaths;
use super::groups::{is_in, known_group};
use super::text::{Artifact, Manifest};

/// Folders with classes of several groups. These groups have three parts, such as `org.apache.lucene`.
const SHARED_FOLDERS: [&str; 17] = [
    "ch/qos",
    "com/github",
    "com/google",
    "com/ibm",
    "com/netflix",
    "com/oracle",
    "com/squareup",
    "com/sun",
    "io/github",
    "net/sf",
    "net/sourceforge",
    "org/apache",
    "org/codehaus",
    "org/eclipse",
    "org/fusesource",
    "org/jboss",
    "org/jetbrains",
];

/// Shared folders in which each project has one group with the name of its folder.
const REGULAR_FOLDERS: [&str; 4] = ["com/google", "com/netflix", "org/apache", "org/jetbrains"];

/// Name and version in the name of an archive, as `spring-core-5.3.4.jar`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ArchiveName<'a> {
    /// Without the extension.
    name: &'a str,
    pub(super) artifact: &'a str,
    /// Empty if the name has none.
    version: &'a str,
}

impl<'a> ArchiveName<'a> {
    /// Parses a file name without folders. The version starts at the first number after a hyphen, except in names such
    /// as `log4j-1.2-api-2.17.1.jar` and `flink-1.20-1.7.0.jar`.
    pub(super) fn parse(file_name: &'a str) -> Self {
        let name = file_name.rsplit_once('.').map_or(file_name, |(name, _)| name);
        let split = |separator: char| {
            let mut separators = name.match_indices(separator);
            let is_version = |version: &str| {
                version.starts_with(|first: char| first.is_ascii_digit()) && !is_before_version(version)
            };
            let (at, _) = separators.find(|(at, _)| *at > 0 && is_version(&name[at + 1..]))?;
            Some(Self { name, artifact: &name[..at], version: &name[at + 1..] })
        };
        split('-').or_else(|| split('_')).unwrap_or(Self { name, artifact: name, version: "" })
    }

    pub(super) fn has_version(self) -> bool {
        !self.version.is_empty()
    }

    /// Whether an artifact in the archive is the archive itself, and not one that was merged into it. `is_alone`: the
    /// archive has no other artifact.
    pub(super) fn is_of(self, artifact: &Artifact, is_alone: bool) -> bool {
        let has_version = !artifact.version.is_empty() && self.version.starts_with(&artifact.version);
        self.version.is_empty() || is_alone && has_version || self.name.contains(&artifact.name)
    }
}

/// Whether a text begins with another product's version, which belongs to the artifact's name, as `1.2-api-2.17.1`
/// does.
fn is_before_version(text: &str) -> bool {
    let mut parts = text.split(['-', '_']);
    let dots = |part: &str| part.matches('.').count();
    let is_short = parts.next().is_some_and(|part| dots(part) <= 1);
    let is_full = |part: &str| part.starts_with(|first: char| first.is_ascii_digit()) && dots(part) >= 2;
    text.contains("-api-") || is_short && parts.any(is_full)
}

/// Returns the package of an archive. Its group is empty if only its name is known. `classes` is the
/// folder that has most classes of the archive.
pub(super) fn identify(
    archive: ArchiveName<'_>,
    manifest: &Manifest,
    classes: &str,
    paths: &GroupPaths<'_>,
) -> Option<Artifact> {
    let version = if archive.version.is_empty() { manifest.version() } else { archive.version };
    let artifact = |group: &str, name: &str| Artifact {
        group: group.to_owned(),
        name: name.to_owned(),
        version: version.to_owned(),
    };
    if let Some(group) = &paths.declared {
        return Some(artifact(group, archive.artifact));
    }
    if let Some(name) = tomcat_name(archive.artifact, manifest) {
        let is_embedded = name.starts_with("tomcat-embed-");
        let group = if is_embedded { "org.apache.tomcat.embed" } else { "org.apache.tomcat" };
        return Some(artifact(group, &name));
    }
    let major_version = version.split(|letter: char| !letter.is_ascii_digit()).next().unwrap_or_default();
    let major_version: u64 = major_version.parse().unwrap_or_default();
    let group_of = |name: &str| {
        known_group(classes, name, major_version)
            .or_else(|| paths.conventional.clone().filter(|_| name == archive.artifact))
            .or_else(|| manifest_group(manifest, name, classes))
            .or_else(|| module_group(manifest, name))
            .or_else(|| folder_group(classes, name))
    };
    // Quarkus puts the group before the name. Eclipse uses the name of the bundle, which has no group.
    let is_eclipse =
        archive.artifact.starts_with("org.eclipse.") && manifest.bundle_name() == Some(archive.artifact);
    if let Some((group, name)) = archive.artifact.rsplit_once('.')
        && !is_eclipse
        && group_of(name).map_or_else(|| is_group_of_classes(group, name, classes), |found| found == group)
    {
        return Some(artifact(group, name));
    }
    // Archives without a version in their name were often renamed.
    let is_name = |title: &&str| archive.version.is_empty() && !title.contains(char::is_whitespace);
    let title = manifest.title.as_deref().filter(is_name);
    for name in [Some(archive.artifact), title].into_iter().flatten() {
        if let Some(group) = group_of(name) {
            return Some(artifact(&group, name));
        }
    }
    // Advisories are looked up by this name, so names that could be a Maven artifact's are preferred.
    let file_name = (!classes.is_empty()).then_some(archive.artifact);
    let name = title.or(file_name).or(manifest.name())?;
    Some(artifact("", if archive.version.is_empty() { name } else { archive.artifact }))
}

/// Returns the artifact name of an archive of Tomcat. In Tomcat's own folder, archives have short names such as
/// `catalina.jar` or `servlet-api.jar`.
fn tomcat_name<'a>(archive: &'a str, manifest: &'a Manifest) -> Option<Cow<'a, str>> {
    let bundle = manifest.bundle_name().and_then(|bundle| bundle.strip_prefix("org.apache."));
    let bundle = bundle.filter(|bundle| bundle.starts_with("tomcat-"));
    let is_tomcat = bundle.is_some() || manifest.title.as_deref() == Some("Apache Tomcat");
    if is_tomcat && archive.starts_with("tomcat-") {
        return Some(archive.into());
    }
    // Old versions of Tomcat have no OSGi bundle name.
    let is_old = is_tomcat && matches!(archive, "catalina" | "jasper");
    bundle.map(Cow::from).or_else(|| is_old.then(|| format!("tomcat-{archive}").into()))
}

/// Returns the group if the manifest has it together with the name.
fn manifest_group(manifest: &Manifest, name: &str, classes: &str) -> Option<String> {
    // Gradle plugins of Netflix write `group#name;version`.
    let title = manifest.title.as_deref().and_then(|title| title.split_once('#'));
    if let Some((group, rest)) = title
        && rest.strip_prefix(name).is_some_and(|rest| rest.starts_with(';'))
    {
        return Some(group.to_owned());
    }
    // OSGi bundles are called `group.name`, or `group` if that ends in the name.
    let bundle = manifest.bundle_name().unwrap_or_default();
    let group = bundle.strip_suffix(name).and_then(|group| group.strip_suffix('.')).unwrap_or_default();
    if group.contains('.') {
        let is_shared = SHARED_FOLDERS.contains(&group.replace('.', "/").as_str());
        return Some(if is_shared { bundle } else { group }.to_owned());
    }
    // Names of Java modules cannot have hyphens, so `group.some_name` is a clear sign.
    let module = manifest.module.as_deref().filter(|_| name.contains('-'));
    if let Some(group) =
        module.and_then(|module| module.strip_suffix(&format!(".{}", name.replace('-', "_"))))
    {
        return Some(group.to_owned());
    }
    // The build tools of Scala write the group as the vendor, and add Scala's version to the name.
    if name.rsplit_once('_').is_some_and(|(_, scala)| scala == "3" || scala.starts_with("2.1")) {
        let mut vendors = [&manifest.group, &manifest.vendor].into_iter().flatten();
        if let Some(group) = vendors.find(|vendor| vendor.contains('.') && !vendor.contains(' ')) {
            return Some(group.clone());
        }
    }
    // sbt writes the group into both fields, also for libraries in Java.
    if manifest.group == manifest.vendor
        && let Some(group) =
            manifest.group.as_ref().filter(|group| group.contains('.') && !group.contains(' '))
    {
        return Some(group.clone());
    }
    // Many vendors write no group into `Implementation-Vendor-Id`, so the title, classes or bundle must confirm it.
    let vendor = manifest.group.as_deref().filter(|vendor| vendor.contains('.'))?;
    let folder = vendor.replace('.', "/");
    let is_title = manifest.title.as_deref() == Some(name);
    let is_group = (is_title || is_in(classes, &folder) || is_in(&bundle.replace('.', "/"), &folder))
        && !SHARED_FOLDERS.contains(&folder.as_str());
    is_group.then(|| vendor.to_owned())
}

/// Derives the group from a Java module name that ends in the artifact's name: `me.ahoo.cosid.zookeeper` and
/// `cosid-zookeeper` give `me.ahoo.cosid`. Returns only groups of three parts: a result of two parts is too often the
/// parent of the real group.
fn module_group(manifest: &Manifest, name: &str) -> Option<String> {
    let (project, _) = name.split_once('-')?;
    let owner = manifest.module.as_deref()?.strip_suffix(&name.replace('-', "."))?.strip_suffix('.')?;
    // The group of a personal account is usually the account alone.
    (owner.matches('.').count() == 1 && !owner.ends_with(".github")).then(|| format!("{owner}.{project}"))
}

/// Whether the file name `group.name` has the folder of the classes as its group. A name without a hyphen is more
/// likely the end of a bundle's name, unless it repeats the end of the group.
fn is_group_of_classes(group: &str, name: &str, classes: &str) -> bool {
    (name.contains('-') || group.ends_with(name))
        && group.contains('.')
        && is_in(classes, &group.replace('.', "/"))
}

/// Returns the group if the folder of the classes ends in the first word of the name, as `org/apache/lucene` and
/// `lucene-core`.
fn folder_group(classes: &str, name: &str) -> Option<String> {
    let folders: Vec<&str> = classes.split('/').collect();
    let (project, module) = name.split_once(['-', '_']).unwrap_or((name, ""));
    let is_below = |parents: &[&str]| parents.iter().any(|parent| is_in(classes, parent));
    if is_below(&SHARED_FOLDERS) {
        return (is_below(&REGULAR_FOLDERS) && folders.get(2) == Some(&project)).then(|| folders.join("."));
    }
    // `a-b` with classes in `org/a/b` is about as often in the group `org.a.b` as in `org.a`.
    let is_ambiguous = folders.get(2).is_some_and(|folder| module.replace('-', "").starts_with(folder));
    // Without a top-level domain, the folder is no group.
    let is_domain = folders.first().is_some_and(|domain| domain.len() <= 3);
    (is_domain && !is_ambiguous && folders.get(1) == Some(&project)).then(|| folders[..2].join("."))
}

#[cfg(test)]
#[path = "identity_test.rs"]
mod tests;
