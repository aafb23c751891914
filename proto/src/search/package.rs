//! Matches a package as a person names it with the names that scans have stored.

use std::str::FromStr;

use percent_encoding::percent_decode_str;

use super::{QueryError, checked_text, starts_with_digit};
use crate::package::PackageKind;
use crate::settings::matches_wildcards;

/// Limits the comparisons for each package of each image.
const MAX_NAMES: usize = 32;
/// Characters that end the name in a requirement, such as `requests[socks]>=2.0`.
const AFTER_NAME: [char; 9] = ['=', '<', '>', '~', '!', '^', '[', '(', '#'];
const FILE_ENDINGS: [&str; 5] = [".jar", ".war", ".dll", ".gem", ".git"];
/// First parts of the import paths of Go's standard library, which scans call `stdlib`.
const GO_LIBRARY: [&str; 16] = [
    "archive", "compress", "crypto", "database", "debug", "encoding", "go", "html", "io", "math", "mime",
    "net", "os", "path", "regexp", "text",
];
/// Words that dpkg puts after a name and a colon.
const ARCHITECTURES: [&str; 8] = ["all", "amd64", "arm64", "armhf", "i386", "ppc64el", "riscv64", "s390x"];

/// Name of a package. It may be a package URL, a requirement with a version, Maven's coordinates or a file name. A
/// version in it is ignored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PackageQuery {
    /// All names that the text can mean, folded. Not empty.
    names: Vec<String>,
}

impl FromStr for PackageQuery {
    type Err = QueryError;

    fn from_str(text: &str) -> Result<Self, QueryError> {
        let text = checked_text(text)?.to_lowercase();
        let words = text.split([' ', ',', ';']).filter(|word| !word.is_empty()).enumerate();
        let words = words.filter(|(position, word)| *position == 0 || !is_version(word));
        let words: Vec<String> =
            words.map(|(_, word)| name_in(word)).filter(|name| !name.is_empty()).collect();
        // Several words are one name, as in `spring core`, or several names.
        let mut names = vec![Self::fold(&words.join("-"))];
        names.extend(words.iter().flat_map(|word| readings(word)).map(|name| Self::fold(&name)));
        names.retain(|name| !name.is_empty());
        names.sort();
        names.dedup();
        match names.len() {
            0 => Err(QueryError::NoName),
            1..=MAX_NAMES => Ok(Self { names }),
            _ => Err(QueryError::TooManyNames),
        }
    }
}

impl PackageQuery {
    /// Returns the form in which names are compared: lower case, one `-` for each run of `-`, `_` and `.`, and `/` after
    /// a group or scope. Names that are equal in any ecosystem have the same form.
    pub fn fold(name: &str) -> String {
        let mut folded = String::with_capacity(name.len());
        for character in name.trim_start_matches('@').chars() {
            match character {
                '-' | '_' | '.' if folded.ends_with('-') => {}
                '-' | '_' | '.' => folded.push('-'),
                ':' => folded.push('/'),
                other if other.is_ascii() => folded.push(other.to_ascii_lowercase()),
                other => folded.extend(other.to_lowercase()),
            }
        }
        folded.trim_matches(['-', '/']).to_owned()
    }

    /// Returns the names that the text can mean, in the form of [`Self::fold`].
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.names.iter().map(String::as_str)
    }

    /// Whether the text can mean this package. Its group, scope, vendor or host may be left out.
    pub fn matches(&self, kind: PackageKind, name: &str) -> bool {
        let name = Self::fold(name);
        self.names().any(|wanted| {
            is_end_of(wanted, &name)
                || (wanted.contains('*') && ends(&name).any(|end| matches_wildcards(wanted, end)))
                || match kind {
                    PackageKind::Golang => is_in_go_module(wanted, &name),
                    PackageKind::Maven => is_artifact_or_group(wanted, &name),
                    PackageKind::Npm => name.split_once('/').is_some_and(|(scope, _)| scope == wanted),
                    _ => false,
                }
        })
    }
}

fn is_version(word: &str) -> bool {
    let word = word.strip_prefix('v').unwrap_or(word);
    starts_with_digit(word) && (word.contains('.') || word.bytes().all(|byte| byte.is_ascii_digit()))
}

/// Returns a word without the scheme of a URL, and without a version after `@` or an operator.
fn name_in(word: &str) -> String {
    let decoded = percent_decode_str(word).decode_utf8_lossy();
    let word = decoded.split_once("://").map_or(&*decoded, |(_, rest)| rest);
    let word = word.split(AFTER_NAME).next().unwrap_or_default().split('?').next().unwrap_or_default();
    // An `@` at the start of a part begins a scope of npm.
    let is_before_version = |at: &usize| *at > 0 && !word[..*at].ends_with('/');
    let word =
        &word[..word.match_indices('@').map(|(at, _)| at).find(is_before_version).unwrap_or(word.len())];
    let Some(url) = word.strip_prefix("pkg:") else { return word.to_owned() };
    match url.trim_start_matches('/').split_once('/') {
        // The namespace is the distribution.
        Some(("deb" | "apk" | "rpm" | "generic", path)) => path.rsplit('/').next().unwrap_or(path).to_owned(),
        Some((_, path)) => path.to_owned(),
        None => url.to_owned(),
    }
}

/// Returns the word, and the names that remain without what may be a version, an architecture or a file's ending.
fn readings(word: &str) -> Vec<String> {
    let mut names = vec![word.to_owned()];
    let mut parts = word.split(':');
    match (parts.next(), parts.next()) {
        (Some(name), Some(next)) if is_version(next) || ARCHITECTURES.contains(&next) => {
            names.push(name.into())
        }
        (Some(group), Some(artifact)) => names.push(format!("{group}:{artifact}")),
        _ => {}
    }
    let mut file = word;
    if let Some(path) = FILE_ENDINGS.iter().find_map(|ending| word.strip_suffix(ending)) {
        file = path.rsplit('/').next().unwrap_or(path);
        names.extend([path.to_owned(), file.to_owned()]);
    }
    let is_before_version = |at: &usize| {
        let number = file[at + 1..].split(['-', '_']).next().unwrap_or_default();
        number.contains('.') && is_version(number)
    };
    let cuts = file.match_indices(['-', '_', '/']).map(|(at, _)| at).filter(is_before_version);
    names.extend(cuts.take(2).map(|at| file[..at].to_owned()));
    names
}

/// Returns the path, and what follows each of its slashes.
fn ends(path: &str) -> impl Iterator<Item = &str> {
    std::iter::once(path).chain(path.match_indices('/').map(|(at, _)| &path[at + 1..]))
}

fn is_end_of(end: &str, path: &str) -> bool {
    path.strip_suffix(end).is_some_and(|rest| rest.is_empty() || rest.ends_with('/'))
}

/// Advisories name import paths, such as `golang.org/x/net/http2`, and people leave out a module's major version.
fn is_in_go_module(wanted: &str, module: &str) -> bool {
    if module == "stdlib" {
        return matches!(wanted, "go" | "golang" | "go-stdlib")
            || wanted.split_once('/').is_some_and(|(first, _)| GO_LIBRARY.contains(&first));
    }
    let without_number = module.trim_end_matches(|character: char| character.is_ascii_digit());
    let without_major = without_number.strip_suffix("/v").or_else(|| without_number.strip_suffix("-v"));
    let module = without_major.unwrap_or(module);
    let is_below =
        |end: &str| end.contains('/') && wanted.strip_prefix(end).is_some_and(|rest| rest.starts_with('/'));
    is_end_of(wanted, module) || ends(module).any(is_below)
}

/// A scan does not know the group of every archive. People name a project by its group, or by that group's last word.
fn is_artifact_or_group(wanted: &str, name: &str) -> bool {
    match name.split_once('/') {
        Some((group, _)) => {
            group.strip_suffix(wanted).is_some_and(|rest| rest.is_empty() || rest.ends_with('-'))
        }
        None => is_end_of(name, wanted),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use PackageKind::{Cargo, Composer, Deb, Golang, Maven, Npm, NuGet, PyPi, Rpm};

    const LOG4J: &str = "org.apache.logging.log4j:log4j-core";

    fn matches(text: &str, kind: PackageKind, name: &str) -> bool {
        text.parse::<PackageQuery>().unwrap().matches(kind, name)
    }

    #[test]
    fn a_package_is_found_however_it_is_spelt() {
        let table: &[(PackageKind, &str, &[&str])] = &[
            (
                PyPi,
                "pyyaml",
                &["PyYAML", " pyyaml\n", "`PyYAML`", "PyYAML==5.3", "PyYAML >= 5, <6", "pyyaml 5.3"],
            ),
            (
                PyPi,
                "pyyaml",
                &["pkg:pypi/PyYAML@5.3", "PyYAML-5.3.tar.gz", "pyyaml[c]", "flask, pyyaml", "*yaml"],
            ),
            (PyPi, "zope-interface", &["zope.interface", "Zope__Interface", "zope\u{2011}interface\u{200b}"]),
            (Cargo, "serde_json", &["serde-json", "Serde_JSON", "serde_json v1.0.1"]),
            (NuGet, "newtonsoft.json", &["Newtonsoft.Json", "Newtonsoft.Json.dll", "Newtonsoft.Json/13.0.1"]),
            (Composer, "guzzlehttp/guzzle", &["GuzzleHttp/Guzzle", "guzzle", "guzzlehttp/guzzle:7.4"]),
            (Npm, "@babel/traverse", &["babel/traverse", "traverse", "@babel/traverse@7.1.0", "@babel"]),
            (
                Npm,
                "@babel/traverse",
                &["pkg:npm/%40babel/traverse@7.1.0", "pkg:npm/@babel/traverse", "@babel/*"],
            ),
            (Maven, LOG4J, &["log4j-core", "Log4j Core", "log4j", "org.apache.logging.log4j", "log4j*"]),
            (Maven, LOG4J, &["org.apache.logging.log4j:log4j-core:jar:2.14.1", "log4j-core:2.14.1"]),
            (
                Maven,
                LOG4J,
                &["pkg:maven/org.apache.logging.log4j/log4j-core@2.14.1?type=jar", "log4j-core.jar"],
            ),
            (Maven, LOG4J, &["log4j-core-2.14.1.jar", "app/lib/log4j-core-2.14.1.jar", "lib/log4j-core.jar"]),
            (Maven, "log4j-core", &[LOG4J]),
            (
                Golang,
                "golang.org/x/net",
                &["x/net", "golang.org/x/net/http2", "x/net/http2", "golang.org/x/net@v0.1.0"],
            ),
            (
                Golang,
                "github.com/Masterminds/semver/v3",
                &["https://github.com/masterminds/semver.git", "semver"],
            ),
            (Golang, "gopkg.in/yaml.v3", &["gopkg.in/yaml", "yaml.v3"]),
            (Golang, "stdlib", &["Go", "golang", "net/http", "pkg:golang/stdlib@1.21.0"]),
            (
                Deb,
                "libssl3",
                &["libssl3:amd64", "libssl3_3.0.11-1_amd64.deb", "pkg:deb/debian/libssl3@1%3A3?arch=all"],
            ),
            (Deb, "libstdc++6", &["libstdc++6", "pkg:deb/debian/libstdc%2B%2B6"]),
            (Deb, "7zip", &["7zip", "curl 7zip"]),
            (Rpm, "NetworkManager", &["networkmanager", "NetworkManager-1.46.0-4.el9.x86_64"]),
            (Rpm, "java-1.8.0-openjdk", &["java-1.8.0-openjdk", "java-1.8.0-openjdk-1.8.0.412-2.el8"]),
        ];
        for (kind, name, texts) in table {
            for text in *texts {
                assert!(matches(text, *kind, name), "{text} for {name}");
            }
        }
    }

    #[test]
    fn other_packages_are_not_found() {
        for (text, kind, name) in [
            ("ssl", Deb, "openssl"),
            ("yaml", PyPi, "pyyaml"),
            ("log4j-api", Maven, LOG4J),
            ("org.example:log4j-core", Maven, LOG4J),
            ("@types/node", Npm, "node"),
            ("golang.org/x/network", Golang, "golang.org/x/net"),
            ("golang.org/x/net", Golang, "stdlib"),
        ] {
            assert!(!matches(text, kind, name), "{text} for {name}");
        }
    }

    #[test]
    fn a_text_without_a_name_or_with_too_many_is_refused() {
        for text in ["", "  ", "\"\"", ">=1.0", "-", "pkg:"] {
            assert_eq!(text.parse::<PackageQuery>(), Err(QueryError::NoName), "{text}");
        }
        let many: String = (0..40).map(|number| format!("a{number} ")).collect();
        assert_eq!(many.parse::<PackageQuery>(), Err(QueryError::TooManyNames));
        assert_eq!("a".repeat(1001).parse::<PackageQuery>(), Err(QueryError::TooLong));
    }
}
