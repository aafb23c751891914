//! Generates `metrics.md` from the help texts of the metrics, and from `deploy/alerts.yaml`.

use std::time::Duration;

use axum::http::StatusCode;
use cluster_core::record::NodeKind;
use futures::future::BoxFuture;
use proto::admin::Health;
use runtime::tasks::{PeriodicTask, RunsOn, TaskResult, TaskRunner};
use runtime::telemetry::edge_metrics::{ByRegion, EdgeFigures};
use runtime::telemetry::metrics::{JobLabels, Metrics, OperationLabels, QuotaLabels};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::comments::{read, sources};
use super::{assert_is_current, table};

const REGISTRY_FILE: &str = "node/runtime/src/telemetry/metrics.rs";
const INTRODUCTION: &str = "\
# Metrics and alerts

Every node serves these metrics at `/metrics`, in the format of Prometheus. [Monitor](../guides/monitoring.md) shows how
to collect them. The [alerts](#alerts) are at the end of this page.

A metric is about the node that reports it, unless this page says otherwise. Counters start at 0 when the node starts.
A metric with labels may be missing until it has a value.
";

/// Heading, remark, and the beginnings of the metrics' names.
const GROUPS: [(&str, &str, &str); 17] = [
    (
        "Health",
        "[Problems](problems.md) explains the kinds of problems.",
        "ready alive removed health problems cluster clock certificate",
    ),
    ("Requests", "", "http sent_by mirror"),
    ("Logins and the audit log", "", "logins provider audit"),
    ("Uploads", "", "uploads push"),
    ("Blobs and disks", "", "disk blob cache scrub region_loss quota"),
    (
        "Bucket",
        "Full nodes have these if a bucket stores the blobs. The stored and waiting blobs, and the \
         backup, are those of the whole cluster.",
        "bucket",
    ),
    ("Backups", "These exist if backups are scheduled. All nodes report the same values.", "backup"),
    ("Metadata", "", "raft metadata"),
    (
        "Network between nodes",
        "The two metrics of the budget exist if the node has a `--wide-area-budget`.",
        "peer exchange wide_area",
    ),
    ("Deltas", "Compare the bytes of deltas with those of their layers to see what they save.", "delta"),
    (
        "Edges",
        "Each full node reports the metrics with the label `region` for all edges, so take their maximum, \
         not their sum. With very many regions, the further ones count as `other`. Only an edge has the \
         age of its contact, and the metrics of its outbox.",
        "edge outbox prefetch",
    ),
    ("Caches of other registries", "", "upstream cool_down"),
    (
        "Scans, gates and recalls",
        "The metrics of vulnerability data exist if these are updated automatically. All nodes report the \
         same values for them.",
        "vulndb gate recall",
    ),
    (
        "Replication, exports, imports and webhooks",
        "All nodes report the same values. Those of imports exist if there is an import.",
        "replication export import webhook",
    ),
    ("Jobs", "A job does work for the whole cluster, on the node that the leader chooses.", "job collection"),
    (
        "Background tasks",
        "A task does the upkeep of one node. A failed run is repeated. After an internal error, a task \
         stays stopped until the node is restarted. Tasks that wait for events, such as `repair`, have \
         only `shoal_task_alive`.",
        "task",
    ),
    ("Process", "", "heap open_files"),
];

struct Metric {
    name: String,
    kind: String,
    labels: Vec<String>,
    help: String,
}

struct IdleTask;

impl PeriodicTask for IdleTask {
    const NAME: &'static str = "idle";
    const RUNS_ON: RunsOn = RunsOn::EveryNode;

    fn interval(&self) -> Duration {
        Duration::from_secs(60)
    }

    fn run_once(&mut self) -> BoxFuture<'_, TaskResult> {
        Box::pin(async { Ok(()) })
    }
}

/// Returns the text of `/metrics` with the registered metrics. Those with labels appear only with a value.
fn scrape() -> String {
    let tasks = TaskRunner::new(TaskTracker::new(), CancellationToken::new(), NodeKind::Full, || true);
    tasks.start(IdleTask);
    let metrics = Metrics::new(&[0; 16], tasks.metrics(), Vec::new);
    let Metrics { requests, jobs, problems, edges, .. } = &metrics;
    requests.record("x", StatusCode::OK, Duration::ZERO);
    for family in [&requests.request_bytes, &requests.response_bytes] {
        family.get_or_create(&OperationLabels { operation: "x" }).inc();
    }
    for results in
        [&requests.sign_on.sign_ins, &requests.sign_on.provider_tokens, &requests.sign_on.key_reads]
    {
        results.count("x");
    }
    for family in [&jobs.runs, &jobs.items] {
        family.get_or_create(&JobLabels { kind: "x", outcome: "x" }).inc();
    }
    problems.set("x", 1);
    problems.set_health(Health::Healthy);
    problems.set_quotas(vec![(
        QuotaLabels { registry: "x".to_owned(), quota: "x", repositories: "x".to_owned() },
        1,
    )]);
    let one = || ByRegion::from([(("x".to_owned(), "x"), 1)]);
    edges.set(EdgeFigures { states: one(), problems: one(), bytes: one() });
    metrics.encode()
}

fn registered_metrics() -> Vec<Metric> {
    let text = scrape();
    let metric = |block: &str| {
        let mut lines = block.lines();
        let (name, help) = lines.next().unwrap().split_once(' ').unwrap();
        let kind = lines.next().unwrap().rsplit(' ').next().unwrap();
        let sample =
            lines.find(|line| !line.starts_with('#')).unwrap_or_else(|| panic!("{name} has no value"));
        let labels = sample.split(['{', ',']).filter_map(|label| Some(label.split_once('=')?.0.to_owned()));
        Metric {
            name: name.to_owned(),
            kind: kind.to_owned(),
            labels: labels.collect(),
            help: help.to_owned(),
        }
    };
    for call in
        read(REGISTRY_FILE).split("registry.register").filter(|call| !call.starts_with("_collector")).skip(1)
    {
        let name = call.split('"').nth(1).unwrap();
        assert!(text.contains(&format!("# HELP shoal_{name}")), "give {name} a value in `scrape`");
    }
    text.split("# HELP shoal_").skip(1).map(metric).collect()
}

/// Returns the metrics that are read at each scrape. No single node has all of them, so they come from the source code.
fn observed_metrics() -> Vec<Metric> {
    let mut metrics = Vec::new();
    let files = sources()
        .into_iter()
        .filter(|(file, code)| file != REGISTRY_FILE && code.contains("ObservableMetric"));
    for (file, code) in files {
        for (start, _) in code.match_indices('(') {
            let (before, arguments) = (&code[..start], code[start + 1..].trim_start());
            let Some(kind) = ["counter", "gauge"].into_iter().find(|kind| before.ends_with(kind)) else {
                continue;
            };
            let is_helper = before.ends_with(&format!("fn {kind}"))
                || before.ends_with(&format!("ObservableMetric::{kind}")) && arguments.starts_with("name,");
            if is_helper {
                continue;
            }
            let parts = Vec::from_iter(arguments.splitn(5, '"').map(str::trim));
            let ["", name, ",", help, _] = parts[..] else {
                panic!("{file}: a metric needs a literal name and help: {arguments:.80}")
            };
            let (name, kind) = (name.to_owned(), kind.to_owned());
            metrics.push(Metric { name, kind, labels: Vec::new(), help: help.replace("\\\n", "") });
        }
    }
    metrics
}

fn heading_of(metric: &Metric) -> &'static str {
    let group =
        GROUPS.iter().find(|(_, _, starts)| starts.split(' ').any(|start| metric.name.starts_with(start)));
    group.unwrap_or_else(|| panic!("{} belongs to no group", metric.name)).0
}

fn metric_row(Metric { name, kind, labels, help }: &Metric) -> [String; 4] {
    let suffix = match kind.as_str() {
        "counter" => "_total",
        "info" => "_info",
        _ => "",
    };
    let labels = Vec::from_iter(labels.iter().map(|label| format!("`{label}`"))).join(", ");
    [format!("`shoal_{name}{suffix}`"), kind.clone(), labels, format!("{}.", help.trim_end_matches('.'))]
}

/// Replaces the templates in a text of an alert by words in capitals.
fn without_templates(text: &str) -> String {
    let Some((before, rest)) = text.split_once("{{ ") else { return text.to_owned() };
    let (template, after) = rest.split_once(" }}").unwrap();
    let word = match template {
        "$labels.instance" => "NODE".to_owned(),
        "$value" => "N".to_owned(),
        "$value | humanizePercentage" => "N %".to_owned(),
        "$value | humanizeDuration" => "TIME".to_owned(),
        _ => template.strip_prefix("$labels.").unwrap().to_uppercase(),
    };
    format!("{before}{word}{}", without_templates(after))
}

fn alert_section(rule: &str) -> String {
    let field = |name: &str| {
        let (_, rest) = rule.split_once(&format!(" {name}: "))?;
        // A long value continues in lines that are indented further than the keys of a rule.
        let more =
            rest.lines().skip(1).take_while(|line| rest.starts_with('>') && line.starts_with("          "));
        let lines = rest.lines().take(1).chain(more).map(|line| line.trim_matches([' ', '>', '"']));
        Some(Vec::from_iter(lines).join(" ").trim().to_owned())
    };
    let text = |name| without_templates(&field(name).unwrap());
    let time = field("for").map(|time| format!(" for {time}")).unwrap_or_default();
    format!(
        "\n### {}\n\n{}. {}\n\n- Severity: {}\n- Condition: `{}`{time}\n",
        rule.lines().next().unwrap(),
        text("summary"),
        text("description"),
        text("severity").trim_end_matches(" }"),
        text("expr"),
    )
}

#[tokio::test]
async fn the_page_of_metrics_is_current() {
    let mut metrics = Vec::from_iter(registered_metrics().into_iter().chain(observed_metrics()));
    metrics.sort_by(|one, other| one.name.cmp(&other.name));
    let mut page = INTRODUCTION.to_owned();
    for (heading, remark, _) in GROUPS {
        let rows = metrics.iter().filter(|metric| heading_of(metric) == heading).map(metric_row);
        let remark = if remark.is_empty() { String::new() } else { format!("{remark}\n\n") };
        page +=
            &format!("\n## {heading}\n\n{remark}{}", table(["Metric", "Type", "Labels", "Meaning"], rows));
    }
    page += "\n## Alerts\n\nThe file `deploy/alerts.yaml` has these rules for Prometheus. Words in capitals stand for \
             values that the alert fills in.\n";
    page.extend(read("deploy/alerts.yaml").split("- alert: ").skip(1).map(alert_section));
    assert_is_current("metrics.md", &page);
}
