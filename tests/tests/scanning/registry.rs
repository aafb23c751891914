//! Tests scans of images that clients push to a node, and the commands and requests that show the results.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};
use tempfile::TempDir;
use tests::amazon::{access_key, run_aws_client};
use tests::cluster::run_shoal;
use tests::content::{descriptor, index, json_bytes, media_type};
use tests::sandbox::Sandbox;
use tests::{Server, ServerOptions};

use crate::scanning::image::{Layer, checked_in};
use crate::scanning::known::{file, findings, listed};

const REPOSITORY: &str = "team/app";

/// A node that scans pushed images.
pub(crate) struct Scanning {
    pub(crate) server: Server,
    key: Value,
    sandbox: Sandbox,
}

impl Scanning {
    pub(crate) fn start() -> Self {
        let server = Server::start(ServerOptions::default());
        let scanning = Self { key: access_key(&server), sandbox: Sandbox::new(&server), server };
        let rule = r#"[{"scanFrequency":"SCAN_ON_PUSH","repositoryFilters":[{"filter":"*","filterType":"WILDCARD"}]}]"#;
        scanning.set("BASIC", rule);
        scanning
    }

    fn set(&self, kind: &str, rules: &str) {
        self.aws(&["put-registry-scanning-configuration", "--scan-type", kind, "--rules", rules]);
    }

    fn aws(&self, arguments: &[&str]) -> Value {
        let arguments = [&["ecr", "--output", "json"], arguments].concat();
        let said =
            run_aws_client("aws", &arguments, &self.key, &[self.server.host()]).assert_success().text();
        serde_json::from_str(&said).unwrap_or_default()
    }

    fn of_image(&self, action: &[&str], tag: &str) -> Value {
        let image = format!("imageTag={tag}");
        self.aws(&[action, &["--repository-name", REPOSITORY, "--image-id", &image]].concat())
    }

    /// Runs a `shoal` command. Returns its JSON output.
    pub(crate) fn shoal(&self, arguments: &[&str]) -> Value {
        let output = run_shoal(&self.server, &[arguments, &["--output", "json"]].concat());
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "shoal {arguments:?}: {said}");
        serde_json::from_slice(&output.stdout).expect("JSON")
    }

    /// Runs `shoal scan run` while there are no advisories, so that it fails. Returns its JSON output.
    fn scan_without_advisories(&self, images: &str) -> Value {
        let output = run_shoal(&self.server, &["scan", "run", images, "--output", "json"]);
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        serde_json::from_slice(&output.stdout).expect("JSON")
    }

    /// Pushes an image with skopeo.
    fn push(&self, tag: &str, layers: &[Vec<u8>]) {
        let folder = self.sandbox.path_text(&format!("work/{tag}"));
        write_layout(Path::new(&folder), layers);
        let user = format!("{}:{}", self.sandbox.user(), self.sandbox.password());
        let to = format!("docker://{}:{tag}", self.sandbox.image_name(REPOSITORY));
        let from = format!("oci:{folder}");
        self.sandbox.run("skopeo", &["copy", "--dest-tls-verify=false", "--dest-creds", &user, &from, &to]);
    }

    /// Imports advisories from a directory with these files.
    pub(crate) fn import(&self, zips: &[Vec<u8>], flags: &[&str]) -> Value {
        let folder = write_zips(zips);
        self.shoal(&[&["vulndb", "import", &folder.path().to_string_lossy()], flags].concat())
    }

    /// Returns the vulnerabilities and packages that `shoal scan show` lists.
    fn shown(&self, tag: &str) -> Vec<String> {
        names(&self.shoal(&["scan", "show", &format!("{REPOSITORY}:{tag}")]))
    }

    pub(crate) fn layers_read(&self) -> usize {
        self.server.log().matches("layer scanned").count()
    }
}

/// Creates a directory in the format of osv.dev.
pub(crate) fn write_zips(zips: &[Vec<u8>]) -> TempDir {
    let folder = tempfile::tempdir().expect("a folder");
    for (number, zip) in zips.iter().enumerate() {
        let ecosystem = folder.path().join(number.to_string());
        fs::create_dir(&ecosystem).expect("a folder");
        fs::write(ecosystem.join("all.zip"), zip).expect("a file");
    }
    folder
}

fn names(result: &Value) -> Vec<String> {
    let findings = result["report"]["findings"].as_array().expect("findings").iter();
    let text = |value: &Value| value.as_str().expect("text").to_owned();
    let mut names: Vec<String> =
        findings.map(|found| format!("{} {}", text(&found["package"]), text(&found["name"]))).collect();
    names.sort();
    names
}

/// Writes an image in the OCI image layout, from which skopeo pushes it.
fn write_layout(folder: &Path, layers: &[Vec<u8>]) {
    let blobs = folder.join("blobs/sha256");
    fs::create_dir_all(&blobs).expect("a folder");
    let put = |kind: &str, bytes: &[u8]| {
        let descriptor = descriptor(kind, bytes);
        let digest = descriptor["digest"].as_str().expect("a digest");
        fs::write(blobs.join(digest.trim_start_matches("sha256:")), bytes).expect("a file");
        descriptor
    };
    let ids: Vec<String> =
        layers.iter().map(|layer| tests::content::sha256(&crate::scanning::image::unzipped(layer))).collect();
    let config =
        json!({"architecture": "amd64", "os": "linux", "rootfs": {"type": "layers", "diff_ids": ids}});
    let layers: Vec<Value> = layers.iter().map(|layer| put(media_type::LAYER, layer)).collect();
    let config = put(media_type::CONFIG, &json_bytes(&config));
    let manifest =
        json!({"schemaVersion": 2, "mediaType": media_type::IMAGE, "config": config, "layers": layers});
    let manifest = put(media_type::IMAGE, &json_bytes(&manifest));
    let index = json!({"schemaVersion": 2, "mediaType": media_type::INDEX, "manifests": [manifest]});
    fs::write(folder.join("index.json"), json_bytes(&index)).expect("a file");
    fs::write(folder.join("oci-layout"), r#"{"imageLayoutVersion":"1.0.0"}"#).expect("a file");
}

pub(crate) fn zips() -> [Vec<u8>; 2] {
    [checked_in("advisories/tests/real/all.zip"), file("advisories.zip")]
}

fn debian() -> Vec<u8> {
    checked_in("scanner/tests/data/debian-12.15-main-only.tar.gz")
}

/// Returns the vulnerabilities without those of kernel headers, because scans ignore headers.
fn counting(packages: &[String]) -> Vec<String> {
    let mut names = findings(packages);
    names.retain(|name| !name.starts_with("linux-libc-dev "));
    names
}

#[test]
fn amazons_client_waits_for_a_scan_and_pages_through_what_it_found() {
    let node = Scanning::start();
    node.import(&zips(), &[]);
    let application = Layer::new().python("urllib3", "1.24.1").gzip();
    node.push("v1", &[debian(), application]);
    node.of_image(&["wait", "image-scan-complete"], "v1");

    let pages = node.of_image(&["describe-image-scan-findings", "--page-size", "7"], "v1");
    let found = &pages["imageScanFindings"];
    let mut found_names: Vec<String> = Vec::new();
    for finding in found["findings"].as_array().expect("findings") {
        let attributes = finding["attributes"].as_array().expect("attributes");
        let package =
            attributes.iter().find(|attribute| attribute["key"] == "package_name").expect("a package");
        found_names.push(format!(
            "{} {}",
            package["value"].as_str().expect("text"),
            finding["name"].as_str().expect("text")
        ));
    }
    found_names.sort();
    assert_eq!(found_names, counting(&listed("debian-12.15")));
    let counts = found["findingSeverityCounts"].as_object().expect("counts");
    let sum: u64 = counts.values().filter_map(Value::as_u64).sum();
    assert_eq!(sum, found_names.len() as u64);

    // Amazon Inspector reports the findings of all packages, and keeps the status `ACTIVE` while it watches the image.
    let rule = r#"[{"scanFrequency":"CONTINUOUS_SCAN","repositoryFilters":[{"filter":"*","filterType":"WILDCARD"}]}]"#;
    node.set("ENHANCED", rule);
    assert_eq!(node.of_image(&["describe-image-scan-findings"], "v1")["imageScanStatus"]["status"], "ACTIVE");
    node.set("ENHANCED", "[]");
    let found = node.of_image(&["describe-image-scan-findings"], "v1");
    let found = found["imageScanFindings"]["enhancedFindings"].as_array().expect("findings").clone();
    let of_python = found.iter().filter(|finding| {
        finding["packageVulnerabilityDetails"]["vulnerablePackages"][0]["packageManager"] == "PYTHONPKG"
    });
    let mut ids: Vec<String> = of_python
        .map(|finding| &finding["packageVulnerabilityDetails"]["vulnerabilityId"])
        .map(|id| format!("urllib3 {}", id.as_str().expect("text")))
        .collect();
    ids.sort();
    assert_eq!(ids, findings(&["PyPI urllib3 1.24.1".to_owned()]));
    assert_eq!(found.len(), found_names.len() + ids.len());
}

#[test]
fn advisories_come_and_go_without_a_layer_being_read_again() {
    let node = Scanning::start();
    node.push("v1", &[debian(), Layer::new().python("urllib3", "1.24.1").python("idna", "2.7").gzip()]);
    node.push("v2", &[debian(), Layer::new().python("idna", "2.7").gzip()]);
    for tag in ["v1", "v2"] {
        let scanned = node.scan_without_advisories(&format!("{REPOSITORY}:{tag}"));
        assert_eq!(
            scanned["scan"]["status"], "FAILED",
            "a scan must wait until there are advisories: {scanned}"
        );
    }
    assert_eq!(node.layers_read(), 3, "the layer in both images must be read once");

    let all_images = node.scan_without_advisories("team/*");
    let statuses = all_images.as_array().expect("scans").iter().map(|scan| &scan["status"]);
    assert_eq!(statuses.collect::<Vec<_>>(), ["FAILED", "FAILED"], "{all_images}");

    let [first, all] = zips();
    node.import(std::slice::from_ref(&first), &[]);
    let urllib3 = findings(&["PyPI urllib3 1.24.1".to_owned()]);
    let idna = findings(&["PyPI idna 2.7".to_owned()]);
    let system = counting(&listed("debian-12.15"));
    let sorted = |parts: &[&[String]]| {
        let mut all = parts.concat();
        all.sort();
        all
    };
    assert_eq!(node.shown("v1"), sorted(&[&system, &urllib3]));
    let status = node.import(&[first.clone(), all], &[]);
    assert_eq!(node.shown("v1"), sorted(&[&system, &urllib3, &idna]));
    assert_eq!(node.shown("v2"), sorted(&[&system, &idna]));
    assert_eq!(node.shoal(&["vulndb", "status"]), status);

    let difference = node.shoal(&["scan", "diff", &format!("{REPOSITORY}:v1"), &format!("{REPOSITORY}:v2")]);
    let gone = difference.as_array().expect("rows").iter().map(|row| {
        assert_eq!(row[0], "-");
        format!("{} {}", row[3].as_str().expect("text"), row[2].as_str().expect("text"))
    });
    assert_eq!(sorted(&[&gone.collect::<Vec<_>>()]), urllib3);

    node.shoal(&["vulndb", "rollback"]);
    assert_eq!(node.shown("v2"), system);
    // An import with far fewer advisories is refused, because its source may be damaged.
    let folder = tempfile::tempdir().expect("a folder");
    fs::write(
        folder.path().join("x.json"),
        r#"{"id":"X-1","affected":[{"package":{"ecosystem":"PyPI","name":"x"}}]}"#,
    )
    .expect("a file");
    let refused = run_shoal(&node.server, &["vulndb", "import", &folder.path().to_string_lossy()]);
    assert!(!refused.status.success());
    assert_eq!(node.layers_read(), 3);
}

/// Uses the format of `docker buildx`: an image for each platform, and one with provenance.
#[test]
fn an_index_shows_the_images_of_its_platforms() {
    let node = Scanning::start();
    node.import(&zips(), &[]);
    node.push("x86", &[debian(), Layer::new().python("urllib3", "1.24.1").gzip()]);
    node.push("arm", &[debian()]);
    let root = node.server.root();
    let child = |tag: &str, os: &str, architecture: &str| {
        let manifest = root.get(format!("/v2/{REPOSITORY}/manifests/{tag}")).send().body;
        let mut child = descriptor(media_type::IMAGE, &manifest);
        child["platform"] = json!({"os": os, "architecture": architecture});
        child
    };
    root.push_blob(REPOSITORY, b"{}");
    let mut provenance = tests::content::image(b"{}", &[b"{}"]);
    provenance["layers"][0]["mediaType"] = json!("application/vnd.in-toto+json");
    root.put_image(REPOSITORY, "provenance", &json_bytes(&provenance));
    let built_by = child("provenance", "unknown", "unknown");
    let put = |tag: &str, children: &[Value]| {
        let index = json_bytes(&index(children));
        root.put_manifest(REPOSITORY, tag, media_type::INDEX, &index).assert_status(201);
    };
    put("one", &[child("x86", "linux", "amd64"), built_by.clone()]);
    // An artifact for lazy loading has the platform of its image.
    provenance["config"]["mediaType"] = json!("application/vnd.amazon.soci.index.v2+json");
    root.put_image(REPOSITORY, "soci", &json_bytes(&provenance));
    put("inner", &[child("arm", "linux", "arm64"), child("soci", "linux", "arm64")]);
    let inner =
        descriptor(media_type::INDEX, &root.get(format!("/v2/{REPOSITORY}/manifests/inner")).send().body);
    put("both", &[child("x86", "linux", "amd64"), inner, built_by]);

    let [one, both, x86] = ["one", "both", "x86"].map(|tag| format!("{REPOSITORY}:{tag}"));
    let urllib3 = findings(&["PyPI urllib3 1.24.1".to_owned()]);
    let scanned = node.shoal(&["scan", "run", &both]);
    let platforms: Vec<&Value> =
        scanned["images"].as_array().expect("images").iter().map(|image| &image["platform"]).collect();
    assert_eq!(platforms, ["linux/amd64", "linux/arm64"]);
    assert_eq!(
        scanned["scan"]["counts"], scanned["images"][0]["scan"]["counts"],
        "the counts must be those of the worse image"
    );
    assert_eq!(scanned["scan"]["tags"], json!(["both"]));
    let of = |platform: &str| names(&node.shoal(&["scan", "show", &both, "--platform", platform]));
    assert_eq!(of("linux/amd64").len(), of("linux/arm64").len() + urllib3.len());
    assert_eq!(node.shown("one"), of("linux/amd64"));
    let diff = ["scan", "diff", &both, &one, "--platform", "linux/amd64"];
    assert_eq!(node.shoal(&diff), json!([]));
    // The index's image for the platform of the other image is compared.
    for other in [&one, &x86] {
        assert_eq!(node.shoal(&["scan", "diff", &both, other]), json!([]));
    }
    let arm = format!("{REPOSITORY}:arm");
    let gone = node.shoal(&["scan", "diff", &x86, &arm]);
    assert_eq!(gone.as_array().map(Vec::len), Some(urllib3.len()), "{gone}");
    assert!(node.shoal(&["image", "sbom", &one])["packages"].is_array());
    let refused: [&[&str]; 5] = [
        &["scan", "show", &both, "--platform", "linux/s390x"],
        &["scan", "show", &one, "--platform", "linux/arm64"],
        &["scan", "show", &x86, "--platform", "linux/amd64"],
        &["scan", "diff", &x86, &arm, "--platform", "linux/amd64"],
        &["image", "sbom", &both],
    ];
    for arguments in refused {
        let refused = run_shoal(&node.server, arguments);
        assert!(!refused.status.success(), "{arguments:?}");
    }
}

#[test]
fn the_numbers_of_all_images_follow_an_import() {
    let node = Scanning::start();
    node.push("v1", &[debian()]);
    node.scan_without_advisories(&format!("{REPOSITORY}:v1"));
    node.import(&zips(), &[]);
    let expected = counting(&listed("debian-12.15")).len() as u64;
    tests::wait::wait_for("the number of findings to change", tests::cluster::CLUSTER_TIMEOUT, || {
        let scans = node.shoal(&["scan", "list"]);
        let counts = scans[0]["counts"].as_object().cloned().unwrap_or_default();
        let sum: u64 = counts.values().filter_map(Value::as_u64).sum();
        if sum == expected && scans[0]["status"] == "COMPLETE" { Ok(()) } else { Err(scans.to_string()) }
    });
}

#[test]
fn other_tools_find_what_is_in_an_image_beside_it() {
    let node = Scanning::start();
    node.push("v1", &[debian(), Layer::new().python("idna", "2.7").gzip()]);
    let image = format!("{REPOSITORY}:v1");
    node.scan_without_advisories(&image);
    let attached = node.shoal(&["image", "sbom", &image, "--attach"]);
    node.sandbox.log_in("oras");
    let name = format!("{}:v1", node.sandbox.image_name(REPOSITORY));
    let found = node.sandbox.run("oras", &["discover", "--plain-http", "--format", "json", &name]);
    let found: Value = serde_json::from_str(&found).expect("JSON");
    assert_eq!(found["manifests"].as_array().map(Vec::len), Some(1), "{found}");
    let referrer = &found["manifests"][0];
    assert_eq!(referrer["artifactType"], "application/spdx+json");
    assert_eq!(referrer["digest"], attached["digest"]);

    let artifact =
        format!("{}@{}", node.sandbox.image_name(REPOSITORY), attached["digest"].as_str().expect("a digest"));
    let manifest = node.sandbox.run("oras", &["manifest", "fetch", "--plain-http", &artifact]);
    let manifest: Value = serde_json::from_str(&manifest).expect("JSON");
    let blob = manifest["layers"][0]["digest"].as_str().expect("a digest");
    let blob = format!("{}@{blob}", node.sandbox.image_name(REPOSITORY));
    let bill = node.sandbox.run("oras", &["blob", "fetch", "--plain-http", "--output", "-", &blob]);
    let bill: Value = serde_json::from_str(&bill).expect("JSON");
    // The list also contains the image itself.
    assert_eq!(bill["packages"].as_array().map(Vec::len), Some(listed("debian-12.15").len() + 2));
}
