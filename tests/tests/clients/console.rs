//! Pastes the commands that the web console shows into a shell.

use tests::Server;
use tests::console::{copied_command, sign_in_at};
use tests::docker::Docker;
use tests::layout::GREETING;
use tests::sandbox::Sandbox;

use crate::clients::{helm, setup, write_build_context};

/// Runs the first command that begins with `start` on a page, as a browser gets it from `host`.
fn paste(server: &Server, sandbox: &Sandbox, (host, path): (&str, &str), start: &str) {
    let cookie = sign_in_at(&server.anonymous(), server.user(), server.password());
    let browser = server.anonymous().with_host_header(host);
    let mut command = copied_command(&browser.get(path).header("cookie", cookie).send().text(), start);
    if start == "docker login" {
        // Docker asks for the password only at a terminal.
        command += " --password-stdin";
    }
    sandbox.run_with_password("sh", &["-c", &command]).assert_success();
}

#[test]
fn the_commands_of_the_console_log_in_push_and_pull() {
    let (server, sandbox) = setup();
    let _docker = Docker::start(&sandbox);
    sandbox.run("docker", &["build", "-q", "-t", "app:v1", &write_build_context(&sandbox)]);
    for host in [server.host().replace("127.0.0.1", "localhost").as_str(), server.host()] {
        for start in ["docker login", "docker tag", "docker push"] {
            paste(&server, &sandbox, (host, "/"), start);
        }
        let image = format!("{host}/team/app:v1");
        sandbox.run("docker", &["rmi", &image]);
        paste(&server, &sandbox, (host, "/repositories/team/app:v1"), "docker pull");
        assert_eq!(sandbox.run("docker", &["run", "--rm", "--network", "none", &image]), GREETING);
    }

    // helm and oras use docker's login.
    let chart = helm::package(&sandbox, "0.1.0+build.7");
    sandbox
        .run("helm", &["push", "--plain-http", &chart, &format!("oci://{}", sandbox.image_name("charts"))]);
    sandbox.run("oras", &["push", "--plain-http", &sandbox.image_name("team/file:v1"), &chart]);
    for (page, start) in [("charts/greeter:0.1.0_build.7", "helm pull"), ("team/file:v1", "oras pull")] {
        std::fs::remove_file(sandbox.path("work").join(&chart)).expect("the file was there");
        paste(&server, &sandbox, (server.host(), &format!("/repositories/{page}")), start);
        assert!(sandbox.path("work").join(&chart).exists(), "{start}");
    }
}
