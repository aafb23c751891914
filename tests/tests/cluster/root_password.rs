//! Tests `shoal root-password`, which sets a new password for root through a node's data directory.

use std::path::Path;
use std::process::{Command, Output};

use tests::cluster::{CLUSTER_TIMEOUT, Cluster};
use tests::http::Client;
use tests::server::shoal_binary;
use tests::{Server, ServerOptions, wait_until};

fn reset(data_dir: &Path, more: &[&str]) -> Output {
    let mut command = Command::new(shoal_binary());
    command.arg("root-password").arg("--data-dir").arg(data_dir).args(more);
    command.output().expect("it runs")
}

fn refusal(data_dir: &Path, more: &[&str]) -> String {
    let output = reset(data_dir, more);
    assert_eq!((output.status.code(), output.stdout.len()), (Some(1), 0));
    String::from_utf8(output.stderr).expect("text")
}

#[test]
fn a_new_password_counts_at_every_node_and_ends_older_logins() {
    let cluster = Cluster::start(3);
    let old = cluster.nodes[0].password();
    let token = cluster.nodes[0].root().token(&["repository:team/app:pull"]);
    let output = reset(&cluster.nodes[2].data_dir(), &[]);
    let shown = String::from_utf8(output.stdout).expect("text");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let made_up = shown.lines().next().and_then(|line| line.strip_prefix("root password: ")).expect(&shown);
    for node in &cluster.nodes {
        wait_until("the new password to be accepted", CLUSTER_TIMEOUT, || {
            node.log_in("root", made_up) == 200
        });
        assert_eq!(node.log_in("root", old), 401);
        assert_eq!(Client::bearer(node.host(), &token).get("/v2/").send().status, 401);
    }
    let file = cluster.nodes[1].file("new-password");
    std::fs::write(&file, "from a file\n").expect("written");
    let output =
        reset(&cluster.nodes[1].data_dir(), &["--root-password-file", file.to_str().expect("a path")]);
    assert!(output.status.success() && !String::from_utf8_lossy(&output.stdout).contains("from a file"));
    wait_until("the password from the file to be accepted", CLUSTER_TIMEOUT, || {
        cluster.nodes[1].log_in("root", "from a file") == 200
    });
}

#[test]
fn a_password_file_that_has_no_effect_is_named_in_the_log() {
    let mut server = Server::start(ServerOptions::default());
    assert!(!server.log().contains("--root-password-file"), "the file was used, so there is no warning");
    let old = server.password().to_owned();
    std::fs::write(server.file("password"), "another password").expect("written");
    server.restart();
    assert_eq!(server.log_in("root", &old), 200);
    let log = server.log();
    let line = log.lines().find(|line| line.contains("--root-password-file")).expect("a line");
    let command = format!("shoal root-password --data-dir {}", server.data_dir().display());
    assert!(line.contains("ignored") && line.contains(&command), "{line}");
}

#[test]
fn a_reset_that_cannot_be_done_says_what_to_do() {
    let mut server = Server::start(ServerOptions::default());
    let data_dir = server.data_dir();
    let typed = refusal(&data_dir, &["--root-password-file", "my-new-password"]);
    assert!(typed.contains("not the password") && !typed.contains("my-new"), "{typed}");
    let file = server.file("short");
    std::fs::write(&file, "short").expect("written");
    let short = refusal(&data_dir, &["--root-password-file", file.to_str().expect("a path")]);
    assert!(short.contains("8 to 1024 bytes"), "{short}");
    let mode = std::fs::metadata(data_dir.join("root-password.sock")).expect("a socket").permissions();
    assert_eq!(std::os::unix::fs::PermissionsExt::mode(&mode) & 0o777, 0o600);
    server.stop();
    assert!(refusal(&data_dir, &[]).contains("start it with `shoal serve`"));
    assert!(refusal(&data_dir.join("nothing"), &[]).contains("--data-dir"));
    server.restart();
    assert!(reset(&data_dir, &[]).status.success(), "the socket of the previous start blocks the new one");
}
