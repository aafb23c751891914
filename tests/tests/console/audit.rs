//! Tests that reads leave no entries in the audit log.

use std::collections::BTreeSet;

use serde_json::Value;
use tests::cluster::CLUSTER_TIMEOUT;
use tests::console::{links, personal_token, sign_in_at};
use tests::principal::{DEFAULT_ACCOUNT, command_output, create_user};
use tests::wait::wait_for;
use tests::{Server, ServerOptions};

fn shoal(node: &Server, line: &str) -> String {
    command_output(node, DEFAULT_ACCOUNT, &line.split(' ').collect::<Vec<_>>())
}

/// Returns the entries of the audit log that `work` has caused.
fn entries_of(node: &Server, name: &str, work: impl FnOnce()) -> Vec<Value> {
    shoal(node, &format!("group create before-{name}"));
    work();
    shoal(node, &format!("group create after-{name}"));
    wait_for("the last entry", CLUSTER_TIMEOUT, || {
        let page = node.root().get("/api/v1/audit").send().assert_status(200).json();
        let entries = page["entries"].as_array().expect("entries");
        let find =
            |word| entries.iter().position(|entry| entry.to_string().contains(&format!("/{word}-{name}")));
        find("before")
            .zip(find("after"))
            .map(|(start, end)| entries[start + 1..end].to_vec())
            .ok_or("not written")
    })
}

/// Returns what tells one kind of page from another: the address without the values that only choose rows.
fn kind(address: &str) -> String {
    let (path, query) = address.split_once('?').unwrap_or((address, ""));
    let chooses_page = |pair: &&str| pair.starts_with("do=") || pair.starts_with("view=");
    let parts = query.split('&').map(|pair| Some(pair).filter(chooses_page).or(pair.split('=').next()));
    let path = if path.starts_with("/jobs/") { "/jobs/" } else { path };
    format!("{path}?{:?}", parts.flatten().collect::<BTreeSet<_>>())
}

/// Follows all links from the first page and from `unlinked`. Returns the kinds of pages.
fn visit_all(node: &Server, cookie: &str, unlinked: &[&str]) -> BTreeSet<String> {
    let mut open: Vec<String> = ["/"].iter().chain(unlinked).map(|path| (*path).to_owned()).collect();
    let mut seen = BTreeSet::new();
    while let Some(address) = open.pop() {
        if seen.insert(kind(&address)) {
            let page = node.anonymous().get(&address).header("cookie", cookie).send();
            open.extend(links(&page.text()).into_iter().chain(page.header("location").map(str::to_owned)));
        }
    }
    seen
}

#[test]
fn no_page_and_no_other_read_is_logged_but_a_download_and_a_denial_are() {
    let node = Server::start(ServerOptions::default());
    for tag in ["v1", "v1", "v2"] {
        node.root().push_image("team/app", tag);
    }
    let mut sessions = vec![("root", sign_in_at(&node.anonymous(), node.user(), node.password()))];
    for (user, right) in [("lead", "admin"), ("developer", "push"), ("guest", "")] {
        create_user(&node, DEFAULT_ACCOUNT, user);
        if !right.is_empty() {
            shoal(&node, &format!("grant {user} {right} team/*"));
        }
        sessions.push((user, sign_in_at(&node.anonymous(), user, &format!("the password of {user}"))));
    }
    for (user, cookie) in &sessions {
        personal_token(&node.anonymous(), cookie, "laptop");
        let unlinked = ["/edges", "/rollouts", "/usage", "/findings?package=a", "/search?q=app"];
        let entries = entries_of(&node, user, || {
            let seen = visit_all(&node, cookie, if *user == "root" { &unlinked } else { &[] });
            assert!(seen.len() > if *user == "root" { 50 } else { 3 }, "{seen:?}");
        });
        assert!(entries.is_empty(), "{user}: {entries:#?}");
    }

    let entries = entries_of(&node, "api", || {
        let document = node.root().get("/api/v1/openapi.json").send().assert_status(200).json();
        let paths = document["paths"].as_object().expect("paths").iter();
        for (path, _) in paths.filter(|(path, methods)| methods["get"].is_object() && !path.contains('{')) {
            node.root().get(path).send();
        }
        node.anonymous().get("/jobs").header("cookie", &sessions[3].1).send().assert_status(403);
    });
    let mut details: Vec<_> =
        entries.iter().map(|entry| entry["detail"].as_str().unwrap_or_default()).collect();
    details.sort_unstable();
    assert_eq!(details, ["GET /api/v1/backup", "GET /api/v1/support", "GET /jobs"]);
}
