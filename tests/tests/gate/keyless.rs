//! Tests gates with keyless signatures. `tests/fixtures/keyless` has the bundles of a private Sigstore.

use serde_json::{Value, json};
use tests::content::{self, json_bytes};
use tests::http::Client;
use tests::sandbox::Sandbox;
use tests::server::workspace;
use tests::{Server, ServerOptions};

use crate::gate::{attach, gate, puller, refusal, wait_for_refusal};

const BUNDLE_TYPE: &str = "application/vnd.dev.sigstore.bundle.v0.3+json";
const GITHUB: &str = "https://token.actions.githubusercontent.com";
const ACME: &str = "https://github.com/acme/*";
/// Bundles that are valid but for one fault, and how a gate names it.
const WRONG: [(&str, &str); 7] = [
    ("other-subject", "github.com/acme-evil/web"),
    ("other-issuer", "of https://gitlab.com is not trusted"),
    ("other-digest", "it is of another image"),
    ("other-log-entry", "signature is invalid"),
    ("forged-log-entry", "signature is invalid"),
    ("no-log-entry", "signature is invalid"),
    ("expired", "signature is invalid"),
];

fn path(name: &str) -> String {
    workspace().join("tests/fixtures/keyless").join(name).display().to_string()
}

fn fixture(name: &str) -> Vec<u8> {
    std::fs::read(path(name)).expect("a fixture")
}

/// Pushes the image of the fixtures with these bundles.
fn push_signed(root: &Client, repository: &str, bundles: &[&str]) {
    root.push_blob(repository, &fixture("config.json"));
    root.push_blob(repository, &fixture("layer.tar"));
    let image = root.put_image(repository, "v1", &fixture("manifest.json"));
    for name in bundles {
        let bundle: Value = serde_json::from_slice(&fixture(&format!("{name}.json"))).expect("JSON");
        attach(root, repository, &image, BUNDLE_TYPE, &bundle);
    }
}

fn set_gate(node: &Server, more: &[&str]) -> Result<String, String> {
    gate(node, &[&["set", "*", "--trusted-root", &path("trusted_root.json")], more].concat())
}

#[test]
fn only_a_valid_bundle_of_a_trusted_identity_passes() {
    let node = Server::start(ServerOptions::default());
    let (root, puller) = (node.root(), puller(&node));
    set_gate(&node, &["--issuer", GITHUB, "--subject", ACME]).expect("a gate");
    for (bundle, reason) in WRONG {
        push_signed(&root, bundle, &[bundle]);
        let said = refusal(&puller, bundle, "v1").unwrap_or_default();
        assert!(
            said.contains("signed by 0 of the trusted signers") && said.contains(reason),
            "{bundle}: {said}"
        );
    }
    for bundle in ["signed", "provenance"] {
        push_signed(&root, bundle, &["forged-log-entry", bundle]);
        assert_eq!(refusal(&puller, bundle, "v1"), None);
    }
    let checked = gate(&node, &["check", "signed:v1"]).expect("it passes");
    assert!(checked.contains(&format!("signed by {ACME} of {GITHUB}")), "{checked}");

    // One signer counts once, however many patterns it matches.
    let two = ["--signatures", "2", "--issuer", GITHUB, "--subject", ACME, "--subject"];
    push_signed(&root, "signed", &["provenance", "email"]);
    set_gate(&node, &[&two[..], &["https://github.com/acme/web/*"]].concat()).expect("a gate");
    wait_for_refusal(&puller, "signed", "v1", Some("signed by 1 of"));
    let google = ["*@acme.example", "--issuer", "https://accounts.google.com"];
    set_gate(&node, &[&two[..], &google].concat()).expect("a gate");
    wait_for_refusal(&puller, "signed", "v1", None);

    // Sigstore's public instance has not issued these certificates.
    gate(&node, &["set", "*", "--issuer", GITHUB, "--subject", ACME]).expect("a gate");
    wait_for_refusal(&puller, "signed", "v1", Some("signature is invalid"));
    assert!(
        set_gate(&node, &["--issuer", GITHUB, "--subject", "*"])
            .is_err_and(|error| error.contains("names somebody"))
    );
    let other_file =
        ["set", "*", "--issuer", GITHUB, "--subject", ACME, "--trusted-root", &path("signed.json")];
    assert!(gate(&node, &other_file).is_err_and(|error| error.contains("trusted_root.json")));
}

#[test]
#[ignore = "needs cosign: tests/run"]
fn cosign_accepts_and_refuses_the_same_bundles() {
    let node = Server::start(ServerOptions::default());
    let sandbox = Sandbox::new(&node);
    sandbox.run("cosign", &["login", sandbox.host(), "-u", sandbox.user(), "-p", sandbox.password()]);
    for bundle in WRONG.map(|(bundle, _)| bundle).into_iter().chain(["signed"]) {
        push_signed(&node.root(), bundle, &[bundle]);
        let identity = [
            "--certificate-oidc-issuer",
            GITHUB,
            "--certificate-identity-regexp",
            "^https://github.com/acme/",
        ];
        let (root, image) = (path("trusted_root.json"), sandbox.image_name(&format!("{bundle}:v1")));
        let arguments =
            [&["verify", "--allow-http-registry", "--trusted-root", &root, &image], &identity[..]].concat();
        assert_eq!(
            sandbox.run_with_input("cosign", &arguments, "").status.success(),
            bundle == "signed",
            "{bundle}"
        );
    }
}

#[test]
fn what_holds_for_one_index_among_many_holds_for_their_image() {
    let node = Server::start(ServerOptions::default());
    let (root, puller) = (node.root(), puller(&node));
    push_signed(&root, "app", &[]);
    let image = content::descriptor(content::media_type::IMAGE, &fixture("manifest.json"));
    let push_index = |build: usize| {
        let mut index = content::index(std::slice::from_ref(&image));
        index["annotations"] = json!({"build": build.to_string()});
        let (tag, index) = (format!("b{build}"), json_bytes(&index));
        root.put_manifest("app", &tag, content::media_type::INDEX, &index).assert_status(201);
        content::sha256(&index)
    };
    let last = (0..40).map(push_index).max().expect("an index");
    set_gate(&node, &["--issuer", GITHUB, "--subject", ACME]).expect("a gate");
    wait_for_refusal(&puller, "app", "v1", Some("signed by 0"));
    let terms = ["--reason", "reviewed", "--owner", "ann", "--until", "2999-01-01"];
    gate(&node, &[&["except", "*", "--digest", &last], &terms[..]].concat()).expect("an exception");
    wait_for_refusal(&puller, "app", "v1", None);
}
