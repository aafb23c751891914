//! The text of a `hosts.toml`, from which containerd learns where to pull a registry's images (containerd:
//! docs/hosts.md). Our file has the node, and behind it what containerd used before. No IO.
//!
//! containerd ignores a file with one wrong value, and then pulls from the registry itself. So a former setting is
//! copied only if every release of containerd accepts it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use proto::host::is_loopback;
use serde::Deserialize;
use serde::de::IgnoredAny;
use toml::{Spanned, Table, Value};
use ureq::http::Uri;

use crate::client::ClientError;

/// Name of the folder for all registries that have none of their own.
pub(super) const DEFAULT_FOLDER: &str = "_default";
/// Docker Hub's host in image names, and the URL of its API, which is on another host.
const DOCKER_HUB: (&str, &str) = ("docker.io", "https://registry-1.docker.io");
const TLS_KEYS: [&str; 3] = ["ca", "client", "skip_verify"];

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Registry {
    /// As in image names.
    pub(super) name: String,
    /// `None`: the user gave only the name.
    url: Option<String>,
}

/// A node from which containerd pulls.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Mirror {
    pub(super) url: String,
    /// Value of the header `Authorization`, which replaces the pull secrets of pods.
    pub(super) authorization: Option<String>,
    pub(super) ca: Option<PathBuf>,
}

/// Which requests for a registry go to the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Route {
    /// Pulls, and after a failure they go where they went before.
    NodeFirst,
    /// Pulls, which go nowhere else. Pushes fail: they are meant for the registry.
    NoFallback,
    /// All requests.
    OwnName,
}

/// containerd tries the hosts in their order, and then the server.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct HostsFile {
    hosts: Vec<Host>,
    /// Without a URL, it is the registry itself.
    server: Host,
}

#[derive(Clone, Debug, Default, PartialEq)]
struct Host {
    url: String,
    settings: Table,
}

/// [`Table`] sorts its keys, so the order of the hosts comes from their places in the text.
#[derive(Deserialize)]
struct HostOrder {
    #[serde(default)]
    host: BTreeMap<Spanned<String>, IgnoredAny>,
}

impl Registry {
    pub(super) fn parse(text: &str) -> Result<Self, ClientError> {
        let name = text.split_once("://").map_or(text, |(_, name)| name).trim_end_matches('/');
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b".-_:[]".contains(&byte);
        let url = (text.contains("://") && name != DOCKER_HUB.0).then(|| text.trim_end_matches('/'));
        if name.starts_with('.') || !name.bytes().all(is_plain) || !is_url(name) || !url.is_none_or(is_url) {
            return Err(ClientError::refused(format!("{text} is not the name of a registry")));
        }
        Ok(Self { name: name.to_owned(), url: url.map(str::to_owned) })
    }

    /// `None`: containerd chooses, as it does without a file.
    fn server(&self) -> Option<String> {
        self.url.clone().or_else(|| match self.name.as_str() {
            name if name == DOCKER_HUB.0 => Some(DOCKER_HUB.1.to_owned()),
            name if name == DEFAULT_FOLDER || is_loopback(name) => None,
            name => Some(format!("https://{name}")),
        })
    }
}

impl HostsFile {
    /// Also returns the settings that it has skipped. Errors repeat no value, which may be a password.
    pub(super) fn parse(text: &str) -> Result<(Self, Vec<String>), String> {
        let syntax = |error: toml::de::Error| {
            let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
            format!("line {} is not valid", 1 + before.matches('\n').count())
        };
        let mut root: Table = text.parse().map_err(syntax)?;
        let mut urls = Vec::from_iter(toml::from_str::<HostOrder>(text).map_err(syntax)?.host.into_keys());
        urls.sort_by_key(|url| url.span().start);
        let (tables, mut skipped) = (root.remove("host"), Vec::new());
        let mut hosts = Vec::new();
        for url in urls.into_iter().map(Spanned::into_inner) {
            let table = tables.as_ref().and_then(|all| all.get(&url)?.as_table()).filter(|_| is_url(&url));
            let table = table.ok_or("each host needs a table [host.\"URL\"]")?;
            hosts.push(Host { url, settings: checked(table.clone(), &mut skipped)? });
        }
        let key = root.keys().find(|key| key.eq_ignore_ascii_case("server")).cloned();
        let url = match key.and_then(|key| root.remove(&key)) {
            None => String::new(),
            Some(Value::String(url)) if url.is_empty() || is_url(&url) => url,
            Some(_) => return Err("its server is no URL".to_owned()),
        };
        let server = Host { url, settings: checked(root, &mut skipped)? };
        Ok((Self { hosts, server }, skipped))
    }

    /// Gives the server the certificates among the files `names` of its folder, unless it has some. containerd looks
    /// for them only without a `hosts.toml`.
    pub(super) fn add_certificates(&mut self, names: &[String]) {
        let has_file = *self != Self::default();
        // A file that a mirror names is no certificate of the server.
        let of_hosts = || self.hosts.iter().flat_map(|host| host.settings.values());
        let is_free = |name: &&String| !of_hosts().any(|value| names_file(value, name));
        let names = Vec::from_iter(names.iter().filter(is_free).cloned());
        let authorities = names.iter().filter(|name| name.ends_with(".crt")).cloned().map(Value::from);
        let pairs = names.iter().filter_map(|name| {
            let key = format!("{}.key", name.strip_suffix(".cert")?);
            // A lone certificate must contain its key, or all pulls fail. Only one that was in use is known to.
            let key = if names.contains(&key) { key } else { (!has_file).then(|| name.clone())? };
            Some(Value::from(vec![name.clone(), key]))
        });
        for (key, files) in [("ca", Vec::from_iter(authorities)), ("client", Vec::from_iter(pairs))] {
            if !files.is_empty() {
                self.server.settings.entry(key).or_insert(files.into());
            }
        }
    }

    /// Makes the paths of certificates absolute. containerd reads relative ones from the `folder` of the file.
    pub(super) fn resolve_paths(&mut self, folder: &Path) {
        fn resolve(value: &mut Value, folder: &Path) {
            match value {
                Value::String(path) => *path = folder.join(&path).to_string_lossy().into_owned(),
                Value::Array(all) => all.iter_mut().for_each(|one| resolve(one, folder)),
                _ => {}
            }
        }
        let hosts = self.hosts.iter_mut().chain([&mut self.server]);
        let paths = hosts.flat_map(|host| host.settings.iter_mut());
        paths
            .filter(|(key, _)| TLS_KEYS.contains(&key.as_str()))
            .for_each(|(_, value)| resolve(value, folder));
    }

    /// Puts the node in front of these former settings. Also returns a note for each address that is not used.
    pub(super) fn with_node(self, mirror: &Mirror, registry: &Registry, route: Route) -> (Self, Vec<String>) {
        let notes = self.unused_addresses(mirror, registry, route);
        let (at_node, mut hosts): (Vec<_>, Vec<_>) =
            self.hosts.into_iter().partition(|host| host.is_at(&mirror.url));
        let mut server = self.server;
        if let Some(url) = registry.server().filter(|_| server.url.is_empty()) {
            // These had no effect without a URL.
            server.settings.retain(|key, _| key != "capabilities" && key != "override_path");
            server.url = url;
        }
        let mut node = Host::of(mirror, at_node.first().or(server.is_at(&mirror.url).then_some(&server)));
        if route == Route::NoFallback || !at_node.first().is_some_and(Host::takes_pushes) {
            node.allow_only_pulls();
        }
        if route != Route::NodeFirst {
            hosts.clear();
            server = Host { url: mirror.url.clone(), settings: Table::new() };
        }
        if route == Route::NoFallback {
            server.allow_only_pulls();
        }
        if server.is_at(&mirror.url) {
            let tls = node.settings.clone().into_iter().filter(|(key, _)| TLS_KEYS.contains(&key.as_str()));
            server.settings.extend(tls);
        }
        // containerd 1.6 ignores a file without a host, so the node is one even if it is also the server.
        hosts.insert(0, node);
        (Self { hosts, server }, notes)
    }

    fn unused_addresses(&self, mirror: &Mirror, registry: &Registry, route: Route) -> Vec<String> {
        let server = Some(&self.server).filter(|server| !server.url.is_empty());
        if route == Route::NodeFirst {
            let other = server.zip(registry.url.as_ref()).filter(|(server, url)| !server.is_at(url));
            return Vec::from_iter(other.map(|(server, url)| {
                format!("the former server {} stays, and {url} is not used", server.url)
            }));
        }
        let others = self.hosts.iter().chain(server).filter(|host| !host.is_at(&mirror.url));
        others.map(|host| format!("containerd asks only the node, and no longer {}", host.url)).collect()
    }

    /// Returns the node of one of our files. Without a host, it has no URL.
    pub(super) fn mirror(&self) -> Mirror {
        let Some(Host { url, settings }) = self.hosts.first() else { return Mirror::default() };
        let authorization = settings.get("header").and_then(|header| header.get("Authorization")?.as_str());
        let ca = settings.get("ca").and_then(|ca| ca.get(0).unwrap_or(ca).as_str());
        Mirror {
            url: url.clone(),
            authorization: authorization.map(str::to_owned),
            ca: ca.map(PathBuf::from),
        }
    }

    /// Whether containerd can ask another server than the first.
    pub(super) fn has_fallback(&self) -> bool {
        let first = self.mirror().url;
        !self.hosts.iter().chain([&self.server]).all(|host| host.is_at(&first))
    }

    pub(super) fn text(&self) -> String {
        let url = Some(&self.server.url).filter(|url| !url.is_empty());
        let server = url.map(|url| table_of("server", url.as_str())).unwrap_or_default();
        // One document for each table: a `Table` sorts the hosts, and leaves out the line of a host that has only
        // headers. containerd skips a host without that line.
        let mut documents = vec![self.server.settings.clone()];
        for Host { url, settings } in &self.hosts {
            let mut plain = settings.clone();
            let header = plain.remove("header").map(|header| table_of("header", header));
            let tables = [plain].into_iter().chain(header);
            documents.extend(tables.map(|table| table_of("host", table_of(url, table))));
        }
        server.to_string() + &documents.iter().map(Table::to_string).collect::<Vec<_>>().join("\n")
    }
}

impl Host {
    /// Returns the node with all capabilities. It keeps the certificates and headers of its `former` entry, unless
    /// `mirror` has others.
    fn of(mirror: &Mirror, former: Option<&Self>) -> Self {
        let mut settings = former.map(|host| host.settings.clone()).unwrap_or_default();
        settings.retain(|key, _| key != "capabilities" && key != "override_path");
        if let Some(ca) = &mirror.ca {
            settings.insert("ca".to_owned(), ca.to_string_lossy().as_ref().into());
        }
        if let Some(authorization) = &mirror.authorization
            && let Value::Table(header) = settings.entry("header").or_insert(Table::new().into())
        {
            header.retain(|name, _| !name.eq_ignore_ascii_case("authorization"));
            header.insert("Authorization".to_owned(), authorization.as_str().into());
        }
        Self { url: mirror.url.clone(), settings }
    }

    fn is_at(&self, url: &str) -> bool {
        let api = |url: &str| with_scheme(url.trim_end_matches('/').trim_end_matches("/v2"));
        api(&self.url) == api(url)
    }

    fn allow_only_pulls(&mut self) {
        self.settings.insert("capabilities".to_owned(), vec!["pull", "resolve"].into());
    }

    fn takes_pushes(&self) -> bool {
        let named = self.settings.get("capabilities").and_then(Value::as_array);
        named.is_none_or(|all| all.is_empty() || all.contains(&"push".into()))
    }
}

fn names_file(value: &Value, name: &str) -> bool {
    match value {
        Value::Array(all) => all.iter().any(|one| names_file(one, name)),
        _ => value.as_str().is_some_and(|path| path.ends_with(name)),
    }
}

fn table_of(key: &str, value: impl Into<Value>) -> Table {
    Table::from_iter([(key.to_owned(), value.into())])
}

/// Returns the settings that containerd knows, and adds the others to `skipped`.
fn checked(table: Table, skipped: &mut Vec<String>) -> Result<Table, String> {
    let is_list = |value: &Value, is_item: &dyn Fn(&Value) -> bool| {
        value.as_array().is_some_and(|all| all.iter().all(is_item))
    };
    let is_texts = |value: &Value| value.is_str() || is_list(value, &Value::is_str);
    let is_pair = |value: &Value| value.as_array().is_some_and(|all| all.len() == 2) && is_texts(value);
    let mut settings = Table::new();
    for (key, mut value) in table {
        let key = key.to_ascii_lowercase();
        let is_valid = match key.as_str() {
            "capabilities" => check_capabilities(&mut value, skipped),
            "ca" => is_texts(&value),
            "client" => value.is_str() || is_list(&value, &|one| one.is_str() || is_pair(one)),
            "skip_verify" | "override_path" => value.is_bool(),
            "header" => value.as_table().is_some_and(|all| all.values().all(is_texts)),
            "dial_timeout" => value.as_str().is_some_and(is_duration),
            _ => {
                skipped.push(format!("the unknown setting {key:?}"));
                continue;
            }
        };
        if !is_valid {
            return Err(format!("its setting {key} has a wrong value"));
        }
        settings.insert(key, value);
    }
    Ok(settings)
}

/// Leaves the capabilities that every containerd knows, in lower case. Returns whether the list is valid.
fn check_capabilities(value: &mut Value, skipped: &mut Vec<String>) -> bool {
    let Ok(mut names) = value.clone().try_into::<Vec<String>>() else { return false };
    names.iter_mut().for_each(|name| name.make_ascii_lowercase());
    // An empty list would mean all capabilities.
    if let Some(at) = names.iter().position(|name| name == "referrers").filter(|_| names.len() > 1) {
        skipped.push(format!("the capability {}, which containerd before 2.2 refuses", names.remove(at)));
    }
    let is_valid = names.iter().all(|name| ["pull", "resolve", "push"].contains(&name.as_str()));
    *value = names.into();
    is_valid
}

/// Whether Go reads `text` as a duration, such as `1m30s`.
fn is_duration(text: &str) -> bool {
    let is_number = |c: char| c.is_ascii_digit() || c == '.';
    let is_unit = |unit: &str| ["", "ns", "us", "µs", "ms", "s", "m", "h"].contains(&unit);
    let has_units =
        text.starts_with(is_number) && !text.ends_with(is_number) && text.split(is_number).all(is_unit);
    text.is_empty() || text == "0" || has_units
}

fn with_scheme(url: &str) -> String {
    if url.contains("://") { url.to_owned() } else { format!("https://{url}") }
}

fn is_url(url: &str) -> bool {
    with_scheme(url).parse::<Uri>().is_ok_and(|uri| {
        let ends_with_host = |host| uri.authority().is_some_and(|all| all.as_str().ends_with(host));
        matches!(uri.scheme_str(), Some("http" | "https"))
            && uri
                .host()
                .is_some_and(|host| !host.is_empty() && (uri.port().is_some() || ends_with_host(host)))
    })
}

/// Formats a TOML string.
pub(super) fn quoted(text: &str) -> String {
    Value::from(text).to_string()
}

#[cfg(test)]
#[path = "hosts_file_test.rs"]
mod tests;
