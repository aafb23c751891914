//! Tests regctl: copies, artifacts, single blobs, and all kinds of deletes.

use tests::content::{sha256, unique_bytes};
use tests::layout::{Entry, Layout};
use tests::sandbox::Sandbox;

use crate::clients::{setup, stranger};

fn disable_tls(sandbox: &Sandbox) {
    // Skip the check, because it would need credentials.
    sandbox.run("regctl", &["registry", "set", "--skip-check", "--tls", "disabled", sandbox.host()]);
}

fn log_in(sandbox: &Sandbox) {
    disable_tls(sandbox);
    let arguments = ["registry", "login", sandbox.host(), "-u", sandbox.user(), "--pass-stdin"];
    sandbox.run_with_password("regctl", &arguments).assert_success();
}

#[test]
fn regctl_copies_an_index_there_and_back_unchanged() {
    let (_server, sandbox) = setup();
    log_in(&sandbox);
    let layout = Layout::write(&sandbox.path("layout"), Entry::Index);
    let image = sandbox.image_name("rg/app:multi");
    sandbox.run("regctl", &["image", "copy", &format!("ocidir://{}:multi", layout.path()), &image]);
    assert_eq!(sandbox.run("regctl", &["manifest", "head", &image]), layout.index);
    let raw = sandbox
        .run_with_input("regctl", &["manifest", "get", "--format", "raw-body", &image], "")
        .assert_success();
    assert_eq!(raw.stdout, layout.blob(&layout.index));
    sandbox
        .run("regctl", &["image", "copy", &image, &format!("ocidir://{}:multi", sandbox.path_text("back"))]);
    layout.assert_same_in(&sandbox.path("back"), &layout.index);
    // Copy within the registry, which mounts the blobs.
    let copy = sandbox.image_name("rg/copy:multi");
    sandbox.run("regctl", &["image", "copy", &image, &copy]);
    assert_eq!(sandbox.run("regctl", &["manifest", "head", &copy]), layout.index);
    assert_eq!(sandbox.run("regctl", &["repo", "ls", sandbox.host()]), "rg/app\nrg/copy");
}

#[test]
fn regctl_makes_an_index_and_deletes_tags_and_manifests() {
    let (_server, sandbox) = setup();
    log_in(&sandbox);
    let layout = Layout::write(&sandbox.path("layout"), Entry::Image);
    let (one, index) = (sandbox.image_name("rg/app:one"), sandbox.image_name("rg/app:index"));
    sandbox.run("regctl", &["image", "copy", &format!("ocidir://{}:one", layout.path()), &one]);
    sandbox.run("regctl", &["index", "create", &index, "--ref", &one]);
    assert_eq!(sandbox.run("regctl", &["tag", "ls", &sandbox.image_name("rg/app")]), "index\none");
    let index_digest = sandbox.run("regctl", &["manifest", "head", &index]);
    sandbox.run("regctl", &["tag", "delete", &index]);
    assert_eq!(sandbox.run("regctl", &["tag", "ls", &sandbox.image_name("rg/app")]), "one");
    assert_eq!(sandbox.run("regctl", &["manifest", "head", &one]), layout.image);
    // The index still contains the image.
    let said = sandbox.run_refused("regctl", &["manifest", "delete", "--force-tag-dereference", &one]);
    assert!(said.contains(&index_digest) && said.contains("delete the index first"), "{said}");
    sandbox.run("regctl", &["manifest", "delete", &sandbox.image_name(&format!("rg/app@{index_digest}"))]);
    sandbox.run("regctl", &["manifest", "delete", "--force-tag-dereference", &one]);
    let said = sandbox.run_refused("regctl", &["manifest", "head", &one]);
    assert!(said.contains("not found"), "{said}");
    assert_eq!(sandbox.run("regctl", &["tag", "ls", &sandbox.image_name("rg/app")]), "");
}

#[test]
fn regctl_puts_gets_and_deletes_single_blobs() {
    let (_server, sandbox) = setup();
    log_in(&sandbox);
    let repository = sandbox.image_name("rg/blobs");
    for size in [0, 1, 5 << 20] {
        let bytes = unique_bytes(size);
        let digest = sha256(&bytes);
        std::fs::write(sandbox.path("work/blob"), &bytes).expect("a file");
        // The test helpers only pass text on standard input, so a shell reads the file.
        let put = format!("regctl blob put {repository} < blob");
        assert_eq!(sandbox.run("sh", &["-c", &put]), digest);
        sandbox.run("regctl", &["blob", "head", &repository, &digest]);
        let got =
            sandbox.run_with_input("regctl", &["blob", "get", &repository, &digest], "").assert_success();
        assert!(got.stdout == bytes, "{size} bytes changed between push and pull");
        sandbox.run("regctl", &["blob", "delete", &repository, &digest]);
        sandbox.run_refused("regctl", &["blob", "head", &repository, &digest]);
    }
}

#[test]
fn regctl_lists_an_artifact_of_its_subject() {
    let (server, sandbox) = setup();
    log_in(&sandbox);
    let layout = Layout::write(&sandbox.path("layout"), Entry::Index);
    let image = sandbox.image_name("rg/app:multi");
    sandbox.run("regctl", &["image", "copy", &format!("ocidir://{}:multi", layout.path()), &image]);
    let put = ["artifact", "put", "--artifact-type", "application/vnd.example.note", "--subject", &image];
    sandbox.run_with_input("regctl", &put, "a note").assert_success();
    let listed = sandbox.run("regctl", &["artifact", "list", &image, "--format", "{{json .Descriptors}}"]);
    let listed: serde_json::Value = serde_json::from_str(&listed).expect("JSON");
    assert_eq!(listed[0]["artifactType"], "application/vnd.example.note", "{listed}");
    assert_eq!(server.root().tags("rg/app"), ["multi"], "a fallback tag: the referrers API was not found");
    let got = sandbox.run("regctl", &["artifact", "get", "--subject", &image]);
    assert_eq!(got, "a note");
}

#[test]
fn regctl_with_a_wrong_password_is_refused() {
    let (server, _) = setup();
    let stranger = stranger(&server);
    disable_tls(&stranger);
    let arguments = ["registry", "login", stranger.host(), "-u", stranger.user(), "--pass-stdin"];
    let said = stranger.run_with_password("regctl", &arguments).assert_failure().all_output();
    assert!(said.contains("unauthorized"), "{said}");
    stranger.run_refused("regctl", &["tag", "ls", &stranger.image_name("rg/app")]);
}
