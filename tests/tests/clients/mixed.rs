//! Tests public and private repositories side by side. Each client pulls public images without a login and with any
//! login, and private images only with a login that a policy allows.

use serde_json::json;
use tests::amazon::access_key;
use tests::docker::Docker;
use tests::layout::{Entry, Layout};
use tests::principal::{DEFAULT_ACCOUNT, command_output, create_user, write_file};
use tests::sandbox::Sandbox;
use tests::signing_client::SigningClient;
use tests::{Server, ServerOptions};

use crate::clients::ctr::Containerd;

const PUBLIC: &str = "public/app:v1";
const PRIVATE: &str = "private/app:v1";
const READ_ACTIONS: [&str; 2] = ["ecr:BatchGetImage", "ecr:GetDownloadUrlForLayer"];

/// A node with one image in a public and a private repository, and a user without permissions.
struct Fixture {
    server: Server,
}

impl Fixture {
    fn new() -> Self {
        let server = Server::start(ServerOptions::default());
        let root = Sandbox::new(&server);
        let layout = Layout::write(&root.path("layout"), Entry::Image);
        root.log_in("skopeo");
        for image in [PUBLIC, PRIVATE] {
            let (from, to) =
                (format!("oci:{}:one", layout.path()), format!("docker://{}", root.image_name(image)));
            root.run("skopeo", &["--insecure-policy", "copy", "-q", "--dest-tls-verify=false", &from, &to]);
        }
        let statement = json!({ "Effect": "Allow", "Principal": "*", "Action": READ_ACTIONS });
        let policy = json!({ "Version": "2012-10-17", "Statement": statement }).to_string();
        let input = json!({ "repositoryName": "public/app", "policyText": policy });
        let signed = SigningClient::new(&access_key(&server));
        signed.call(server.host(), "SetRepositoryPolicy", &input).assert_status(200);
        create_user(&server, DEFAULT_ACCOUNT, "alice");
        Self { server }
    }

    /// Allows alice to read the private repository, or removes that permission.
    fn allow(&self, is_allowed: bool) {
        let of = ["--of", "user/alice"];
        if !is_allowed {
            command_output(&self.server, DEFAULT_ACCOUNT, &[&["policy", "delete", "read"], &of[..]].concat());
            return;
        }
        let resource = "arn:aws:ecr:local:000000000000:repository/private/*";
        let statement = json!({ "Effect": "Allow", "Action": READ_ACTIONS, "Resource": resource });
        let policy = json!({ "Version": "2012-10-17", "Statement": statement }).to_string();
        let path = write_file(&self.server, "read", &policy);
        command_output(
            &self.server,
            DEFAULT_ACCOUNT,
            &[&["policy", "put", "read", "--file", &path], &of[..]].concat(),
        );
    }

    /// Checks both repositories with different permissions. `pull` tries to pull an image, without a login or as alice.
    fn check(&self, sandbox: &Sandbox, log_in: impl Fn(&Sandbox), pull: impl Fn(&str, bool) -> bool) {
        let pulls =
            |is_alice: bool| [PUBLIC, PRIVATE].map(|image| pull(&sandbox.image_name(image), is_alice));
        assert_eq!(pulls(false), [true, false], "without a login");
        log_in(sandbox);
        assert_eq!(pulls(true), [true, false], "with a login without permissions");
        self.allow(true);
        assert_eq!(pulls(true), [true, true], "with a login that has the permission");
        self.allow(false);
        assert_eq!(pulls(true), [true, false], "after the permission was removed");
    }

    /// Creates a home directory for clients that log in as alice.
    fn sandbox(&self) -> Sandbox {
        Sandbox::with_password(&self.server, "the password of alice")
    }
}

#[test]
fn docker_pulls_what_it_may_of_public_and_private_repositories() {
    let ground = Fixture::new();
    let sandbox = ground.sandbox();
    let _docker = Docker::start(&sandbox);
    let log_in = |sandbox: &Sandbox| {
        let arguments = ["login", "-u", "alice", "--password-stdin", sandbox.host()];
        sandbox.run_with_password("docker", &arguments).assert_success();
    };
    ground.check(&sandbox, log_in, |image, _| {
        let pulled = sandbox.run_with_input("docker", &["pull", "-q", image], "").status.success();
        sandbox.run_with_input("docker", &["system", "prune", "-af"], "");
        pulled
    });
}

#[test]
fn podman_pulls_what_it_may_of_public_and_private_repositories() {
    let ground = Fixture::new();
    let sandbox = ground.sandbox();
    // podman fails if the file that the environment variable names does not exist.
    std::fs::write(sandbox.path("auth.json"), "{}").expect("a file");
    let log_in = |sandbox: &Sandbox| {
        let arguments = ["login", "--tls-verify=false", "-u", "alice", "--password-stdin", sandbox.host()];
        sandbox.run_with_password("podman", &arguments).assert_success();
    };
    ground.check(&sandbox, log_in, |image, _| {
        let pulled = sandbox.run_with_input("podman", &["pull", "-q", image], "").status.success();
        sandbox.run_with_input("podman", &["rmi", "-af"], "");
        pulled
    });
}

#[test]
fn crane_pulls_what_it_may_of_public_and_private_repositories() {
    let ground = Fixture::new();
    let sandbox = ground.sandbox();
    let log_in = |sandbox: &Sandbox| {
        let arguments = ["auth", "login", sandbox.host(), "-u", "alice", "--password-stdin"];
        sandbox.run_with_password("crane", &arguments).assert_success();
    };
    ground.check(&sandbox, log_in, |image, _| {
        sandbox.run_with_input("crane", &["validate", "--remote", image], "").status.success()
    });
}

#[test]
fn containerd_pulls_what_it_may_of_public_and_private_repositories() {
    let ground = Fixture::new();
    let sandbox = ground.sandbox();
    let _containerd = Containerd::start(&sandbox);
    // ctr has no login, so every command gets the credentials.
    let user = format!("alice:{}", sandbox.password());
    ground.check(
        &sandbox,
        |_| {},
        |image, is_alice| {
            let login = if is_alice { vec!["--user", &user] } else { Vec::new() };
            let pull = [&["images", "pull", "--plain-http"], login.as_slice(), &[image]].concat();
            let pulled = sandbox.run_with_input("ctr", &pull, "").status.success();
            sandbox.run_with_input("ctr", &["images", "rm", "--sync", image], "");
            pulled
        },
    );
}
