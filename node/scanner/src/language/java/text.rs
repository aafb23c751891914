//! Parses the text files in Java archives.

use super::groups::is_in;

/// A Maven package, as in `pom.properties`.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Artifact {
    /// Empty if unknown.
    pub(super) group: String,
    pub(super) name: String,
    /// Empty if unknown.
    pub(super) version: String,
}

impl Artifact {
    /// Returns `None` if the group or the name is missing.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let value = |key| {
            let mut pairs = text.lines().filter_map(|line| line.split_once('='));
            let value = pairs.find(|(name, _)| name.trim() == key)?.1.trim();
            // A value with `${` contains a variable that was not replaced.
            (!value.is_empty() && !value.contains("${")).then(|| value.to_owned())
        };
        let (group, name) = (value("groupId")?, value("artifactId")?);
        Some(Self { group, name, version: value("version").unwrap_or_default() })
    }

    /// Returns the name as in advisories, without a group if that is unknown.
    pub(super) fn full_name(&self) -> String {
        if self.group.is_empty() { self.name.clone() } else { format!("{}:{}", self.group, self.name) }
    }
}

/// Fields of `MANIFEST.MF` that describe the package: `Implementation-*`, the Java module and OSGi's `Bundle-*`.
#[derive(Default)]
pub(super) struct Manifest {
    pub(super) title: Option<String>,
    /// Value of `Implementation-Vendor-Id`. It should be the group, but many vendors write something else.
    pub(super) group: Option<String>,
    pub(super) vendor: Option<String>,
    /// Value of `Automatic-Module-Name`.
    pub(super) module: Option<String>,
    version: Option<String>,
    bundle: Option<String>,
    bundle_version: Option<String>,
    /// As written in the manifest.
    pub(super) license: Option<String>,
}

impl Manifest {
    /// Parses the main section. If it has no version, uses the version in the section of the folder `classes`.
    pub(super) fn parse(text: &str, classes: &str) -> Self {
        let mut manifest = Self::default();
        // Continuation lines start with a blank.
        let text = text.replace("\r\n", "\n").replace("\n ", "");
        let mut sections = text.split("\n\n");
        for (field, value) in fields(sections.next().unwrap_or_default()) {
            let field = match field {
                "Implementation-Title" => &mut manifest.title,
                "Implementation-Vendor-Id" => &mut manifest.group,
                "Implementation-Vendor" => &mut manifest.vendor,
                "Automatic-Module-Name" => &mut manifest.module,
                "Implementation-Version" => &mut manifest.version,
                "Bundle-SymbolicName" => &mut manifest.bundle,
                "Bundle-Version" => &mut manifest.bundle_version,
                "Bundle-License" => &mut manifest.license,
                _ => continue,
            };
            *field = Some(value.to_owned());
        }
        if manifest.version().is_empty() {
            manifest.version = sections.find_map(|section| section_version(section, classes));
        }
        manifest
    }

    /// Returns the name of the bundle without OSGi directives, which follow after a semicolon.
    pub(super) fn bundle_name(&self) -> Option<&str> {
        self.bundle.as_deref().and_then(|bundle| bundle.split(';').next()).map(str::trim)
    }

    /// Returns a name for an archive whose group is unknown.
    pub(super) fn name(&self) -> Option<&str> {
        // A title with blanks is no package name.
        let title = self.title.as_deref().filter(|title| !title.contains(' '));
        title.or(self.bundle_name()).or(self.title.as_deref())
    }

    /// Empty if unknown.
    pub(super) fn version(&self) -> &str {
        // Some vendors add the time of the build after a blank.
        let version = self.version.as_deref().and_then(|version| version.split(' ').next());
        let version = version.filter(|version| !version.contains("${"));
        version.or(self.bundle_version.as_deref()).unwrap_or_default()
    }
}

/// Returns the fields of a section that have a value.
fn fields(section: &str) -> impl Iterator<Item = (&str, &str)> {
    let fields = section.lines().filter_map(|line| line.split_once(':'));
    fields.map(|(field, value)| (field, value.trim())).filter(|(_, value)| !value.is_empty())
}

/// Returns the version in a section of the manifest, if the section's folder is `classes`, or lies above or below it.
fn section_version(section: &str, classes: &str) -> Option<String> {
    let value = |name: &str| fields(section).find(|(field, _)| *field == name).map(|(_, value)| value);
    let folder = value("Name")?.trim_end_matches('/');
    let is_of_classes = is_in(classes, folder) || is_in(folder, classes);
    value("Implementation-Version").filter(|_| is_of_classes).map(str::to_owned)
}
