//! Collects the settings from flags, environment and file, with the origin of each.

use std::ffi::OsString;
use std::path::Path;

use super::file;
pub(super) use super::file::{Value, Values};

/// Flags as they were typed. They are texts, so that all mistakes can be reported together.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct Flags {
    /// TOML file with any of the settings below, written with `_` instead of `-` [env: SHOAL_CONFIG]
    #[arg(long, value_name = "FILE", help_heading = "Node")]
    config: Option<String>,
    /// Directory for all data of this node [env: SHOAL_DATA_DIR] [default: ./shoal-data]
    #[arg(long, value_name = "DIR", help_heading = "Node")]
    data_dir: Option<String>,
    /// Name of this node in lists and messages: letters, digits, `.`, `_` and `-` [env: SHOAL_NAME]
    /// [default: the host name]
    #[arg(long, value_name = "NAME", help_heading = "Node")]
    name: Option<String>,
    /// Region of this node. The first node's region is that of the default registry [env: SHOAL_REGION]
    /// [default: local]
    #[arg(long, value_name = "NAME", help_heading = "Node")]
    region: Option<String>,
    /// Zone of this node inside its region. Nodes of one zone may fail together. Capitals are read as small letters,
    /// and `_` and `.` as `-` [env: SHOAL_ZONE] [default: a]
    #[arg(long, value_name = "NAME", help_heading = "Node")]
    zone: Option<String>,
    /// Format of the log: `text` or `json` [env: SHOAL_LOG_FORMAT] [default: text]
    #[arg(long, value_name = "FORMAT", help_heading = "Node")]
    log_format: Option<String>,
    /// Time for which the node still serves clients after SIGTERM. Meanwhile /readyz answers 503, so that load
    /// balancers notice [env: SHOAL_STOP_DELAY] [default: 1s]
    #[arg(long, value_name = "TIME", help_heading = "Node")]
    stop_delay: Option<String>,
    /// Time for running requests to finish when the node stops [env: SHOAL_STOP_TIMEOUT] [default: 30s]
    #[arg(long, value_name = "TIME", help_heading = "Node")]
    stop_timeout: Option<String>,

    /// Address and port for HTTP [env: SHOAL_LISTEN] [default: 127.0.0.1:5000]
    #[arg(long, value_name = "ADDRESS", help_heading = "Clients")]
    listen: Option<String>,
    /// URL at which clients reach the registry, such as `https://registry.example`. It is needed behind a proxy that
    /// changes `Host` or does not send `X-Forwarded-Proto` [env: SHOAL_PUBLIC_URL]
    /// [default: the address in each request]
    #[arg(long, value_name = "URL", help_heading = "Clients")]
    public_url: Option<String>,
    /// Addresses and networks of the proxies in front of this node, such as 10.0.0.0/24, separated by commas. The node
    /// believes `X-Forwarded-For` only from these [env: SHOAL_TRUSTED_PROXIES] [default: none]
    #[arg(long, value_name = "NETWORKS", help_heading = "Clients")]
    trusted_proxies: Option<String>,
    /// Host names of the registries of all accounts, such as `{account}.images.{region}.registry.example`, with a port
    /// if necessary. Set it on all nodes. Host names in ECR's form are always accepted [env: SHOAL_REGISTRY_HOST]
    /// [default: ECR's form, followed by the host name that the client uses]
    #[arg(long, value_name = "TEMPLATE", help_heading = "Clients")]
    registry_host: Option<String>,
    /// Names of the cluster in the names of images, separated by commas, in addition to those of `shoal host-name set`.
    /// As a mirror, this node serves its own images only under these names [env: SHOAL_HOST_NAMES]
    #[arg(long, value_name = "HOSTS", help_heading = "Clients")]
    host_names: Option<String>,

    /// File with the first password of root. It counts only when the cluster is created. Later, use
    /// `shoal root-password` [env: SHOAL_ROOT_PASSWORD_FILE] [default: generated, and printed once]
    #[arg(long, value_name = "FILE", help_heading = "Access")]
    root_password_file: Option<String>,
    /// Let everybody pull and list images, without a login [env: SHOAL_ANONYMOUS_PULL] [default: false]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(help_heading = "Access")]
    anonymous_pull: Option<String>,
    /// Organization of all accounts, such as `o-a1b2c3d4e5`, for policies that test `aws:PrincipalOrgID`. Set it on all
    /// nodes [env: SHOAL_ORGANIZATION_ID] [default: none]
    #[arg(long, value_name = "ID", help_heading = "Access")]
    organization_id: Option<String>,

    /// Serve HTTPS with certificates that the cluster gets and renews by itself. `private` uses the cluster's own
    /// authority, see `shoal trust`. `acme` uses Let's Encrypt or another ACME server [env: SHOAL_TLS]
    #[arg(long, value_name = "SOURCE", help_heading = "Certificates")]
    tls: Option<String>,
    /// Further names and addresses for the certificate of --tls, separated by commas. It also has the host of
    /// --public-url and, with `private`, the names and addresses of this machine [env: SHOAL_TLS_NAMES]
    #[arg(long, value_name = "NAMES", help_heading = "Certificates")]
    tls_names: Option<String>,
    /// Your own certificate chain (PEM) for HTTPS, instead of --tls. The node loads it again when the file changes
    /// [env: SHOAL_TLS_CERT]
    #[arg(long, value_name = "FILE", help_heading = "Certificates")]
    tls_cert: Option<String>,
    /// Private key (PEM) of --tls-cert [env: SHOAL_TLS_KEY]
    #[arg(long, value_name = "FILE", help_heading = "Certificates")]
    tls_key: Option<String>,
    /// Allow plain HTTP on an address that is not loopback, although it sends passwords unencrypted
    /// [env: SHOAL_INSECURE_HTTP] [default: false]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(help_heading = "Certificates")]
    insecure_http: Option<String>,

    /// Accept the terms of service of the ACME server. `--tls acme` needs this [env: SHOAL_ACME_ACCEPT_TERMS]
    /// [default: false]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(help_heading = "ACME")]
    acme_accept_terms: Option<String>,
    /// Directory of the ACME server [env: SHOAL_ACME_DIRECTORY] [default: that of Let's Encrypt]
    #[arg(long, value_name = "URL", help_heading = "ACME")]
    acme_directory: Option<String>,
    /// Contact address for a new account at the ACME server [env: SHOAL_ACME_EMAIL]
    #[arg(long, value_name = "ADDRESS", help_heading = "ACME")]
    acme_email: Option<String>,
    /// File with KEY-ID:HMAC-KEY, for ACME servers that demand an external account [env: SHOAL_ACME_EAB_FILE]
    #[arg(long, value_name = "FILE", help_heading = "ACME")]
    acme_eab_file: Option<String>,
    /// Answer HTTP-01 challenges on this address, such as 0.0.0.0:80, in place of TLS-ALPN-01 on --listen
    /// [env: SHOAL_ACME_HTTP_LISTEN]
    #[arg(long, value_name = "ADDRESS", help_heading = "ACME")]
    acme_http_listen: Option<String>,
    /// Program that answers DNS-01 challenges, which wildcard names need. Its arguments are `present` or `cleanup`, and
    /// the name and value of a TXT record [env: SHOAL_ACME_DNS_COMMAND]
    #[arg(long, value_name = "PROGRAM", help_heading = "ACME")]
    acme_dns_command: Option<String>,

    /// Maximum size of the blob cache, such as 10GiB. It holds blobs that the node fetched only for its clients, or
    /// that the bucket has [env: SHOAL_CACHE_SIZE]
    /// [default: a tenth of the volume; for a full node with a bucket, until only a fifth is free]
    #[arg(long, value_name = "SIZE", help_heading = "Disk")]
    cache_size: Option<String>,
    /// Bytes of stored blobs to check for damage each second. With 0, the node checks only on request
    /// [env: SHOAL_SCRUB_RATE] [default: 16MiB]
    #[arg(long, value_name = "SIZE", help_heading = "Disk")]
    scrub_rate: Option<String>,
    /// Maximum size of each of the two audit logs: one has changes and denials, the other pulls and the entries of
    /// edges. The oldest entries are deleted first. A full node also keeps copies of other nodes' logs
    /// [env: SHOAL_AUDIT_SIZE] [default: 256MiB]
    #[arg(long, value_name = "SIZE", help_heading = "Disk")]
    audit_size: Option<String>,

    /// Join a cluster at the first start, with a token of `shoal join-token create` [env: SHOAL_JOIN]
    #[arg(long, value_name = "TOKEN", help_heading = "Other nodes")]
    join: Option<String>,
    /// Addresses of the nodes of the cluster, as host:port, separated by commas. With --cluster-key-file, give all
    /// nodes the same list: the cluster forms itself from it. Otherwise it is needed only if the addresses of all nodes
    /// changed at once [env: SHOAL_PEERS]
    #[arg(long, value_name = "ADDRESSES", help_heading = "Other nodes")]
    peers: Option<String>,
    /// File with the cluster key from `shoal cluster key`. The nodes in --peers that have it form a cluster, and
    /// further ones join it. Needs --peers [env: SHOAL_CLUSTER_KEY_FILE]
    #[arg(long, value_name = "FILE", help_heading = "Other nodes")]
    cluster_key_file: Option<String>,
    /// Address and port for other nodes, TCP and UDP [env: SHOAL_PEER_LISTEN]
    /// [default: the port after that of --listen]
    #[arg(long, value_name = "ADDRESS", help_heading = "Other nodes")]
    peer_listen: Option<String>,
    /// Addresses at which other nodes reach this one, as host:port, separated by commas [env: SHOAL_PEER_ADDRESSES]
    /// [default: this node's address in --peers, or --peer-listen; for a wildcard address, those of this machine]
    #[arg(long, value_name = "ADDRESSES", help_heading = "Other nodes")]
    peer_addresses: Option<String>,
    /// Find the nodes of the cluster in this network segment by multicast DNS, and announce this one there
    /// [env: SHOAL_DISCOVER] [default: false]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(help_heading = "Other nodes")]
    discover: Option<String>,

    /// Maximum bytes of blobs each second to nodes of the same zone, and as many from them, such as 100MiB. Some hours
    /// can have another rate: `100MiB, 08:00-18:00 10MiB`. Where hours overlap, the lowest rate holds
    /// [env: SHOAL_SITE_RATE] [default: unlimited]
    #[arg(long = "site-rate", value_name = "RATE", help_heading = "Bandwidth")]
    zone_rate: Option<String>,
    /// Like --site-rate, for nodes in other zones of the region [env: SHOAL_REGION_RATE] [default: unlimited]
    #[arg(long, value_name = "RATE", help_heading = "Bandwidth")]
    region_rate: Option<String>,
    /// Like --site-rate, for nodes in other regions [env: SHOAL_WIDE_AREA_RATE] [default: unlimited]
    #[arg(long, value_name = "RATE", help_heading = "Bandwidth")]
    wide_area_rate: Option<String>,
    /// Maximum bytes each month between this node and other regions, such as 20GiB/month. Write `20GiB/month from 15`
    /// if the month begins on that day. The last fifth is reserved for clients [env: SHOAL_WIDE_AREA_BUDGET]
    /// [default: no limit]
    #[arg(long, value_name = "BUDGET", help_heading = "Bandwidth")]
    wide_area_budget: Option<String>,
    /// Offset of this node's local time from UTC, such as +02:00, for the hours and months in its settings. It does not
    /// follow summer time [env: SHOAL_UTC_OFFSET] [default: +00:00]
    #[arg(long, value_name = "OFFSET", allow_hyphen_values = true, help_heading = "Bandwidth")]
    utc_offset: Option<String>,
    /// When to ask for layers as deltas, at an edge or from other regions: `auto`, `always` or `never`. `auto` asks on
    /// slow links and with a budget. With `never`, the node also sends none [env: SHOAL_DELTAS] [default: auto]
    #[arg(long, value_name = "WHEN", help_heading = "Bandwidth")]
    deltas: Option<String>,
    /// Maximum number of blob requests from nodes of the same zone that this node serves in parallel. Over slow
    /// connections it serves fewer. Other requests wait or go to another node [env: SHOAL_SITE_SLOTS] [default: 16]
    #[arg(long = "site-slots", value_name = "NUMBER", help_heading = "Bandwidth")]
    zone_slots: Option<String>,
    /// Like --site-slots, for nodes in other zones of the region [env: SHOAL_REGION_SLOTS] [default: 16]
    #[arg(long, value_name = "NUMBER", help_heading = "Bandwidth")]
    region_slots: Option<String>,
    /// Like --site-slots, for nodes in other regions [env: SHOAL_WIDE_AREA_SLOTS] [default: 16]
    #[arg(long, value_name = "NUMBER", help_heading = "Bandwidth")]
    wide_area_slots: Option<String>,

    /// Without contact to the cluster, serve tags as the edge last knew them, marked as stale [env: SHOAL_STALE_TAGS]
    /// [default: false]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(help_heading = "Edges")]
    stale_tags: Option<String>,
    /// Longest time after the last contact for which --stale-tags applies [env: SHOAL_MAX_STALE] [default: 24h]
    #[arg(long, value_name = "TIME", help_heading = "Edges")]
    max_stale: Option<String>,
    /// Longest time after the last contact for which the edge serves images that need a permission. With `0s`, it never
    /// serves them without contact [env: SHOAL_MAX_POLICY_AGE] [default: 24h]
    #[arg(long, value_name = "TIME", help_heading = "Edges")]
    max_policy_age: Option<String>,
    /// Absence that is not reported as a problem: a time such as 30d, hours such as 22:00-06:00, or both with a comma
    /// [env: SHOAL_MAY_BE_AWAY] [default: 15m]
    #[arg(long, value_name = "TIME", help_heading = "Edges")]
    may_be_away: Option<String>,
    /// Let the cluster remove the edge after this absence, such as 1d. If it returns, it joins anew. So it needs the
    /// edge key as --cluster-key-file [env: SHOAL_REMOVE_AFTER] [default: never]
    #[arg(long, value_name = "TIME", help_heading = "Edges")]
    remove_after: Option<String>,
    /// Space for pushes that the edge accepts without contact to the cluster and delivers later, such as 20GiB. Needs
    /// --outbox-login-file [env: SHOAL_OUTBOX] [default: 0]
    #[arg(long, value_name = "SIZE", help_heading = "Edges")]
    outbox: Option<String>,
    /// File with user:password, such as a robot token's, with which the edge delivers the pushes of its outbox
    /// [env: SHOAL_OUTBOX_LOGIN_FILE]
    #[arg(long, value_name = "FILE", help_heading = "Edges")]
    outbox_login_file: Option<String>,

    /// Private networks that this node may reach, such as 10.0.0.0/8, separated by commas. This applies to other
    /// registries, buckets, webhooks, identity providers, scanners and mirrors of advisories. SIGHUP reads them again
    /// from --config [env: SHOAL_OUTGOING_NETWORKS] [default: none]
    #[arg(long, value_name = "NETWORKS", help_heading = "Other servers")]
    outgoing_networks: Option<String>,
    /// Time for which a cached tag is served without asking the other registry whether it has moved. A cache's own
    /// --tag-ttl comes first [env: SHOAL_UPSTREAM_TTL] [default: 24h]
    #[arg(long, value_name = "TIME", help_heading = "Other servers")]
    upstream_ttl: Option<String>,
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
