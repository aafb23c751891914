//! Finds the Maven group of an archive in the paths of its entries. Some build tools name files after group and
//! artifact.

/// Maximum length of a group, in bytes. Longer ones are ignored.
const MAX_GROUP_BYTES: usize = 200;

/// Groups that occur in paths together with the archive's own name. Paths of merged libraries have other names.
#[derive(Default)]
pub(super) struct GroupPaths<'a> {
    /// Name of the archive without its version.
    archive: &'a str,
    /// Group in the path of a `pom.xml`, which the build tool chose.
    pub(super) declared: Option<String>,
    /// Group in a path that follows a convention. Some projects write another group there.
    pub(super) conventional: Option<String>,
}

impl<'a> GroupPaths<'a> {
    pub(super) fn new(archive: &'a str) -> Self {
        Self { archive, ..Self::default() }
    }

    /// Checks an entry of the archive.
    pub(super) fn add(&mut self, entry: &str) {
        let Some(path) = entry.strip_prefix("META-INF/") else { return };
        let checked = |group: &str| is_group(group).then(|| group.replace('/', "."));
        if self.declared.is_none() {
            self.declared = self.pom_group(path).and_then(checked);
        }
        if self.conventional.is_none() {
            self.conventional =
                self.native_image_group(path).or_else(|| self.kotlin_group(path)).and_then(checked);
        }
    }

    /// Reads `maven/GROUP/NAME/pom.xml`, which some Gradle builds add without `pom.properties`.
    fn pom_group<'p>(&self, path: &'p str) -> Option<&'p str> {
        let (group, name) = path.strip_prefix("maven/")?.strip_suffix("/pom.xml")?.split_once('/')?;
        (name == self.archive).then_some(group)
    }

    /// Reads `native-image/GROUP/NAME/FILE` of GraalVM. The group may be split into folders.
    fn native_image_group<'p>(&self, path: &'p str) -> Option<&'p str> {
        let (folder, _) = path.strip_prefix("native-image/")?.rsplit_once('/')?;
        let (group, name) = folder.rsplit_once('/')?;
        (name == self.archive && group.contains('.') != group.contains('/')).then_some(group)
    }

    /// Reads `GROUP_NAME.kotlin_module`. The name there lacks the suffix of the platform.
    fn kotlin_group<'p>(&self, path: &'p str) -> Option<&'p str> {
        let name = self.archive.strip_suffix("-jvm").unwrap_or(self.archive);
        let group = path.strip_suffix(".kotlin_module")?.strip_suffix(name)?.strip_suffix('_')?;
        (group.contains('.') && !group.contains('/')).then_some(group)
    }
}

fn is_group(text: &str) -> bool {
    (1..=MAX_GROUP_BYTES).contains(&text.len())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"./-_".contains(&byte))
}
