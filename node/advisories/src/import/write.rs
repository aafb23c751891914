//! Writes a data set. [`crate::data`] describes the format.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};

use proto::digest::{Algorithm, Digest, Hasher};

use crate::data::{DataError, DataSet, EcosystemStats, Head, MAGIC};
use crate::record::{Advisory, Affected, CveEnrichment, PackageAdvisories};
use crate::table::{Table, TableWriter, pack};

use super::Import;
use super::error::ImportError;
use super::osv::Record;

/// Whether an import may have far fewer advisories than the earlier data set, or older ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShrinkPolicy {
    /// Refuse the import, because its source may be incomplete.
    Refuse,
    /// Accept it, because the operator has checked it.
    Allow,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImportSummary {
    /// Digest of the new data set.
    pub digest: Digest,
    /// Statistics by ecosystem, as [`DataSet::ecosystems`] returns it.
    pub ecosystems: BTreeMap<String, EcosystemStats>,
    /// Number of records that could not be parsed.
    pub broken: u64,
    /// Names of the first 100 broken records.
    pub broken_names: Vec<String>,
}

impl Import {
    /// Writes the data set. `out` needs no buffer. After an error, its content is useless.
    ///
    /// # Errors
    /// Fails if writing fails. Also fails if the `earlier` data set has far more advisories or newer ones, unless
    /// `shrink_policy` allows it.
    pub fn write(
        self,
        earlier: Option<&DataSet>,
        shrink_policy: ShrinkPolicy,
        out: impl Write,
    ) -> Result<ImportSummary, ImportError> {
        let mut out = HashingWriter { out, hasher: Hasher::new(Algorithm::Sha256) };
        out.write_all(MAGIC).map_err(ImportError::Write)?;
        let mut writer = TableWriter::new(&mut out, MAGIC.len() as u64);
        let mut packages = Packages::default();
        for (id, imported) in self.records {
            let record: Record = serde_json::from_str(&imported.record).map_err(DataError::from)?;
            if !record.affected.is_empty() {
                let advisory = with_enrichments(record.advisory, &id, &self.enrichments);
                let text = serde_json::to_string(&advisory).map_err(DataError::from)?;
                writer.add(&id, &text).map_err(ImportError::Write)?;
                packages.add(record.affected, &imported.changed);
            }
        }
        if let (Some(earlier), ShrinkPolicy::Refuse) = (earlier, shrink_policy) {
            check_ecosystems(earlier.ecosystems(), &packages.ecosystems)?;
        }
        packages.add_not_affected(self.not_affected);
        let advisories = writer.finish().map_err(ImportError::Write)?;
        let ecosystems = packages.ecosystems.clone();
        let packages = packages.write(&mut writer)?;
        let head_offset = writer.offset();
        let head = Head { ecosystems, support: self.support, advisories, packages };
        let digest = finish(out, &head, head_offset).map_err(ImportError::Write)?;
        let Head { ecosystems, .. } = head;
        Ok(ImportSummary { digest, ecosystems, broken: self.broken, broken_names: self.broken_names })
    }
}

fn finish<W: Write>(mut out: HashingWriter<W>, head: &Head, head_offset: u64) -> io::Result<Digest> {
    out.write_all(&pack(&serde_json::to_string(head)?)?)?;
    out.write_all(&head_offset.to_le_bytes())?;
    let checksum = out.hasher.clone().finish();
    out.write_all(checksum.hash())?;
    out.flush()?;
    Ok(out.hasher.finish())
}

/// Refuses a data set with far fewer advisories than the earlier one, or older ones.
///
/// # Errors
/// [`ImportError::TooFewAdvisories`], [`ImportError::OlderAdvisories`].
pub fn check_update(earlier: &DataSet, now: &DataSet) -> Result<(), ImportError> {
    check_ecosystems(earlier.ecosystems(), now.ecosystems())
}

fn with_enrichments(
    mut advisory: Advisory,
    id: &str,
    enrichments: &BTreeMap<String, CveEnrichment>,
) -> Advisory {
    let names = std::iter::once(id).chain(advisory.aliases.iter().map(String::as_str));
    let matching = names.filter_map(|name| enrichments.get_key_value(name));
    advisory.enrichments = matching.map(|(name, enrichment)| (name.clone(), enrichment.clone())).collect();
    advisory
}

/// Advisories by the key `<ecosystem>\t<package>`, and statistics by ecosystem.
#[derive(Default)]
struct Packages {
    packages: BTreeMap<String, PackageAdvisories>,
    ecosystems: BTreeMap<String, EcosystemStats>,
}

impl Packages {
    fn add(&mut self, affected: Vec<(String, Affected)>, changed: &str) {
        let mut ecosystems = BTreeSet::new();
        for (key, affected) in affected {
            let ecosystem = key.split('\t').next().unwrap_or_default();
            ecosystems.extend([ecosystem.to_owned(), family(ecosystem).to_owned()]);
            self.packages.entry(key).or_default().affected.push(affected);
        }
        for ecosystem in ecosystems {
            let stats = self.ecosystems.entry(ecosystem).or_default();
            stats.advisories += 1;
            if stats.changed.as_str() < changed {
                changed.clone_into(&mut stats.changed);
            }
        }
    }

    fn add_not_affected(&mut self, not_affected: BTreeMap<String, Vec<String>>) {
        for (key, cves) in not_affected {
            if let Some(package) = self.packages.get_mut(&key) {
                package.not_affected = cves;
            }
        }
    }

    fn write(self, writer: &mut TableWriter<impl Write>) -> Result<Table, ImportError> {
        for (key, package) in self.packages {
            let text = serde_json::to_string(&package).map_err(DataError::from)?;
            writer.add(&key, &text).map_err(ImportError::Write)?;
        }
        writer.finish().map_err(ImportError::Write)
    }
}

/// Returns the ecosystem without the release: `Debian` for `Debian:12`.
fn family(ecosystem: &str) -> &str {
    ecosystem.split(':').next().unwrap_or(ecosystem)
}

/// Compares whole ecosystems only, such as `Debian`, because the advisories of one release can disappear at its end.
fn check_ecosystems(
    before: &BTreeMap<String, EcosystemStats>,
    now: &BTreeMap<String, EcosystemStats>,
) -> Result<(), ImportError> {
    for (ecosystem, before) in before.iter().filter(|(ecosystem, _)| family(ecosystem) == *ecosystem) {
        let now = now.get(ecosystem).cloned().unwrap_or_default();
        if now.advisories.saturating_mul(10) < before.advisories.saturating_mul(9) {
            let (before, now) = (before.advisories, now.advisories);
            return Err(ImportError::TooFewAdvisories { ecosystem: ecosystem.clone(), before, now });
        }
        if now.changed < before.changed {
            return Err(ImportError::OlderAdvisories {
                ecosystem: ecosystem.clone(),
                before: before.changed.clone(),
            });
        }
    }
    Ok(())
}

/// Writer that also computes the digest of the written bytes.
struct HashingWriter<W> {
    out: W,
    hasher: Hasher,
}

impl<W: Write> Write for HashingWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.out.write(bytes)?;
        self.hasher.update(&bytes[..written]);
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}
