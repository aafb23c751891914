//! Tests that the commands on the pages name the address that the browser used.

use std::process::Command;

use tests::console::{copied_command, sign_in_at};
use tests::http::Client;
use tests::{Server, ServerOptions};

use crate::console::{node, sign_in};

/// Returns the words after `docker login` in the command on the first page, as a shell reads them.
fn login_words(client: &Client, cookie: &str) -> String {
    let page = client.get("/").header("cookie", cookie).send().text();
    let script = copied_command(&page, "docker login").replacen("docker login", "printf '%s '", 1);
    let output = Command::new("sh").args(["-c", &script]).output().expect("a shell");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
fn commands_name_the_address_in_the_browser_and_work_in_a_shell() {
    let cookie = sign_in(node().user(), node().password());
    for host in [
        "127.0.0.1:5000",
        "registry.example",
        "[::1]:5000",
        "000000000000.dkr.ecr.local.registry.example:5000",
    ] {
        let client = node().anonymous().with_host_header(host);
        assert_eq!(login_words(&client, &cookie), format!("{host} --username root "));
    }
}

#[test]
fn commands_name_the_public_url_if_there_is_one() {
    let arguments = vec!["--public-url".to_owned(), "https://registry.example".to_owned()];
    let node = Server::start(ServerOptions { arguments, ..ServerOptions::default() });
    let client = node.anonymous();
    let cookie = sign_in_at(&client, node.user(), node.password());
    assert_eq!(login_words(&client, &cookie), "registry.example --username root ");
    let page = client.get("/").header("cookie", &cookie).send().text();
    assert!(page.contains("docker push registry.example/team/app:v1<"), "{page}");
    assert!(!page.contains("insecure-registries"), "the address uses https: {page}");
}

#[test]
fn commands_name_the_registry_that_the_host_chooses() {
    let cookie = sign_in(node().user(), node().password());
    let client = node().anonymous().with_host_header("000000000000.dkr.ecr.eu-west-1.registry.example");
    let page = client.get("/repositories/app:v1?do=scan").header("cookie", &cookie).send().text();
    assert!(page.contains("shoal scan run app:v1 --registry 000000000000/eu-west-1"), "{page}");
}
