//! Collects the settings from flags, environment and file, with the origin of each.

use std::ffi::OsString;
use std::path::Path;

use super::file;
pub(super) use super::file::{Value, Values};

/// Flags as they were typed. They are texts, so that all mistakes can be reported together.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct Flags {
    /// TOML file with any of the settings below, written with `_` instead of `-` [env: SHOAL_CONFIG]
    #[arg(long, value_name = "FILE")]
    config: Option<String>,
    /// Directory for all data of this node [env: SHOAL_DATA_DIR] [default: ./shoal-data]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<String>,
    /// Address and port for HTTP [env: SHOAL_LISTEN] [default: 127.0.0.1:5000]
    #[arg(long, value_name = "ADDRESS")]
    listen: Option<String>,
    /// URL at which clients reach the registry, such as `https://registry.example`; needed behind a proxy that changes
    /// `Host` or does not send X-Forwarded-Proto [env: SHOAL_PUBLIC_URL] [default: the address in each request]
    #[arg(long, value_name = "URL")]
    public_url: Option<String>,
    /// Addresses and networks of the proxies in front of this node, such as 10.0.0.0/24, separated by commas: from
    /// these alone, X-Forwarded-For names the client [env: SHOAL_TRUSTED_PROXIES] [default: none]
    #[arg(long, value_name = "NETWORKS")]
    trusted_proxies: Option<String>,
    /// Host names of the registries, such as `{account}.dkr.ecr.{region}.registry.example`, with a port if necessary;
    /// host names in ECR's form are always accepted [env: SHOAL_REGISTRY_HOST]
    /// [default: ECR's form, followed by the host name that the client uses]
    #[arg(long, value_name = "TEMPLATE")]
    registry_host: Option<String>,
    /// Names of the cluster in the names of images, separated by commas, in addition to those of `shoal host-name set`.
    /// As a mirror, this node serves its own images only under these names [env: SHOAL_HOST_NAMES]
    #[arg(long, value_name = "HOSTS")]
    host_names: Option<String>,
    /// Name of this node in lists and messages [env: SHOAL_NAME] [default: the host name]
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Region of this node [env: SHOAL_REGION] [default: local]
    #[arg(long, value_name = "NAME")]
    region: Option<String>,
    /// Zone of this node inside its region [env: SHOAL_ZONE] [default: a]
    #[arg(long, value_name = "NAME")]
    zone: Option<String>,
    /// File with the password that root gets at the first start, instead of a generated one; ignored later, see
    /// `shoal root-password` [env: SHOAL_ROOT_PASSWORD_FILE]
    #[arg(long, value_name = "FILE")]
    root_password_file: Option<String>,
    /// Serve HTTPS with certificates that the cluster gets and renews by itself: `private` from an authority of its
    /// own, see `shoal trust`; `acme` from Let's Encrypt or another ACME server [env: SHOAL_TLS]
    #[arg(long, value_name = "SOURCE")]
    tls: Option<String>,
    /// Names for that certificate, separated by commas, in addition to the host of --public-url and, with `private`,
    /// the names and addresses of this machine [env: SHOAL_TLS_NAMES]
    #[arg(long, value_name = "NAMES")]
    tls_names: Option<String>,
    /// Accept the terms of service of the ACME server [env: SHOAL_ACME_ACCEPT_TERMS] [default: false]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    acme_accept_terms: Option<String>,
    /// Directory of the ACME server [env: SHOAL_ACME_DIRECTORY] [default: that of Let's Encrypt]
    #[arg(long, value_name = "URL")]
    acme_directory: Option<String>,
    /// Contact address for a new account at the ACME server [env: SHOAL_ACME_EMAIL]
    #[arg(long, value_name = "ADDRESS")]
    acme_email: Option<String>,
    /// File with KEY-ID:HMAC-KEY, for ACME servers that demand an external account [env: SHOAL_ACME_EAB_FILE]
    #[arg(long, value_name = "FILE")]
    acme_eab_file: Option<String>,
    /// Answer HTTP-01 challenges on this address, such as 0.0.0.0:80, in place of TLS-ALPN-01 on --listen
    /// [env: SHOAL_ACME_HTTP_LISTEN]
    #[arg(long, value_name = "ADDRESS")]
    acme_http_listen: Option<String>,
    /// Program that answers DNS-01 challenges, as wildcards need; it gets `present` or `cleanup`, and the name and
    /// value of a TXT record [env: SHOAL_ACME_DNS_COMMAND]
    #[arg(long, value_name = "PROGRAM")]
    acme_dns_command: Option<String>,
    /// Certificate chain (PEM) for HTTPS; loaded again when the file changes [env: SHOAL_TLS_CERT]
    #[arg(long, value_name = "FILE")]
    tls_cert: Option<String>,
    /// Private key (PEM) of the certificate [env: SHOAL_TLS_KEY]
    #[arg(long, value_name = "FILE")]
    tls_key: Option<String>,
    /// Allow pulls and lists without a login [env: SHOAL_ANONYMOUS_PULL] [default: false]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    anonymous_pull: Option<String>,
    /// Organization of all accounts, which policies test as `aws:PrincipalOrgID`; the same on all nodes
    /// [env: SHOAL_ORGANIZATION_ID] [default: none]
    #[arg(long, value_name = "ID")]
    organization_id: Option<String>,
    /// Allow plain HTTP on an address that is not loopback, although it sends passwords unencrypted
    /// [env: SHOAL_INSECURE_HTTP] [default: false]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    insecure_http: Option<String>,
    /// Time for running requests to finish when the node stops [env: SHOAL_STOP_TIMEOUT] [default: 30s]
    #[arg(long, value_name = "TIME")]
    stop_timeout: Option<String>,
    /// After SIGTERM, time for which /readyz answers 503 but this node still serves clients, until load balancers have
    /// noticed [env: SHOAL_STOP_DELAY] [default: 1s]
    #[arg(long, value_name = "TIME")]
    stop_delay: Option<String>,
    /// Format of the log: text or json [env: SHOAL_LOG_FORMAT] [default: text]
    #[arg(long, value_name = "FORMAT")]
    log_format: Option<String>,
    /// Address and port for other nodes, TCP and UDP [env: SHOAL_PEER_LISTEN]
    /// [default: the port after that of --listen]
    #[arg(long, value_name = "ADDRESS")]
    peer_listen: Option<String>,
    /// Addresses at which other nodes reach this one, as host:port, separated by commas [env: SHOAL_PEER_ADDRESSES]
    /// [default: this node's address in --peers, or --peer-listen; for a wildcard address, those of this machine]
    #[arg(long, value_name = "ADDRESSES")]
    peer_addresses: Option<String>,
    /// Addresses at which the nodes of the cluster are found, as host:port, separated by commas. With
    /// --cluster-key-file: the same list on all nodes, from which the cluster forms itself. Otherwise needed only if
    /// the addresses of all nodes changed at once [env: SHOAL_PEERS]
    #[arg(long, value_name = "ADDRESSES")]
    peers: Option<String>,
    /// File with the cluster key from `shoal cluster key`: the nodes in --peers that have it form a cluster, and
    /// further ones join it [env: SHOAL_CLUSTER_KEY_FILE]
    #[arg(long, value_name = "FILE")]
    cluster_key_file: Option<String>,
    /// Find the nodes of the cluster in this network segment by multicast DNS, and announce this one there
    /// [env: SHOAL_DISCOVER] [default: false]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    discover: Option<String>,
    /// Join a cluster at the first start, with a token of `shoal join-token create` [env: SHOAL_JOIN]
    #[arg(long, value_name = "TOKEN")]
    join: Option<String>,
    /// On an edge without contact to the cluster: serve tags as it last knew them, marked as stale
    /// [env: SHOAL_STALE_TAGS] [default: false]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    stale_tags: Option<String>,
    /// On an edge: longest time after the last contact for which --stale-tags applies [env: SHOAL_MAX_STALE]
    /// [default: 24h]
    #[arg(long, value_name = "TIME")]
    max_stale: Option<String>,
    /// On an edge: longest time after the last contact for which it serves images that are not public; 0: never without
    /// contact [env: SHOAL_MAX_POLICY_AGE] [default: 24h]
    #[arg(long, value_name = "TIME")]
    max_policy_age: Option<String>,
    /// On an edge: absence that is no problem, as a time such as 30d, as hours such as 22:00-06:00, or as both with a comma
    /// [env: SHOAL_MAY_BE_AWAY] [default: 15m]
    #[arg(long, value_name = "TIME")]
    may_be_away: Option<String>,
    /// On an edge with the edge key: let the cluster remove it after this absence, such as 1d. If it returns, it joins anew
    /// [env: SHOAL_REMOVE_AFTER] [default: never]
    #[arg(long, value_name = "TIME")]
    remove_after: Option<String>,
    /// On an edge: maximum size of the pushes that it accepts without contact to the cluster and delivers later, such
    /// as 20GiB [env: SHOAL_OUTBOX] [default: 0]
    #[arg(long, value_name = "SIZE")]
    outbox: Option<String>,
    /// File with user:password, such as a robot token's, with which an edge delivers these pushes
    /// [env: SHOAL_OUTBOX_LOGIN_FILE]
    #[arg(long, value_name = "FILE")]
    outbox_login_file: Option<String>,
    /// Bytes of stored blobs to check for damage each second, such as 16MiB; 0: none [env: SHOAL_SCRUB_RATE]
    /// [default: 16MiB]
    #[arg(long, value_name = "SIZE")]
    scrub_rate: Option<String>,
    /// Maximum size of the blob cache, such as 10GiB [env: SHOAL_CACHE_SIZE] [default: a tenth of the volume; with a
    /// bucket, until a fifth is free]
    #[arg(long, value_name = "SIZE")]
    cache_size: Option<String>,
    /// Maximum size of the audit log, such as 256MiB; the oldest entries are deleted first [env: SHOAL_AUDIT_SIZE]
    /// [default: 256MiB]
    #[arg(long, value_name = "SIZE")]
    audit_size: Option<String>,
    /// Private networks in which this node may reach other registries, webhooks and scanners, such as 10.0.0.0/8,
    /// separated by commas; SIGHUP reads them again from --config [env: SHOAL_OUTGOING_NETWORKS] [default: none]
    #[arg(long, value_name = "NETWORKS")]
    outgoing_networks: Option<String>,
    /// Time for which an image of an upstream registry is served without checking whether its tag was moved there
    /// [env: SHOAL_UPSTREAM_TTL] [default: 24h]
    #[arg(long, value_name = "TIME")]
    upstream_ttl: Option<String>,
    /// Maximum bytes of blobs each second to nodes of the same zone, and from them, such as 100MiB, or by the hour:
    /// "100MiB, 08:00-18:00 10MiB" [env: SHOAL_SITE_RATE] [default: unlimited]
    #[arg(long = "site-rate", value_name = "RATE")]
    zone_rate: Option<String>,
    /// Like --site-rate, for nodes in other zones of the region [env: SHOAL_REGION_RATE] [default: unlimited]
    #[arg(long, value_name = "RATE")]
    region_rate: Option<String>,
    /// Like --site-rate, for nodes in other regions [env: SHOAL_WIDE_AREA_RATE] [default: unlimited]
    #[arg(long, value_name = "RATE")]
    wide_area_rate: Option<String>,
    /// Maximum bytes each month between this node and other regions, such as 20GiB/month, or "20GiB/month from 15" if
    /// the month begins on that day; the last fifth is reserved for clients [env: SHOAL_WIDE_AREA_BUDGET]
    /// [default: unlimited]
    #[arg(long, value_name = "BUDGET")]
    wide_area_budget: Option<String>,
    /// When to ask for layers as deltas, at an edge or from other regions: auto (on slow links and with a budget),
    /// always, or never, which also sends none [env: SHOAL_DELTAS] [default: auto]
    #[arg(long, value_name = "WHEN")]
    deltas: Option<String>,
    /// Offset of this node's local time from UTC, such as +02:00, for the hours of rates and for midnight
    /// [env: SHOAL_UTC_OFFSET] [default: +00:00]
    #[arg(long, value_name = "OFFSET", allow_hyphen_values = true)]
    utc_offset: Option<String>,
    /// Maximum number of blob requests from nodes of the same zone that this node serves in parallel, fewer over slow
    /// connections; others wait or go to another node [env: SHOAL_SITE_SLOTS] [default: 16]
    #[arg(long = "site-slots", value_name = "NUMBER")]
    zone_slots: Option<String>,
    /// Like --site-slots, for nodes in other zones of the region [env: SHOAL_REGION_SLOTS] [default: 16]
    #[arg(long, value_name = "NUMBER")]
    region_slots: Option<String>,
    /// Like --site-slots, for nodes in other regions [env: SHOAL_WIDE_AREA_SLOTS] [default: 16]
    #[arg(long, value_name = "NUMBER")]
    wide_area_slots: Option<String>,
}

impl Flags {
    /// Returns all settings with their names in the configuration file.
    fn settings(&self) -> [(&'static str, &Option<String>); 54] {
        [
            ("data_dir", &self.data_dir),
            ("listen", &self.listen),
            ("public_url", &self.public_url),
            ("trusted_proxies", &self.trusted_proxies),
            ("registry_host", &self.registry_host),
            ("host_names", &self.host_names),
            ("name", &self.name),
            ("region", &self.region),
            ("zone", &self.zone),
            ("root_password_file", &self.root_password_file),
            ("tls", &self.tls),
            ("tls_names", &self.tls_names),
            ("acme_accept_terms", &self.acme_accept_terms),
            ("acme_directory", &self.acme_directory),
            ("acme_email", &self.acme_email),
            ("acme_eab_file", &self.acme_eab_file),
            ("acme_http_listen", &self.acme_http_listen),
            ("acme_dns_command", &self.acme_dns_command),
            ("tls_cert", &self.tls_cert),
            ("tls_key", &self.tls_key),
            ("anonymous_pull", &self.anonymous_pull),
            ("organization_id", &self.organization_id),
            ("insecure_http", &self.insecure_http),
            ("stop_timeout", &self.stop_timeout),
            ("stop_delay", &self.stop_delay),
            ("log_format", &self.log_format),
            ("peer_listen", &self.peer_listen),
            ("peer_addresses", &self.peer_addresses),
            ("peers", &self.peers),
            ("cluster_key_file", &self.cluster_key_file),
            ("discover", &self.discover),
            ("join", &self.join),
            ("stale_tags", &self.stale_tags),
            ("max_stale", &self.max_stale),
            ("max_policy_age", &self.max_policy_age),
            ("may_be_away", &self.may_be_away),
            ("remove_after", &self.remove_after),
            ("outbox", &self.outbox),
            ("outbox_login_file", &self.outbox_login_file),
            ("scrub_rate", &self.scrub_rate),
            ("cache_size", &self.cache_size),
            ("audit_size", &self.audit_size),
            ("outgoing_networks", &self.outgoing_networks),
            ("upstream_ttl", &self.upstream_ttl),
            ("site_rate", &self.zone_rate),
            ("region_rate", &self.region_rate),
            ("wide_area_rate", &self.wide_area_rate),
            ("wide_area_budget", &self.wide_area_budget),
            ("deltas", &self.deltas),
            ("utc_offset", &self.utc_offset),
            ("site_slots", &self.zone_slots),
            ("region_slots", &self.region_slots),
            ("wide_area_slots", &self.wide_area_slots),
            ("config", &self.config),
        ]
    }
}

/// Joins flags, environment and the configuration file that `--config` or `SHOAL_CONFIG` names.
pub(super) fn collect(
    flags: &Flags,
    env: impl Fn(&str) -> Option<OsString>,
    mistakes: &mut Vec<String>,
) -> Values {
    let mut values = Values::new();
    for (name, flag) in flags.settings() {
        let variable = format!("SHOAL_{}", name.to_uppercase());
        let value = match (flag, env(&variable).map(OsString::into_string)) {
            (Some(text), _) => Value { text: text.clone(), origin: format!("--{}", name.replace('_', "-")) },
            // An empty variable counts as unset, because Compose files and systemd units set variables without a value.
            (None, Some(Ok(text))) if !text.is_empty() => Value { text, origin: variable },
            (None, Some(Err(_))) => {
                mistakes.push(format!("the variable {variable} is not UTF-8: set it again, or unset it"));
                continue;
            }
            (None, _) => continue,
        };
        values.insert(name, value);
    }
    if let Some(file) = values.get("config").cloned() {
        let names = Flags::default().settings().map(|(name, _)| name);
        for (name, value) in file::read(Path::new(&file.text), &names, mistakes) {
            values.entry(name).or_insert(value);
        }
    }
    values
}
