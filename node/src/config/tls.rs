//! Settings for HTTPS: the operator's files, the cluster's own authority, or an ACME server.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use control::certificates::{AcmeSettings, ExternalAccount, TlsSettings};
use node_core::http::tls::TlsFiles;
use outgoing::Url;
use proto::tls_name::{MAX_TLS_NAMES, TlsName, TlsNames};

use super::Config;
use super::forming::host_name;
use super::source::Values;
use super::value::{parse, parse_optional};

const LETS_ENCRYPT: &str = "https://acme-v02.api.letsencrypt.org/directory";
const FILE_SETTINGS: [&str; 2] = ["tls_cert", "tls_key"];

/// Returns where the certificate comes from. `None`: plain HTTP, or a mistake was added. `config` has all other
/// settings, if they are valid.
pub(super) fn resolve(
    values: &Values,
    config: Option<&Config>,
    mistakes: &mut Vec<String>,
) -> Option<TlsSettings> {
    let mode = values.get("tls").map(|value| value.text.trim());
    for (name, value) in values {
        match mode {
            None if *name == "tls_names" => {
                mistakes.push(format!("{value}: --tls private or --tls acme is needed too"))
            }
            Some(_) if FILE_SETTINGS.contains(name) => {
                mistakes.push(format!("{value}: set either this or --tls"))
            }
            None | Some("private") if name.starts_with("acme_") => {
                mistakes.push(format!("{value}: --tls acme is needed too"))
            }
            _ => {}
        }
    }
    match mode {
        None => files(values, mistakes).map(TlsSettings::Files),
        Some("private") => {
            let mut names = given_names(values, mistakes);
            names.extend(own_names(config?, values, mistakes));
            Some(TlsSettings::Private(names))
        }
        Some("acme") => acme(values, config, mistakes).map(|settings| TlsSettings::Acme(Box::new(settings))),
        Some(_) => {
            mistakes.push(format!(
                "{}: expected private or acme; files are set with --tls-cert and --tls-key",
                values["tls"]
            ));
            None
        }
    }
}

/// Whether the operator wants HTTPS, even if the settings for it are wrong.
pub(super) fn is_wanted(values: &Values) -> bool {
    values.contains_key("tls") || FILE_SETTINGS.iter().any(|name| values.contains_key(name))
}

fn files(values: &Values, mistakes: &mut Vec<String>) -> Option<TlsFiles> {
    match (values.get("tls_cert"), values.get("tls_key")) {
        (Some(cert), Some(key)) => {
            let files = TlsFiles { cert: PathBuf::from(&cert.text), key: PathBuf::from(&key.text) };
            if let Err(error) = files.load() {
                mistakes.push(runtime::telemetry::log::error_chain(&error));
            }
            return Some(files);
        }
        (None, None) => {}
        (Some(one), None) => mistakes.push(format!("{one}: --tls-key is needed too")),
        (None, Some(one)) => mistakes.push(format!("{one}: --tls-cert is needed too")),
    }
    None
}

fn given_names(values: &Values, mistakes: &mut Vec<String>) -> TlsNames {
    let Some(value) = values.get("tls_names") else { return TlsNames::new() };
    match value.text.split(',').map(|name| name.trim().parse()).collect::<Result<TlsNames, _>>() {
        Ok(names) if names.len() <= MAX_TLS_NAMES => return names,
        Ok(_) => mistakes.push(format!("{}: expected at most {MAX_TLS_NAMES} names", value.origin)),
        Err(error) => mistakes.push(format!("{}: {error}", value.origin)),
    }
    TlsNames::new()
}

fn public_name(config: &Config) -> Option<TlsName> {
    TlsName::of_host(config.hosts.public_url.as_ref()?.host())
}

fn registries_name(config: &Config) -> Option<TlsName> {
    config.hosts.template.as_ref()?.wildcard(&config.region)
}

/// Returns the names and addresses under which clients may reach this node. Blocks.
fn own_names(config: &Config, values: &Values, mistakes: &mut Vec<String>) -> TlsNames {
    let mut addresses: Vec<IpAddr> = vec![Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
    if config.listen.ip().is_unspecified() {
        match if_addrs::get_if_addrs() {
            Ok(found) => addresses.extend(
                found.iter().filter(|one| !one.is_link_local()).map(|one| one.ip()).take(MAX_TLS_NAMES),
            ),
            Err(_) if values.contains_key("tls_names") => {}
            Err(error) => mistakes
                .push(format!("the addresses of this machine cannot be listed: {error}; set --tls-names")),
        }
    } else {
        addresses.push(config.listen.ip());
    }
    // All of `--peers`: the node learns only later which entry is its own, and each full node can sign any name anyway.
    let hosts = (config.peer_addresses.iter().chain(&config.peers))
        .map(ToString::to_string)
        .chain(host_name())
        .chain(["localhost".to_owned()]);
    let named = hosts
        .filter_map(|host| TlsName::of_host(&host))
        .chain(public_name(config))
        .chain(registries_name(config));
    addresses.into_iter().map(TlsName::from).chain(named).collect()
}

fn acme(values: &Values, config: Option<&Config>, mistakes: &mut Vec<String>) -> Option<AcmeSettings> {
    let url = "the URL of an ACME directory, which begins with https://";
    let directory: Option<Url> = parse(values, "acme_directory", LETS_ENCRYPT, url, mistakes);
    if directory.as_ref().is_some_and(|directory| directory.scheme() != "https") {
        mistakes.push(format!("{}: expected {url}", values["acme_directory"]));
    }
    if parse(values, "acme_accept_terms", "false", "true or false", mistakes) == Some(false) {
        let server = directory.as_ref().map_or(LETS_ENCRYPT, Url::as_str);
        mistakes.push(format!(
            "--tls acme: read the terms of service that {server} names, then add --acme-accept-terms"
        ));
    }
    let email = values.get("acme_email").map(|value| value.text.trim().to_owned());
    if email.as_ref().is_some_and(|email| !email.contains('@') || email.contains([' ', ',', ':'])) {
        mistakes.push(format!("{}: expected one address such as ops@example.com", values["acme_email"]));
    }
    let http_listen: Option<SocketAddr> =
        parse_optional(values, "acme_http_listen", "an address and port such as 0.0.0.0:80", mistakes);
    let (dns_command, external_account) = (dns_command(values, mistakes), external_account(values, mistakes));
    let before = mistakes.len();
    let mut names = given_names(values, mistakes);
    names.extend(public_name(config?));
    names.extend(registries_name(config?).filter(|_| dns_command.is_some()));
    if names.is_empty() && mistakes.len() == before {
        mistakes
            .push("--tls acme: set --public-url or --tls-names, for the names in the certificate".to_owned());
    }
    for name in &names {
        if name.is_address() {
            mistakes.push(format!("--tls acme: {name} is an address: use a name in DNS, or --tls private"));
        } else if name.is_wildcard() && !values.contains_key("acme_dns_command") {
            mistakes.push(format!("--tls acme: the wildcard {name} needs --acme-dns-command"));
        }
    }
    Some(AcmeSettings { directory: directory?, names, email, external_account, dns_command, http_listen })
}

fn dns_command(values: &Values, mistakes: &mut Vec<String>) -> Option<PathBuf> {
    let value = values.get("acme_dns_command")?;
    let path = std::path::absolute(&value.text).ok();
    let is_program = |path: &PathBuf| {
        path.metadata().is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0)
    };
    path.filter(is_program).or_else(|| {
        mistakes.push(format!("{value}: expected the path of an executable file, without arguments"));
        None
    })
}

/// Messages contain neither the text of the file nor its name, which may be the key itself.
fn external_account(values: &Values, mistakes: &mut Vec<String>) -> Option<ExternalAccount> {
    let value = values.get("acme_eab_file")?;
    let text = super::file::read_text(value.text.as_ref())
        .map_err(|error| format!("the file cannot be read: {error}"));
    let account = text.and_then(|text| text.parse().map_err(str::to_owned));
    account.map_err(|reason| mistakes.push(format!("{}: {reason}", value.origin))).ok()
}
