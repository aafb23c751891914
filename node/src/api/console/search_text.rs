//! Finds out what the text in the search box can mean. People paste it from commands, manifests and advisories.

use control::images::search::ReferencePattern;
use proto::digest::{Algorithm, Digest};
use proto::name::{Reference, Tag};
use proto::search::{PackageQuery, VulnerabilityQuery, plain_text};

/// Beginnings of the ids of vulnerabilities, if a number follows.
const ID_PREFIXES: [&str; 16] = [
    "alsa", "cve", "dla", "dsa", "elsa", "go", "gsd", "mal", "osv", "pysec", "rhba", "rhsa", "rlsa",
    "rustsec", "su", "usn",
];
/// Words with which a command or a line of a file begins that names an image.
const FIRST_WORDS: [&str; 15] = [
    "$", "-", "buildah", "cosign", "crane", "crictl", "docker", "from", "helm", "image:", "nerdctl", "oras",
    "podman", "skopeo", "sudo",
];
const SUBCOMMANDS: [&str; 10] =
    ["copy", "create", "digest", "image", "inspect", "manifest", "pull", "push", "run", "verify"];
/// Options of these commands that are followed by a value.
const OPTIONS_WITH_VALUE: [&str; 15] = [
    "--entrypoint",
    "--env",
    "--key",
    "--name",
    "--network",
    "--platform",
    "--publish",
    "--user",
    "--version",
    "--volume",
    "-e",
    "-p",
    "-u",
    "-v",
    "-w",
];
/// Fewer hex digits are more likely a word or a number.
const MIN_DIGEST_DIGITS: usize = 6;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum SearchText {
    Empty,
    Vulnerability(String),
    PackageUrl(String),
    Open(Box<Meanings>),
}

/// Everything that a text can be.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Meanings {
    /// First part of the name, if it looks like a host. It may also belong to the repository's name.
    pub(super) host: Option<String>,
    /// Part of the name of a repository, in lower case and without the host. Can be empty.
    pub(super) repository: String,
    /// Whole tag or digest after the name.
    pub(super) reference: Option<Reference>,
    /// Searches for images, each with the text that their repositories must contain.
    pub(super) images: Vec<(String, ReferencePattern)>,
    pub(super) package: Option<String>,
    /// The text, if it may be the id of a vulnerability from a database with an unknown prefix.
    pub(super) vulnerability: Option<String>,
}

impl SearchText {
    pub(super) fn parse(text: &str) -> Self {
        let text = plain_text(text);
        if text.is_empty() {
            return Self::Empty;
        }
        if text.starts_with("pkg:") {
            return Self::PackageUrl(text);
        }
        let id = text.parse::<VulnerabilityQuery>().ok().filter(VulnerabilityQuery::looks_like_id);
        if id.as_ref().is_some_and(|id| is_surely_id(&text, id)) {
            return Self::Vulnerability(text);
        }
        let word = image_in_command(&text);
        let mut meanings = Meanings::of_name(word.unwrap_or(&text));
        let has_digest =
            meanings.images.iter().any(|(_, pattern)| matches!(pattern, ReferencePattern::Digests(_)));
        let has_host_and_tag = meanings.host.is_some() && !meanings.images.is_empty();
        let is_surely_image = word.is_some() || has_host_and_tag || (has_digest && text.contains(':'));
        if !is_surely_image {
            meanings.package = text.parse::<PackageQuery>().is_ok().then(|| text.clone());
            meanings.vulnerability = id.filter(|_| !text.contains('/')).map(|_| text);
        }
        Self::Open(Box::new(meanings))
    }
}

impl Meanings {
    fn of_name(text: &str) -> Self {
        let (scheme, name) =
            text.split_once("://").map_or((None, text), |(scheme, rest)| (Some(scheme), rest));
        if let Some(digests) = digests(name).filter(|_| name.contains(':')) {
            return Self { images: vec![(String::new(), digests)], ..Self::default() };
        }
        let is_host = |first: &str| {
            first.contains(['.', ':'])
                || first == "localhost"
                || scheme.is_some_and(|scheme| scheme.starts_with("http"))
        };
        let (host, path) = match name.split_once('/') {
            Some((first, path)) if is_host(first) => (Some(first.to_lowercase()), path_in_url(path)),
            _ => (None, name.to_owned()),
        };
        let (path, digest) =
            path.split_once('@').map_or((&*path, None), |(path, digest)| (path, Some(digest)));
        let (repository, tag) = path.split_once(':').map_or((path, None), |(name, tag)| (name, Some(tag)));
        let repository = repository.trim_start_matches('/').to_lowercase();
        let tag_pattern = |tag: &str| tag.parse::<Tag>().ok().map(|_| ReferencePattern::Tag(tag.to_owned()));
        let images = match (digest.and_then(digests), tag) {
            // A digest names the same image in any repository.
            (Some(digests), _) => vec![(String::new(), digests)],
            (None, Some(tag)) => Vec::from_iter(tag_pattern(tag).map(|tag| (repository.clone(), tag))),
            (None, None) => [tag_pattern(name), digests(name)]
                .into_iter()
                .flatten()
                .map(|one| (String::new(), one))
                .collect(),
        };
        let reference =
            digest.map(str::to_lowercase).or(tag.map(str::to_owned)).and_then(|text| text.parse().ok());
        Self { host, repository, reference, images, ..Self::default() }
    }

    /// Returns the whole names of repositories that the text can mean.
    pub(super) fn repository_names(&self) -> Vec<String> {
        let name = self.repository.trim_end_matches('/');
        let with_host = self.host.as_ref().map(|host| format!("{host}/{name}"));
        with_host.into_iter().chain([name.to_owned()]).collect()
    }
}

/// Whether the text begins like an id, or is an address with one. A repository may be called `cve-scanner`.
fn is_surely_id(text: &str, id: &VulnerabilityQuery) -> bool {
    let parts: Vec<&str> = id.folded().split('-').filter(|part| !part.is_empty()).collect();
    let is_number = |part: &str| part.len() >= 4 && part.bytes().all(|byte| byte.is_ascii_digit());
    let is_id = |parts: &[&str]| match parts {
        ["ghsa", a, b, c, ..] => [a, b, c].iter().all(|part| part.len() == 4),
        [prefix, number, ..] => ID_PREFIXES.contains(prefix) && is_number(number),
        _ => false,
    };
    // In `DEBIAN-CVE-2024-1` and `SUSE-SU-2024:1`, a word comes first.
    let last_start = match (text.starts_with("http"), text.contains('/')) {
        (true, _) => parts.len(),
        (false, true) => 0,
        (false, false) => 1 + usize::from(matches!(parts.get(1), Some(&("cve" | "su")))),
    };
    (0..last_start).any(|start| parts.get(start..).is_some_and(is_id))
}

/// Returns the image in a text such as `docker run --rm -p 80:80 team/app` or `image: team/app`.
fn image_in_command(text: &str) -> Option<&str> {
    let is_among = |words: &[&str], word: &str| words.iter().any(|known| known.eq_ignore_ascii_case(word));
    let mut words = text.split_whitespace();
    words.next().filter(|first| is_among(&FIRST_WORDS, first))?;
    while let Some(word) = words.next() {
        if OPTIONS_WITH_VALUE.contains(&word) {
            words.next();
        } else if !word.starts_with('-') && !is_among(&FIRST_WORDS, word) && !is_among(&SUBCOMMANDS, word) {
            return Some(word);
        }
    }
    None
}

/// Returns the image in the path of an address of the OCI API or of the console. Other paths stay as they are.
fn path_in_url(path: &str) -> String {
    let path = path.split(['?', '#']).next().unwrap_or_default();
    match path.strip_prefix("v2/").and_then(|path| path.rsplit_once("/manifests/")) {
        Some((name, digest)) if digest.contains(':') => format!("{name}@{digest}"),
        Some((name, tag)) => format!("{name}:{tag}"),
        None => path.strip_prefix("repositories/").unwrap_or(path).to_owned(),
    }
}

/// Returns all digests that begin like the text. Its algorithm may be missing, and tables end it with dots.
fn digests(text: &str) -> Option<ReferencePattern> {
    let text = text.trim_start_matches('@').trim_end_matches(['.', '…']).to_lowercase();
    let (algorithm, hex) = text.split_once(':').unwrap_or(("sha256", &text));
    let digits = 2 * algorithm.parse::<Algorithm>().ok()?.hash_len();
    let first: Digest = format!("{algorithm}:{hex:0<digits$}").parse().ok()?;
    let last: Digest = format!("{algorithm}:{hex:f<digits$}").parse().ok()?;
    let min_digits = if text.contains(':') { 1 } else { MIN_DIGEST_DIGITS };
    (hex.len() >= min_digits).then_some(ReferencePattern::Digests(first..=last))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn meanings(text: &str) -> Meanings {
        let SearchText::Open(meanings) = SearchText::parse(text) else { panic!("{text} has one meaning") };
        *meanings
    }

    #[test]
    fn an_image_is_found_in_what_people_paste() {
        for text in [
            " Team/App:v1 ",
            "registry.example/team/app:v1",
            "localhost:5000/team/app:v1",
            "https://registry/team/app:v1",
            "docker://registry.example/team/app:v1",
            "docker://team/app:v1",
            "$ sudo docker pull --platform linux/arm64 registry.example:443/team/app:v1",
            "docker run --rm -p 80:80 team/app:v1 sh",
            "- image: \"registry.example/team/app:v1\"",
            "FROM --platform=linux/amd64 team/app:v1 AS build",
            "https://registry.example/v2/team/app/manifests/v1",
            "https://registry.example/repositories/team/app:v1?view=findings",
        ] {
            let Meanings { repository, reference, .. } = meanings(text);
            assert_eq!((repository.as_str(), reference), ("team/app", "v1".parse().ok()), "{text}");
        }
        assert_eq!(
            meanings("docker.io/library/nginx").repository_names(),
            ["docker.io/library/nginx", "library/nginx"]
        );
    }

    #[test]
    fn a_digest_may_be_shortened_and_is_searched_everywhere() {
        let digest = Digest::of(Algorithm::Sha256, b"");
        let (whole, hex) = (digest.to_string(), digest.hex());
        for text in [
            whole.clone(),
            whole.to_uppercase(),
            hex.clone(),
            hex[..7].to_owned(),
            format!("{}…", &whole[..19]),
            format!("@{whole}"),
            format!("containerd://{whole}"),
            format!("docker-pullable://registry.example/team/app:v1@{}", &whole[..19]),
        ] {
            let has_digest = |(repository, pattern): &(String, ReferencePattern)| {
                repository.is_empty()
                    && matches!(pattern, ReferencePattern::Digests(all) if all.contains(&digest))
            };
            assert!(meanings(&text).images.iter().any(has_digest), "{text}");
        }
        assert_eq!(meanings(&format!("app:v1@{whole}")).reference, Some(Reference::Digest(digest)));
        assert_eq!(meanings("cafe").images, [(String::new(), ReferencePattern::Tag("cafe".to_owned()))]);
    }

    #[test]
    fn only_a_clear_text_has_one_meaning() {
        for text in [
            "cve-2026-1",
            "GHSA-jfh8-c2jp-5v3q",
            "RHSA-2024:1234",
            "DEBIAN-CVE-2024-1",
            "https://nvd.nist.gov/vuln/detail/CVE-2021-44228",
        ] {
            assert_eq!(SearchText::parse(text), SearchText::Vulnerability(text.to_owned()));
        }
        assert!(matches!(SearchText::parse("pkg:npm/a@1"), SearchText::PackageUrl(_)));
        assert_eq!(SearchText::parse(" "), SearchText::Empty);
        for text in ["cve-scanner", "team/cve-2024-1", "golang.org/x/net", "@babel/core", "org.a:b", "docker"]
        {
            assert_eq!(meanings(text).package.as_deref(), Some(text));
        }
        assert!(meanings("BIT-redis-2024-1").vulnerability.is_some());
    }
}
