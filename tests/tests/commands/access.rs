//! Tests `shoal grant`, `revoke`, `who-can` and `robot`, which manage access without IAM policy documents.

use std::time::Duration;

use serde_json::Value;
use tests::http::Client;
use tests::wait::wait_for;
use tests::{Server, ServerOptions};

use super::TestUser;

/// Returns the status of a pull and of a push by this user.
fn pull_and_push_status(node: &Server, user: &str, password: &str, repository: &str) -> (u16, u16) {
    let client = Client::basic(node.host(), user, password);
    let pull = client.get(format!("/v2/{repository}/manifests/v1")).send().status;
    (pull, client.post(format!("/v2/{repository}/blobs/uploads/")).send().status)
}

#[test]
fn a_colleague_pulls_after_two_commands() {
    let node = Server::start(ServerOptions::default());
    node.root().push_image("team/app", "v1");
    node.root().push_image("other/app", "v1");
    let root = TestUser::root_of(&node);
    let created = root.run_ok(&["user", "create", "alice", "--generate-password", "-o", "json"]);
    let created: Value = serde_json::from_str(&created).expect("a document");
    let password = created["password"].as_str().expect("a password");
    assert_eq!(pull_and_push_status(&node, "alice", password, "team/app"), (403, 403));
    root.run_ok(&["grant", "alice", "pull", "team/*"]);
    assert_eq!(pull_and_push_status(&node, "alice", password, "team/app"), (200, 403));
    assert_eq!(pull_and_push_status(&node, "alice", password, "other/app"), (403, 403));
    root.run_ok(&["grant", "alice", "push", "team/app"]);
    assert_eq!(pull_and_push_status(&node, "alice", password, "team/app"), (200, 202));
    let shown = root.run_ok(&["user", "show", "alice"]);
    assert!(shown.contains("pull team/*, push team/app"), "{shown}");
    // The grants are an ordinary policy, which users can read and edit.
    let policy = root.run_ok(&["policy", "show", "grants", "--of", "user/alice"]);
    assert!(policy.contains("ecr:PutImage"), "{policy}");
    let (_, said) = root.refused(&["revoke", "alice", "push", "team/*"]);
    assert!(said.contains("pull team/*, push team/app"), "{said}");
    root.run_ok(&["revoke", "alice", "push", "team/app"]);
    assert_eq!(pull_and_push_status(&node, "alice", password, "team/app"), (200, 403));
    root.run_ok(&["revoke", "alice", "pull", "team/*"]);
    assert_eq!(pull_and_push_status(&node, "alice", password, "team/app"), (403, 403));
    assert_eq!(root.run_ok(&["policy", "list", "--of", "user/alice"]), "");
}

#[test]
fn everybody_who_has_a_right_is_listed_with_the_reason() {
    let node = Server::start(ServerOptions::default());
    let root = TestUser::root_of(&node);
    let password = root.file("other", "the password of another account");
    root.run_ok(&["account", "create", "111122223333", "--name", "other", "--root-password", &password]);
    for name in ["alice", "bob"] {
        root.run_ok(&["user", "create", name]);
    }
    root.run_ok(&["group", "create", "dev"]);
    root.run_ok(&["user", "join", "bob", "--group", "dev"]);
    root.run_ok(&["grant", "group/dev", "push", "team/*"]);
    root.run_ok(&["grant", "alice", "pull", "team/app"]);
    root.run_ok(&["grant", "111122223333", "pull", "team/*"]);
    let trust =
        r#"{"Statement":{"Effect":"Allow","Principal":{"AWS":"000000000000"},"Action":"sts:AssumeRole"}}"#;
    root.run_ok(&["role", "create", "ci/builder", "--trust", &root.file("trust", trust)]);
    root.run_ok(&["grant", "role/ci/builder", "pull", "team/*"]);
    let names = |arguments: &[&str]| -> Vec<String> {
        let listed = root.run_ok(&[&["who-can"], arguments, &["-o", "json"]].concat());
        let listed: Vec<Value> = serde_json::from_str(&listed).expect("a list");
        listed.iter().map(|allowed| allowed["name"].as_str().expect("a name").to_owned()).collect()
    };
    assert_eq!(
        names(&["pull", "team/app"]),
        ["root", "role/ci/builder", "account/111122223333", "user/alice", "user/bob"]
    );
    assert_eq!(names(&["push", "team/app"]), ["root", "user/bob"]);
    assert_eq!(names(&["admin", "team/app"]), ["root"]);
    assert!(root.run_ok(&["who-can", "push", "team/app"]).contains("GrantPush"));
    // The other account's root can pull too.
    node.root().push_image("team/app", "v1");
    let other = |repository| {
        pull_and_push_status(&node, "111122223333/root", "the password of another account", repository)
    };
    assert_eq!(other("team/app"), (200, 403));
    let other_root = TestUser::new();
    other_root.run_ok(&["login", &node.url(), "--user", "111122223333/root", "--password-file", &password]);
    other_root.run_ok(&["user", "create", "carol", "--new-password", &password]);
    let carol =
        || pull_and_push_status(&node, "111122223333/carol", "the password of another account", "team/app").0;
    assert_eq!(carol(), 403);
    other_root.run_ok(&["grant", "carol", "pull", "team/*", "--owner", "000000000000"]);
    assert_eq!(carol(), 200);
    root.run_ok(&["revoke", "111122223333", "pull", "team/*"]);
    assert_eq!(other("team/app"), (403, 403));
    let (_, said) = root.refused(&["grant", "nobody", "pull", "team/*"]);
    assert!(said.contains("create it first"), "{said}");
}

#[test]
fn a_ci_job_pushes_to_one_repository_until_a_day() {
    let node = Server::start(ServerOptions::default());
    node.root().push_image("team/app", "v1");
    node.root().push_image("team/other", "v1");
    let root = TestUser::root_of(&node);
    let create = |arguments: &[&str]| {
        let output = root.run(&[&["robot", "create", "ci", "-o", "json"], arguments].concat());
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        let token: Value = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{said}"));
        (token, said)
    };
    let (token, said) = create(&["--push", "team/app", "--until", "2035-03-01"]);
    assert_eq!(said, "");
    let [user, password] = ["user", "password"].map(|name| token[name].as_str().expect("a text").to_owned());
    assert_eq!(pull_and_push_status(&node, &user, &password, "team/app"), (200, 202));
    assert_eq!(pull_and_push_status(&node, &user, &password, "team/other"), (403, 403));
    // The end of that day, 2035-03-02T00:00:00Z.
    let expires = token["expires_ms"].as_u64().expect("a time") / 1000;
    assert!(expires.abs_diff(2_056_406_400) < 60, "{expires}");
    let listed = root.run_ok(&["robot", "list"]);
    assert!(listed.contains("push team/app"), "{listed}");
    let (_, said) = create(&[]);
    assert!(said.contains("all permissions of root"), "{said}");
    // Without quotes, a shell would replace the part after `$`.
    let shown = root.run_ok(&["robot", "create", "ci", "--pull", "team/app"]);
    let login = format!("docker login {} --username 'robot$", node.host());
    assert!(shown.contains(&login), "{shown}");
    let (_, said) = root.refused(&["robot", "create", "ci", "--push", "a", "--until", "2020-01-01"]);
    assert!(said.contains("is in the past"), "{said}");
    let id = token["id"].as_str().expect("an id");
    let (_, said) = root.refused(&["robot", "revoke", "ci"]);
    assert!(said.contains("several robot tokens") && said.contains(id), "{said}");
    root.run_ok(&["robot", "revoke", id]);
    assert_eq!(pull_and_push_status(&node, &user, &password, "team/app").0, 401);
}

#[test]
fn a_bill_of_materials_needs_the_right_to_read_layers() {
    let node = Server::start(ServerOptions::default());
    node.root().push_image("team/app", "v1");
    let root = TestUser::root_of(&node);
    let created = root.run_ok(&["user", "create", "alice", "--generate-password", "-o", "json"]);
    let created: Value = serde_json::from_str(&created).expect("a document");
    let client = Client::basic(node.host(), "alice", created["password"].as_str().expect("a password"));
    let status = |actions: &str| {
        let policy = format!(
            r#"{{"Version":"2012-10-17","Statement":[{{"Effect":"Allow","Action":[{actions}],"Resource":"*"}}]}}"#
        );
        let file = root.file("policy", &policy);
        root.run_ok(&["policy", "put", "sbom", "--of", "user/alice", "--file", &file]);
        let request = client.post("/api/v1/sbom").header("content-type", "application/json");
        request.body(r#"{"image":"team/app:v1"}"#).send().status
    };
    assert_eq!(status(r#""ecr:BatchGetImage","ecr:PutImage""#), 403);
    // 404: the image was not scanned.
    assert_eq!(status(r#""ecr:BatchGetImage","ecr:PutImage","ecr:GetDownloadUrlForLayer""#), 404);
}

#[test]
fn a_robot_has_its_own_name_and_reads_the_results_of_its_repositories() {
    let node = Server::start(ServerOptions::default());
    let root = TestUser::root_of(&node);
    let token =
        root.run_ok(&["robot", "create", "nightly", "--push", "team/app", "--ttl", "3d", "-o", "json"]);
    let token: Value = serde_json::from_str(&token).expect("a document");
    let [id, user, password] = ["id", "user", "password"].map(|name| token[name].as_str().expect("a text"));
    let robot = Client::basic(node.host(), user, password);
    Client::bearer(node.host(), &robot.token(&["repository:team/app:pull,push"]))
        .push_image("team/app", "v1");

    let arn = "arn:aws:iam::000000000000:robot/root/nightly";
    let audit = wait_for("the audit entry", Duration::from_secs(30), || {
        let audit = root.run_ok(&["audit", "--principal", arn]);
        if audit.contains("ecr:PutImage") { Ok(audit) } else { Err(audit) }
    });
    assert!(audit.contains(&format!("{arn} (token {id})")), "{audit}");
    for command in
        [&["image", "history", "team/app:v1"][..], &["image", "list", "team/app"], &["events", "-o", "json"]]
    {
        let shown = root.run_ok(command);
        assert!(shown.contains("robot/root/nightly"), "{command:?}: {shown}");
    }
    let denied = robot.get("/v2/other/app/manifests/v1").send().text();
    assert!(
        denied.contains("robot/root/nightly may not pull") && denied.contains("own permissions"),
        "{denied}"
    );

    let status = String::from_utf8_lossy(&root.run(&["status"]).stdout).into_owned();
    assert!(status.contains("robot token nightly of 000000000000/root expires"), "{status}");
    assert!(status.contains(&format!("shoal robot revoke {id}")), "{status}");

    let as_robot = |arguments: &[&str]| {
        let mut command = root.command(arguments);
        let output = command.env("SHOAL_USER", user).env("SHOAL_PASSWORD", password).output().expect("shoal");
        (output.status.success(), String::from_utf8_lossy(&output.stderr).into_owned())
    };
    assert!(root.refused(&["scan", "run", "team/app:v1"]).1.contains("there are no advisories"));
    node.root().push_image("other/app", "v1");
    for command in [["scan", "show"], ["gate", "check"]] {
        let (is_done, said) = as_robot(&[command[0], command[1], "team/app:v1"]);
        assert!(is_done, "{command:?}: {said}");
        let (is_done, said) = as_robot(&[command[0], command[1], "other/app:v1"]);
        assert!(!is_done && said.contains("robot/root/nightly"), "{command:?}: {said}");
    }

    let (is_done, said) = as_robot(&["image", "list", "team/app"]);
    assert!(!is_done && said.contains("a robot token can only"), "{said}");

    root.run_ok(&["robot", "revoke", "nightly"]);
    robot.get("/v2/").send().assert_status(401);
    assert!(!root.run_ok(&["status"]).contains("nightly"));
}

#[test]
fn users_change_their_own_password_and_no_other() {
    let node = Server::start(ServerOptions::default());
    let (root, alice) = (TestUser::root_of(&node), TestUser::new());
    let [first, second] = ["the first password", "the second password"].map(|text| alice.file(text, text));
    for name in ["alice", "bob"] {
        root.run_ok(&["user", "create", name, "--new-password", &first]);
    }
    alice.run_ok(&["login", &node.url(), "--user", "alice", "--password-file", &first]);
    let status = |password| Client::basic(node.host(), "alice", password).get("/v2/").send().status;
    alice.run_ok(&["user", "password", "--new-password", &second]);
    assert_eq!((status("the first password"), status("the second password")), (401, 200));
    // The saved login has the new password.
    alice.run_ok(&["user", "password", "alice", "--new-password", &first]);
    let assert_denied = |arguments: &[&str]| {
        let (_, said) = alice.refused(&[&["user", "password"], arguments].concat());
        assert!(said.contains("iam:UpdateLoginProfile"), "{said}");
    };
    assert_denied(&["bob", "--new-password", &second]);
    assert_denied(&["--remove"]);

    let robot = root.run_ok(&["robot", "create", "ci", "--of", "alice", "-o", "json"]);
    let robot: Value = serde_json::from_str(&robot).expect("a document");
    let [user, password] = ["user", "password"].map(|name| robot[name].as_str().expect("a text"));
    let token = Client::basic(node.host(), "alice", "the first password").token(&[]);
    for client in [Client::basic(node.host(), user, password), Client::bearer(node.host(), &token)] {
        let request = client.post("/api/v1/iam").header("content-type", "application/json");
        request
            .body(r#"{"call":"UpdateLoginProfile","password":"a stolen login"}"#)
            .send()
            .assert_status(401);
    }

    let deny = root.file("deny", r#"{"Statement":{"Effect":"Deny","Action":"iam:*","Resource":"*"}}"#);
    root.run_ok(&["policy", "put", "deny", "--of", "user/alice", "--file", &deny]);
    assert_denied(&["--new-password", &second]);
    assert_eq!(status("the first password"), 200);
}
