//! Tests of defaults, of the order of the sources, and of mistakes.

use std::io::Write;
use std::num::NonZeroU64;
use std::time::Duration;

use super::super::source::{self, Flags};
use super::*;
use clap::{CommandFactory as _, Parser};

#[derive(Parser)]
struct Line {
    #[command(flatten)]
    flags: Flags,
}

fn load(args: &[&str], env: &[(&str, &str)]) -> Result<Config, Vec<String>> {
    let flags = Line::parse_from(std::iter::once(&"shoal").chain(args)).flags;
    let env = |name: &str| env.iter().find(|(key, _)| *key == name).map(|(_, value)| value.into());
    let mut mistakes = Vec::new();
    let config = resolve(&source::collect(&flags, env, &mut mistakes), &mut mistakes);
    match config {
        Some(config) if mistakes.is_empty() => Ok(config),
        _ => Err(mistakes),
    }
}

fn file(text: &str) -> tempfile::NamedTempFile {
    let mut file = tempfile::NamedTempFile::new().expect("a file");
    file.write_all(text.as_bytes()).expect("written");
    file
}

#[test]
fn nothing_needs_to_be_configured() {
    let config = load(&[], &[]).expect("accepted");
    assert_eq!(config.listen.to_string(), "127.0.0.1:5000");
    assert_eq!(config.data_dir, PathBuf::from("./shoal-data"));
    assert_eq!(config.region.as_str(), "local");
    assert!(!config.anonymous_pull && config.tls.is_none() && config.root_password.is_none());
}

#[test]
fn the_defaults_in_the_help_change_nothing() {
    let described = |args: &[&str]| {
        load(args, &[]).map(|config| format!("{:?}", Config { settings: BTreeMap::new(), ..config }))
    };
    for argument in Line::command().get_arguments() {
        let (flag, help) =
            (argument.get_long().expect("a flag"), argument.get_help().expect("help").to_string());
        let Some((_, default)) = help.trim_end_matches(']').split_once("[default: ") else { continue };
        // Some defaults are described in words, and the flags for ACME are refused without `--tls acme`.
        if default != "none" && !default.contains(' ') && !flag.starts_with("acme-") {
            assert_eq!(described(&[&format!("--{flag}={default}")]), described(&[]), "--{flag}");
        }
    }
}

#[test]
fn a_flag_beats_the_environment_which_beats_the_file() {
    let file = file("region = \"file\"\nzone = \"file\"\nlisten = \"127.0.0.1:1\"\nanonymous_pull = true\n");
    let path = file.path().to_str().expect("a path");
    let config = load(
        &["--config", path, "--region", "flag"],
        &[
            ("SHOAL_REGION", "env"),
            ("SHOAL_ZONE", "env"),
            ("SHOAL_JOIN", ""),
            ("SHOAL_SERVICE_HOST", "ignored"),
        ],
    )
    .expect("accepted");
    assert_eq!((config.region.as_str(), config.zone.as_str()), ("flag", "env"));
    assert_eq!(config.listen.port(), 1);
    assert_eq!(config.settings["zone"], "env");
    assert!(config.anonymous_pull);
}

#[test]
fn the_join_token_is_not_shown() {
    let member = format!("{}@127.0.0.1:5001", "1".repeat(64)).parse().expect("an address");
    let token = JoinToken { cluster_id: [1; 16], token_id: [2; 16], secret: [3; 32], members: vec![member] };
    let config = load(&["--join", &token.to_string()], &[]).expect("accepted");
    assert_eq!(config.settings["join"], "(not shown)");
}

#[test]
fn every_mistake_is_told_at_once() {
    let file = file("colour = \"red\"\nzone = [7]\nsite_slots = 7\nlog_format = \"xml\"\n");
    let password = self::file("short\n");
    let mistakes = load(
        &[
            "--config",
            file.path().to_str().expect("a path"),
            "--listen=nowhere",
            "--region=UPPER",
            "--tls-cert=/does/not/exist",
            "--root-password-file",
            password.path().to_str().expect("a path"),
            "--anonymous-pull=maybe",
        ],
        &[],
    )
    .expect_err("refused");
    for part in [
        "colour: unknown",
        "zone: expected a text",
        "log_format = ",
        "--listen",
        "--region",
        "--tls-key",
        "password must",
        "--anonymous-pull",
    ] {
        assert_eq!(mistakes.iter().filter(|m| m.contains(part)).count(), 1, "{part} in {mistakes:#?}");
    }
    assert_eq!(mistakes.len(), 8, "{mistakes:#?}");
}

#[test]
fn plain_http_on_an_open_address_must_be_asked_for() {
    let mistakes = load(&["--listen", "0.0.0.0:5000"], &[]).expect_err("refused");
    assert!(mistakes[0].contains("--insecure-http"), "{mistakes:?}");
    assert!(load(&["--listen", "0.0.0.0:5000", "--insecure-http"], &[]).is_ok());
    assert!(load(&["--listen", "[::1]:5000"], &[]).is_ok());
}

#[test]
fn a_public_url_is_taken_from_each_source_or_refused_by_name() {
    let file = file("public_url = \"https://registry.example/\"\n");
    let path = file.path().to_str().expect("a path");
    let url = |config: Config| config.hosts.public_url.map(|url| url.to_string());
    let taken = url(load(&["--config", path], &[]).expect("accepted"));
    assert_eq!(taken.as_deref(), Some("https://registry.example"));
    let taken = url(load(&[], &[("SHOAL_PUBLIC_URL", "http://a:1")]).expect("accepted"));
    assert_eq!(taken.as_deref(), Some("http://a:1"));
    assert_eq!(url(load(&[], &[]).expect("accepted")), None);
    for text in ["", "a", "https://a/v2", "https://user@a", "ftp://a"] {
        let mistakes = load(&["--public-url", text], &[]).expect_err("refused");
        assert!(mistakes.len() == 1 && mistakes[0].contains("--public-url"), "{text}: {mistakes:?}");
    }
}

#[test]
fn trusted_proxies_are_addresses_and_networks() {
    let given = |text| load(&[], &[("SHOAL_TRUSTED_PROXIES", text)]).map(|config| config.trusted_proxies);
    assert_eq!(load(&[], &[]).expect("accepted").trusted_proxies, "".parse().expect("an empty list"));
    assert_eq!(given("10.0.0.7, fd00::/8"), Ok("10.0.0.7/32,fd00::/8".parse().expect("a list")));
    for text in ["proxy.example", "10.0.0.0/33", "10.0.0.7:80"] {
        let mistakes = given(text).expect_err("refused");
        assert!(mistakes.len() == 1 && mistakes[0].contains("SHOAL_TRUSTED_PROXIES"), "{mistakes:?}");
    }
}

#[test]
fn broken_files_are_named() {
    for text in ["= 1", "region = \"a\"\nregion = \"b\"\n", "[region"] {
        let file = file(text);
        let path = file.path().to_str().expect("a path");
        let mistakes = load(&["--config", path], &[]).expect_err("refused");
        assert!(mistakes[0].contains(path), "{mistakes:?}");
    }
    let mistakes = load(&["--config", "/does/not/exist"], &[]).expect_err("refused");
    assert!(mistakes[0].contains("/does/not/exist"));
}

#[test]
fn sizes_have_units_and_nonsense_is_refused() {
    let rate = |text: &str| load(&[], &[("SHOAL_SCRUB_RATE", text)]).map(|config| config.scrub_rate);
    assert_eq!(load(&[], &[]).expect("accepted").scrub_rate, 16 << 20);
    assert_eq!(["0", "512", "4KiB", "2GiB"].map(|text| rate(text).ok()), [0, 512, 4096, 2 << 30].map(Some));
    let audit = |text: &str| load(&[], &[("SHOAL_AUDIT_SIZE", text)]).map(|config| config.audit_size);
    assert_eq!(load(&[], &[]).expect("accepted").audit_size, 256 << 20);
    assert_eq!(audit("1MiB").expect("accepted"), 1 << 20);
    assert!(audit("1KiB").is_err() && audit("none").is_err());
    let cache = |text: &str| load(&[], &[("SHOAL_CACHE_SIZE", text)]).map(|config| config.cache_size);
    assert_eq!(load(&[], &[]).expect("accepted").cache_size, None);
    assert_eq!(
        ["0", "10 GiB", "1.5TiB"].map(|text| cache(text).ok()),
        [0, 10 << 30, 3 << 39].map(|size| Some(Some(size)))
    );
    for text in ["fast", "1M", "-1", "1,5MiB", "99999999999TiB", "MiB"] {
        assert_eq!(rate(text).expect_err("refused").len(), 1, "{text}");
        assert_eq!(cache(text).expect_err("refused").len(), 1, "{text}");
    }
}

#[test]
fn a_zone_in_capitals_is_read_in_small_letters() {
    let config = load(&[], &[("SHOAL_ZONE", "EU-West-1A")]).expect("accepted");
    assert_eq!(config.zone.as_str(), "eu-west-1a");
    assert_eq!(load(&[], &[("SHOAL_ZONE", "AZ_1.eu")]).expect("accepted").zone.as_str(), "az-1-eu");
}

#[test]
fn the_delay_of_a_stop_is_a_time() {
    let delay = |text: &str| load(&[], &[("SHOAL_STOP_DELAY", text)]).map(|config| config.stop_delay);
    assert_eq!(load(&[], &[]).expect("accepted").stop_delay, Duration::from_secs(1));
    assert_eq!(
        ["0s", "10s", "2m"].map(|text| delay(text).ok()),
        [0, 10, 120].map(|s| Some(Duration::from_secs(s)))
    );
    let timeout = |text: &str| load(&["--stop-timeout", text], &[]).map(|config| config.stop_timeout);
    assert_eq!(load(&[], &[]).expect("accepted").stop_timeout, Duration::from_secs(30));
    assert_eq!(timeout("5min").ok(), Some(Duration::from_secs(300)));
    assert_eq!(timeout("soon").expect_err("refused").len(), 1);
    for text in ["soon", "-1s", "10"] {
        let mistakes = delay(text).expect_err("refused");
        assert!(mistakes.len() == 1 && mistakes[0].contains("a time such as 10s"), "{mistakes:?}");
    }
}

#[test]
fn an_outbox_needs_credentials_to_deliver_it() {
    let login = file("robot$1:secret");
    let login = login.path().to_str().expect("a path");
    let taken = |config: Config| (config.edge.outbox.size, config.edge.limits.accepts_pushes);
    assert_eq!(taken(load(&[], &[]).expect("accepted")), (0, false));
    let given = load(&["--outbox", "1GiB", "--outbox-login-file", login], &[]).expect("accepted");
    assert_eq!(taken(given), (1 << 30, true));
    for wrong in [&["--outbox", "1GiB"][..], &["--outbox", "much"], &["--outbox-login-file", "/not/there"]] {
        assert_eq!(load(wrong, &[]).expect_err("refused").len(), 1, "{wrong:?}");
    }
}

#[test]
fn what_other_nodes_get_has_a_rate_and_slots_for_each_class_of_links() {
    let limits = |args: &[&str], env: &[(&str, &str)]| load(args, env).map(|config| config.exchange);
    let defaults = limits(&[], &[]).expect("accepted");
    assert_eq!((defaults.rates, defaults.max_responses), ([None; 3], [16; 3]));
    let file = file("region_rate = \"1MiB\"\nwide_area_rate = \"2MiB\"\nwide_area_slots = \"3\"\n");
    let path = file.path().to_str().expect("a path");
    let given = limits(
        &["--config", path, "--wide-area-rate", "unlimited", "--site-slots", "1024"],
        &[("SHOAL_SITE_RATE", "64KiB"), ("SHOAL_REGION_SLOTS", "1")],
    );
    let given = given.expect("accepted");
    assert_eq!(given.rates.map(|rate| rate.map(NonZeroU64::get)), [Some(64 << 10), Some(1 << 20), None]);
    assert_eq!(given.max_responses, [1024, 1, 3]);
    let mistakes = limits(
        &["--site-rate=0", "--region-rate=65535", "--wide-area-rate=fast", "--site-slots=0"],
        &[("SHOAL_REGION_SLOTS", "1025"), ("SHOAL_WIDE_AREA_SLOTS", "many")],
    );
    assert_eq!(mistakes.expect_err("refused").len(), 6, "all are reported at once");
}

#[test]
fn a_private_certificate_has_the_names_by_which_other_nodes_know_this_one() {
    let arguments = ["--tls=private", "--peers=a.example:5001", "--peer-addresses=outside.example:5001"];
    let Some(control::certificates::TlsSettings::Private(names)) = load(&arguments, &[]).expect("valid").tls
    else {
        panic!("the cluster's own authority");
    };
    for name in ["a.example", "outside.example"] {
        assert!(names.contains(&name.parse().expect("a name")), "{name} is not in {names:?}");
    }
}

#[test]
fn each_wrong_setting_of_tls_says_what_to_do() {
    let acme = [("SHOAL_TLS", "acme"), ("SHOAL_ACME_ACCEPT_TERMS", "true"), ("SHOAL_TLS_NAMES", "a.example")];
    assert!(load(&[], &acme).is_ok());
    let with = |name, value| {
        [&[(name, value)][..], &acme.iter().copied().filter(|(other, _)| *other != name).collect::<Vec<_>>()]
            .concat()
    };
    for (environment, expected) in [
        (vec![("SHOAL_TLS", "privat")], "expected private or acme"),
        (vec![("SHOAL_TLS_NAMES", "a.example")], "--tls private or --tls acme is needed too"),
        (vec![("SHOAL_TLS", "private"), ("SHOAL_ACME_EMAIL", "a@b")], "--tls acme is needed too"),
        (with("SHOAL_TLS_CERT", "cert.pem"), "set either this or --tls"),
        (with("SHOAL_ACME_ACCEPT_TERMS", "false"), "then add --acme-accept-terms"),
        (with("SHOAL_TLS_NAMES", ""), "set --public-url or --tls-names"),
        (with("SHOAL_TLS_NAMES", "a.example:443"), "without port or scheme"),
        (with("SHOAL_TLS_NAMES", "*.a.example"), "needs --acme-dns-command"),
        (with("SHOAL_PUBLIC_URL", "https://10.0.0.5"), "use a name in DNS, or --tls private"),
        (with("SHOAL_ACME_DIRECTORY", "http://acme.example"), "begins with https://"),
        (with("SHOAL_ACME_DNS_COMMAND", "/bin/sh -c x"), "an executable file"),
        (with("SHOAL_ACME_EAB_FILE", "/dev/null"), "KEY-ID:HMAC-KEY"),
        (with("SHOAL_ACME_EMAIL", "ops"), "such as ops@example.com"),
    ] {
        let mistakes = load(&[], &environment).expect_err(expected);
        assert!(matches!(&mistakes[..], [one] if one.contains(expected)), "{expected}: {mistakes:?}");
    }
}

#[test]
fn only_an_edge_that_can_join_again_may_ask_for_its_removal() {
    let key = proto::cluster_key::ClusterKey::new(
        "images".parse().expect("a name"),
        proto::day::Day::of_ms(1 << 40),
        "a".repeat(proto::cluster_key::SECRET_LENGTH),
    )
    .expect("a key");
    let [of_cluster, of_edge] = [key.clone(), key.edge_key()].map(|key| file(&key.to_string()));
    for (key, away, after, mistake) in [
        (&of_edge, "22:00-06:00", "9h", ""),
        (&of_cluster, "15m", "never", ""),
        (&of_cluster, "15m", "1d", "the edge key"),
        (&of_edge, "15m", "59m", "at least 1h"),
        (&of_edge, "22:00-06:00", "8h", "more than --may-be-away"),
        (&of_edge, "nights", "1d", "such as 30d"),
    ] {
        let key = key.path().to_str().expect("a path");
        let loaded = load(
            &[
                "--peers",
                "127.0.0.1:5001",
                "--cluster-key-file",
                key,
                "--may-be-away",
                away,
                "--remove-after",
                after,
            ],
            &[],
        );
        let said = loaded.err().unwrap_or_default().concat();
        assert!(said.contains(mistake) && said.is_empty() == mistake.is_empty(), "{away}, {after}: {said}");
    }
}
