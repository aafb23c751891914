//! OpenTofu with Amazon's own provider, in a network that has nothing but the node.

use tests::amazon::access_key;
use tests::namespace::Namespace;
use tests::principal::{DEFAULT_ACCOUNT, command_output};
use tests::sandbox::{Sandbox, built_clients};
use tests::{Server, ServerOptions};

#[test]
#[ignore = "needs root and OpenTofu: tests/run"]
fn opentofu_applies_plans_no_change_and_destroys() {
    let _namespace = Namespace::enter();
    let node = Server::start(ServerOptions::default());
    let (sandbox, key) = (Sandbox::new(&node), access_key(&node));
    std::fs::write(sandbox.path("work/main.tf"), include_str!("opentofu.tf")).expect("a file");
    let variables = [
        format!("AWS_ACCESS_KEY_ID={}", key["id"].as_str().expect("an id")),
        format!("AWS_SECRET_ACCESS_KEY={}", key["secret"].as_str().expect("a secret")),
        format!("AWS_ENDPOINT_URL={}", node.url()),
        "AWS_EC2_METADATA_DISABLED=true".to_owned(),
        // Each command loads the schema of all resources of AWS. Collecting garbage less often saves a tenth.
        "GOGC=400".to_owned(),
    ];
    let tofu = |arguments: &[&str]| {
        let variables = variables.each_ref().map(String::as_str);
        sandbox.run("env", &[&variables[..], &["tofu"], arguments, &["-no-color", "-input=false"]].concat())
    };
    let shoal = |arguments: &[&str]| command_output(&node, DEFAULT_ACCOUNT, arguments);
    let plugins = built_clients().with_file_name("conda").join("tofu/plugins");
    tofu(&["init", &format!("-plugin-dir={}", plugins.display())]);
    assert!(tofu(&["apply", "-auto-approve"]).contains("3 added"));
    assert!(shoal(&["lifecycle", "show", "team/app"]).contains("10"));
    assert!(tofu(&["plan", "-detailed-exitcode"]).contains("No changes."));
    assert!(tofu(&["destroy", "-auto-approve"]).contains("3 destroyed"));
    assert!(!shoal(&["repo", "list"]).contains("team/app"));
}
