//! Tests ctr with a separate containerd, which Kubernetes nodes use to pull images.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use tests::amazon::access_key;
use tests::cluster::run_shoal;
use tests::http::Client;
use tests::layout::{Entry, GREETING, Layout};
use tests::process::Daemon;
use tests::sandbox::Sandbox;
use tests::signing_client::SigningClient;
use tests::wait::wait_for;
use tests::{Server, ServerOptions};

use crate::clients::{setup, stranger};

/// Longest time for the daemon to start or stop.
const DAEMON_TIMEOUT: Duration = Duration::from_secs(60);

/// A separate containerd. Dropping it stops it with SIGTERM, because a killed containerd leaves mounts behind.
pub(crate) struct Containerd(Daemon);

impl Containerd {
    pub(crate) fn start(sandbox: &Sandbox) -> Self {
        let socket = sandbox.path_text("containerd.sock");
        let configuration = format!(
            "version = 2\nroot = \"{}\"\nstate = \"{}\"\n\
             disabled_plugins = [\"io.containerd.grpc.v1.cri\", \"io.containerd.internal.v1.opt\", \
             \"io.containerd.snapshotter.v1.aufs\", \"io.containerd.snapshotter.v1.btrfs\", \
             \"io.containerd.snapshotter.v1.zfs\", \"io.containerd.snapshotter.v1.devmapper\"]\n\
             [grpc]\naddress = \"{socket}\"\n[ttrpc]\naddress = \"{socket}.ttrpc\"\n",
            sandbox.path_text("containerd-data"),
            sandbox.path_text("containerd-run"),
        );
        std::fs::write(sandbox.path("containerd.toml"), configuration).expect("a file");
        let mut command = sandbox.command("containerd");
        command.arg("--config").arg(sandbox.path("containerd.toml"));
        let log = sandbox.path("containerd.log");
        let mut containerd = Self(Daemon::spawn(&mut command, &log, &log).expect("containerd starts"));
        wait_for("containerd to answer", DAEMON_TIMEOUT, || {
            if let Ok(Some(status)) = containerd.0.ended() {
                panic!("containerd ended with {status}\n{}", containerd.0.tail());
            }
            let finished = sandbox.run_with_input("ctr", &["version"], "");
            if finished.status.success() { Ok(()) } else { Err(finished.all_output()) }
        });
        containerd
    }
}

impl Drop for Containerd {
    fn drop(&mut self) {
        // On an error, dropping the `Daemon` kills it.
        let _ = self.0.stop(DAEMON_TIMEOUT);
    }
}

/// Returns the credentials for the arguments of every command, because ctr has no login.
pub(crate) fn credentials(sandbox: &Sandbox) -> String {
    format!("{}:{}", sandbox.user(), sandbox.password())
}

/// Imports both images and their index into containerd as `name`.
pub(crate) fn import(sandbox: &Sandbox, layout: &Layout, name: &str) {
    let archive = sandbox.path_text("layout.tar");
    sandbox.run("tar", &["-C", &layout.path(), "-cf", &archive, "."]);
    sandbox.run("ctr", &["images", "import", "--all-platforms", "--base-name", name, &archive]);
}

#[test]
fn ctr_pushes_an_index_removes_it_pulls_it_and_runs_it() {
    let (server, sandbox) = setup();
    let layout = Layout::write(&sandbox.path("layout"), Entry::Index);
    let _containerd = Containerd::start(&sandbox);
    import(&sandbox, &layout, &sandbox.image_name("ct/app"));
    let (image, user) = (sandbox.image_name("ct/app:multi"), credentials(&sandbox));
    sandbox.run("ctr", &["images", "push", "--plain-http", "--user", &user, &image]);
    for digest in [&layout.index, &layout.image] {
        server.root().head(format!("/v2/ct/app/manifests/{digest}")).send().assert_status(200);
    }

    sandbox.run("ctr", &["images", "rm", "--sync", &image]);
    assert_eq!(sandbox.run("ctr", &["content", "ls", "-q"]), "", "containerd still has content");
    sandbox.run("ctr", &["images", "pull", "--plain-http", "--user", &user, "--all-platforms", &image]);
    for digest in layout.reachable(&layout.index) {
        let pulled = sandbox.run_with_input("ctr", &["content", "get", &digest], "").assert_success();
        assert!(pulled.stdout == layout.blob(&digest), "{digest} changed between push and pull");
    }
    assert_eq!(sandbox.run("ctr", &["run", "--rm", &image, "greeter"]), GREETING);
}

#[test]
fn ctr_copies_to_a_repository_that_can_mount_and_not_after_a_delete() {
    let (server, sandbox) = setup();
    let layout = Layout::write(&sandbox.path("layout"), Entry::Index);
    let _containerd = Containerd::start(&sandbox);
    import(&sandbox, &layout, &sandbox.image_name("ct/app"));
    let (image, user) = (sandbox.image_name("ct/app:multi"), credentials(&sandbox));
    sandbox.run("ctr", &["images", "push", "--plain-http", "--user", &user, &image]);
    let copy = sandbox.image_name("ct/copy:multi");
    sandbox.run("ctr", &["images", "tag", &image, &copy]);
    sandbox.run("ctr", &["images", "push", "--plain-http", "--user", &user, &copy]);
    let root = server.root();
    root.delete(format!("/v2/ct/app/manifests/{}", layout.index)).send().assert_status(202);
    let said = sandbox.run_refused("ctr", &["images", "pull", "--plain-http", "--user", &user, &image]);
    assert!(said.contains("not found"), "{said}");
    sandbox.run("ctr", &["images", "pull", "--plain-http", "--user", &user, &copy]);
}

/// ctr sends the password in a form. If the node counted such requests as failed logins, it would soon refuse all of
/// them.
#[test]
fn ctr_logs_in_as_aws_as_often_as_it_likes() {
    let (server, sandbox) = setup();
    let layout = Layout::write(&sandbox.path("layout"), Entry::Image);
    let _containerd = Containerd::start(&sandbox);
    import(&sandbox, &layout, &sandbox.image_name("ct/app"));
    let password = SigningClient::new(&access_key(&server)).password(server.host());
    let (image, user) = (sandbox.image_name("ct/app:one"), format!("AWS:{password}"));
    sandbox.run("ctr", &["images", "push", "--plain-http", "--user", &user, &image]);
    for _ in 0..12 {
        sandbox.run("ctr", &["images", "pull", "--plain-http", "--user", &user, &image]);
    }
    assert!(!server.log().contains("status=429"));
}

#[test]
fn ctr_with_a_wrong_password_is_refused() {
    let (server, sandbox) = setup();
    let layout = Layout::write(&sandbox.path("layout"), Entry::Index);
    let _containerd = Containerd::start(&sandbox);
    import(&sandbox, &layout, &sandbox.image_name("ct/app"));
    let (image, user) = (sandbox.image_name("ct/app:multi"), credentials(&stranger(&server)));
    for verb in ["push", "pull"] {
        let said = sandbox.run_refused("ctr", &["images", verb, "--plain-http", "--user", &user, &image]);
        assert!(said.contains("401 Unauthorized") || said.contains("authorization failed"), "{said}");
    }
    let nothing = server.root().get("/v2/ct/app/tags/list").send();
    nothing.assert_status(404);
}

/// containerd pulls images of another registry through a node. The node still serves them when that registry is down.
#[test]
fn ctr_pulls_from_another_registry_by_way_of_a_node_and_goes_on_when_that_is_away() {
    let upstream = Server::start(ServerOptions::default());
    let mut options = ServerOptions::default();
    options.arguments.extend(["--outgoing-networks", "127.0.0.1"].map(str::to_owned));
    let server = Server::start(options);
    let sandbox = Sandbox::new(&server);
    let there = upstream.root().push_image("team/app", "v1");
    let secret = upstream.file("password");
    let secret = secret.to_str().expect("a path");
    let name = "ecr-pullthroughcache/lan";
    let set = ["credential", "set", name, &upstream.url(), "--login", "root", "--secret", secret];
    assert!(run_shoal(&server, &set).status.success());
    let arn = format!("arn:aws:secretsmanager:local:000000000000:secret:{name}");
    let rule =
        json!({ "ecrRepositoryPrefix": "lan", "upstreamRegistryUrl": upstream.url(), "credentialArn": arn });
    let made =
        SigningClient::new(&access_key(&server)).call(server.host(), "CreatePullThroughCacheRule", &rule);
    assert_eq!(made.status, 200, "{}", made.text());

    let (folder, password) = (sandbox.path_text("certs.d"), server.file("password"));
    let edge = |arguments: &[&str]| edge_containerd(&sandbox, arguments).0;
    let (node, secret) = (server.url(), password.to_str().expect("a path"));
    let install = ["install", &upstream.url(), "--node", &node, "--login", "root", "--secret", secret];
    assert!(edge(&install));
    assert!(edge(&["verify"]));

    let _containerd = Containerd::start(&sandbox);
    let image = format!("{}/team/app:v1", upstream.host());
    let pull = || sandbox.run("ctr", &["content", "fetch", "--hosts-dir", &folder, &image]);
    pull();
    let has = |digest: &str| sandbox.run_with_input("ctr", &["content", "get", digest], "").status.success();
    assert!(has(&there.digest));
    server.root().head("/v2/lan/team/app/manifests/v1").send().assert_status(200);
    sandbox.run("ctr", &["images", "rm", "--sync", &image]);
    assert!(!has(&there.digest));
    drop(upstream);
    pull();
    assert!(has(&there.digest));
    assert!(edge(&["uninstall"]));
    assert!(!edge(&["verify"]), "nothing is installed");
}

/// Runs `shoal edge containerd` with files in the sandbox. Returns whether it succeeded, and all that it printed.
pub(crate) fn edge_containerd(sandbox: &Sandbox, arguments: &[&str]) -> (bool, String) {
    let (folder, config) = (sandbox.path_text("certs.d"), sandbox.path_text("config.toml"));
    let text =
        format!("version = 2\n[plugins.'io.containerd.grpc.v1.cri'.registry]\nconfig_path = '{folder}'\n");
    std::fs::write(&config, text).expect("a file");
    let mut command = std::process::Command::new(tests::server::shoal_binary());
    command.args(["edge", "containerd"]).args(arguments).args(["--dir", &folder, "--config", &config]);
    let output = command.output().expect("it runs");
    (output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

fn mirror_refusals(server: &Server) -> u64 {
    let text = server.root().get("/metrics").send().text();
    let line = text.lines().find_map(|line| line.strip_prefix("shoal_mirror_refusals_total "));
    line.and_then(|count| count.parse().ok()).expect("the metric")
}

/// containerd sends the login for the other registry to the mirror too, and goes to that registry after any refusal.
#[test]
fn a_pull_that_leaves_the_cache_for_lack_of_a_permission_is_noticed() {
    let upstream = Server::start(ServerOptions {
        anonymous_pull: true,
        password: "the other one".into(),
        ..Default::default()
    });
    let arguments =
        ["--outgoing-networks", "127.0.0.1", "--host-names", "registry.internal"].map(str::to_owned).into();
    let mut server = Server::start(ServerOptions { arguments, ..Default::default() });
    let sandbox = Sandbox::new(&server);
    let _containerd = Containerd::start(&sandbox);
    let (installed, said) = edge_containerd(&sandbox, &["install", &upstream.url(), "--node", &server.url()]);
    assert!(installed && said.contains("has no cache of this registry"), "{said}");
    assert!(!edge_containerd(&sandbox, &["verify"]).0);
    assert!(run_shoal(&server, &["cache", "add", &upstream.url(), "--prefix", "lan"]).status.success());

    // Pulls a new image. Returns whether it is in the cache then, and whether the node counted a refusal.
    let pull = |server: &Server, tag: &str| {
        let (there, before) = (upstream.root().push_image("team/app", tag), mirror_refusals(server));
        let (image, folder) = (format!("{}/team/app:{tag}", upstream.host()), sandbox.path_text("certs.d"));
        sandbox.run(
            "ctr",
            &["content", "fetch", "--user", "root:the other one", "--hosts-dir", &folder, &image],
        );
        let cached =
            String::from_utf8(run_shoal(server, &["image", "list", "lan/team/app", "-o", "json"]).stdout);
        (cached.expect("text").contains(&there.digest), mirror_refusals(server) > before)
    };
    assert_eq!(pull(&server, "no-login"), (false, true));
    assert!(server.log().contains("denied a pull as a mirror"));
    assert!(edge_containerd(&sandbox, &["verify"]).1.contains("the node needs a login"));

    server.options_mut().anonymous_pull = true;
    server.restart();
    assert_eq!(pull(&server, "no-fetch"), (false, true));
    assert!(edge_containerd(&sandbox, &["verify"]).1.contains("only images that are cached already"));

    let statement = json!({ "Effect": "Allow", "Principal": "*", "Action": "ecr:BatchImportUpstreamImage", "Resource": "*" });
    let policy =
        json!({ "policyText": json!({ "Version": "2012-10-17", "Statement": [statement] }).to_string() });
    assert_eq!(
        SigningClient::new(&access_key(&server)).call(server.host(), "PutRegistryPolicy", &policy).status,
        200
    );
    assert_eq!(pull(&server, "allowed"), (true, false));
    let (works, said) = edge_containerd(&sandbox, &["verify"]);
    assert!(works && said.lines().count() == 2, "{said}");
    let foreign = Client::basic(server.host(), "root", "the other one");
    let token = foreign.get("/token?mirror=true&scope=repository:lan/team/app:pull,push").send();
    assert_eq!(token.json()["scope"], "repository:lan/team/app:pull", "the permissions of everybody");
    foreign.get("/token?scope=repository:lan/team/app:pull").send().assert_status(401);
}

#[test]
fn the_clusters_own_images_are_pulled_under_a_name_that_no_dns_knows() {
    let arguments = ["--host-names", "registry.internal"].map(str::to_owned).into();
    let server = Server::start(ServerOptions { arguments, ..Default::default() });
    let sandbox = Sandbox::new(&server);
    let _containerd = Containerd::start(&sandbox);
    let pushed = server.root().push_image("team/app", "v1");
    let node = server.url();
    assert!(edge_containerd(&sandbox, &["install", "old.example", "--node", &node]).0);
    assert!(
        edge_containerd(
            &sandbox,
            &["install", "--own-name", "registry.internal", "--prune", "--node", &node]
        )
        .0
    );
    assert!(!sandbox.path("certs.d/old.example").exists());

    let create =
        ["robot", "create", "Pods", "--pull", "team/*", "--pull-secret", "registry.internal", "-o", "json"];
    let secret: Value = serde_json::from_slice(&run_shoal(&server, &create).stdout).expect("a Secret");
    assert_eq!(secret["metadata"]["name"], "pods");
    let decode = |text: &Value| STANDARD.decode(text.as_str().expect("text")).expect("base64");
    let config: Value = serde_json::from_slice(&decode(&secret["data"][".dockerconfigjson"])).expect("JSON");
    let login = String::from_utf8(decode(&config["auths"]["registry.internal"]["auth"])).expect("text");
    let (folder, image) = (sandbox.path_text("certs.d"), "registry.internal/team/app:v1");
    sandbox.run_refused("ctr", &["content", "fetch", "--user", "a:wrong", "--hosts-dir", &folder, image]);
    sandbox.run("ctr", &["content", "fetch", "--user", &login, "--hosts-dir", &folder, image]);
    sandbox.run("ctr", &["content", "get", &pushed.digest]);
}
