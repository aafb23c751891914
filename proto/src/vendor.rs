//! Determines who published a system package. A distribution's advisories apply only to its own packages.

use crate::package::{OsRelease, Package, PackageKind};

/// Mail domain of Alpine's own maintainers. Many maintainers use other addresses.
const APK_DISTRIBUTION_DOMAIN: &str = "alpinelinux.org";

/// Mail domains of Debian's and Ubuntu's maintainers. Many maintainers use other addresses.
const DEB_DISTRIBUTION_DOMAINS: [&str; 4] = ["debian.org", "debian.net", "ubuntu.com", "canonical.com"];

/// Mail domains of third parties that publish packages for Debian and Ubuntu.
const DEB_THIRD_PARTY_DOMAINS: [&str; 14] = [
    "docker.com",
    "elastic.co",
    "gitlab.com",
    "google.com",
    "grafana.com",
    "hashicorp.com",
    "mariadb.org",
    "microsoft.com",
    "mongodb.com",
    "nginx.com",
    "nodesource.com",
    "oracle.com",
    "percona.com",
    "redis.com",
];

/// Parts of versions that only third parties use. Some of them keep the maintainer of Debian's package.
const DEB_THIRD_PARTY_VERSIONS: [&str; 6] =
    [".pgdg", "nodesource", "+deb.sury.org", "+maria~", "~ppa", "-dmo"];

/// Beginnings of the vendor's name in rpm packages of third parties, in lower case. Packages of other vendors may be
/// the distribution's, built again.
const RPM_THIRD_PARTY_VENDORS: [&str; 18] = [
    "docker",
    "elastic",
    "elrepo",
    // EPEL.
    "fedora project",
    "gitlab",
    "google",
    "grafana",
    "hashicorp",
    "mariadb",
    "microsoft",
    "mongodb",
    "mysql",
    "nginx",
    "nodesource",
    "percona",
    "postgresql",
    "remi",
    "rpm fusion",
];

/// Beginnings of the vendor's name in a distribution's own rpm packages, in lower case, by the distribution's id.
const RPM_DISTRIBUTION_VENDORS: [(&str, &[&str]); 14] = [
    ("almalinux", &["almalinux"]),
    ("amzn", &["amazon"]),
    ("azurelinux", &["microsoft"]),
    ("centos", &["centos", "red hat"]),
    ("fedora", &["fedora"]),
    ("mariner", &["microsoft"]),
    ("ol", &["oracle"]),
    ("opensuse-leap", &["opensuse", "suse"]),
    ("opensuse-tumbleweed", &["opensuse", "suse"]),
    ("photon", &["vmware"]),
    ("rhel", &["red hat"]),
    ("rocky", &["rocky"]),
    ("sled", &["suse"]),
    ("sles", &["suse"]),
];

/// Publisher of a package, ordered from the distribution itself to a third party.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PackageVendor {
    /// The distribution. Its advisories cover the package and all files of the package.
    Distribution,
    /// Possibly the distribution. Its advisories are checked, and so are those for the language packages that this
    /// package installed, so that no finding is hidden.
    Unknown,
    /// A third party. The distribution's advisories concern another package with this name.
    ThirdParty,
}

impl PackageVendor {
    /// Returns the publisher of a system package.
    pub fn of(package: &Package, release: Option<&OsRelease>) -> Self {
        let vendor = package.vendor.as_deref().unwrap_or_default().to_lowercase();
        match package.kind {
            PackageKind::Deb => of_deb(&package.version, &vendor),
            PackageKind::Rpm => of_rpm(&vendor, release),
            _ if is_in_domain(&vendor, APK_DISTRIBUTION_DOMAIN) => Self::Distribution,
            _ => Self::Unknown,
        }
    }
}

fn of_deb(version: &str, maintainer: &str) -> PackageVendor {
    let is_in = |domain: &str| is_in_domain(maintainer, domain);
    if DEB_THIRD_PARTY_VERSIONS.into_iter().any(|part| version.contains(part))
        || DEB_THIRD_PARTY_DOMAINS.into_iter().any(is_in)
    {
        PackageVendor::ThirdParty
    } else if DEB_DISTRIBUTION_DOMAINS.into_iter().any(is_in) {
        PackageVendor::Distribution
    } else {
        PackageVendor::Unknown
    }
}

fn of_rpm(vendor: &str, release: Option<&OsRelease>) -> PackageVendor {
    let id = release.map_or("", |release| release.id.as_str());
    let own = RPM_DISTRIBUTION_VENDORS.into_iter().find(|(distribution, _)| *distribution == id);
    if own.is_some_and(|(_, names)| names.iter().any(|name| vendor.starts_with(name))) {
        PackageVendor::Distribution
    } else if own.is_some() && RPM_THIRD_PARTY_VENDORS.iter().any(|name| vendor.starts_with(name)) {
        PackageVendor::ThirdParty
    } else {
        PackageVendor::Unknown
    }
}

/// Whether a maintainer such as `Name <name@host>` has an address in a domain or below it.
fn is_in_domain(maintainer: &str, domain: &str) -> bool {
    let host = maintainer.rsplit_once('@').map_or("", |(_, host)| host).trim_end_matches('>');
    host.strip_suffix(domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn vendor_of(kind: PackageKind, vendor: &str, id: &str) -> PackageVendor {
        let package = Package { vendor: Some(vendor.into()), ..Package::new(kind, "a", "1", "") };
        PackageVendor::of(&package, Some(&OsRelease { id: id.into(), ..OsRelease::default() }))
    }

    #[test]
    fn packages_of_others_are_known_by_their_makers() {
        for (kind, vendor, id, expected) in [
            (PackageKind::Deb, "X <team+python@tracker.debian.org>", "debian", PackageVendor::Distribution),
            (
                PackageKind::Deb,
                "NodeSource Support <support@nodesource.com>",
                "debian",
                PackageVendor::ThirdParty,
            ),
            // The maintainer of git. Many of Debian's maintainers have no Debian address.
            (PackageKind::Deb, "Jonathan Nieder <jrnieder@gmail.com>", "debian", PackageVendor::Unknown),
            (PackageKind::Deb, "X <x@notdebian.org>", "ubuntu", PackageVendor::Unknown),
            (PackageKind::Rpm, "AlmaLinux Packaging Team", "almalinux", PackageVendor::Distribution),
            (PackageKind::Rpm, "Fedora Project", "almalinux", PackageVendor::ThirdParty),
            (PackageKind::Rpm, "Anybody", "their-own", PackageVendor::Unknown),
            // A company that builds the distribution's packages again.
            (PackageKind::Rpm, "Anybody", "almalinux", PackageVendor::Unknown),
            (PackageKind::Rpm, "", "almalinux", PackageVendor::Unknown),
            (PackageKind::Deb, "", "debian", PackageVendor::Unknown),
            (PackageKind::Apk, "", "alpine", PackageVendor::Unknown),
            (PackageKind::Apk, "X <x@alpinelinux.org>", "alpine", PackageVendor::Distribution),
        ] {
            assert_eq!(vendor_of(kind, vendor, id), expected, "{vendor}");
        }
    }

    #[test]
    fn a_version_can_name_a_third_party() {
        let maintainer = "Debian PostgreSQL Maintainers <team+postgresql@tracker.debian.org>";
        let vendor = |version: &str| {
            let vendor = Some(maintainer.to_owned());
            PackageVendor::of(&Package { vendor, ..Package::new(PackageKind::Deb, "a", version, "") }, None)
        };
        assert_eq!(vendor("16.4-1.pgdg120+1"), PackageVendor::ThirdParty);
        assert_eq!(vendor("15.8-0+deb12u1"), PackageVendor::Distribution);
    }
}
