//! Tests `shoal bundle`: transfers images between two unconnected clusters, and reads the bundle with other tools.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use serde_json::Value;
use tests::cluster::run_shoal;
use tests::content::{json_bytes, media_type, sha256, unique_bytes};
use tests::layout::{Entry, Layout};
use tests::process::{CommandResult, run_command};
use tests::proxy::breaking_proxy;
use tests::sandbox::Sandbox;
use tests::server::shoal_binary;
use tests::wait::wait_until;
use tests::{Server, ServerOptions};

use crate::clients::cosign::{REFERRERS_MODE, TAG_MODE, prepare, sign, verify_arguments};
use crate::clients::ctr::Containerd;
use crate::clients::setup;

const COMMAND_TIMEOUT: Duration = Duration::from_secs(120);

/// Two clusters without a connection, and a directory for files that users carry between them.
pub(crate) struct Sites {
    pub(crate) here: Server,
    pub(crate) there: Server,
    /// Sandbox whose clients use `here`.
    sandbox: Sandbox,
}

impl Sites {
    pub(crate) fn new() -> Self {
        let (here, sandbox) = setup();
        let there = Server::start(ServerOptions::default());
        Self { here, there, sandbox }
    }

    pub(crate) fn file(&self, name: &str) -> String {
        self.sandbox.path_text(name)
    }

    /// Runs `shoal bundle` against one of the sites.
    pub(crate) fn run(&self, site: &Server, arguments: &[&str]) -> Value {
        let done = run_shoal(site, &[&["bundle"], arguments, &["-o", "json"]].concat());
        assert!(done.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&done.stderr));
        serde_json::from_slice(&done.stdout).expect("a document")
    }

    pub(crate) fn refused(&self, site: &Server, arguments: &[&str]) -> String {
        let done = run_shoal(site, &[&["bundle"], arguments].concat());
        assert_eq!(done.status.code(), Some(1), "{arguments:?}");
        String::from_utf8_lossy(&done.stderr).into_owned()
    }

    /// Creates a key pair with openssl.
    fn keys(&self, name: &str, arguments: &[&str]) -> [String; 2] {
        let [private, public] = [self.file(&format!("{name}.pem")), self.file(&format!("{name}.pub"))];
        self.sandbox.run("openssl", &[&["genpkey", "-out", &private], arguments].concat());
        self.sandbox.run("openssl", &["pkey", "-in", &private, "-pubout", "-out", &public]);
        [private, public]
    }
}

const ED25519: [&str; 2] = ["-algorithm", "ed25519"];
const P256: [&str; 4] = ["-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256"];

/// Runs `shoal bundle inspect`, which needs no node.
fn run_inspect(arguments: &[&str]) -> CommandResult {
    let mut command = Command::new(shoal_binary());
    command.args(["bundle", "inspect", "-o", "json"]).args(arguments);
    run_command(&mut command, b"", COMMAND_TIMEOUT).expect("it ends")
}

fn inspect(arguments: &[&str]) -> Value {
    serde_json::from_slice(&run_inspect(arguments).assert_success().stdout).expect("a document")
}

/// Pushes an image with these layers and returns its digest.
fn push(site: &Server, name: &str, tag: &str, layers: &[&[u8]]) -> String {
    sha256(&json_bytes(&site.root().push_layers(name, Some(tag), &unique_bytes(300), layers)))
}

fn digest_of(site: &Server, name: &str, tag: &str) -> String {
    let answer = site.root().head(format!("/v2/{name}/manifests/{tag}")).send();
    answer.header("docker-content-digest").unwrap_or_default().to_owned()
}

#[test]
fn signed_images_of_all_platforms_go_to_a_site_without_a_link_and_other_tools_read_the_bundle() {
    let sites = Sites::new();
    let sandbox = &sites.sandbox;
    // Sign in both ways that cosign supports.
    let (layout, image) = prepare(sandbox);
    sign(sandbox, TAG_MODE, &image);
    sign(sandbox, REFERRERS_MODE, &image);
    let multi = Layout::write(&sandbox.path("multi"), Entry::Index);
    let (local, remote) =
        (format!("oci:{}:multi", multi.path()), format!("docker://{}", sandbox.image_name("co/multi:v1")));
    let login = format!("{}:{}", sandbox.user(), sandbox.password());
    let copy = ["--insecure-policy", "copy", "-q", "--all", "--preserve-digests", "--dest-tls-verify=false"];
    sandbox.run("skopeo", &[&copy[..], &["--dest-creds", &login, &local, &remote]].concat());

    let [private, public] = sites.keys("site", &P256);
    let file = sites.file("site.bundle");
    let exported = sites.run(
        &sites.here,
        &[
            "export",
            &file,
            "--image",
            "co/app:one",
            "--repository",
            "co/mul*",
            "--sign",
            &private,
            "--as",
            "registry.example",
        ],
    );
    assert_eq!(
        exported["images"].as_array().map(Vec::len),
        Some(3),
        "including the signature's tag: {exported}"
    );
    let inspected = inspect(&[&file, "--key", &public]);
    assert_eq!((&inspected["id"], &inspected["signed"]), (&exported["id"], &"by site.pub".into()));

    other_tools(sandbox, &file, &public, &layout, &multi);

    // The other site only allows pulls of signed images.
    let signer = sandbox.path_text("work/cosign.pub");
    assert!(run_shoal(&sites.there, &["gate", "set", "co/app", "--key", &signer]).status.success());
    sites.run(&sites.there, &["import", &file, "--key", &public]);
    assert_eq!(digest_of(&sites.there, "co/app", "one"), layout.image);
    let there = Sandbox::new(&sites.there);
    let pulled = there.path("pulled");
    there.run("crane", &["auth", "login", there.host(), "-u", there.user(), "-p", there.password()]);
    there.run(
        "crane",
        &[
            "pull",
            "--format",
            "oci",
            &there.image_name(&format!("co/multi@{}", multi.index)),
            &pulled.to_string_lossy(),
        ],
    );
    multi.assert_same_in(&pulled, &multi.index);

    there.run("cosign", &["login", there.host(), "-u", there.user(), "-p", there.password()]);
    fs::copy(sandbox.path("work/cosign.pub"), there.path("work/cosign.pub")).expect("a key");
    let image = there.image_name(&format!("co/app@{}", layout.image));
    for mode in [TAG_MODE, REFERRERS_MODE] {
        assert!(there.run("cosign", &verify_arguments(mode, &image)).contains(&layout.image));
    }
    // A second import sends nothing.
    let again = sites.run(&sites.there, &["import", &file, "--key", &public]);
    assert_eq!((&again["sent"], &again["tags"][0]["outcome"]), (&0.into(), &"same".into()));
}

/// Reads the bundle with skopeo, oras and containerd, and checks its signature with cosign.
fn other_tools(sandbox: &Sandbox, file: &str, public: &str, layout: &Layout, multi: &Layout) {
    let copy = |image: &str, to: &str| {
        let from = format!("oci-archive:{file}:{image}");
        sandbox.run("skopeo", &["--insecure-policy", "copy", "-q", "--all", &from, &format!("oci:{to}:x")]);
    };
    copy("co/app:one", &sandbox.path_text("one"));
    layout.assert_same_in(&sandbox.path("one"), &layout.image);
    copy("co/multi:v1", &sandbox.path_text("all"));
    multi.assert_same_in(&sandbox.path("all"), &multi.index);
    let referrers = sandbox.run("oras", &["discover", "--oci-layout", &format!("{file}@{}", layout.image)]);
    assert!(referrers.contains("sigstore.bundle"), "{referrers}");

    let _containerd = Containerd::start(sandbox);
    sandbox.run("ctr", &["images", "import", "--all-platforms", file]);
    let images = sandbox.run("ctr", &["images", "ls", "-q"]);
    assert!(images.contains("registry.example/co/multi:v1"), "{images}");

    sandbox.run("tar", &["-xf", file, "shoal-bundle.json", "shoal-bundle.sig"]);
    let verify =
        ["verify-blob", "--key", public, "--insecure-ignore-tlog", "--signature", "shoal-bundle.sig"];
    sandbox.run("cosign", &[&verify[..], &["shoal-bundle.json"]].concat());
}

#[test]
fn the_next_bundle_has_only_what_is_new_and_moves_no_tag_that_was_moved_there() {
    let sites = Sites::new();
    let (here, there) = (&sites.here, &sites.there);
    let [private, public] = sites.keys("site", &ED25519);
    let (first, second) = (sites.file("monday"), sites.file("friday"));
    let base = unique_bytes(8 << 20);
    push(here, "team/app", "v1", &[&base]);
    let before = push(here, "team/app", "latest", &[&base]);
    let all = ["--repository", "team/*", "--sign", &private];
    sites.run(here, &[&["export", &first], &all[..]].concat());
    sites.run(there, &["import", &first, "--key", &public]);
    assert_eq!(digest_of(there, "team/app", "latest"), before);

    let now = push(here, "team/app", "latest", &[&base, &unique_bytes(1000)]);
    push(here, "team/new", "v1", &[&base]);
    // The extracted statement is enough to tell what the other side has.
    sites.sandbox.run("tar", &["-xf", &first, "shoal-bundle.json"]);
    let statement = sites.file("work/shoal-bundle.json");
    let exported = sites.run(here, &[&["export", &second, "--since", &statement], &all[..]].concat());
    let length = |file: &str| fs::metadata(file).expect("a file").len();
    assert!(length(&first) > 8 << 20 && length(&second) < 64 << 10, "{exported}");
    assert_eq!(exported["needs"][0]["blobs"], 2, "the layer, and the config of v1: {exported}");

    // A cluster without the first bundle refuses the second one, and imports none of it.
    let empty = Server::start(ServerOptions::default());
    let said = sites.refused(&empty, &["import", &second, "--key", &public]);
    let id = inspect(&[&first])["id"].as_str().expect("an id")[7..19].to_owned();
    assert!(said.contains(&id) && said.contains("import that first"), "{said}");
    empty.root().get("/v2/team/app/tags/list").send().assert_status(404);

    // The tag was also moved at the other site.
    let theirs = push(there, "team/app", "latest", &[&unique_bytes(1000)]);
    let said = sites.refused(there, &["import", &second, "--key", &public]);
    assert!(said.contains("1 of 3 tags"), "{said}");
    assert_eq!(digest_of(there, "team/app", "latest"), theirs);
    let by_digest = there.root().get(format!("/v2/team/app/manifests/{now}")).send();
    by_digest.assert_status(200);
    assert!(there.root().get(format!("/v2/team/new/blobs/{}", sha256(&base))).send().body == base);
    there
        .root()
        .put_manifest("team/app", "latest", media_type::IMAGE, &manifest(there, &before))
        .assert_status(201);
    let imported = sites.run(there, &["import", &second, "--key", &public]);
    assert_eq!(digest_of(there, "team/app", "latest"), now, "{imported}");

    there
        .root()
        .put_manifest("team/app", "latest", media_type::IMAGE, &manifest(there, &theirs))
        .assert_status(201);
    sites.run(there, &["import", &second, "--key", &public, "--force"]);
    assert_eq!(digest_of(there, "team/app", "latest"), now);
}

fn manifest(site: &Server, digest: &str) -> Vec<u8> {
    let answer = site.root().get(format!("/v2/team/app/manifests/{digest}")).send();
    answer.assert_status(200);
    answer.body
}

#[test]
fn an_import_that_is_killed_or_loses_its_link_goes_on_where_it_was() {
    const LAYERS: usize = 12;
    const SIZE: usize = 4 << 20;
    let sites = Sites::new();
    let layers: Vec<Vec<u8>> = (0..LAYERS).map(|_| unique_bytes(SIZE)).collect();
    let layers: Vec<&[u8]> = layers.iter().map(Vec::as_slice).collect();
    let digest = push(&sites.here, "team/large", "v1", &layers);
    let file = sites.file("large");
    sites.run(&sites.here, &["export", &file, "--image", "team/large:v1"]);

    let (link, sent) = breaking_proxy(sites.there.host(), u64::MAX);
    let password = sites.there.file("password");
    let import = |link: &str| {
        let mut command = Command::new(shoal_binary());
        command.args(["bundle", "import", &file, "--insecure-unsigned", "-o", "json"]);
        command.args(["--url", &format!("http://{link}"), "--password-file"]).arg(&password);
        command
    };
    let mut killed = import(&link).spawn().expect("it starts");
    wait_until("half of the layers to be sent", COMMAND_TIMEOUT, || {
        sent.load(Relaxed) > (LAYERS * SIZE / 2) as u64
    });
    killed.kill().expect("it runs");
    killed.wait().expect("it ended");
    sites.there.root().get("/v2/team/large/manifests/v1").send().assert_status(404);

    // Now the connection breaks in the middle of a layer.
    let (link, _) = breaking_proxy(sites.there.host(), SIZE as u64 / 2);
    let done = run_command(&mut import(&link), b"", COMMAND_TIMEOUT).expect("it ends").assert_success();
    let done: Value = serde_json::from_slice(&done.stdout).expect("a document");
    let [sent, kept] = [&done["sent"], &done["kept"]].map(|count| count.as_u64().expect("a number"));
    assert!(sent > 0 && kept >= 5 && sent + kept == LAYERS as u64 + 1, "{done}");
    assert_eq!(digest_of(&sites.there, "team/large", "v1"), digest);
}

#[test]
fn what_was_altered_or_signed_by_others_is_not_imported() {
    let sites = Sites::new();
    let [private, public] = sites.keys("site", &ED25519);
    let [_, other] = sites.keys("other", &P256);
    let layer = unique_bytes(100_000);
    push(&sites.here, "team/app", "v1", &[&layer]);
    let (file, bad) = (sites.file("bundle"), sites.file("bad"));
    sites.run(&sites.here, &["export", &file, "--image", "team/app:v1", "--sign", &private]);
    let import = |file: &str, key: &str| sites.refused(&sites.there, &["import", file, "--key", key]);
    assert!(import(&file, &other).contains("no key given with --key matches the signature"));

    let whole = fs::read(&file).expect("a bundle");
    let place =
        |wanted: &[u8]| whole.windows(wanted.len()).position(|found| found == wanted).expect("it is there");
    for (what, at) in [
        // The import does not read content again that it already sent, so damage the header of the first blob.
        ("a header", place(b"blobs/")),
        ("a name", place(b"team/app")),
        ("the layer", place(&layer[..32]) + 50_000),
    ] {
        let mut altered = whole.clone();
        altered[at] ^= 1;
        fs::write(&bad, altered).expect("written");
        import(&bad, &public);
        let tag = sites.there.root().get("/v2/team/app/manifests/v1").send();
        assert_eq!(tag.status, 404, "{what}");
        run_inspect(&[&bad]).assert_failure();
    }
    fs::write(&bad, &whole[..whole.len() - 2000]).expect("written");
    assert!(import(&bad, &public).contains("cut off"));

    let unsigned = sites.file("unsigned");
    sites.run(&sites.here, &["export", &unsigned, "--image", "team/app:v1"]);
    assert!(import(&unsigned, &public).contains("is not signed"));
    let missing: PathBuf = sites.sandbox.path("missing");
    let said = sites.refused(&sites.here, &["export", &missing.to_string_lossy(), "--image", "team/app:v2"]);
    assert!(said.contains("team/app:v2 was not found") && !missing.exists(), "{said}");
    sites.run(&sites.there, &["import", &file, "--key", &public]);
}
