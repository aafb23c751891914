//! Tests the commands of team leads, and their limits.

use std::process::{Command, Output};

use serde_json::{Value, json};
use tests::cluster::{CLUSTER_TIMEOUT, run_shoal};
use tests::http::Client;
use tests::issuer::allow_loopback;
use tests::mock_server::{MockServer, respond};
use tests::principal::{
    DEFAULT_ACCOUNT, command_output, create_account, create_user, put_policy, write_file,
};
use tests::server::shoal_binary;
use tests::signing_client::SigningClient;
use tests::{Server, ServerOptions, wait_until};

/// A node at which ann and bob lead `pay/*` through the group `leads`, and sue leads `secret/*`.
struct Teams(Server);

impl Teams {
    fn start() -> Self {
        let mut options = ServerOptions::default();
        allow_loopback(&mut options);
        let teams = Self(Server::start(options));
        for name in ["ann", "bob", "sue"] {
            create_user(&teams.0, DEFAULT_ACCOUNT, name);
        }
        for line in [
            "group create leads",
            "user join ann --group leads",
            "user join bob --group leads",
            "grant group/leads admin pay/*",
            "grant sue admin secret/*",
        ] {
            teams.root(line);
        }
        for repository in ["pay/api", "secret/api"] {
            teams.0.root().push_image(repository, "v1");
        }
        teams
    }

    fn root(&self, line: &str) -> String {
        command_output(&self.0, DEFAULT_ACCOUNT, &line.split(' ').collect::<Vec<_>>())
    }

    fn output(&self, user: &str, line: &str) -> Output {
        let mut command = Command::new(shoal_binary());
        command.args(line.split(' ')).args(["--user", user, "--url", &self.0.url()]);
        command.env("SHOAL_PASSWORD", format!("the password of {user}")).output().expect("a result")
    }

    #[track_caller]
    fn run(&self, user: &str, line: &str) -> String {
        let output = self.output(user, line);
        assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    #[track_caller]
    fn assert_refused(&self, user: &str, line: &str, reason: &str) {
        let output = self.output(user, line);
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(1) && said.contains(reason), "{line}: {said}");
    }

    /// Waits for a line of the audit log with all these texts.
    fn assert_audited(&self, texts: &[&str]) {
        let has_all = |line: &str| texts.iter().all(|text| line.to_lowercase().contains(text));
        wait_until(&texts.join(" "), CLUSTER_TIMEOUT, || self.root("audit").lines().any(has_all));
    }

    fn robot(&self, created: &str) -> Client {
        let robot: Value = serde_json::from_str(created).expect("JSON");
        let text = |name| robot[name].as_str().expect("a text");
        Client::basic(self.0.host(), text("user"), text("password"))
    }
}

#[test]
fn a_teams_robot_outlasts_its_maker_and_stays_within_the_team() {
    let teams = Teams::start();
    let robot = teams.robot(&teams.run("ann", "robot create ci --admin pay/* -o json"));
    teams.assert_refused("ann", "robot create x --team pay/* --pull secret/*", "does not belong to the team");
    teams.assert_refused("ann", "robot create x --team * --pull pay/*", "pay/*");
    teams.assert_refused("ann", "robot create x --team pay/*", "--pull");
    teams.assert_refused("sue", "robot revoke ci", "no such robot");
    teams.assert_refused("sue", "robot transfer ci --team secret/* --pull secret/*", "no such robot");
    assert!(!teams.run("sue", "robot list --all").contains("pay"));
    assert!(teams.root("robot list --of ann").contains("pay/*"));

    let notes = run_shoal(&teams.0, &["user", "delete", "ann", "--force"]).stderr;
    assert!(String::from_utf8_lossy(&notes).contains("the robot ci of the team pay/* goes on working"));
    teams.assert_audited(&["allowed", "user/ann", "ci for the team pay/*"]);
    robot.push_image("pay/new", "v1");
    robot.get("/v2/secret/api/tags/list").send().assert_status(403);
    assert_eq!(robot.get("/v2/_catalog").send().strings("repositories"), ["pay/api", "pay/new"]);
    assert!(teams.run("bob", "events --repository pay/new -o json").contains(":team-robot/pay/*/ci"));
    assert!(
        teams.root("who-can push pay/api").contains("team-robot/pay/*/ci")
            && !teams.root("who-can pull secret/api").contains("robot")
    );
    teams.run("bob", "robot revoke ci");
    robot.get("/v2/").send().assert_status(401);
}

#[test]
fn a_lead_sets_patterns_within_her_team_and_sees_each_rule_of_a_repository() {
    let teams = Teams::start();
    let dev = create_user(&teams.0, DEFAULT_ACCOUNT, "dev");
    for line in [
        "repo update * --immutable-tags --tag rc*",
        "gate set pay/* --severity high --mode warn",
        "quota set bytes 1GiB --repository pay/*",
    ] {
        teams.root(line);
    }
    for line in [
        "repo update PATTERN --immutable-tags --tag v* --all-regions",
        "grant all:users pull PATTERN",
        "scan on-push PATTERN",
        "lifecycle set PATTERN --keep-last 7 --yes",
    ] {
        teams.run("ann", &line.replace("PATTERN", "pay/*"));
        teams.assert_refused("ann", &line.replace("PATTERN", "secret/*"), "");
    }
    teams.assert_refused("ann", "repo update * --mutable-tags", "pay/*");
    teams.assert_refused("ann", "grant all:users push pay/*", "only get pull");
    teams.0.root().push_image("pay/later", "v1");
    let status = |client: &Client, name: &str| client.get(format!("/v2/{name}/manifests/v1")).send().status;
    assert_eq!(
        [status(&dev, "pay/later"), status(&dev, "secret/api"), status(&teams.0.anonymous(), "pay/later")],
        [200, 403, 401]
    );
    assert!(teams.run("ann", "grants").contains("all:users"));

    let rows = |user| {
        let shown = teams.run(user, "repo show pay/later");
        Vec::from_iter(shown.lines().map(|line| Vec::from_iter(line.split_whitespace()).join(" "))).join("\n")
    };
    let shown = rows("ann");
    for row in [
        "immutable * only local the tags rc*",
        "immutable pay/* all the tags v*",
        "gate pay/* only local only warns",
        "retention pay/* only local",
        "quota pay/* only local bytes: 1",
        "scanning pay/* only local after each push",
        "pull pay/* all all:users has pull",
        "pull pay/* all group/leads has admin",
    ] {
        assert!(shown.contains(row), "{row} is not in:\n{shown}");
    }
    let shown = rows("dev");
    assert!(
        shown.contains("the tags v*") && !shown.contains("leads") && shown.contains("kinds: gate, retention"),
        "{shown}"
    );

    teams.run("ann", "revoke all:users pull pay/*");
    assert_eq!(status(&dev, "pay/later"), 403);
    teams.run("ann", "repo update pay/* --mutable-tags");
    teams.0.root().push_image("pay/later", "v1");
}

#[test]
fn a_transfer_never_widens_a_robot_beyond_its_team() {
    let teams = Teams::start();
    teams.root("grant ann pull secret/*");
    let robot = teams.robot(&teams.root("robot create all --of ann -o json"));
    let token = Client::bearer(teams.0.host(), &robot.token(&["repository:secret/api:pull"]));
    token.get("/v2/secret/api/tags/list").send().assert_status(200);
    teams.assert_refused("ann", "robot transfer all", "--pull");
    teams.assert_refused("bob", "robot transfer all --of ann --pull pay/*", "lacks");
    teams.run("ann", "robot transfer all --pull pay/api");
    token.get("/v2/secret/api/tags/list").send().assert_refused(&[401, 403]);
    robot.get("/v2/pay/api/tags/list").send().assert_status(200);
    robot.post("/v2/pay/api/blobs/uploads/").send().assert_status(403);
    teams.root("robot create wish --of sue --admin pay/*");
    teams.assert_refused("ann", "robot transfer wish --of sue", "would gain");
}

#[test]
fn a_robot_belongs_to_the_smallest_team_unless_one_is_named() {
    let teams = Teams::start();
    teams.root("grant sue admin pay/web/*");
    for (options, owner) in [("", "team pay/web/*"), (" --team pay", "team pay/*"), (" --of ann", "user ann")]
    {
        let shown = teams.run("ann", &format!("robot create ci --push pay/web/app{options}"));
        assert!(shown.contains(owner), "{shown}");
    }
    create_account(&teams.0, "111122223333");
    create_user(&teams.0, "111122223333", "eve");
    command_output(&teams.0, "111122223333", &["grant", "eve", "admin", "shop/*"]);
    let eve = Client::basic(teams.0.host(), "111122223333/eve", "the password of eve");
    assert_eq!(
        eve.get("/api/v1/teams/show?team=shop").send().assert_status(200).json()["registry"],
        "111122223333/local"
    );
}

#[test]
fn a_lead_cannot_make_her_permission_outlast_her_membership() {
    let teams = Teams::start();
    teams.root("group create staff");
    teams.root("user join ann --group staff");
    teams.assert_refused("ann", "grant ann pull pay/*", "yourself");
    teams.assert_refused("ann", "grant group/staff admin pay/api", "you are in this group");
    teams.assert_refused("ann", "grant group/leads admin pay/api", "you are in this group");
    teams.assert_audited(&["denied", "group/staff", "you are in this group"]);
    teams.assert_refused("ann", "grant staff push pay/*", "group/staff");
    teams.run("ann", "grant group/staff push pay/*");
    teams.run("bob", "grant group/staff admin pay/api");

    let trust = r#"{"Statement":{"Effect":"Allow","Action":"sts:AssumeRole","Principal":{"AWS":"arn:aws:iam::000000000000:user/ann"}}}"#;
    teams.root(&format!("role create own --trust {}", write_file(&teams.0, "trust", trust)));
    teams.assert_refused("ann", "grant role/own admin pay/*", "assume");
    let key = SigningClient::new(
        &serde_json::from_str(&teams.root("access-key create --of ann -o json")).expect("JSON"),
    );
    for (principal, status) in [("user/ann", 400), ("role/own", 400), ("user/bob", 200)] {
        let principal = json!({"AWS": format!("arn:aws:iam::{DEFAULT_ACCOUNT}:{principal}")});
        let policy = json!({"Statement": {"Effect": "Allow", "Action": "ecr:*", "Principal": principal}});
        let input = json!({"repositoryName": "pay/api", "policyText": policy.to_string()});
        key.call(teams.0.host(), "SetRepositoryPolicy", &input).assert_status(status);
    }

    let deny =
        r#"{"Statement":{"Effect":"Deny","Action":"ecr:*","Resource":"arn:aws:ecr:*:*:repository/pay/hr"}}"#;
    put_policy(&teams.0, DEFAULT_ACCOUNT, "user/ann", "hr", deny);
    teams.assert_refused("ann", "robot create x --team pay/* --pull pay/*", "lacks");
    teams.assert_refused("ann", "webhook set x http://127.0.0.1:1", "hides");
    teams.0.root().push_image("pay/hr", "v1");
    for line in ["usage", "team show pay"] {
        assert!(
            !teams.run("ann", line).contains("pay/hr") && teams.run("bob", line).contains("pay/hr"),
            "{line}"
        );
    }
}

#[test]
fn a_lead_sees_the_figures_of_her_team_only() {
    let teams = Teams::start();
    for team in ["pay", "secret"] {
        teams.root(&format!("quota set bytes 1GiB --repository {team}/*"));
        teams.root(&format!("scan on-push {team}/*"));
        teams.0.root().push_image(&format!("{team}/api"), "v2");
        teams.root(&format!("robot create {team}-ci --team {team}/* --pull {team}/*"));
    }
    for line in
        ["team list", "team show pay", "usage", "quota list", "scan list", "robot list", "robot list --all"]
    {
        for format in ["table", "json"] {
            let shown = teams.run("ann", &format!("{line} -o {format}"));
            assert!(shown.contains("pay/") && !shown.contains("secret"), "{line}: {shown}");
        }
    }
    assert!(teams.run("ann", "team show pay/*").contains("of 1.0 GiB"));
    assert!(teams.root("team list").contains("user/sue"));
    teams.assert_refused("ann", "team show secret", "no such team");
    teams.assert_refused("ann", "quota list --repository secret/*", "lacks");
    teams.assert_refused("ann", "quota set bytes 2GiB --repository pay/*", "lacks");
    teams.root("user leave ann --group leads");
    for line in ["team list", "usage", "quota list", "scan list", "webhook list"] {
        teams.assert_refused("ann", line, "lacks");
    }
}

#[test]
fn a_teams_webhook_gets_only_its_events() {
    let teams = Teams::start();
    let receiver = MockServer::start(|_, stream| respond(stream, "200 OK", &[], b""));
    let url = format!("http://{}", receiver.host());
    teams.root("webhook set audit http://127.0.0.1:1 --repository pay/none");
    teams.run("ann", &format!("webhook set deploy {url} --kind tag.moved"));
    teams.assert_refused("ann", &format!("webhook set all {url} --repository *"), "you lead pay/*");
    teams.assert_refused("ann", &format!("webhook set audit {url}"), "another one");
    teams.assert_refused("sue", &format!("webhook set deploy {url}"), "another one");
    teams.assert_refused("ann", &format!("export set out {url} --repository pay/*"), "lacks");
    for command in ["remove", "test", "dead"] {
        teams.assert_refused("ann", &format!("webhook {command} audit"), "no integration");
        teams.assert_refused("sue", &format!("webhook {command} deploy"), "no integration");
    }
    teams.assert_audited(&["denied", "user/sue", "delete /api/v1/webhooks deploy"]);
    let list = teams.run("bob", "webhook list");
    assert!(list.contains("deploy") && !list.contains("audit"), "{list}");

    for repository in ["secret/api", "pay/api"] {
        teams.0.root().push_image(repository, "v2");
    }
    let bodies = || {
        String::from_iter(receiver.requests().iter().map(|request| String::from_utf8_lossy(&request.body)))
    };
    wait_until("the event", CLUSTER_TIMEOUT, || bodies().contains("pay/api:v2"));
    assert!(!bodies().contains("secret") && !bodies().contains("127.0.0.1"), "{}", bodies());
    for setter in [teams.root(&format!("webhook set deploy {url}")), teams.run("bob", "webhook list -o json")]
    {
        assert!(setter.contains("pay/*"), "the webhook stays with its team: {setter}");
    }
    teams.run("bob", "webhook remove deploy");
}
