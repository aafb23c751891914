//! Commands as people type them, and output as people and programs read it.

use serde_json::Value;
use tests::{Server, ServerOptions};

use super::{TestUser, assert_has};
use crate::console::settings::PUBLIC_KEY;

#[test]
fn synonyms_short_forms_and_files_from_editors_work() {
    let arguments = ["--name", "fra-1"].map(str::to_owned).into();
    let node = Server::start(ServerOptions { arguments, ..ServerOptions::default() });
    let root = TestUser::new();
    let password = root.file("password", &format!("{}\r\n  \r\n", node.password()));
    assert_has(&root.say(&format!("login {} --password-file {password}", node.host())), &node.url());
    assert_has(&root.say("whoami --json"), "000000000000:root");
    assert_eq!(root.say("version"), root.say("--version"));
    let spaced = root.file("spaced", "a long password \n");
    assert_has(&root.say(&format!("user add alice --new-password-file {spaced}")), "ends with a space");
    assert_eq!(node.log_in("alice", "a long password "), 200);
    assert_has(&root.say("user ls"), "alice");
    root.say("user rm alice --force");
    let set = ["credential", "set", "c", "registry.example", "--login", "me", "--secret"];
    assert_has(&root.refused(&[&set[..], &[&root.file("two", "me\nsecret\n")]].concat()).1, "line 2");
    root.run_ok(&[&set[..], &[&root.file("key.json", "{\n  \"type\": \"service_account\"\n}\n")]].concat());
    root.say("credential delete c");
    assert_has(&root.say("quota set bytes 500GiB"), "500.0 GiB");
    let mut complete = root.command(&["--", "shoal", "node", "show", "fra"]);
    let completed = complete.env("SHOAL_COMPLETE", "fish").output().expect("shoal");
    assert_has(&String::from_utf8_lossy(&completed.stdout), "fra-1");
}

#[test]
fn a_check_that_fails_prints_its_document_to_standard_output() {
    let node = Server::start(ServerOptions::default());
    let root = TestUser::root_of(&node);
    node.root().push_image("app", "v1");
    root.say(&format!("gate set app --key {}", root.file("release.pub", PUBLIC_KEY)));
    root.say("webhook set chat http://127.0.0.1:1");
    root.say("cache add http://127.0.0.1:1 --prefix hub");
    for (line, member) in
        [("gate check app:v1", "reasons"), ("webhook test chat", "failure"), ("cache test hub", "problem")]
    {
        let output = root.run(&line.split(' ').chain(["-o", "json"]).collect::<Vec<_>>());
        let document: Value = serde_json::from_slice(&output.stdout).expect(line);
        assert!(output.status.code() == Some(1) && !document[member].is_null(), "{line}: {document}");
    }
}
