//! Data set: all advisories in one file. A file never changes once it is written.
//!
//! ```text
//! magic, with the format version
//! blocks of the advisory table:  id -> Advisory
//! blocks of the package table:   ecosystem, tab, package -> PackageAdvisories
//! blocks of a table for each feed, and for `cve.csv.gz`: CVE id -> what it says
//! head: index of the tables, counts, ends of support; compressed
//! 8 bytes, little endian: offset of the head
//! 32 bytes: SHA-256 of all bytes before
//! ```
//!
//! The digest of a data set is the SHA-256 of the whole file, as for a blob. Readers ignore tables and fields that they
//! do not know. So the advisories repeat the scores and exploits that the feeds have for them.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::OnceLock;

use proto::advisory_source::Feed;
use proto::digest::{Algorithm, Digest, Hasher};
use proto::finding::Epss;
use serde::{Deserialize, Serialize};

use crate::ecosystem::family;
use crate::read_at::ReadAt;
use crate::record::{Advisory, EndOfSupport, PackageAdvisories, maven_artifact, normalize_name};
use crate::support;
use crate::table::{Table, unpack};

/// First bytes of a data set. The number grows with each change of the format.
pub(crate) const MAGIC: &[u8] = b"shoal advisories 1\n";

/// Length of the offset and the checksum that follow the head, in bytes.
const TRAILER: u64 = 8 + 32;

/// Bytes read at once while the checksum is verified.
const CHUNK_SIZE: u64 = 1024 * 1024;

#[derive(Debug, thiserror::Error)]
pub enum DataError {
    /// Other kind of file, or a format of a later release.
    #[error("the file is not an advisory data set, or a later release wrote it")]
    UnknownFormat,
    /// Wrong checksum or unreadable content.
    #[error("the advisory data set is damaged")]
    Damaged,
    #[error("the advisory data set cannot be read")]
    Read(#[from] io::Error),
}

impl From<serde_json::Error> for DataError {
    fn from(_: serde_json::Error) -> Self {
        Self::Damaged
    }
}

/// Number of advisories for one ecosystem, and their latest change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EcosystemStats {
    pub advisories: u64,
    /// Time of the latest change of an advisory, RFC 3339.
    pub changed: String,
}

/// Size and age of one source: the archive of an ecosystem, or a feed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceStats {
    pub records: u64,
    /// Time of the newest record or of the feed, RFC 3339. Empty: unknown.
    pub changed: String,
    /// Size of the published files when they were last read whole. 0: unknown.
    pub size_bytes: u64,
}

/// Index of a data set, which stays in memory.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Head {
    pub(crate) ecosystems: BTreeMap<String, EcosystemStats>,
    pub(crate) support: Vec<EndOfSupport>,
    pub(crate) advisories: Table,
    pub(crate) packages: Table,
    /// Content of `cve.csv.gz`. `None`: the data set is of format level 10 or before, and lacks the fields below, too.
    #[serde(default)]
    pub(crate) enrichments: Option<Table>,
    #[serde(default)]
    pub(crate) facts: BTreeMap<Feed, Table>,
    #[serde(default)]
    pub(crate) sources: BTreeMap<String, SourceStats>,
    #[serde(default)]
    pub(crate) nvd_files: BTreeMap<String, SourceStats>,
    /// Ecosystems that only the archives of others name.
    #[serde(default)]
    pub(crate) uncovered: BTreeMap<String, EcosystemStats>,
}

/// Open data set. Only its index is in memory.
pub struct DataSet {
    file: Box<dyn ReadAt>,
    digest: Digest,
    head: Head,
    /// Names of the Maven packages with advisories, by artifact. Read when first needed.
    maven_names: OnceLock<BTreeMap<String, Vec<String>>>,
}

impl std::fmt::Debug for DataSet {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("DataSet").field("digest", &self.digest).finish_non_exhaustive()
    }
}

impl DataSet {
    /// Opens a data set and verifies its checksum, which reads the whole file.
    ///
    /// # Errors
    /// Fails if the file is damaged or has another format.
    pub fn open(file: impl ReadAt + 'static) -> Result<Self, DataError> {
        let size = file.size()?;
        if size < MAGIC.len() as u64 + TRAILER || file.read_at(0, MAGIC.len())? != MAGIC {
            return Err(DataError::UnknownFormat);
        }
        let digest = verify_checksum(&file, size)?;
        let offset = file.read_at(size - TRAILER, 8)?.try_into().map_err(|_| DataError::Damaged)?;
        let offset = u64::from_le_bytes(offset);
        let length = (size - TRAILER).checked_sub(offset).ok_or(DataError::Damaged)?;
        let head = file.read_at(offset, usize::try_from(length).map_err(|_| DataError::Damaged)?)?;
        let mut head: Head = serde_json::from_str(&unpack(&head)?)?;
        if head.enrichments.is_none() {
            head.sources = derive_sources(&head, &file)?;
        }
        Ok(Self { file: Box::new(file), digest, head, maven_names: OnceLock::new() })
    }

    /// Returns the digest of the file. The same advisories always have the same digest.
    pub fn digest(&self) -> Digest {
        self.digest
    }

    /// Returns the time of the latest change of an advisory, RFC 3339. Empty: the data set has no advisories.
    pub fn changed(&self) -> &str {
        self.head.ecosystems.values().map(|stats| stats.changed.as_str()).max().unwrap_or_default()
    }

    /// Returns the statistics by covered ecosystem: for each release (`Debian:12`), and for all releases together (`Debian`).
    pub fn ecosystems(&self) -> &BTreeMap<String, EcosystemStats> {
        &self.head.ecosystems
    }

    pub(crate) fn uncovered(&self) -> &BTreeMap<String, EcosystemStats> {
        &self.head.uncovered
    }

    /// Returns the time of the newest advisory in the archive of an ecosystem, such as `Debian:12`. `None`: the
    /// ecosystem or its release is not covered.
    pub(crate) fn ecosystem_changed(&self, ecosystem: &str) -> Option<&str> {
        self.head.ecosystems.get(ecosystem)?;
        self.head.ecosystems.get(family(ecosystem)).map(|stats| stats.changed.as_str())
    }

    /// Returns the sources by name: the ecosystems whose archives were imported, and the feeds.
    pub fn sources(&self) -> &BTreeMap<String, SourceStats> {
        &self.head.sources
    }

    pub fn has_feed(&self, feed: Feed) -> bool {
        self.head.sources.contains_key(&feed.to_string())
    }

    pub(crate) fn head(&self) -> &Head {
        &self.head
    }

    pub(crate) fn entries<'a>(
        &'a self,
        table: &'a Table,
    ) -> impl Iterator<Item = io::Result<(String, String)>> {
        table.entries(&*self.file)
    }

    /// Returns the scores of those vulnerabilities that EPSS has rated.
    pub(crate) fn epss(&self, names: BTreeSet<String>) -> Result<BTreeMap<String, Epss>, DataError> {
        let Some(table) = self.head.facts.get(&Feed::Epss) else { return Ok(BTreeMap::new()) };
        let facts = table.get(&*self.file, names.iter().map(String::as_str))?;
        let read = |(name, fact): (String, String)| {
            let (probability, percentile) = serde_json::from_str(&fact)?;
            Ok((name, Epss { probability, percentile }))
        };
        names.into_iter().zip(facts).filter_map(|(name, fact)| Some((name, fact?))).map(read).collect()
    }

    /// Returns the last day on which a distribution supports a release. `id` is the `ID` of `os-release`.
    pub fn supported_until(&self, id: &str, version: &str) -> Option<&str> {
        let matches = |support: &&EndOfSupport| support.id == id && support.version == version;
        let imported = self.head.support.iter().find(matches).map(|support| support.until.as_str());
        imported.or_else(|| support::supported_until(id, version))
    }

    /// Returns the advisories for a package. `ecosystem` includes the release if it has one, such as `Debian:12`.
    ///
    /// # Errors
    /// Fails if the file can no longer be read.
    pub fn lookup(&self, ecosystem: &str, package: &str) -> Result<PackageAdvisories, DataError> {
        let key = format!("{ecosystem}\t{}", normalize_name(ecosystem, package));
        let entry = self.head.packages.get(&*self.file, [key.as_str()])?.pop().flatten();
        Ok(entry.map(|entry| serde_json::from_str(&entry)).transpose()?.unwrap_or_default())
    }

    /// Returns the Maven packages with advisories that have this artifact name, as `group:artifact`.
    pub(crate) fn maven_names(&self, artifact: &str) -> Result<&[String], DataError> {
        const PREFIX: &str = "Maven\t";
        if self.maven_names.get().is_none() {
            let mut names: BTreeMap<String, Vec<String>> = BTreeMap::new();
            for entry in self.head.packages.entries_from(&*self.file, PREFIX) {
                let (key, _) = entry?;
                match key.strip_prefix(PREFIX) {
                    Some(name) => {
                        names.entry(maven_artifact(name).to_owned()).or_default().push(name.to_owned())
                    }
                    None if key.as_str() > PREFIX => break,
                    None => {}
                }
            }
            self.maven_names.get_or_init(|| names);
        }
        Ok(self.maven_names.get().and_then(|names| names.get(artifact)).map_or(&[], Vec::as_slice))
    }

    /// Returns all names of the advisories with these ids. Unknown ids are left out.
    ///
    /// # Errors
    /// Fails if the file can no longer be read.
    pub fn aliases(&self, ids: &[String]) -> Result<BTreeSet<String>, DataError> {
        let texts = self.head.advisories.get(&*self.file, ids.iter().map(String::as_str))?;
        let mut names = BTreeSet::new();
        for (id, text) in ids.iter().zip(texts) {
            if let Some(text) = text {
                names.extend(serde_json::from_str::<Advisory>(&text)?.aliases);
                names.insert(id.clone());
            }
        }
        Ok(names)
    }

    /// Returns the advisories with the given ids, in the order of the ids. Pass sorted ids, so that each block is read
    /// only once.
    ///
    /// # Errors
    /// Fails if the file can no longer be read, or lacks one of the ids.
    pub fn advisories(&self, ids: &[&str]) -> Result<Vec<Advisory>, DataError> {
        let texts = self.head.advisories.get(&*self.file, ids.iter().copied())?;
        let read = |(id, text): (&&str, Option<String>)| {
            let advisory = serde_json::from_str(&text.ok_or(DataError::Damaged)?)?;
            Ok(Advisory { id: (*id).to_owned(), ..advisory })
        };
        ids.iter().zip(texts).map(read).collect()
    }
}

/// Returns the sources of a data set that does not list them.
fn derive_sources(head: &Head, file: &dyn ReadAt) -> Result<BTreeMap<String, SourceStats>, DataError> {
    let families = head.ecosystems.iter().filter(|(name, _)| family(name) == *name);
    let source = |(name, stats): (&String, &EcosystemStats)| {
        (
            name.clone(),
            SourceStats { records: stats.advisories, changed: stats.changed.clone(), size_bytes: 0 },
        )
    };
    let mut sources: BTreeMap<_, _> = families.map(source).collect();
    let mut exploited = BTreeSet::new();
    for entry in head.advisories.entries(file) {
        // Parses only advisories with the field of `CveEnrichment::exploited_since`.
        if let Some(text) = Some(entry?.1).filter(|text| text.contains(r#""k":""#)) {
            let enrichments = serde_json::from_str::<Advisory>(&text)?.enrichments.into_iter();
            exploited
                .extend(enrichments.filter(|(_, known)| known.exploited_since.is_some()).map(|(id, _)| id));
        }
    }
    if !exploited.is_empty() {
        let stats = SourceStats { records: exploited.len() as u64, ..SourceStats::default() };
        sources.insert(Feed::Kev.to_string(), stats);
    }
    Ok(sources)
}

/// Verifies the checksum and returns the digest of the file.
fn verify_checksum(file: &dyn ReadAt, size: u64) -> Result<Digest, DataError> {
    let mut hasher = Hasher::new(Algorithm::Sha256);
    let end = size - 32;
    let mut offset = 0;
    while offset < end {
        let length = CHUNK_SIZE.min(end - offset);
        hasher.update(&file.read_at(offset, usize::try_from(length).map_err(|_| DataError::Damaged)?)?);
        offset += length;
    }
    let written = file.read_at(end, 32)?;
    let mut whole = hasher.clone();
    whole.update(&written);
    if hasher.finish().hash() == written { Ok(whole.finish()) } else { Err(DataError::Damaged) }
}

/// Returns the ecosystems and names of packages whose advisories differ between two data sets. Images with these
/// packages must be matched again.
///
/// # Errors
/// Fails if one of the files can no longer be read.
pub fn changed_packages(old: &DataSet, new: &DataSet) -> Result<Vec<(String, String)>, DataError> {
    let advisories = differences(old, new, |head| &head.advisories)?;
    let mut keys = differences(old, new, |head| &head.packages)?;
    for entry in new.head.packages.entries(&*new.file) {
        let (key, value) = entry?;
        if advisories.is_empty() || keys.contains(&key) {
            continue;
        }
        let package: PackageAdvisories = serde_json::from_str(&value)?;
        if package.affected.iter().any(|affected| advisories.contains(&affected.id)) {
            keys.insert(key);
        }
    }
    let split =
        |key: String| key.split_once('\t').map(|(ecosystem, name)| (ecosystem.to_owned(), name.to_owned()));
    Ok(keys.into_iter().filter_map(split).collect())
}

/// Returns the keys that only one of two tables has, or that have different values.
fn differences(
    old: &DataSet,
    new: &DataSet,
    table: fn(&Head) -> &Table,
) -> Result<BTreeSet<String>, DataError> {
    let mut old_entries = table(&old.head).entries(&*old.file);
    let mut new_entries = table(&new.head).entries(&*new.file);
    let (mut a, mut b) = (old_entries.next().transpose()?, new_entries.next().transpose()?);
    let mut keys = BTreeSet::new();
    loop {
        let (key_a, key_b) = (a.as_ref().map(|entry| &entry.0), b.as_ref().map(|entry| &entry.0));
        let takes_a = key_a.is_some_and(|key_a| key_b.is_none_or(|key_b| key_a <= key_b));
        let takes_b = key_b.is_some_and(|key_b| key_a.is_none_or(|key_a| key_b <= key_a));
        let Some(key) = (if takes_a { key_a } else { key_b }) else { return Ok(keys) };
        if a != b {
            keys.insert(key.clone());
        }
        if takes_a {
            a = old_entries.next().transpose()?;
        }
        if takes_b {
            b = new_entries.next().transpose()?;
        }
    }
}
