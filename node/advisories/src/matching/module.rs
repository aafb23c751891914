//! Decides whether an advisory is about the module stream of an rpm package.
//!
//! A module such as `mariadb` has several streams (`10.3`, `10.5`), which are supported at the same time. Each has its
//! own fixed versions. Packages name their stream in a label, and advisories in their title.

use std::cmp::Ordering;

use crate::version::VersionOrder;

/// Relation of an advisory to the stream of a package.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StreamMatch {
    Same,
    /// The package or the advisory does not name its stream, and the versions are alike.
    Probable,
    /// The advisory is about another stream, or about another build of the version that the package has.
    Other,
}

/// Installed rpm package.
#[derive(Clone, Copy, Debug)]
pub(super) struct ModularPackage<'a> {
    pub(super) version: &'a str,
    /// See [`proto::package::Package::module`].
    pub(super) module: Option<&'a str>,
}

impl ModularPackage<'_> {
    /// Compares the package with an advisory that fixes a vulnerability in the version `fixed`.
    pub(super) fn match_advisory(self, title: &str, fixed: &str) -> StreamMatch {
        match (is_modular(self.version), is_modular(fixed)) {
            (false, false) => return StreamMatch::Same,
            (true, true) => {}
            _ => return StreamMatch::Other,
        }
        let order = VersionOrder::Rpm.compare(&without_build(self.version), &without_build(fixed));
        if order.is_some_and(Ordering::is_ge) {
            return StreamMatch::Other;
        }
        let modules: Vec<&str> = modules(title).collect();
        match self.module {
            Some(module) if modules.contains(&module) => StreamMatch::Same,
            Some(_) if !modules.is_empty() => StreamMatch::Other,
            _ if is_alike(self.version, fixed, &modules) => StreamMatch::Probable,
            _ => StreamMatch::Other,
        }
    }
}

fn is_modular(version: &str) -> bool {
    version.contains(".module")
}

/// Returns the modules with their streams in a title such as `Moderate: idm:DL1 and idm:client security update`.
fn modules(title: &str) -> impl Iterator<Item = &str> {
    let words = title.split_whitespace().map(|word| word.trim_end_matches([',', ';']));
    words.filter(|word| {
        word.split_once(':').is_some_and(|(name, stream)| {
            !name.is_empty() && !stream.is_empty() && !stream.contains([':', '/'])
        })
    })
}

/// Removes the number and hash of a module's build: `4.2-59.module_el8.5.0+2608+72063365.1` becomes `4.2-59.1`. The
/// same version is built again for each minor release of the distribution.
fn without_build(version: &str) -> String {
    let (version, build) = version.split_once(".module").unwrap_or((version, ""));
    let update = build.rsplit_once('+').and_then(|(_, hash)| hash.split_once('.'));
    update.map_or_else(|| version.to_owned(), |(_, update)| format!("{version}.{update}"))
}

/// Guesses whether two versions belong to one stream. Most streams are named after the version of their main package,
/// and have one major version.
fn is_alike(version: &str, fixed: &str, modules: &[&str]) -> bool {
    let without_epoch = |version: &str| version.split_once(':').map_or(version, |(_, rest)| rest).to_owned();
    let (version, fixed) = (without_epoch(version), without_epoch(fixed));
    let is_of = |version: &str, stream: &str| {
        version.strip_prefix(stream).is_some_and(|rest| !rest.starts_with(|next: char| next.is_ascii_digit()))
    };
    let streams: Vec<&str> = modules.iter().filter_map(|module| Some(module.split_once(':')?.1)).collect();
    if let Some(stream) = streams.iter().find(|stream| is_of(&fixed, stream)) {
        return is_of(&version, stream);
    }
    let has_number = |stream: &&str| stream.starts_with(|first: char| first.is_ascii_digit());
    // A stream without a number, such as `virt:rhel`, moves from one major version to the next.
    (!streams.is_empty() && !streams.iter().any(has_number))
        || version.split('.').next() == fixed.split('.').next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advisories_apply_to_the_stream_that_they_name() {
        let mariadb = "Important: mariadb:10.5 security, bug fix, and enhancement update";
        let virt = "Moderate: virt:rhel and virt-devel:rhel security update";
        let old = "3:10.3.28-1.module_el8.3.0+2177+7adc332a";
        for (module, version, title, fixed, expected) in [
            (
                Some("mariadb:10.3"),
                old,
                mariadb,
                "3:10.5.16-2.module_el8.6.0+3072+3c630e87",
                StreamMatch::Other,
            ),
            (None, old, mariadb, "3:10.5.16-2.module_el8.6.0+3072+3c630e87", StreamMatch::Other),
            (
                Some("mariadb:10.3"),
                old,
                "Moderate: mariadb:10.3 security and bug fix update",
                "3:10.3.35-1.module_el8.6.0+3265+230ed96b",
                StreamMatch::Same,
            ),
            (
                Some("virt:rhel"),
                "15:4.2.0-59.module_el8.5.0+2608+72063365.1",
                virt,
                "15:6.2.0-53.module_el8.10.0+4031+06966654.4",
                StreamMatch::Same,
            ),
            (
                None,
                "15:4.2.0-59.module_el8.5.0+2608+72063365.1",
                virt,
                "15:6.2.0-53.module_el8.10.0+4031+06966654.4",
                StreamMatch::Probable,
            ),
            // The advisory ALSA-2021:5171 lists two builds of the fixed version.
            (
                Some("nodejs:16"),
                "1:16.13.1-3.module_el8.5.0+246+05401605",
                "Moderate: nodejs:16 security, bug fix, and enhancement update",
                "1:16.13.1-3.module_el8.5.0+2605+45d748af",
                StreamMatch::Other,
            ),
            (
                Some("ruby:3.1"),
                "3.1.2-1.module_el8+1+a",
                "Moderate: ruby security update",
                "3.1.5-1.module_el8+2+b",
                StreamMatch::Probable,
            ),
            (
                None,
                "16.1-1.el8",
                "Important: nodejs:16 security update",
                "16.2-1.module_el8+1+a",
                StreamMatch::Other,
            ),
            (None, "16.1-1.el8", "Important: nodejs security update", "16.2-1.el8", StreamMatch::Same),
        ] {
            let package = ModularPackage { version, module };
            assert_eq!(package.match_advisory(title, fixed), expected, "{version} {title}");
        }
    }

    #[test]
    fn titles_name_modules_in_several_forms() {
        let named = |title| modules(title).collect::<Vec<_>>();
        assert_eq!(named("ALSA-2022:5468: php:8.0 security update (Important)"), ["php:8.0"]);
        assert_eq!(
            named("Red Hat Security Advisory: idm:DL1 and idm:client update"),
            ["idm:DL1", "idm:client"]
        );
        assert_eq!(named("Moderate: openssl security update"), [""; 0]);
    }
}
