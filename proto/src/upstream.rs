//! Pull-through caches: maps the names of repositories to those in the upstream registry, and back.

use std::sync::Arc;
use std::time::Duration;

use crate::cache_rule::CacheRule;
use crate::cool_down::{CoolDown, WhenDeleted};
use crate::digest::Digest;
use crate::import::Import;
use crate::name::RepositoryName;
use crate::repository_pattern::can_match_a_name;
use crate::settings::{CreationTemplate, DocumentId, ROOT, matches_wildcards};

/// Maximum number of patterns that a cache allows. It can deny as many.
const MAX_PATTERNS: usize = 100;
const MAX_PATTERN: usize = 256;
/// Registries in which each name has an owner and a slash.
const HOSTS_WITH_OWNERS: [&str; 6] =
    [DOCKER_HUB_HOST, "quay.io", "ghcr.io", "gcr.io", "public.ecr.aws", "registry.gitlab.com"];
/// Longest `--tag-ttl` of a cache.
pub const MAX_TAG_TTL: Duration = Duration::from_secs(365 * 24 * 3600);
/// Common names of Docker Hub's registry.
const DOCKER_HUB: [&str; 3] = ["docker.io", "index.docker.io", "hub.docker.com"];
/// Maximum length of a cache's prefix in characters.
///
/// ECR API, `ecrRepositoryPrefix`.
pub const MAX_CACHE_PREFIX: usize = 30;
/// Host name of Docker Hub's registry.
const DOCKER_HUB_HOST: &str = "registry-1.docker.io";

/// Repository in an upstream registry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Upstream {
    /// Such as `https://quay.io`.
    pub url: String,
    /// Name in the upstream registry.
    pub repository: RepositoryName,
    /// Second name in this cache: an official image of Docker Hub has one with `library/`, and one without.
    pub other_name: Option<RepositoryName>,
    /// ARN of the credential for the upstream registry.
    pub credential: Option<String>,
    /// Time for which a tag is served without asking whether it has moved. `None`: as the node is configured.
    pub tag_ttl: Option<Duration>,
    /// Whether the cache must not fetch the repository: its upstream name matches a pattern that the rule denies, or
    /// none of those that the rule allows.
    pub is_excluded: bool,
    pub cool_down: Option<CoolDown>,
    pub when_deleted: WhenDeleted,
    /// Set if the registry is the source of an import, instead of being cached.
    pub import: Option<UpstreamImport>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UpstreamImport {
    pub name: DocumentId,
    pub settings: Arc<Import>,
    /// Whether [`Import::rate`] applies. It does not when a client waits.
    pub is_rate_limited: bool,
}

/// What a cache makes of the name that a client of a mirror sends.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MirrorNames {
    /// Name in this registry, if the client sent the name in the upstream registry.
    pub with_prefix: Option<RepositoryName>,
    /// Whether the name can be that in this registry already. With `override_path`, containerd adds the prefix itself.
    pub has_prefix: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PatternError {
    #[error(
        "{0:?} is no pattern: name repositories as the other registry does, without a tag, such as library/alpine \
         or library/*"
    )]
    Invalid(String),
    #[error("a cache allows at most {MAX_PATTERNS} patterns, and denies as many: * stands for any text")]
    TooMany,
}

/// Checks the patterns that a cache allows, or those that it denies.
///
/// # Errors
/// There are too many, or one could match no repository.
pub fn check_patterns(patterns: &[String]) -> Result<(), PatternError> {
    if patterns.len() > MAX_PATTERNS {
        return Err(PatternError::TooMany);
    }
    match patterns.iter().find(|pattern| !can_match_a_name(pattern)) {
        Some(wrong) => Err(PatternError::Invalid(wrong.chars().take(MAX_PATTERN).collect())),
        None => Ok(()),
    }
}

#[derive(Debug, thiserror::Error)]
#[error("the stored pull-through cache rule is not valid")]
pub struct StoredRuleError(#[from] serde_json::Error);

impl CacheRule {
    pub fn url(&self) -> String {
        upstream_url(&self.upstream_registry_url)
    }

    /// Returns the prefix of the names in the upstream registry, if there is one.
    fn upstream_prefix(&self) -> Option<&str> {
        let prefix = self.upstream_repository_prefix.as_deref()?.trim_end_matches('/');
        (!prefix.is_empty() && prefix != ROOT).then_some(prefix)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0:?} is not the prefix of a cache: give one of 2 to {MAX_CACHE_PREFIX} characters, such as hub or docker.io"
)]
pub struct PrefixError(String);

/// Parses the prefix of a pull-through cache.
///
/// # Errors
/// The text is neither `ROOT` nor the beginning of a repository name, or it is too long for ECR's API.
pub fn cache_prefix(text: &str) -> Result<DocumentId, PrefixError> {
    let prefix = text.trim_end_matches('/');
    let is_name = prefix == ROOT || prefix.parse::<RepositoryName>().is_ok();
    let id = prefix.parse().ok().filter(|_| is_name && (2..=MAX_CACHE_PREFIX).contains(&prefix.len()));
    id.ok_or_else(|| PrefixError(text.chars().take(MAX_CACHE_PREFIX + 1).collect()))
}

/// Returns the default prefix of a cache: the host name of its upstream registry, as people write it.
pub fn default_cache_prefix(upstream: &str) -> String {
    let url = upstream_url(upstream);
    match host_of(&url) {
        DOCKER_HUB_HOST => DOCKER_HUB[0].to_owned(),
        host => host.rsplit_once(':').map_or(host, |(host, _port)| host).to_lowercase(),
    }
}

/// Warning of a mirror to a caller that may not cause fetches. Commands recognize it.
pub const CACHED_IMAGES_ONLY: &str = "cached images only";

impl Upstream {
    /// Returns the limit for downloads in bytes per second. 0: unlimited.
    pub fn rate(&self) -> u64 {
        self.import.as_ref().filter(|import| import.is_rate_limited).map_or(0, |import| import.settings.rate)
    }

    /// Returns the ids of the rules that can apply to a repository, in the same order as creation templates.
    pub fn ids_for(name: &RepositoryName) -> impl Iterator<Item = DocumentId> {
        CreationTemplate::ids_for(name)
    }

    /// Returns the upstream repository for a repository of this registry. `text` is the rule that
    /// `CreatePullThroughCacheRule` stored. `None`: the upstream name would not be valid.
    ///
    /// # Errors
    /// The text is not a pull-through cache rule.
    pub fn read(
        text: &str,
        prefix: &DocumentId,
        name: &RepositoryName,
    ) -> Result<Option<Self>, StoredRuleError> {
        let rule: CacheRule = serde_json::from_str(text)?;
        let rest = match prefix.as_str() {
            ROOT => name.as_str(),
            prefix => name.as_str().strip_prefix(prefix).unwrap_or_default().trim_start_matches('/'),
        };
        let url = rule.url();
        let upstream_name = match rule.upstream_prefix() {
            Some(prefix) => format!("{prefix}/{rest}"),
            // People omit `library/` in the names of Docker Hub's official images.
            None if url.ends_with(DOCKER_HUB_HOST) && !rest.contains('/') => format!("library/{rest}"),
            None => rest.to_owned(),
        };
        let matches = |patterns: &[String]| {
            patterns.iter().any(|pattern| {
                // In patterns too, `library/` can be omitted.
                let official = upstream_name.strip_prefix("library/");
                let official = official.filter(|_| url.ends_with(DOCKER_HUB_HOST) && !pattern.contains('/'));
                matches_wildcards(pattern, &upstream_name)
                    || official.is_some_and(|name| matches_wildcards(pattern, name))
            })
        };
        let is_allowed = rule.allowed_repositories.is_empty() || matches(&rule.allowed_repositories);
        let is_excluded = !is_allowed || matches(&rule.denied_repositories);
        let start = &name.as_str()[..name.as_str().len() - rest.len()];
        let official = upstream_name.strip_prefix("library/").filter(|short| !short.contains('/'));
        let other_name = official
            .filter(|_| url.ends_with(DOCKER_HUB_HOST) && rule.upstream_prefix().is_none())
            .map(|short| format!("{start}{}", if short == rest { &upstream_name } else { short }));
        Ok(upstream_name.parse().ok().map(|repository| Self {
            url,
            other_name: other_name.and_then(|name| name.parse().ok()),
            repository,
            credential: rule.credential().map(str::to_owned),
            tag_ttl: rule.tag_ttl_seconds.map(Duration::from_secs),
            is_excluded,
            cool_down: rule.cool_down(),
            when_deleted: rule.when_deleted.unwrap_or_default(),
            import: None,
        }))
    }

    /// Returns what a client of a mirror can mean by the repository `name` on `host`.
    ///
    /// # Errors
    /// The text is not a pull-through cache rule.
    pub fn mirror_names(
        text: &str,
        prefix: &DocumentId,
        host: &str,
        name: &RepositoryName,
    ) -> Result<MirrorNames, StoredRuleError> {
        let with_prefix = Self::local_name(text, prefix, host, name)?;
        let rule: CacheRule = serde_json::from_str(text)?;
        let url = rule.url();
        let rest = name.as_str().strip_prefix(&format!("{}/", prefix.as_str().trim_end_matches('/')));
        // containerd appends the whole upstream name, so a rule for a part of a registry cannot be used this way.
        let is_whole_name = |rest: &str| rest.contains('/') || !HOSTS_WITH_OWNERS.contains(&host_of(&url));
        let has_prefix = host_of(&url) == host_of(&upstream_url(host))
            && rule.upstream_prefix().is_none()
            && rest.is_some_and(is_whole_name);
        Ok(MirrorNames { with_prefix, has_prefix })
    }

    /// Returns the name that the repository `upstream_name` on `host` has in this registry: the reverse of
    /// [`Upstream::read`]. `None`: the rule does not apply to it.
    ///
    /// # Errors
    /// The text is not a pull-through cache rule.
    fn local_name(
        text: &str,
        prefix: &DocumentId,
        host: &str,
        upstream_name: &RepositoryName,
    ) -> Result<Option<RepositoryName>, StoredRuleError> {
        let rule: CacheRule = serde_json::from_str(text)?;
        let rest = match rule.upstream_prefix() {
            Some(prefix) => {
                upstream_name.as_str().strip_prefix(prefix).and_then(|rest| rest.strip_prefix('/'))
            }
            None => Some(upstream_name.as_str()),
        };
        let name = rest.map(|rest| match prefix.as_str() {
            ROOT => rest.to_owned(),
            prefix => format!("{}/{rest}", prefix.trim_end_matches('/')),
        });
        let Some(name) = name.and_then(|name| name.parse().ok()) else { return Ok(None) };
        let found = Self::read(text, prefix, &name)?;
        let is_same = |found: &Self| {
            found.repository == *upstream_name && host_of(&found.url) == host_of(&upstream_url(host))
        };
        Ok(found.filter(is_same).map(|_| name))
    }
}

/// Returns the host and port of a URL without a path.
fn host_of(url: &str) -> &str {
    url.split_once("://").map_or(url, |(_, host)| host)
}

/// Entry of an index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IndexEntry {
    pub digest: Digest,
    /// `os/architecture/variant`, as the index states it.
    pub platform: Option<String>,
}

/// Returns the entries of an index, or none for another manifest. Leaves out the attestations that BuildKit lists as
/// the platform `unknown/unknown`, unless the index has nothing else.
pub fn index_entries(manifest: &[u8]) -> Vec<IndexEntry> {
    let document: serde_json::Value = serde_json::from_slice(manifest).unwrap_or_default();
    let entry = |entry: &serde_json::Value| {
        let part = |name: &str| entry["platform"][name].as_str();
        let variant = part("variant").unwrap_or_default();
        let platform = part("os").zip(part("architecture")).map(|(os, cpu)| format!("{os}/{cpu}/{variant}"));
        Some(IndexEntry { digest: entry["digest"].as_str()?.parse().ok()?, platform })
    };
    let entries = document["manifests"].as_array().into_iter().flatten().filter_map(entry);
    let (attestations, images): (Vec<_>, Vec<_>) =
        entries.partition(|entry| entry.platform.as_deref() == Some("unknown/unknown/"));
    if images.is_empty() { attestations } else { images }
}

/// Returns the entry for Linux on a processor, which is named as Rust does. Failing that, the only entry.
pub fn default_platform(entries: &[IndexEntry], processor: &str) -> Option<Digest> {
    let prefix = if processor == "aarch64" { "linux/arm64/" } else { "linux/amd64/" };
    let is_own = |entry: &&IndexEntry| entry.platform.as_ref().is_some_and(|name| name.starts_with(prefix));
    let only = entries.first().filter(|entry| entries.len() == 1 && entry.platform.is_some());
    entries.iter().find(is_own).or(only).map(|entry| entry.digest)
}

/// Returns the URL of an upstream registry. A rule can name it as a host or as a URL.
pub fn upstream_url(written: &str) -> String {
    let written = written.trim_end_matches('/');
    let host = written.strip_prefix("https://").unwrap_or(written);
    match host {
        host if DOCKER_HUB.contains(&host) => format!("https://{DOCKER_HUB_HOST}"),
        host if host.contains("://") => host.to_owned(),
        host => format!("https://{host}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cache_is_named_after_the_host_of_its_upstream_registry() {
        for (upstream, prefix) in [
            ("docker.io", "docker.io"),
            ("https://registry-1.docker.io/", "docker.io"),
            ("quay.io", "quay.io"),
            ("http://10.0.0.7:5000", "10.0.0.7"),
            ("registry.example:5000", "registry.example"),
        ] {
            let default = default_cache_prefix(upstream);
            assert_eq!(cache_prefix(&default).map(|id| id.to_string()).as_deref(), Ok(prefix), "{upstream}");
        }
        assert_eq!(cache_prefix("team/hub/").expect("a prefix").as_str(), "team/hub");
        assert_eq!(cache_prefix("ROOT").expect("a prefix").as_str(), "ROOT");
        for wrong in ["", "a", "Hub", "a//b", "[::1]", "registry-with-a-long-name.example.com"] {
            assert!(cache_prefix(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_denied_pattern_wins_and_both_names_of_an_official_image_match() {
        let rule = r#"{"upstreamRegistryUrl": "docker.io", "allowedRepositories": ["library/*", "team/app"],
            "deniedRepositories": ["library/python", "ngin*"]}"#;
        let is_excluded = |name: &str| {
            let upstream = Upstream::read(rule, &"hub".parse().unwrap(), &name.parse().unwrap());
            upstream.unwrap().unwrap().is_excluded
        };
        for name in ["hub/alpine", "hub/library/alpine", "hub/team/app"] {
            assert!(!is_excluded(name), "{name}");
        }
        for name in ["hub/python", "hub/library/python", "hub/nginx", "hub/library/nginx", "hub/team/other"] {
            assert!(is_excluded(name), "{name}");
        }
        let other_name = |name: &str| {
            let upstream = Upstream::read(rule, &"hub".parse().unwrap(), &name.parse().unwrap());
            upstream.unwrap().unwrap().other_name.map(|other| other.to_string()).unwrap_or_default()
        };
        assert_eq!(
            ["hub/nginx", "hub/library/nginx", "hub/team/app"].map(other_name),
            ["hub/library/nginx", "hub/nginx", ""]
        );
        for wrong in ["", "Team/*", "team/", "app:v1"] {
            assert!(check_patterns(&[wrong.to_owned()]).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_client_of_a_mirror_may_have_added_the_prefix() {
        for (upstream, prefix, host, name, has_prefix) in [
            ("docker.io", "hub", "docker.io", "hub/library/alpine", true),
            ("docker.io", "hub/", "docker.io", "hub/library/alpine", true),
            ("registry.k8s.io", "k8s", "registry.k8s.io", "k8s/pause", true),
            ("docker.io", "hub", "docker.io", "library/alpine", false),
            ("docker.io", "hub", "docker.io", "hubble/team/app", false),
            ("docker.io", "hub", "quay.io", "hub/library/alpine", false),
            // An image of the owner `quay`.
            ("quay.io", "quay", "quay.io", "quay/busybox", false),
        ] {
            let rule = format!(r#"{{"upstreamRegistryUrl": "{upstream}"}}"#);
            let names = Upstream::mirror_names(&rule, &prefix.parse().unwrap(), host, &name.parse().unwrap());
            assert_eq!(names.unwrap().has_prefix, has_prefix, "{name} on {host}");
        }
    }

    #[test]
    fn repositories_have_their_upstream_names() {
        let read = |rule: &str, prefix: &str, name: &str| {
            let rule = format!(r#"{{"upstreamRegistryUrl": {rule}}}"#);
            let upstream =
                Upstream::read(&rule, &prefix.parse().expect("an id"), &name.parse().expect("a name"));
            upstream.expect("a rule").map(|upstream| format!("{}/{}", upstream.url, upstream.repository))
        };
        for (rule, prefix, name, expected) in [
            (r#""quay.io""#, "quay", "quay/team/app", "https://quay.io/team/app"),
            (r#""https://quay.io/""#, "a/b", "a/b/team", "https://quay.io/team"),
            (r#""quay.io""#, "ROOT", "team/app", "https://quay.io/team/app"),
            (r#""quay.io", "upstreamRepositoryPrefix": "x""#, "q", "q/app", "https://quay.io/x/app"),
            (r#""quay.io", "upstreamRepositoryPrefix": "ROOT""#, "q", "q/app", "https://quay.io/app"),
            (r#""registry-1.docker.io""#, "hub", "hub/nginx", "https://registry-1.docker.io/library/nginx"),
            (r#""docker.io""#, "hub", "hub/team/app", "https://registry-1.docker.io/team/app"),
            (r#""http://10.0.0.1:5000""#, "lan", "lan/app", "http://10.0.0.1:5000/app"),
        ] {
            assert_eq!(read(rule, prefix, name).as_deref(), Some(expected), "{rule}");
            // The upstream name maps back to the same repository.
            let (_, place) = expected.split_once("://").expect("a URL");
            let (host, there) = place.split_once('/').expect("a name");
            let named = |host: &str| {
                let rule = format!(r#"{{"upstreamRegistryUrl": {rule}}}"#);
                let there = there.parse().expect("a name");
                Upstream::local_name(&rule, &prefix.parse().expect("an id"), host, &there).expect("a rule")
            };
            let back = named(host).map(|name| read(rule, prefix, name.as_str()));
            assert_eq!(back.flatten().as_deref(), Some(expected), "{rule}");
            assert_eq!(named("other.example"), None, "{rule}");
        }
        let rule = r#"{"upstreamRegistryUrl": "quay.io", "tagTtlSeconds": 60}"#;
        let name = "q/app".parse().expect("a name");
        let upstream = Upstream::read(rule, &"q".parse().expect("an id"), &name).expect("a rule");
        assert_eq!(upstream.expect("a repository").tag_ttl, Some(Duration::from_secs(60)));
        let ids = |name: &str| -> Vec<String> {
            Upstream::ids_for(&name.parse().expect("a name")).map(|id| id.to_string()).collect()
        };
        assert_eq!(ids("a/b/c"), ["a/b", "a/b/", "a", "a/", "ROOT"]);
    }
}
