//! Tests the files in `deploy/`: the sample configuration, the alerts, the dashboard and the Debian package.

use std::collections::BTreeSet;
use std::env;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use cluster_core::plan::problems::ProblemKind;
use serde_json::{Value, json};
use tests::bucket_server::BucketServer;
use tests::cluster::{CLUSTER_TIMEOUT, run_shoal};
use tests::content::sha256;
use tests::process::run_command;
use tests::sandbox::built_clients;
use tests::server::{shoal_binary, workspace};
use tests::wait::wait_until;
use tests::{Server, ServerOptions, tls};

const COMMAND_TIMEOUT: Duration = Duration::from_secs(60);
/// Longest time to build and test the package. Compression takes most of it.
const PACKAGE_TIMEOUT: Duration = Duration::from_secs(400);

fn path(name: &str) -> PathBuf {
    workspace().join("deploy").join(name)
}

fn read(name: &str) -> String {
    fs::read_to_string(path(name)).expect("a file of deploy/")
}

/// Returns the Prometheus queries of the Grafana dashboard.
fn expressions() -> Vec<String> {
    let dashboard: Value = serde_json::from_str(&read("dashboard.json")).expect("JSON");
    let panels = dashboard["panels"].as_array().expect("panels").iter();
    let targets = panels.flat_map(|panel| panel["targets"].as_array().expect("targets"));
    let filled = |text: &str| text.replace("$__rate_interval", "5m").replace("$node", ".*");
    targets.map(|target| filled(target["expr"].as_str().expect("an expression"))).collect()
}

/// Metrics that make each alert fire, as series of `promtool test rules` with a value each minute.
const FIRING: [(&str, &[(&str, &str)]); 29] = [
    ("ShoalBucketFails", &[("shoal_bucket_failing", "1+0x130")]),
    ("ShoalBucketBackupOld", &[("shoal_bucket_backup_age_seconds", "3601+0x130")]),
    ("ShoalNodeDown", &[(r#"up{job="shoal"}"#, "0+0x130")]),
    ("ShoalNotReady", &[("shoal_ready", "0+0x130")]),
    ("ShoalNodeRemoved", &[("shoal_removed", "1+0x130")]),
    (
        "ShoalSecondCluster",
        &[(r#"shoal_cluster_info{id="a"}"#, "1+0x130"), (r#"shoal_cluster_info{id="b"}"#, "1+0x130")],
    ),
    ("ShoalClocksApart", &[("shoal_clock_difference_seconds", "21+0x130")]),
    // The test ends two hours after 1970 began.
    ("ShoalCertificateExpires", &[("shoal_certificate_expiry_seconds", "432000+0x130")]),
    ("ShoalCacheBypassed", &[("shoal_mirror_refusals_total", "0+1x130")]),
    ("ShoalNeedsRestart", &[("shoal_alive", "0+0x130")]),
    ("ShoalTaskFails", &[(r#"shoal_task_consecutive_failures{task="janitor"}"#, "1+1x130")]),
    (
        "ShoalTakesNoWrites",
        &[("shoal_raft_ready", "0+0x130"), (r#"shoal_task_consecutive_failures{task="janitor"}"#, "1+1x130")],
    ),
    ("ShoalFailing", &[(r#"shoal_health{state="failing"}"#, "1+0x130")]),
    ("ShoalProblem", &[(r#"shoal_problems{kind="failed-job"}"#, "1+0x130")]),
    ("ShoalEdgeProblem", &[(r#"shoal_edge_problems{region="north",kind="edges-away"}"#, "3+0x130")]),
    ("ShoalVolumeFailed", &[("shoal_blob_volume_failed", "1+0x130")]),
    ("ShoalDiskFills", &[("shoal_disk_free_bytes", "1000000-1000x130")]),
    ("ShoalCopiesMissing", &[("shoal_blobs_with_too_few_copies", "3+0x130")]),
    ("ShoalBlobsDamaged", &[("shoal_blob_damaged_now", "1+0x130")]),
    (
        "ShoalErrors",
        &[
            (r#"shoal_http_requests_total{status="200"}"#, "0+90x130"),
            (r#"shoal_http_requests_total{status="503"}"#, "0+10x130"),
        ],
    ),
    ("ShoalFollowerLags", &[("shoal_raft_followers_lag", "10001+0x130")]),
    ("ShoalDeliveryLate", &[("shoal_export_lag_seconds", "3601+0x130")]),
    ("ShoalWrongBytes", &[("shoal_exchange_quarantined_nodes", "1+0x130")]),
    ("ShoalAuditEntriesLost", &[("shoal_audit_entries_lost_total", "0+1x130")]),
    (
        "ShoalBackupOld",
        &[("shoal_backup_age_seconds", "7201+0x130"), ("shoal_backup_interval_seconds", "3600+0x130")],
    ),
    ("ShoalBackupIncomplete", &[("shoal_backup_missing_blobs", "1+0x130")]),
    ("ShoalBackupsNotPruned", &[("shoal_backup_prune_failed", "1+0x130")]),
    // Nothing fires while these metrics have their usual values.
    (
        "",
        &[
            (r#"up{job="shoal"}"#, "1+0x130"),
            ("shoal_ready", "1+0x130"),
            ("shoal_removed", "0+0x130"),
            (r#"shoal_health{state="failing"}"#, "0+0x130"),
            (r#"shoal_health{state="healthy"}"#, "1+0x130"),
            (r#"shoal_problems{kind="failed-job"}"#, "0+0x130"),
            (r#"shoal_cluster_info{id="a",instance="1"}"#, "1+0x130"),
            (r#"shoal_cluster_info{id="a",instance="2"}"#, "1+0x130"),
            ("shoal_clock_difference_seconds", "1+0x130"),
            ("shoal_certificate_expiry_seconds", "2000000+0x130"),
            ("shoal_disk_free_bytes", "1000000000-1000x130"),
            ("shoal_blobs_with_too_few_copies", "0+0x130"),
        ],
    ),
    ("", &[("shoal_backup_age_seconds", "3601+0x130"), ("shoal_backup_interval_seconds", "3600+0x130")]),
];

#[test]
fn the_sample_configuration_has_every_setting_and_values_that_are_accepted() {
    let sample = read("shoal.toml");
    let settings = || sample.lines().filter_map(|line| line.trim_start_matches("# ").split_once(" = "));
    let help = run_command(Command::new(shoal_binary()).args(["serve", "--help"]), b"", COMMAND_TIMEOUT)
        .expect("it runs")
        .text();
    let flags = help.lines().filter_map(|line| line.strip_prefix("      --")?.split([' ', '[']).next());
    let known: BTreeSet<String> = flags.map(|flag| flag.replace('-', "_")).collect();
    let sampled: BTreeSet<String> = settings().map(|(name, _)| name.to_owned()).collect();
    assert_eq!(known.difference(&sampled).collect::<Vec<_>>(), ["config"]);
    assert_eq!(sampled.difference(&known).next(), None);

    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("shoal.toml");
    let all: String = settings().map(|(name, value)| format!("{name} = {value}\n")).collect();
    fs::write(&file, all).expect("written");
    let mut serve = Command::new(shoal_binary());
    let refused =
        run_command(serve.arg("serve").arg("--config").arg(&file), b"", COMMAND_TIMEOUT).expect("it runs");
    assert_eq!(refused.status.code(), Some(2), "{}", refused.all_output());
    // Ignore errors about the sample's paths, which do not exist here, and its placeholder token.
    let mistakes = refused.stderr.lines().filter(|line| line.starts_with("  - "));
    let others = mistakes.filter(|line| {
        !["/etc/shoal/", "the file cannot be read", "join"].iter().any(|known| line.contains(known))
    });
    assert_eq!(others.collect::<Vec<_>>(), [""; 0]);
}

/// Returns the metrics of a node that has a certificate.
fn metrics_over_https() -> String {
    let server = Server::start(ServerOptions { tls: true, ..ServerOptions::default() });
    let config = tls::client_config(&server.authority(), &["http/1.1"]);
    let mut connection = tls::connect(server.host(), config).expect("a connection");
    connection.send(&server.root().get("/metrics").bytes()).expect("sent");
    connection.read_response("GET").expect("an answer").text()
}

#[test]
fn alerts_and_dashboard_ask_for_metrics_that_a_node_has() {
    let arguments = vec!["--outgoing-networks=127.0.0.1".to_owned()];
    let (server, bucket) =
        (Server::start(tests::ServerOptions { arguments, ..Default::default() }), BucketServer::minio());
    // There are no metrics of a bucket without one, and none of backups without a schedule.
    bucket.make_home(&server, &bucket.endpoint());
    let scheduled = run_shoal(&server, &["backup", "schedule", "/nonexistent"]);
    assert!(scheduled.status.success(), "{}", String::from_utf8_lossy(&scheduled.stderr));
    let image = server.root().push_image("team/app", "v1");
    server.root().get(format!("/v2/team/app/blobs/{}", sha256(&image.layer))).send().assert_status(200);
    let read_metrics = || server.root().get("/metrics").send().assert_status(200).text();
    wait_until("the first check of the health", CLUSTER_TIMEOUT, || read_metrics().contains("shoal_health{"));
    let metrics = read_metrics() + &metrics_over_https();
    let mut known = BTreeSet::new();
    for line in metrics.lines() {
        let words: Vec<&str> = line.split([' ', '{']).collect();
        match words.as_slice() {
            ["#", "TYPE", name, "counter"] => _ = known.insert(format!("{name}_total")),
            // It has series only in a cluster with edges.
            ["#", "TYPE", name @ "shoal_edge_problems", _] => _ = known.insert((*name).to_owned()),
            ["#", ..] => {}
            [name, ..] => _ = known.insert((*name).to_owned()),
            [] => {}
        }
    }
    let asked = read("alerts.yaml") + &expressions().join("\n");
    let is_part = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
    let named: BTreeSet<&str> =
        asked.split(|letter| !is_part(letter)).filter(|word| word.starts_with("shoal_")).collect();
    assert!(named.len() > 20, "{named:?}");
    let unknown: Vec<_> = named.iter().filter(|name| !known.contains(**name)).collect();
    assert!(unknown.is_empty(), "{unknown:?} do not exist; known metrics: {known:?}");
}

#[test]
fn prometheus_takes_the_alerts_and_what_the_dashboard_asks() {
    let rules = expressions().into_iter().map(|expr| json!({ "record": "panel", "expr": expr }));
    let rules = json!({ "groups": [{ "name": "dashboard", "rules": rules.collect::<Vec<_>>() }] });
    let dir = tempfile::tempdir().expect("a directory");
    let dashboard = dir.path().join("dashboard.yaml");
    fs::write(&dashboard, rules.to_string()).expect("written");
    let mut check = Command::new("promtool");
    check.args(["check", "rules", "--lint=none"]).arg(path("alerts.yaml")).arg(&dashboard);
    run_command(&mut check, b"", COMMAND_TIMEOUT).expect("promtool runs").assert_success();
}

#[test]
fn each_alert_fires_and_names_a_command() {
    let alerts = read("alerts.yaml");
    let rules = alerts.split("- alert: ").skip(1);
    let commands = ["`shoal ", "`systemctl ", "`journalctl ", "`timedatectl ", "`certbot ", "`df "];
    let names: Vec<&str> = rules
        .map(|rule| {
            let description = rule.split("description: ").nth(1).expect("a description");
            assert!(commands.iter().any(|command| description.contains(command)), "no command: {rule}");
            rule.lines().next().expect("a name")
        })
        .collect();
    let tested: Vec<&str> = FIRING.iter().map(|(name, _)| *name).filter(|name| !name.is_empty()).collect();
    let sorted = |names: &[&str]| names.iter().map(ToString::to_string).collect::<BTreeSet<String>>();
    assert_eq!(sorted(&tested), sorted(&names));

    let tests = FIRING.iter().map(|(name, series)| {
        let input = series.iter().map(|(series, values)| json!({ "series": series, "values": values }));
        let fired = json!({ "labels": format!(r#"{{alertname="{name}"}}"#), "value": 1 });
        json!({
            "name": name,
            "interval": "1m",
            "input_series": input.collect::<Vec<_>>(),
            "promql_expr_test": [{
                "expr": r#"count by (alertname) (ALERTS{alertstate="firing"})"#,
                "eval_time": "2h",
                "exp_samples": if name.is_empty() { json!([]) } else { json!([fired]) },
            }],
        })
    });
    test_rules(tests.collect());
}

#[test]
fn each_kind_of_problem_has_an_alert_and_a_failing_health_a_critical_one() {
    let kinds = ProblemKind::ALL.map(|kind| format!(r#"{{kind="{}"}}"#, kind.as_str()));
    let problems = kinds.iter().map(|kind| format!("shoal_problems{kind}"));
    let series = problems.chain([r#"shoal_health{state="failing"}"#.to_owned()]);
    let fires = |expr: &str, labels: &[String]| {
        let samples = Vec::from_iter(labels.iter().map(|labels| json!({ "labels": labels, "value": 1 })));
        json!({ "expr": expr, "eval_time": "30m", "exp_samples": samples })
    };
    test_rules(vec![json!({
        "interval": "1m",
        "input_series": Vec::from_iter(series.map(|series| json!({ "series": series, "values": "1+0x30" }))),
        "promql_expr_test": [
            fires(r#"count by (kind) (ALERTS{alertstate="firing",kind!=""})"#, &kinds),
            fires(r#"count(ALERTS{alertstate="firing",severity="critical"})"#, &["{}".to_owned()]),
        ],
    })]);
}

/// Runs cases of `promtool test rules` against the alerts.
fn test_rules(tests: Vec<Value>) {
    let tests = json!({ "rule_files": [path("alerts.yaml")], "evaluation_interval": "1m", "tests": tests });
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("tests.yaml");
    fs::write(&file, tests.to_string()).expect("written");
    let mut check = Command::new("promtool");
    // Each case evaluates all rules: 9 s of processor time, which a busy machine spreads over more than a minute.
    run_command(check.args(["test", "rules"]).arg(&file), b"", 3 * COMMAND_TIMEOUT)
        .expect("promtool runs")
        .assert_success();
}

/// The script installs the package on a copy of this machine, pushes and pulls an image, upgrades the package and
/// removes it.
#[test]
fn the_debian_package_works() {
    let programs =
        env::join_paths(env::split_paths(&env::var_os("PATH").unwrap_or_default()).chain([built_clients()]));
    let mut try_package = Command::new(path("try"));
    try_package.arg("package").arg(shoal_binary()).env("PATH", programs.expect("folders without colons"));
    run_command(&mut try_package, b"", PACKAGE_TIMEOUT).expect("deploy/try runs").assert_success();
}
