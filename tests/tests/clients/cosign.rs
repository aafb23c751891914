//! Tests cosign: signatures stored under a tag (as in version 2) and as referrers (as in version 3).
//!
//! cosign talks only to the registry: there is no transparency log and no time stamp service, and the trusted root is
//! empty.

use tests::Server;
use tests::layout::{Entry, Layout};
use tests::sandbox::Sandbox;

use crate::clients::{setup, stranger};

/// Arguments for signing and for verifying, for signatures under a tag.
pub(crate) const TAG_MODE: [&[&str]; 2] = [
    &["--tlog-upload=false", "--use-signing-config=false", "--new-bundle-format=false"],
    &["--new-bundle-format=false"],
];
pub(crate) const REFERRERS_MODE: [&[&str]; 2] =
    [&["--signing-config", "services.json", "--trusted-root", "root.json"], &[]];

/// Logs in, creates keys and pushes an image. Returns the image's name with its digest.
pub(crate) fn prepare(sandbox: &Sandbox) -> (Layout, String) {
    sandbox.run("cosign", &["login", sandbox.host(), "-u", sandbox.user(), "-p", sandbox.password()]);
    sandbox.run("cosign", &["generate-key-pair"]);
    sandbox.run("cosign", &["signing-config", "create", "--out", "services.json"]);
    sandbox.run("cosign", &["trusted-root", "create", "--out", "root.json"]);
    let layout = Layout::write(&sandbox.path("layout"), Entry::Image);
    sandbox.run("crane", &["push", &layout.path(), &sandbox.image_name("co/app:one")]);
    let image = sandbox.image_name(&format!("co/app@{}", layout.image));
    (layout, image)
}

pub(crate) fn sign(sandbox: &Sandbox, mode: [&[&str]; 2], image: &str) {
    let fixed = ["sign", "--key", "cosign.key", "--allow-http-registry", "-y"];
    sandbox.run("cosign", &[&fixed, mode[0], &[image]].concat());
}

pub(crate) fn verify_arguments<'a>(mode: [&'a [&'a str]; 2], image: &'a str) -> Vec<&'a str> {
    let fixed = ["verify", "--key", "cosign.pub", "--allow-http-registry", "--insecure-ignore-tlog"];
    [&fixed, mode[1], &[image]].concat()
}

/// Checks that the image is unsigned, signs it twice, and verifies the signatures.
fn sign_verify_and_clean(server: &Server, sandbox: &Sandbox, mode: [&[&str]; 2]) -> Layout {
    let (layout, image) = prepare(sandbox);
    let said = sandbox.run_refused("cosign", &verify_arguments(mode, &image));
    assert!(said.contains("no signatures found"), "{said}");
    // In tag mode, the second signature changes the tag.
    sign(sandbox, mode, &image);
    sign(sandbox, mode, &image);
    let verified = sandbox.run("cosign", &verify_arguments(mode, &image));
    assert!(verified.contains(&layout.image), "{verified}");
    let tree = sandbox
        .run_with_input("cosign", &["tree", "--allow-http-registry", &image], "")
        .assert_success()
        .all_output();
    assert!(tree.contains("co/app"), "{tree}");
    server.root().head("/v2/co/app/manifests/one").send().assert_status(200);
    layout
}

fn clean(sandbox: &Sandbox, mode: [&[&str]; 2], layout: &Layout) {
    let image = sandbox.image_name(&format!("co/app@{}", layout.image));
    sandbox.run("cosign", &["clean", "--allow-http-registry", "-f", "--type", "all", &image]);
    let said = sandbox.run_refused("cosign", &verify_arguments(mode, &image));
    assert!(said.contains("no signatures found"), "{said}");
}

#[test]
fn cosign_signs_and_verifies_through_a_tag() {
    let (server, sandbox) = setup();
    let layout = sign_verify_and_clean(&server, &sandbox, TAG_MODE);
    let tag = format!("{}.sig", layout.image.replacen(':', "-", 1));
    assert_eq!(server.root().tags("co/app"), ["one".to_owned(), tag]);
    clean(&sandbox, TAG_MODE, &layout);
    assert_eq!(server.root().tags("co/app"), ["one"]);
}

#[test]
fn cosign_signs_and_verifies_through_referrers() {
    let (server, sandbox) = setup();
    let layout = sign_verify_and_clean(&server, &sandbox, REFERRERS_MODE);
    assert_eq!(server.root().tags("co/app"), ["one"], "a fallback tag: the referrers API was not found");
    let referrers = server.root().referrers("co/app", &layout.image);
    assert_eq!(referrers.len(), 2, "{referrers:?}");
    for referrer in &referrers {
        let kind = referrer["artifactType"].as_str().unwrap_or_default();
        assert!(kind.starts_with("application/vnd.dev.sigstore.bundle"), "{referrer}");
    }
    clean(&sandbox, REFERRERS_MODE, &layout);
    assert_eq!(server.root().referrers("co/app", &layout.image), Vec::<serde_json::Value>::new());
}

#[test]
fn cosign_verifies_no_image_that_others_signed() {
    let (_server, sandbox) = setup();
    let (_, image) = prepare(&sandbox);
    sign(&sandbox, REFERRERS_MODE, &image);
    // Replace the key pair.
    for file in ["cosign.key", "cosign.pub"] {
        std::fs::remove_file(sandbox.path("work").join(file)).expect("a key");
    }
    sandbox.run("cosign", &["generate-key-pair"]);
    sandbox.run_refused("cosign", &verify_arguments(REFERRERS_MODE, &image));
}

#[test]
fn cosign_with_a_wrong_password_is_refused() {
    let (server, sandbox) = setup();
    let (_, image) = prepare(&sandbox);
    sign(&sandbox, REFERRERS_MODE, &image);
    let stranger = stranger(&server);
    std::fs::copy(sandbox.path("work/cosign.pub"), stranger.path("work/cosign.pub")).expect("a key");
    // cosign stores the password without checking it.
    stranger.run("cosign", &["login", stranger.host(), "-u", stranger.user(), "-p", stranger.password()]);
    let said = stranger.run_refused("cosign", &verify_arguments(REFERRERS_MODE, &image));
    assert!(said.contains("UNAUTHORIZED") || said.contains("401"), "{said}");
}
