//! Tests gates with signatures by cosign, stored under a tag and as referrers.

use tests::content::{self, json_bytes, sha256};
use tests::principal::{DEFAULT_ACCOUNT, command_output};
use tests::sandbox::Sandbox;
use tests::{Server, ServerOptions};

use crate::gate::{VULNERABILITY, gate, import, puller, push, refusal, wait_for_refusal};

/// Arguments of `cosign sign` for both ways, without external services.
const MODES: [&[&str]; 2] = [
    &["--tlog-upload=false", "--use-signing-config=false", "--new-bundle-format=false"],
    &["--signing-config", "services.json", "--trusted-root", "root.json"],
];

fn sign(sandbox: &Sandbox, mode: usize, key: &str, image: &str) {
    let fixed = ["sign", "--key", key, "--allow-http-registry", "-y"];
    sandbox.run("cosign", &[&fixed, MODES[mode], &[image]].concat());
}

fn is_marked(node: &Server, repository: &str) -> bool {
    let (run, image) =
        (|arguments: &[&str]| command_output(node, DEFAULT_ACCOUNT, arguments), format!("{repository}:v1"));
    let is_marked = run(&["image", "list", repository]).contains("REFUSED by a gate");
    run(&["prefetch", "set", &image, "--region", "local"]);
    assert_eq!(run(&["prefetch", "wait", &image]).contains("a gate refuses"), is_marked);
    is_marked
}

/// Creates a key pair with `openssl` and imports the private key into cosign. Returns the path of the public key.
fn make_keys(sandbox: &Sandbox, name: &str, arguments: &[&str]) -> String {
    let (pem, public) = (format!("{name}.pem"), format!("{name}.pub"));
    sandbox.run("openssl", &[&["genpkey", "-out", &pem], arguments].concat());
    sandbox.run("openssl", &["pkey", "-in", &pem, "-pubout", "-out", &public]);
    sandbox
        .run("cosign", &["import-key-pair", "--key", &pem, "--output-key-prefix", &format!("{name}-cosign")]);
    sandbox.path_text(&format!("work/{public}"))
}

#[test]
#[ignore = "needs cosign: tests/run"]
fn only_signed_images_are_pulled() {
    let node = Server::start(ServerOptions::default());
    let (sandbox, root, puller) = (Sandbox::new(&node), node.root(), puller(&node));
    sandbox.run("cosign", &["login", sandbox.host(), "-u", sandbox.user(), "-p", sandbox.password()]);
    sandbox.run("cosign", &["signing-config", "create", "--out", "services.json"]);
    sandbox.run("cosign", &["trusted-root", "create", "--out", "root.json"]);
    let rsa = ["-algorithm", "RSA", "-pkeyopt", "rsa_keygen_bits:2048"];
    let ec = ["-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-384"];
    // Ed25519 is not tested, because cosign 3.1 cannot verify its own Ed25519 signatures of images.
    let kinds: [(&str, &[&str]); 2] = [("ec", &ec), ("rsa", &rsa)];
    let keys = kinds.map(|(name, arguments)| make_keys(&sandbox, name, arguments));
    for (place, (kind, _)) in kinds.iter().enumerate() {
        for mode in 0..2 {
            let repository = format!("{kind}/m{mode}");
            gate(&node, &["set", &repository, "--key", &keys[place]]).expect("a gate");
            let image = push(&root, &repository, "v1", "1.0-1");
            let name = sandbox.image_name(&format!("{repository}@{image}"));
            let lacks = "signed by 0 of the trusted keys, but at least 1 must sign";
            wait_for_refusal(&puller, &repository, "v1", Some(lacks));
            assert!(is_marked(&node, &repository));
            // A signature with another key does not satisfy the gate.
            sign(&sandbox, mode, &format!("{}-cosign.key", kinds[1 - place].0), &name);
            assert!(
                refusal(&puller, &repository, "v1").is_some_and(|said| said.contains(lacks)),
                "{repository}"
            );
            sign(&sandbox, mode, &format!("{kind}-cosign.key"), &name);
            wait_for_refusal(&puller, &repository, "v1", None);
            assert!(!is_marked(&node, &repository));
            let said = gate(&node, &["check", &format!("{repository}:v1")]).expect("it passes");
            assert!(said.contains(&format!("signed by {kind}")), "{said}");
        }
    }
    assert!(
        command_output(&node, DEFAULT_ACCOUNT, &["audit", "--all-nodes", "--denied"]).contains("gate ec/m0")
    );
    // Now the gate needs both signatures. Afterwards it needs a key that has expired.
    let [ec, rsa] = &keys;
    gate(&node, &["set", "ec/*", "--key", ec, "--key", rsa, "--signatures", "2"]).expect("a gate");
    gate(&node, &["remove", "ec/m0"]).expect("no gate");
    wait_for_refusal(&puller, "ec/m0", "v1", None);
    gate(&node, &["set", "ec/*", "--key", &format!("{ec},until=2020-01-01")]).expect("a gate");
    wait_for_refusal(&puller, "ec/m0", "v1", Some("signed by 0"));
    // Users who may push can read the manifest and the configuration, so that they can sign it, but no layers.
    let manifest = root.get("/v2/ec/m0/manifests/v1").send();
    assert!(manifest.assert_status(200).header("warning").is_some());
    let [config, layer] = ["/config/digest", "/layers/0/digest"].map(|place| {
        format!(
            "/v2/ec/m0/blobs/{}",
            manifest.json().pointer(place).and_then(|digest| digest.as_str()).expect("a digest")
        )
    });
    root.get(&config).send().assert_status(200);
    puller.get(&config).send().assert_error(403, "DENIED");
    root.get(layer).send().assert_error(403, "DENIED");
}

#[test]
#[ignore = "needs cosign: tests/run"]
fn an_index_needs_what_its_images_need_and_is_signed_for_them() {
    let node = Server::start(ServerOptions::default());
    let (sandbox, root, puller) = (Sandbox::new(&node), node.root(), puller(&node));
    import(&node);
    sandbox.run("cosign", &["login", sandbox.host(), "-u", sandbox.user(), "-p", sandbox.password()]);
    sandbox.run("cosign", &["generate-key-pair"]);
    let key = sandbox.path_text("work/cosign.pub");
    gate(&node, &["set", "*", "--key", &key, "--severity", "high"]).expect("a gate");
    let index = |tag: &str, versions: &[&str]| {
        let child = |version: &&str| {
            let digest = push(&root, "app", &format!("{tag}-{version}"), version);
            let manifest = root.get(format!("/v2/app/manifests/{digest}")).send().body;
            content::descriptor(content::media_type::IMAGE, &manifest)
        };
        let index = json_bytes(&content::index(&versions.iter().map(child).collect::<Vec<_>>()));
        root.put_manifest("app", tag, content::media_type::INDEX, &index).assert_status(201);
        sign(&sandbox, 0, "cosign.key", &sandbox.image_name(&format!("app@{}", sha256(&index))));
        sha256(&index)
    };
    let good = index("good", &["2.0-1", "2.0-2"]);
    index("mixed", &["2.0-3", "1.0-1"]);
    for reference in ["good", "good-2.0-1", "good-2.0-2", "mixed-2.0-3"] {
        wait_for_refusal(&puller, "app", reference, None);
    }
    for reference in ["mixed", "mixed-1.0-1"] {
        wait_for_refusal(&puller, "app", reference, Some(VULNERABILITY));
    }
    // Signatures themselves can be pulled, so that clients can verify them.
    assert_eq!(refusal(&puller, "app", &format!("{}.sig", good.replacen(':', "-", 1))), None);
}
