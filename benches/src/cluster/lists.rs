//! Measures lists and searches on one node with 100,000 repositories, and with 100,000 images in one more, each with a
//! tag.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use bytes::Bytes;
use hyper::header::{CONTENT_TYPE, HeaderValue, SET_COOKIE};
use hyper::{Method, Request};
use serde_json::json;

use super::growth::fill;
use super::shoal::{Cluster, REPOSITORY};
use super::table::{Row, Target};
use super::{Bench, report_progress};
use crate::auth::{Credentials, Purpose, login};
use crate::client::{self, Connection};
use crate::content::Payload;
use crate::drive::{Limits, drive};
use crate::report::Report;
use crate::workload::{AccessKey, EcrRequest, Operation, Read};

/// Longest time for the 99th percentile of a page, in milliseconds.
const MAX_MS: f64 = 50.0;
/// Like [`MAX_MS`], for the results of the search box, which searches for 60 ms.
const MAX_SEARCH_MS: f64 = 100.0;
/// Number of requests for each page, one after another.
const REQUESTS: u64 = 200;
const DEVELOPER_PASSWORD: &str = "the-password-of-a-developer";
const TIMEOUT: Duration = Duration::from_secs(60);

/// Measures the section `lists`.
///
/// # Errors
/// The node does not start or refuses a request.
pub async fn measure(bench: &Bench) -> anyhow::Result<(Vec<Row>, Vec<String>)> {
    let cluster = Cluster::on_loopback(bench, &bench.disk.join("lists"), 1).await?;
    let url = cluster.nodes[0].url();
    let plain = client::Target::new(&url)?;
    let credentials = Credentials::parse(&Cluster::user_and_password()).map_err(anyhow::Error::msg)?;
    let server = Arc::new(login(plain.clone(), Some(&credentials), &Purpose::ManyRepositories).await?);
    for quota in ["repositories", "images-per-repository"] {
        cluster.run_operator_command(&["quota", "set", quota, "1000000"])?;
    }
    let count = 100 * bench.scale.usual_count;
    fill(&server, 0, count).await?;
    report_progress("filled")?;
    let console = Arc::new(plain.with_cookie(sign_in(&plain, &Cluster::user_and_password()).await?));
    let mut rows = Vec::new();
    for path in paths(count) {
        let target = if path.starts_with("/api/") { &server } else { &console };
        let read = Operation::Read(Read { method: Method::GET, path: path.clone() });
        rows.push(measure_operation(&path, target, read).await?);
    }
    // She has pushed nothing, so her first page searches as many events as it can.
    let password = bench.disk.join("lists-password");
    std::fs::write(&password, DEVELOPER_PASSWORD)?;
    cluster.run_operator_command(&[
        "user",
        "create",
        "dev",
        "--new-password",
        &password.to_string_lossy(),
    ])?;
    cluster.run_operator_command(&["grant", "dev", "push", "other/*"])?;
    let developer = Arc::new(plain.with_cookie(sign_in(&plain, &format!("dev:{DEVELOPER_PASSWORD}")).await?));
    for path in ["/", "/access", "/search?q=openssl"] {
        let read = Operation::Read(Read { method: Method::GET, path: path.to_owned() });
        rows.push(measure_operation(&format!("{path} as a developer"), &developer, read).await?);
    }
    let key = cluster.run_operator_command(&["access-key", "create", "--output", "json"])?;
    let (key, host): (AccessKey, _) = (serde_json::from_str(&key)?, url.trim_start_matches("http://"));
    for (operation, body) in [
        ("DescribeRepositories", json!({"maxResults": 50})),
        ("ListImages", json!({"repositoryName": REPOSITORY, "maxResults": 50})),
        ("DescribeImages", json!({"repositoryName": REPOSITORY, "maxResults": 50})),
    ] {
        let request = EcrRequest::new(&key, "local", host, (operation, body.to_string()))?;
        rows.push(measure_operation(operation, &Arc::new(plain.clone()), Operation::Ecr(request)).await?);
    }
    let note = format!("Lists: one node with {count} repositories, and {count} images in one more.");
    Ok((rows, vec![note]))
}

/// Returns the addresses of the measured pages, with 50 rows each.
fn paths(count: u64) -> Vec<String> {
    let (middle, last) = (count / 2, count - 1);
    let repositories = [
        "limit=50".to_owned(),
        format!("limit=50&after={REPOSITORY}/r{middle:08}"),
        format!("limit=50&prefix={REPOSITORY}/r{last:08}"),
        format!("limit=50&contains={last:08}"),
    ];
    let images = [
        "limit=50".to_owned(),
        format!("limit=50&order=name&after=t{middle:08}"),
        "limit=50&tag_prefix=t0000000".to_owned(),
        "limit=50&tagged=false".to_owned(),
    ];
    let console = [
        "/".to_owned(),
        "/repositories".to_owned(),
        format!("/repositories?match=anywhere&q={last:08}"),
        format!("/repositories/{REPOSITORY}"),
        format!("/repositories/{REPOSITORY}?order=name"),
        format!("/repositories/{REPOSITORY}?q=t0000000"),
        format!("/repositories/{REPOSITORY}?view=history"),
        format!("/repositories/{REPOSITORY}:t{last:08}"),
        format!("/repositories/{REPOSITORY}:t{last:08}?view=compare"),
        format!("/repositories/{REPOSITORY}:t{last:08}?do=copy"),
        "/settings/backups".to_owned(),
        "/settings/imports".to_owned(),
        "/settings/exports".to_owned(),
        "/events".to_owned(),
        "/usage".to_owned(),
        format!("/search?q=t{last:08}"),
        format!("/search?q={last:08}"),
        format!("/search?q={REPOSITORY}"),
        "/search?q=sha256:0123456789ab".to_owned(),
        "/search?q=openssl".to_owned(),
    ];
    let repositories = repositories.map(|query| format!("/api/v1/repositories?{query}"));
    let images = images.map(|query| format!("/api/v1/images?repository={REPOSITORY}&{query}"));
    repositories.into_iter().chain(images).chain(console).collect()
}

async fn measure_operation(
    what: &str,
    target: &Arc<client::Target>,
    operation: Operation,
) -> anyhow::Result<Row> {
    let limits = Limits { concurrency: 1, count: REQUESTS, duration: TIMEOUT };
    let outcome = drive(target, operation.into(), 0, limits).await?;
    ensure!(outcome.errors.is_empty() && outcome.items > 0, "{what}: {:?}", outcome.errors);
    let p99_ms = Report::new("", "", 1, outcome, 0.0, None).p99_ms;
    let max_ms = if what.starts_with("/search") { MAX_SEARCH_MS } else { MAX_MS };
    Ok(Row::new(what, "p99 ms", p99_ms).target(Target::Max(max_ms)))
}

/// Signs in to the web console, and returns the cookie of the session.
async fn sign_in(server: &client::Target, login: &str) -> anyhow::Result<HeaderValue> {
    let (user, password) = login.split_once(':').context("no password")?;
    let form = Bytes::from(format!("user={user}&password={password}"));
    let request = Request::post("/sign-in")
        .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
        .header("sec-fetch-site", "same-origin");
    let mut connection = Connection::open(Arc::new(server.clone())).await?;
    let response = connection.send(request, Payload::of(form)).await?;
    let cookie = response.headers().get(SET_COOKIE).context("the console refuses the sign-in")?;
    let cookie = cookie.to_str()?.split(';').next().unwrap_or_default();
    Ok(HeaderValue::from_str(cookie)?)
}
