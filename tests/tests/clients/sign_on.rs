//! Real clients with the logins of single sign-on: people after `shoal login`, CI jobs, and Kubernetes nodes.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::Stdio;
use std::thread;

use serde_json::{Value, json};
use tests::amazon::access_key;
use tests::cluster::{CLUSTER_TIMEOUT, Cluster};
use tests::console::{copied_command, form_token_at, submit};
use tests::docker::Docker;
use tests::http::Client;
use tests::issuer::{
    AUDIENCE, Issuer, SigningKey, allow_loopback, create_role, exchange, last_cookie, now_s,
};
use tests::layout::{Entry, Layout};
use tests::mock_server::{MockServer, respond};
use tests::namespace::Namespace;
use tests::principal::{DEFAULT_ACCOUNT, command_output, write_file};
use tests::sandbox::{Sandbox, built_clients};
use tests::server::client_binary;
use tests::signing_client::SigningClient;
use tests::wait::wait_until;
use tests::{Server, ServerOptions, clock};

use crate::clients::ctr::Containerd;
use crate::clients::{helm, write_build_context};

const GITHUB: &str = "https://token.actions.githubusercontent.com";
const KUBERNETES: &str = "https://kubernetes.default.svc.cluster.local";

fn shoal(node: &Server, line: &str) -> String {
    command_output(node, DEFAULT_ACCOUNT, &line.split(' ').collect::<Vec<_>>())
}

/// Runs `shoal login` of the client for laptops, and agrees in the browser session of `cookie`.
fn log_in(sandbox: &Sandbox, node: &Server, cookie: &str, options: &[&str]) {
    let mut command = sandbox.command("env");
    command.arg("BROWSER=true").arg(client_binary()).args(["login", &node.url()]).args(options);
    let mut login = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the command");
    let mut said = BufReader::new(login.stderr.take().expect("a pipe")).lines().map_while(Result::ok);
    let query = said.find_map(|line| Some(line.split_once("/sign-in?")?.1.to_owned())).expect("an address");
    let browser = node.anonymous();
    let fields = [("answer", "yes"), ("token", &form_token_at(&browser, cookie))];
    let agreed = submit(&browser, &format!("/authorize?{query}"), cookie, &fields);
    match agreed.header("location").and_then(|url| url.strip_prefix("http://")?.split_once('/')) {
        Some((host, query)) => drop(Client::anonymous(host).get(format!("/{query}")).send()),
        None => writeln!(login.stdin.take().expect("a pipe"), "{}", copied_command(&agreed.text(), "ey"))
            .expect("input"),
    }
    let (rest, output) = (said.collect::<Vec<_>>(), login.wait_with_output().expect("the command ends"));
    assert!(output.status.success() && String::from_utf8_lossy(&output.stdout).contains("alice"), "{rest:?}");
}

#[test]
fn after_shoal_login_all_clients_work_as_the_person() {
    let mut options = ServerOptions::default();
    allow_loopback(&mut options);
    let (node, issuer) = (Server::start(options), Issuer::start());
    issuer.create_provider(&node, "corp");
    for line in ["group create ops", "group admin ops", "group link ops corp groups=ops"] {
        shoal(&node, line);
    }
    let claims = json!({"sub": "1", "preferred_username": "alice", "groups": ["ops"]});
    let cookie = last_cookie(&issuer.sign_in(&node.anonymous(), "corp", &claims));
    for (team, options) in [("desk", &[][..]), ("ssh", &["--no-browser"])] {
        let sandbox = Sandbox::with_password(&node, "unused");
        let _docker = Docker::start(&sandbox);
        log_in(&sandbox, &node, &cookie, options);
        let image = sandbox.image_name(&format!("{team}/app:v1"));
        sandbox.run("docker", &["build", "-q", "-t", &image, &write_build_context(&sandbox)]);
        sandbox.run("docker", &["push", &image]);
        sandbox.run("podman", &["pull", &image]);
        sandbox.run("crane", &["tag", &image, "v2"]);
        let chart = helm::package(&sandbox, "0.1.0");
        sandbox
            .run("helm", &["push", "--plain-http", &chart, &format!("oci://{}", sandbox.image_name(team))]);
        sandbox
            .run("oras", &["push", "--plain-http", &sandbox.image_name(&format!("{team}/file:v1")), &chart]);
        let client = client_binary().display().to_string();
        assert!(sandbox.run("env", &[&client, "status"]).contains("leader"));
        assert!(sandbox.run("env", &[&client, "image", "list", &format!("{team}/app")]).contains("alice"));
        let page = node
            .anonymous()
            .get(format!("/repositories/{team}/greeter:0.1.0"))
            .header("cookie", &cookie)
            .send();
        assert!(page.text().contains("Helm chart greeter 0.1.0"), "{}", page.text());
    }
}

#[test]
fn the_lines_for_github_push_twenty_minutes_after_the_login() {
    let (folder, mut options) = (tempfile::tempdir().expect("a folder"), ServerOptions::default());
    let clock_file = folder.path().join("clock");
    clock::set(&clock_file, "+0");
    clock::use_clock_file(&mut options, &clock_file);
    let (node, key) = (Server::start(options), SigningKey::generate());
    key.create_provider(&node, "token.actions.githubusercontent.com", GITHUB);
    let lines = shoal(&node, "grant github:acme/web push team/*");
    let script = lines.split_once("run: |\n").expect("a step").1;
    let sandbox = Sandbox::with_password(&node, "unused");
    let _docker = Docker::start(&sandbox);
    let run_step = |repository: &str| {
        let claims = json!({"sub": "repo:x", "repository": repository, "repository_owner": "acme", "exp": now_s() + 300});
        let answer = json!({"value": key.sign(GITHUB, &claims)}).to_string();
        let runner = MockServer::start(move |_, stream| respond(stream, "200 OK", &[], answer.as_bytes()));
        let url = format!("ACTIONS_ID_TOKEN_REQUEST_URL=http://{}/token?api-version=2", runner.host());
        let arguments = [&url, "ACTIONS_ID_TOKEN_REQUEST_TOKEN=x", "bash", "-eo", "pipefail", "-c", script];
        let result = sandbox.run_with_input("env", &arguments, "");
        assert!(runner.requests()[0].target.ends_with(&format!("&audience={AUDIENCE}")));
        result
    };
    let refused = run_step("acme/other").assert_failure().all_output();
    assert!(refused.contains("does not accept this token") && node.log().contains("status=401"), "{refused}");
    run_step("acme/web").assert_success();
    let image = sandbox.image_name("team/app:v1");
    sandbox.run("docker", &["build", "-q", "-t", &image, &write_build_context(&sandbox)]);
    clock::advance(&node, &clock_file, "+20m");
    sandbox.run("docker", &["push", &image]);
}

#[test]
fn amazons_clients_need_only_a_token_file() {
    let _namespace = Namespace::enter();
    // The credential helper accepts only Amazon's host names.
    let arguments =
        ["--registry-host", "{account}.dkr.ecr.{region}.amazonaws.com"].map(str::to_owned).to_vec();
    let node = Server::start(ServerOptions { arguments, ..ServerOptions::default() });
    let (sandbox, key) = (Sandbox::new(&node), SigningKey::generate());
    key.create_provider(&node, "ci.invalid", "https://ci.invalid");
    create_role(&node, "ci.invalid", "ci", "team/*");
    let token = write_file(&node, "token", &format!("{}\n", key.sign("https://ci.invalid", &json!({}))));
    let python = built_clients().with_file_name("python").join("bin");
    let run = |line: &str| {
        let variables = format!(
            "export PATH={}:$PATH AWS_WEB_IDENTITY_TOKEN_FILE={token} AWS_ROLE_ARN=arn:aws:iam::{DEFAULT_ACCOUNT}:role/ci \
             AWS_ENDPOINT_URL_STS={url} AWS_ENDPOINT_URL_ECR={url} AWS_DEFAULT_REGION=local AWS_EC2_METADATA_DISABLED=true",
            python.display(),
            url = node.url()
        );
        sandbox.run("bash", &["-eo", "pipefail", "-c", &format!("{variables}; {line}")])
    };
    assert!(run("aws sts get-caller-identity").contains("assumed-role/ci/"));
    run(r#"python -c 'import boto3; boto3.client("ecr").create_repository(repositoryName="team/app")'"#);
    // Amazon's credential helper is built on the SDK for Go.
    let of_go = run(&format!(
        "echo {DEFAULT_ACCOUNT}.dkr.ecr.eu-west-1.amazonaws.com | docker-credential-ecr-login get"
    ));
    assert!(of_go.contains(r#""Username":"AWS""#), "{of_go}");
    let _docker = Docker::start(&sandbox);
    run(&format!(
        "aws ecr get-login-password | docker login --username AWS --password-stdin {}",
        node.host()
    ));
    let image = sandbox.image_name("team/app:v1");
    sandbox.run("docker", &["build", "-q", "-t", &image, &write_build_context(&sandbox)]);
    sandbox.run("docker", &["push", &image]);
}

/// Returns `user:password` as the kubelet gets them from the plugin.
fn ask_plugin(sandbox: &Sandbox, token: &str) -> (String, String) {
    let request = json!({
        "apiVersion": "credentialprovider.kubelet.k8s.io/v1", "kind": "CredentialProviderRequest",
        "image": sandbox.image_name("team/app"), "serviceAccountToken": token,
    });
    let arguments = [&client_binary().display().to_string(), "kubelet-credentials", "--provider", "store-17"];
    let answer = sandbox.run_with_input("env", &arguments, &request.to_string()).assert_success().text();
    let login = &serde_json::from_str::<Value>(&answer).expect("JSON")["auth"][sandbox.host()];
    (
        login["username"].as_str().expect("a name").to_owned(),
        login["password"].as_str().expect("a token").to_owned(),
    )
}

#[test]
fn ctr_pulls_fifty_images_at_once_with_each_login_also_at_an_edge_without_a_link() {
    let (mut cluster, key) = (Cluster::start(1), SigningKey::generate());
    let (edge, node) = (cluster.join_edge(&["--stale-tags"]), &cluster.nodes[0]);
    key.create_provider(node, "store-17", KUBERNETES);
    shoal(node, "grant kubernetes:store-17:prod/web pull team/*");
    let (pusher, sandbox) = (Sandbox::new(node), Sandbox::new(&edge));
    let layout =
        Layout::write_of_size(&pusher.path("layout"), Entry::Image, tests::layout::Compression::Gzip, 1024);
    pusher
        .run_with_password("crane", &["auth", "login", "-u", "root", "--password-stdin", node.host()])
        .assert_success();
    for number in 0..50 {
        pusher.run("crane", &["push", &layout.path(), &pusher.image_name(&format!("team/app{number}:v1"))]);
    }
    let (user, token) =
        ask_plugin(&sandbox, &key.sign(KUBERNETES, &json!({"sub": "system:serviceaccount:prod:web"})));
    let exchanged = exchange(&node.anonymous(), &user, &token, &[]).assert_status(200).json();
    let logins = [
        format!("AWS:{}", SigningClient::new(&access_key(node)).password(node.host())),
        format!("{user}:{}", exchanged["access_token"].as_str().expect("a token")),
        format!("{user}:{token}"),
    ];
    let _containerd = Containerd::start(&sandbox);
    let pull_all = |host: &str, login: &str, count: usize| {
        thread::scope(|scope| {
            for number in 0..count {
                let (sandbox, image) = (&sandbox, format!("{host}/team/app{number}:v1"));
                scope.spawn(move || {
                    sandbox.run("ctr", &["images", "pull", "--plain-http", "--user", login, &image])
                });
            }
        });
    };
    logins.iter().for_each(|login| pull_all(node.host(), login, 5));
    let of_aws = Client::basic(edge.host(), "AWS", &logins[0][4..]);
    wait_until("the edge to know the key", CLUSTER_TIMEOUT, || of_aws.get("/v2/").send().status == 200);
    for number in 0..50 {
        edge.root().get(format!("/v2/team/app{number}/manifests/v1")).send().assert_status(200);
    }
    cluster.nodes[0].pause();
    logins.iter().for_each(|login| pull_all(edge.host(), login, 50));
    cluster.nodes[0].resume();
}
