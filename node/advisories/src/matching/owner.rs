//! Decides which advisories apply to a package that has an *owner*: the system package that installed it.

use std::collections::{BTreeMap, BTreeSet};

use proto::package::{ImagePackage, Inventory};
use proto::vendor::PackageVendor;

use super::key::Key;
use crate::data::{DataError, DataSet};
use crate::record::Advisory;

/// Publishers of the system packages in an image.
pub(super) struct Owners<'a> {
    vendors: BTreeMap<&'a str, PackageVendor>,
    /// For packages of unknown publishers, all vulnerabilities that the distribution's advisories name.
    named: BTreeMap<&'a str, BTreeSet<String>>,
}

impl<'a> Owners<'a> {
    /// Reads the advisories about packages of unknown publishers.
    ///
    /// # Errors
    /// Fails if the data set can no longer be read.
    pub(super) fn read(inventory: &'a Inventory, data: &DataSet) -> Result<Self, DataError> {
        let owners: BTreeSet<&str> =
            inventory.packages.iter().filter_map(|package| package.owner.as_deref()).collect();
        let (mut vendors, mut named) = (BTreeMap::new(), BTreeMap::<&str, BTreeSet<String>>::new());
        let release = inventory.release.as_ref();
        for ImagePackage { package, .. } in &inventory.packages {
            if !package.kind.is_system_package() {
                continue;
            }
            let name = package.name.as_str();
            let mut vendor = PackageVendor::of(package, release);
            if owners.contains(name) && vendor != PackageVendor::ThirdParty {
                let (key, _) = Key::of(package, release);
                if !data.ecosystems().contains_key(&key.ecosystem) {
                    vendor = PackageVendor::Unknown;
                }
                if vendor == PackageVendor::Unknown {
                    named.entry(name).or_default().extend(vulnerabilities(data, &key)?);
                }
            }
            // Several packages can have one name, for example for two architectures.
            let known = vendors.entry(name).or_insert(vendor);
            *known = vendor.max(*known);
        }
        Ok(Self { vendors, named })
    }

    /// Returns the names of the packages that third parties published.
    pub(super) fn third_party(&self) -> Vec<String> {
        let names = self.vendors.iter().filter(|(_, vendor)| **vendor == PackageVendor::ThirdParty);
        names.map(|(name, _)| (*name).to_owned()).collect()
    }

    /// Whether only the distribution's advisories apply to a package, because the distribution installed it.
    pub(super) fn is_of_distribution(&self, package: &ImagePackage) -> bool {
        let vendor = package.owner.as_deref().and_then(|owner| self.vendors.get(owner));
        vendor == Some(&PackageVendor::Distribution)
    }

    /// Whether the distribution's advisories name this vulnerability for the system package that installed `package`.
    /// Then only they apply, because distributions fix vulnerabilities without changing the upstream version. `names`
    /// are all ids of the vulnerability.
    pub(super) fn is_named_by_distribution(&self, package: &ImagePackage, names: &[String]) -> bool {
        let named = package.owner.as_deref().and_then(|owner| self.named.get(owner));
        named.is_some_and(|named| names.iter().any(|name| named.contains(name)))
    }
}

/// Returns all ids of the vulnerabilities that a package ever had, or that never affected it.
fn vulnerabilities(data: &DataSet, key: &Key) -> Result<Vec<String>, DataError> {
    let found = data.lookup(&key.ecosystem, &key.name)?;
    let ids: Vec<&str> = found.affected.iter().map(|affected| affected.id.as_str()).collect();
    let advisories = data.advisories(&ids)?;
    let names = advisories.iter().flat_map(Advisory::names).map(str::to_owned);
    Ok(names.chain(found.not_affected.iter().cloned()).collect())
}
