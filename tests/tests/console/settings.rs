//! The settings: each form does what its command does, and a team lead reaches nothing of another team.

use std::process::Command;

use serde_json::json;
use tests::cluster::{CLUSTER_TIMEOUT, run_shoal};
use tests::console::{form, form_token_at, plain_text, sign_in_at, submit};
use tests::issuer::{Issuer, allow_loopback};
use tests::mock_server::{MockServer, ReceivedRequest, respond};
use tests::principal::{DEFAULT_ACCOUNT, command_output, create_user};
use tests::raw::HttpResponse;
use tests::server::shoal_binary;
use tests::wait::wait_for;
use tests::{Server, ServerOptions, wait_until};

use crate::console::pages::{run_in_browser, run_scripts};

pub(crate) const PUBLIC_KEY: &str = "-----BEGIN PUBLIC KEY-----\nMFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAEEVs/o5+uQbTjL3chynL4wXgUg2R9\n\
                          q9UU8I5mEovUf86QZ7kOBIjJwqnzD1omageEHWwHdBO6B+dFabmdT9POxg==\n-----END PUBLIC KEY-----\n";
/// Content of the file that commands name FILE, and value of all fields for secrets.
const SECRET: &str = "a-secret-of-some-length";

/// Topics with the fields of a form, as in a query. In this order, each changes its list.
const CREATIONS: [(&str, &str); 23] = [
    ("users", "do=create&name=bob&password=SECRET"),
    ("users", "do=promote&name=bob"),
    ("users", "do=disable&name=bob"),
    ("groups", "do=create&name=dev"),
    ("groups", "do=join&name=dev&user=bob"),
    ("groups", "do=promote&name=dev"),
    ("groups", "do=link&name=dev&provider=corp&claim=groups=developers"),
    ("members", "do=add&who=group/dev&permission=push&repositories=team/*"),
    ("robots", "do=create&name=ci&permission=push&repositories=team/app&days="),
    ("robots", "do=replace&id=ci&name=ci&hours=24"),
    ("members", "do=add&who=group/dev&permission=delete&repositories=team/old"),
    ("retention", "do=set&repositories=team/*&keep=5&unpulled=30&tags=pr-* rc-*"),
    ("retention", "do=add&repositories=team/*&untagged=7"),
    ("retention", "do=protect&repositories=team/*&tags=v* rc-*"),
    ("retention", "do=tags&repository=team/app&tags=immutable"),
    ("gates", "do=set&pattern=team/*&mode=warn&severity=critical&fixed=on&open=on&key=KEY"),
    ("gates", "do=except&pattern=team/*&kind=package&target=zlib&reason=not used&owner=ops&until=2099-01-01"),
    (
        "caches",
        "do=add&upstream=http://127.0.0.1:1&prefix=hub&user=me&password=SECRET&allow=library/*&cool_down=3d",
    ),
    ("recalls", "do=add&image=DIGEST&reason=steals tokens"),
    (
        "webhooks",
        "do=set&name=chat&url=http://127.0.0.1:1/x&format=slack&kinds=tag.moved&repositories=none&authorization=SECRET",
    ),
    ("quotas", "do=limit&limit=10 GiB&repositories=team/*"),
    ("quotas", "do=set&quota=repositories&limit=500"),
    ("users", "do=create&name=carol"),
];
const REMOVALS: [(&str, &str); 19] = [
    ("quotas", "do=reset&quota=bytes&repositories=team/*"),
    ("webhooks", "do=delete&name=chat"),
    ("caches", "do=delete&prefix=hub"),
    ("recalls", "do=delete&digest=DIGEST"),
    ("gates", "do=end-exception&pattern=team/*&kind=package&target=zlib"),
    ("gates", "do=delete&pattern=team/*"),
    ("retention", "do=unprotect&repositories=team/*"),
    ("retention", "do=remove&repositories=team/*&rule=1"),
    ("retention", "do=delete&repositories=team/*"),
    ("robots", "do=revoke&id=ci&name=ci"),
    ("members", "do=remove&who=group/dev&permission=push&repositories=team/*"),
    ("members", "do=remove&who=group/dev&permission=delete&repositories=team/old"),
    ("groups", "do=unlink&name=dev&provider=corp&claim=groups=developers"),
    ("groups", "do=demote&name=dev"),
    ("groups", "do=leave&name=dev&user=bob"),
    ("groups", "do=delete&name=dev"),
    ("users", "do=enable&name=bob"),
    ("users", "do=demote&name=bob"),
    ("users", "do=delete&name=bob"),
];

/// A signed-in user.
struct Browser<'a> {
    node: &'a Server,
    cookie: String,
}

impl<'a> Browser<'a> {
    fn new(node: &'a Server, user: &str, password: &str) -> Self {
        Self { node, cookie: sign_in_at(&node.anonymous(), user, password) }
    }

    fn get(&self, path: &str) -> HttpResponse {
        self.node.anonymous().get(path).header("cookie", &self.cookie).send()
    }

    /// Returns the text of a list's tables.
    fn rows(&self, topic: &str) -> String {
        let page = self.get(&format!("/settings/{topic}")).assert_status(200).text();
        let tables = page.split("<tbody>").skip(1).filter_map(|rest| rest.split("</tbody>").next());
        // The nodes have been running for different times.
        let without_times = |table: &str| {
            table
                .split("<time")
                .map(|part| part.rsplit("</time>").next().unwrap_or_default())
                .collect::<String>()
        };
        tables.map(|table| plain_text(&without_times(table))).collect()
    }

    fn command(&self, topic: &str, query: &str) -> String {
        let page = self.get(&format!("/settings/{topic}?{}", form(&fields(query)))).assert_status(200).text();
        plain_text(
            page.rsplit(r#"<code tabindex="0">"#)
                .next()
                .and_then(|rest| rest.split("</code>").next())
                .unwrap_or_default(),
        )
    }

    /// Sends a form as if its preview had been seen.
    fn send(&self, topic: &str, query: &str, previewed: &str) -> HttpResponse {
        let (client, token) = (self.node.anonymous(), form_token_at(&self.node.anonymous(), &self.cookie));
        let all = [&fields(query)[..], &[("token", &token), ("previewed", previewed)]].concat();
        submit(&client, &format!("/settings/{topic}"), &self.cookie, &all)
    }
}

fn fields(query: &str) -> Vec<(&str, &str)> {
    let pairs = query.split('&').filter_map(|pair| pair.split_once('='));
    pairs
        .map(|(name, value)| {
            (
                name,
                match value {
                    "SECRET" => SECRET,
                    "KEY" => PUBLIC_KEY,
                    "DIGEST" => tests::content::ZERO_DIGEST,
                    value => value,
                },
            )
        })
        .collect()
}

fn start_node() -> Server {
    let mut options = ServerOptions::default();
    allow_loopback(&mut options);
    let node = Server::start(options);
    Issuer::start().create_provider(&node, "corp");
    node.root().push_image("team/app", "v1");
    node
}

#[test]
fn forms_sent_to_the_access_page_create_and_revoke_robots() {
    let node = start_node();
    let root = Browser::new(&node, node.user(), node.password());
    let token = form_token_at(&node.anonymous(), &root.cookie);
    let send = |query: &str| {
        let all = [&fields(query)[..], &[("token", &token)]].concat();
        submit(&node.anonymous(), "/access", &root.cookie, &all)
    };
    send("do=new-token&name=builder&right=push&repositories=team/app").assert_status(200);
    let rows = root.rows("robots");
    assert!(rows.contains("builder") && rows.contains("push"), "{rows}");
    let page = root.get("/settings/robots").text();
    let link = page.split("do=revoke").nth(1).and_then(|rest| rest.split("id=").nth(1));
    let id = link.and_then(|rest| rest.split(['&', '"']).next()).expect("a link that revokes the robot");
    send(&format!("do=revoke-token&id={id}")).assert_status(303);
    assert!(!root.rows("robots").contains("builder"));
    send("do=create&name=other").assert_status(404);
}

#[test]
fn each_form_and_its_command_make_the_same_change() {
    let (nodes, folder) = ([start_node(), start_node()], tempfile::tempdir().expect("a folder"));
    let [by_form, by_command] = nodes.each_ref().map(|node| Browser::new(node, node.user(), node.password()));
    for (name, text) in [("FILE", SECRET), ("cosign.pub", PUBLIC_KEY)] {
        std::fs::write(folder.path().join(name), text).expect("a file");
    }
    let run = |line: &str| {
        let mut shell = Command::new("sh");
        shell
            .args(["-c", &format!("shoal() {{ {} \"$@\"; }}; {line}", shoal_binary().display())])
            .current_dir(&folder);
        shell
            .env("SHOAL_URL", nodes[1].url())
            .env("SHOAL_PASSWORD", nodes[1].password())
            .output()
            .expect("a shell")
    };
    for (topic, query) in CREATIONS.into_iter().chain(REMOVALS) {
        let (before, command) = (by_form.rows(topic), by_form.command(topic, query));
        let sent = by_form.send(topic, query, &command);
        assert!([200, 303].contains(&sent.status), "{query}: {}", plain_text(&sent.text()));
        // Without a terminal, commands cannot ask.
        let output =
            Some(run(&command)).filter(|output| !String::from_utf8_lossy(&output.stderr).contains("--yes"));
        let output = output.unwrap_or_else(|| run(&format!("{command} --yes")));
        assert!(output.status.success(), "{command}: {}", String::from_utf8_lossy(&output.stderr));
        // A webhook is busy with earlier events for a moment.
        let rows = |browser: &Browser<'_>| browser.rows(topic).replace("sending", "up to date");
        assert_ne!(rows(&by_form), before, "{query}");
        assert_eq!(rows(&by_form), rows(&by_command), "{command}");
    }
}

#[test]
fn an_edit_begins_with_the_present_values_and_keeps_what_its_form_lacks() {
    let node = start_node();
    let root = Browser::new(&node, node.user(), node.password());
    let shoal = |line: &str| {
        let output = run_shoal(&node, &line.split(' ').collect::<Vec<_>>());
        assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    root.send(
        "webhooks",
        "do=set&name=chat&url=http://127.0.0.1:1/x&kinds=tag.moved&authorization=SECRET",
        "",
    );
    shoal("webhook update chat --except-tag pr-*");
    let command = root.command("webhooks", "do=update&name=chat");
    assert!(
        command.contains("chat http://127.0.0.1:1/x") && command.contains("--kind tag.moved"),
        "{command}"
    );
    let before = shoal("webhook show chat");
    shoal(command.trim_start_matches("shoal "));
    assert_eq!(shoal("webhook show chat"), before, "{command}");
    let moved = root.send("webhooks", "do=update&name=chat&url=http://127.0.0.1:2/x", "");
    assert!(moved.assert_status(400).text().contains("is for another server"));
    let save_with_loss = |topic: &str, query: &str, dropped: &str| {
        let (before, preview) = (root.rows(topic), root.send(topic, query, "").assert_status(200).text());
        assert!(preview.contains(dropped) && root.rows(topic) == before, "{preview}");
        let command = preview.split(r#""previewed" value=""#).nth(1).and_then(|rest| rest.split('"').next());
        root.send(topic, query, &command.expect("a button").replace("&#39;", "'")).assert_status(200);
    };
    save_with_loss("webhooks", "do=update&name=chat&url=http://127.0.0.1:1/y", "drops kind: tag.moved");
    let shown = shoal("webhook show chat -o json");
    assert!(
        shown.contains("pr-*") && shown.contains("(encrypted)") && !shown.contains("tag.moved"),
        "{shown}"
    );

    shoal("cache add http://127.0.0.1:1 --prefix hub --cool-down 90d --new-images refuse");
    let command = root.command("caches", "do=update&prefix=hub");
    assert!(command.ends_with("--unset tag-ttl --cool-down 90d"), "{command}");
    shoal(command.trim_start_matches("shoal "));
    root.send("caches", "do=update&prefix=hub&cool_down=90d&tag_ttl=1h", "").assert_status(200);
    assert!(root.rows("caches").contains("cool-down of 90 days refuses new images"));
    save_with_loss("caches", "do=update&prefix=hub&deny=old/*", "drops cool-down");
    assert!(!root.rows("caches").contains("cool-down") && root.rows("caches").contains("not old/*"));
    root.get("/settings/caches?do=update&prefix=other").assert_status(404);
}

#[test]
fn backups_imports_and_exports_show_why_they_fail() {
    let (node, source) = (start_node(), start_node());
    let root = Browser::new(&node, node.user(), node.password());
    assert!(root.get("/settings/backups").text().contains("No backups are scheduled"));
    let folder = tempfile::tempdir().expect("a folder");
    let (missing, password) = (folder.path().join("missing"), folder.path().join("password"));
    std::fs::write(&password, source.password()).expect("a file");
    for line in [
        format!("backup schedule {} --every 6h", missing.display()),
        // Before the import, because an export sends only new images.
        "export set mirror http://127.0.0.1:1".to_owned(),
        format!(
            "import set old {} --prefix old --upstream-user root --upstream-password-file {}",
            source.url(),
            password.display()
        ),
    ] {
        run_shoal(&node, &line.split(' ').collect::<Vec<_>>());
    }
    for (topic, text) in
        [("backups", "does not exist on this node"), ("imports", "copied"), ("exports", "failing")]
    {
        wait_for(text, CLUSTER_TIMEOUT, || {
            let rows = root.rows(topic);
            if rows.contains(text) { Ok(()) } else { Err(rows) }
        });
    }
    for page in ["imports?name=old", "exports?name=mirror"] {
        assert!(
            root.get(&format!("/settings/{page}")).assert_status(200).text().contains("No image was refused")
        );
    }
}

#[test]
fn a_form_shows_what_it_drops_before_it_saves() {
    let node = start_node();
    let root = Browser::new(&node, node.user(), node.password());
    for (topic, least, more, dropped) in [
        ("gates", "do=set&pattern=team/*", "key=KEY", "drops key: signature of cosign"),
        (
            "webhooks",
            "do=set&name=chat&url=http://127.0.0.1:1",
            "repositories=team/b",
            "drops repository: team/b",
        ),
        ("retention", "do=set&repositories=team/*&keep=5", "untagged=9", "team/app: drops rule: 1. Delete"),
    ] {
        let most = format!("{least}&{more}");
        root.send(topic, &most, &root.command(topic, &most));
        let (before, page) = (root.rows(topic), root.send(topic, least, "").text());
        assert!(page.contains(dropped) && page.contains("name=\"previewed\""), "{page}");
        assert_eq!(root.rows(topic), before);
        root.send(topic, least, &root.command(topic, least));
        assert_ne!(root.rows(topic), before);
    }
    root.send("gates", "do=set&pattern=other/*&mode=warn&severity=low", "");
    let list = root.get("/settings/gates").text();
    assert!(
        list.contains("mode=warn") && list.contains("severity=low"),
        "Replace begins with the present values"
    );
    let page = root.send("quotas", "do=limit&limit=1GiB&repositories=teams/*", "").text();
    assert!(page.contains("did you mean"), "{page}");
}

#[test]
#[ignore = "needs Chromium: tests/run"]
fn the_settings_are_accessible() {
    let node = start_node();
    let root = Browser::new(&node, node.user(), node.password());
    for (topic, query) in CREATIONS {
        root.send(topic, query, &root.command(topic, query));
    }
    run_scripts("settings_scripts", &[&node], "team/app");
}

/// Starts a node at which `lead` administers `team/*`. All that belongs to another team has "payroll" in its name.
fn start_with_two_teams() -> (Server, String) {
    let mut options = ServerOptions::default();
    allow_loopback(&mut options);
    let node = Server::start(options);
    let shoal = |line: &str| command_output(&node, DEFAULT_ACCOUNT, &line.split(' ').collect::<Vec<_>>());
    for name in ["lead", "colleague", "payroll-lead"] {
        create_user(&node, DEFAULT_ACCOUNT, name);
    }
    for tag in ["v1", "v2", "v3", "v4", "v5"] {
        node.root().push_image("team/billing", tag);
    }
    let digest = node.root().push_image("payroll/app", "v1").digest;
    shoal("grant lead admin team/*");
    shoal("grant payroll-lead admin payroll/*");
    shoal("robot create payroll-ci --of payroll-lead --pull payroll/*");
    shoal("lifecycle set payroll/* --keep-last 9 --yes");
    shoal("webhook set payroll-chat http://127.0.0.1:1 --team payroll/* --kind image.deleted");
    shoal("quota set bytes 1GiB --repository payroll/*");
    shoal("robot create payroll-deploy --team payroll/* --pull payroll/*");
    (node, digest)
}

#[test]
#[ignore = "needs Chromium: tests/run"]
fn a_team_lead_manages_her_team_in_the_browser() {
    let (node, _) = start_with_two_teams();
    run_in_browser(
        json!({"scripts": "team_scripts", "urls": [node.url()], "user": "lead", "password": "the password of lead"}),
    );
    tests::http::Client::basic(node.host(), "colleague", "the password of colleague")
        .push_image("team/new", "v1");
    assert!(command_output(&node, DEFAULT_ACCOUNT, &["lifecycle", "show", "team/new"]).contains('4'));
    assert_eq!(node.root().tags("team/billing"), ["v3", "v4", "v5"]);
}

#[test]
#[ignore = "needs Chromium: tests/run"]
fn a_team_keeps_its_robot_and_webhook_when_a_lead_leaves() {
    let (node, _) = start_with_two_teams();
    let receiver = MockServer::start(|_, stream| respond(stream, "200 OK", &[], b""));
    for line in ["grant colleague admin team/*", "quota set bytes 1MiB --repository team/*"] {
        command_output(&node, DEFAULT_ACCOUNT, &line.split(' ').collect::<Vec<_>>());
    }
    let webhook = format!("http://{}/deploy", receiver.host());
    run_in_browser(
        json!({"scripts": "handover_scripts", "urls": [node.url()], "user": "root", "password": node.password(), "webhook": webhook}),
    );
    assert_eq!(node.root().tags("team/by-robot"), ["v1"]);
    let has_event =
        |request: &ReceivedRequest| String::from_utf8_lossy(&request.body).contains("team/by-robot:v1");
    wait_until("the event", CLUSTER_TIMEOUT, || receiver.requests().iter().any(has_event));
}

#[test]
fn a_team_lead_sees_and_changes_nothing_of_another_team() {
    let (node, digest) = start_with_two_teams();
    let (root, lead) = (
        Browser::new(&node, node.user(), node.password()),
        Browser::new(&node, "lead", "the password of lead"),
    );
    let topics = [
        "members",
        "robots",
        "retention",
        "webhooks",
        "users",
        "groups",
        "gates",
        "recalls",
        "caches",
        "quotas",
    ];
    let before = topics.map(|topic| root.rows(topic));
    for path in [
        "/",
        "/repositories?q=app",
        "/settings/members",
        "/settings/robots",
        "/settings/retention",
        "/settings/webhooks",
        "/settings/audit",
        "/teams",
        "/teams/team",
        "/usage",
        "/findings?package=x",
    ] {
        assert!(!lead.get(path).assert_status(200).text().contains("payroll"), "{path}");
    }
    for topic in topics[4..].iter().chain(&["imports", "exports", "backups"]) {
        lead.get(&format!("/settings/{topic}")).assert_status(403);
    }
    lead.get("/teams/payroll").assert_status(404);
    let others = [
        ("members", "do=add&who=lead&permission=pull&repositories=payroll/*"),
        ("members", "do=add&who=colleague&permission=admin&repositories=*"),
        ("members", "do=remove&who=payroll-lead&permission=admin&repositories=payroll/*"),
        ("robots", "do=create&name=x&permission=pull&repositories=payroll/app"),
        ("robots", "do=revoke&id=payroll-ci&user=payroll-lead"),
        ("retention", "do=set&repositories=payroll/app&keep=1"),
        ("retention", "do=set&repositories=payroll/*&keep=1"),
        ("retention", "do=set&repositories=*&keep=1"),
        ("retention", "do=add&repositories=payroll/*&untagged=1"),
        ("retention", "do=remove&repositories=payroll/*&rule=1"),
        ("retention", "do=protect&repositories=payroll/*"),
        ("retention", "do=delete&repositories=payroll/*"),
        ("retention", "do=delete&repositories=payroll/app"),
        ("retention", "do=tags&repository=payroll/app&tags=immutable"),
        ("users", "do=promote&name=lead"),
        ("users", "do=password&name=payroll-lead&password=SECRET"),
        ("users", "do=logout&name=payroll-lead"),
        ("caches", "do=test&prefix=hub"),
        ("robots", "do=replace&id=payroll-ci&user=payroll-lead"),
        ("robots", "do=transfer&id=payroll-ci&user=payroll-lead"),
    ];
    let of_administrators =
        CREATIONS.into_iter().chain(REMOVALS).filter(|(topic, _)| topics[4..].contains(topic));
    for (topic, query) in others.into_iter().chain(of_administrators) {
        assert_eq!(lead.send(topic, query, &root.command(topic, query)).status, 403, "{query}");
    }
    let deletion = [
        ("do", "delete-images"),
        ("image", &digest),
        ("token", &form_token_at(&node.anonymous(), &lead.cookie)),
    ];
    submit(&node.anonymous(), "/repositories/payroll/app", &lead.cookie, &deletion).assert_status(403);
    assert_eq!(topics.map(|topic| root.rows(topic)), before);
    let left = lead.send("members", "do=remove&who=lead&permission=admin&repositories=team/*", "");
    assert!(left.assert_status(200).text().contains("Saved"), "she has no list to return to");
}
