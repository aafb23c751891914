//! Parses each setting into a typed value. For an invalid one, adds a message to `mistakes` that says what is expected.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use auth::Secret;
use node_core::http::registry_host::Hosts;
use proto::identity::{HostPort, MAX_HOSTS, Region, Zone};
use proto::join::JoinToken;
use store::host_names::HostNames;

use super::source::{Value, Values};
use super::value::{CloudLabel, Size, parse, parse_optional};
use super::{Config, edge, exchange, forming, outgoing, password_file, tls};

/// Lowest value of `--audit-size`, in bytes.
const MIN_AUDIT_SIZE: u64 = 1 << 20;

/// Returns the configuration, which is valid only if no mistake was added. `None` always comes with a mistake.
pub(super) fn resolve(values: &Values, mistakes: &mut Vec<String>) -> Option<Config> {
    let config = without_tls(values, mistakes);
    let tls = tls::resolve(values, config.as_ref(), mistakes);
    Some(Config { tls, ..config? })
}

fn without_tls(values: &Values, mistakes: &mut Vec<String>) -> Option<Config> {
    let listen =
        parse(values, "listen", "127.0.0.1:5000", "an address and port such as 127.0.0.1:5000", mistakes);
    let hosts = hosts(values, mistakes);
    let expected = "addresses or networks of proxies such as 10.0.0.0/24, separated by commas";
    let trusted_proxies = parse(values, "trusted_proxies", "", expected, mistakes);
    let name = forming::name(values, mistakes);
    let region = region(values, mistakes);
    let zone: Option<CloudLabel<Zone>> =
        parse(values, "zone", "a", "1 to 63 characters of a-z, 0-9 and -", mistakes);
    let anonymous_pull = parse(values, "anonymous_pull", "false", "true or false", mistakes);
    let expected = "o- and 10 to 32 characters of a-z and 0-9 such as o-a1b2c3d4e5";
    let organization_id = parse_optional(values, "organization_id", expected, mistakes);
    let discover = parse(values, "discover", "false", "true or false", mistakes);
    let insecure_http = parse(values, "insecure_http", "false", "true or false", mistakes);
    let stop_timeout =
        parse::<humantime::Duration>(values, "stop_timeout", "30s", "a time such as 30s or 5min", mistakes);
    let stop_delay: Option<humantime::Duration> =
        parse(values, "stop_delay", "1s", "a time such as 10s, or 0s", mistakes);
    let log_format = parse(values, "log_format", "text", "text or json", mistakes);
    let join = join_token(values, mistakes);
    let edge = edge::resolve(values, mistakes);
    let (exchange, bandwidth) = exchange::resolve(values, mistakes).unzip();
    let scrub_rate: Option<Size> =
        parse(values, "scrub_rate", "16MiB", "bytes a second such as 16MiB, or 0", mistakes);
    let cache_size: Option<Size> =
        parse_optional(values, "cache_size", "bytes such as 10GiB, or 0", mistakes);
    let audit_size = audit_size(values, mistakes);
    let outgoing = outgoing::resolve(values, mistakes);
    let peer_listen = peer_listen(values, listen, mistakes);
    let peer_addresses = addresses(values, "peer_addresses", mistakes);
    let peers = addresses(values, "peers", mistakes);
    let cluster_key_file = forming::cluster_key_file(values, mistakes);
    let host_names = host_names(values, mistakes);
    let root_password = root_password(values, mistakes);
    if let (Some(listen), Some(false), false) = (listen, insecure_http, tls::is_wanted(values)) {
        refuse_plain_http(listen, mistakes);
    }
    Some(Config {
        data_dir: data_dir(values, mistakes)?,
        listen: listen?,
        hosts,
        host_names,
        trusted_proxies: trusted_proxies?,
        name,
        region: region?,
        zone: zone?.0,
        root_password,
        tls: None,
        anonymous_pull: anonymous_pull?,
        organization_id,
        stop_timeout: stop_timeout?.into(),
        stop_delay: stop_delay?.into(),
        log_format: log_format?,
        peer_listen: peer_listen?,
        peer_addresses: peer_addresses?,
        peers: peers?,
        cluster_key_file,
        discover: discover?,
        scrub_rate: scrub_rate?.0,
        cache_size: cache_size.map(|size| size.0),
        audit_size: audit_size?,
        outgoing: outgoing?,
        exchange: exchange?,
        bandwidth: bandwidth?,
        join,
        edge: edge?,
        settings: without_secrets(values),
    })
}

/// Returns the texts of all settings, with secrets hidden. Only `join` contains one: other secrets are in files, and
/// their settings are only paths.
fn without_secrets(values: &Values) -> BTreeMap<String, String> {
    const SECRETS: [&str; 1] = ["join"];
    let shown = |name: &str, value: &Value| {
        if SECRETS.contains(&name) { "(not shown)".to_owned() } else { value.text.clone() }
    };
    values.iter().map(|(name, value)| ((*name).to_owned(), shown(name, value))).collect()
}

fn region(values: &Values, mistakes: &mut Vec<String>) -> Option<Region> {
    let region: Option<Region> =
        parse(values, "region", "local", "1 to 63 characters of a-z, 0-9 and -", mistakes);
    if let Some(value) = values.get("region").filter(|_| region.as_ref().is_some_and(Region::is_public)) {
        mistakes.push(format!("{value}: this region is reserved for public registries"));
    }
    region
}

fn root_password(values: &Values, mistakes: &mut Vec<String>) -> Option<Secret> {
    let file = values.get("root_password_file")?;
    let password = password_file::read(Path::new(&file.text));
    password.map_err(|reason| mistakes.push(format!("{}: {reason}", file.origin))).ok()
}

/// Returns the URL and host names under which clients reach the registries. An invalid value adds a mistake and is left
/// out.
fn hosts(values: &Values, mistakes: &mut Vec<String>) -> Hosts {
    let url = "http:// or https:// and a host such as https://registry.example, without a path";
    let template = "a host with {account} and {region} such as {account}.dkr.ecr.{region}.registry.example";
    Hosts {
        public_url: parse_optional(values, "public_url", url, mistakes),
        template: parse_optional(values, "registry_host", template, mistakes),
    }
}

fn host_names(values: &Values, mistakes: &mut Vec<String>) -> HostNames {
    let Some(value) = values.get("host_names") else { return HostNames::default() };
    let names: Vec<String> = value.text.split(',').map(|name| name.trim().to_owned()).collect();
    HostNames::parse(&names)
        .map_err(|error| mistakes.push(format!("{}: {error}", value.origin)))
        .unwrap_or_default()
}

fn data_dir(values: &Values, mistakes: &mut Vec<String>) -> Option<PathBuf> {
    match values.get("data_dir") {
        Some(value) if value.text.is_empty() => {
            mistakes.push(format!("{value}: expected a directory"));
            None
        }
        Some(value) => Some(PathBuf::from(&value.text)),
        None => Some(PathBuf::from("./shoal-data")),
    }
}

/// Returns the address on which this node listens for other nodes. By default, the HTTP address with the next port.
fn peer_listen(
    values: &Values,
    listen: Option<SocketAddr>,
    mistakes: &mut Vec<String>,
) -> Option<SocketAddr> {
    if values.contains_key("peer_listen") {
        return parse(values, "peer_listen", "", "an address and port such as 127.0.0.1:5001", mistakes);
    }
    let listen = listen?;
    match listen.port() {
        0 => Some(listen),
        u16::MAX => {
            mistakes.push(format!("listen = {listen}: no port follows this one; set --peer-listen"));
            None
        }
        port => Some(SocketAddr::new(listen.ip(), port + 1)),
    }
}

/// Parses a list of `host:port`. It is empty if the setting is missing.
fn addresses(values: &Values, key: &str, mistakes: &mut Vec<String>) -> Option<Vec<HostPort>> {
    let Some(value) = values.get(key) else { return Some(Vec::new()) };
    let parsed: Result<Vec<HostPort>, _> = value.text.split(',').map(|one| one.trim().parse()).collect();
    match parsed {
        Ok(hosts) if hosts.len() <= MAX_HOSTS => Some(hosts),
        _ => {
            mistakes.push(format!(
                "{value}: expected 1 to {MAX_HOSTS} addresses as host:port, separated by commas"
            ));
            None
        }
    }
}

/// Parses the join token. Messages do not contain it, because it is a secret.
fn join_token(values: &Values, mistakes: &mut Vec<String>) -> Option<JoinToken> {
    let value = values.get("join")?;
    match value.text.parse() {
        Ok(token) => Some(token),
        Err(error) => {
            mistakes.push(format!("{}: {error}", value.origin));
            None
        }
    }
}

fn audit_size(values: &Values, mistakes: &mut Vec<String>) -> Option<u64> {
    let Size(size) = parse(values, "audit_size", "256MiB", "bytes such as 256MiB", mistakes)?;
    if let Some(value) = values.get("audit_size").filter(|_| size < MIN_AUDIT_SIZE) {
        mistakes.push(format!("{value}: expected at least {MIN_AUDIT_SIZE} bytes"));
        return None;
    }
    Some(size)
}

/// Refuses plain HTTP on addresses other than loopback, because every request contains a password or a token.
fn refuse_plain_http(listen: SocketAddr, mistakes: &mut Vec<String>) {
    if !listen.ip().is_loopback() {
        mistakes.push(format!(
            "listen = {listen}: plain HTTP would send passwords unencrypted over the network; set --tls private, \
             --tls acme, or --tls-cert and --tls-key; or listen on 127.0.0.1, or add --insecure-http if you trust that network"
        ));
    }
}

#[cfg(test)]
#[path = "settings_test.rs"]
mod tests;
