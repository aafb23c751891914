//! Chromium signs in through Keycloak and through oidc-provider, at a cluster behind a load balancer. A developer
//! goes on from there to docker.

use std::collections::BTreeMap;
use std::fs;
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};
use tests::balancer::LoadBalancer;
use tests::cluster::{Cluster, free_port, run_shoal};
use tests::docker::Docker;
use tests::issuer::allow_loopback;
use tests::namespace::Namespace;
use tests::principal::{DEFAULT_ACCOUNT, command_output, write_file};
use tests::process::Daemon;
use tests::sandbox::{Sandbox, built_clients};
use tests::server::{client_binary, workspace};
use tests::tls::{AUTHORITY, CERTIFICATE, KEY, make_certificates};
use tests::wait::wait_for;

use crate::console::pages::run_in_browser;

/// Keycloak needs half a minute on two idle processors.
const START_TIMEOUT: Duration = Duration::from_secs(300);

/// A running provider. Dropping it stops it with SIGTERM, because Keycloak outlives its script if that is killed.
struct Provider(Daemon);

impl Drop for Provider {
    fn drop(&mut self) {
        // On an error, dropping the `Daemon` kills it.
        let _ = self.0.stop(START_TIMEOUT);
    }
}

/// Starts Keycloak with the certificate in `folder`. Also returns its issuer.
fn start_keycloak(folder: &Path) -> (Provider, String) {
    let (home, port) = (built_clients().with_file_name("providers").join("keycloak"), free_port());
    fs::create_dir_all(home.join("data/import")).expect("Keycloak: run tests/install first");
    fs::write(home.join("data/import/main-realm.json"), include_str!("keycloak_realm.json")).expect("a file");
    let mut command = Command::new(home.join("bin/kc.sh"));
    command.args(["start", "--optimized", "--import-realm", "--cache=local", "--http-host=127.0.0.1"]);
    command.args([format!("--https-port={port}"), format!("--hostname=https://127.0.0.1:{port}")]);
    command
        .arg("--https-certificate-file")
        .arg(folder.join(CERTIFICATE))
        .arg("--https-certificate-key-file")
        .arg(folder.join(KEY));
    // Without the optimizing compiler, it starts in half the processor time.
    command.env("JAVA_OPTS_APPEND", "-XX:TieredStopAtLevel=1");
    let log = folder.join("keycloak.log");
    (
        Provider(Daemon::spawn(&mut command, &log, &log).expect("Keycloak starts")),
        format!("https://127.0.0.1:{port}/realms/main"),
    )
}

fn start_oidc_provider(folder: &Path, redirect_uri: &str) -> (Provider, String) {
    let (mut command, port, log) =
        (Command::new("node"), free_port().to_string(), folder.join("oidc-provider.log"));
    command.arg(workspace().join("tests/oidc-provider/serve.js")).args([
        &port,
        CERTIFICATE,
        KEY,
        redirect_uri,
    ]);
    command
        .current_dir(folder)
        .env("NODE_PATH", built_clients().with_file_name("providers").join("node_modules"));
    (
        Provider(Daemon::spawn(&mut command, &log, &log).expect("Node.js starts")),
        format!("https://127.0.0.1:{port}"),
    )
}

/// Returns the folder and the environment in which a script runs the clients of a sandbox.
fn shell_of(sandbox: &Sandbox) -> Value {
    let command = sandbox.command("sh");
    let variables = command.get_envs().filter_map(|(name, value)| Some((name.to_str()?, value?.to_str()?)));
    json!({"cwd": command.get_current_dir(), "env": variables.collect::<BTreeMap<_, _>>()})
}

#[test]
#[ignore = "needs root, Chromium, docker and Keycloak: tests/run"]
fn chromium_signs_in_through_two_providers_while_each_request_goes_to_another_node() {
    let (_namespace, folder) = (Namespace::enter(), tempfile::tempdir().expect("a folder"));
    make_certificates(folder.path());
    let keycloak = start_keycloak(folder.path());
    let cluster = Cluster::start_with(3, |_, options| allow_loopback(options));
    let (node, balancer) = (&cluster.nodes[0], LoadBalancer::start(&cluster.nodes));
    let url = format!("http://{}", balancer.host());
    let sandbox = Sandbox::through(node, balancer.host());
    let _docker = Docker::start(&sandbox);
    let other = start_oidc_provider(folder.path(), &format!("{url}/sign-in/other/callback"));
    let secret = write_file(node, "secret", "secret+of/the:client\n");
    let authority = folder.path().join(AUTHORITY).display().to_string();
    let shoal = |arguments: &[&str]| command_output(node, DEFAULT_ACCOUNT, arguments);
    shoal(&["group", "create", "dev"]);
    shoal(&["grant", "group/dev", "push", "team/*"]);
    node.root().push_image("team/app", "v1");
    for (name, (Provider(daemon), issuer)) in [("keycloak", &keycloak), ("other", &other)] {
        let command = ["provider", "create", name, "--issuer", issuer, "--issuer-ca-file", &authority];
        let client = ["--client-id", "shoal", "--client-secret", &secret, "--public-url", &url];
        // Starting a command for each attempt would slow down the provider's start.
        let host = issuer.split('/').nth(2).expect("a host");
        wait_for(name, START_TIMEOUT, || {
            TcpStream::connect(host).map_err(|error| format!("{error}\n{}", daemon.tail()))
        });
        wait_for(name, START_TIMEOUT, || {
            let output = run_shoal(node, &[&command[..], &client].concat());
            if output.status.success() {
                Ok(())
            } else {
                Err(format!("{}\n{}", String::from_utf8_lossy(&output.stderr), daemon.tail()))
            }
        });
        shoal(&["group", "link", "dev", name, "groups=developers"]);
    }
    run_in_browser(json!({
        "scripts": "provider_scripts", "urls": [url], "visitsProviders": true,
        "client": client_binary(), "home": folder.path(),
        "shell": shell_of(&sandbox), "user": node.user(), "password": node.password(),
    }));
    let users = shoal(&["user", "list"]);
    assert!(users.contains("keycloak/carol") && users.contains("other/dave"), "{users}");
}
