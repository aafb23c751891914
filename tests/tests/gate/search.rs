//! The search for packages and vulnerabilities never gives a false all-clear.

use serde_json::{Value, json};
use tests::console::{plain_text, sign_in_at};
use tests::content::advisory_archive;
use tests::layout::tar;
use tests::principal::{DEFAULT_ACCOUNT, command_error, command_output, create_user};
use tests::registry::Image;
use tests::{Server, ServerOptions};

use crate::gate::{VULNERABILITY, attach, gate, import, push, refusal};

const GITHUB_ID: &str = "GHSA-jfh8-c2jp-5v3q";

fn shoal(node: &Server, arguments: &[&str]) -> String {
    command_output(node, DEFAULT_ACCOUNT, arguments)
}

fn search(node: &Server, arguments: &[&str]) -> String {
    shoal(node, &[&["scan", "search"], arguments].concat())
}

/// Starts a node with the scanned images `shop/os:v1`, `shop/python:v1` and `hidden/os:v1`, and some without a scan.
fn node_with_images() -> Server {
    let node = Server::start(ServerOptions::default());
    import(&node);
    let advisory = json!({
        "id": GITHUB_ID, "modified": "2026-12-10T00:00:00Z", "aliases": [VULNERABILITY],
        "database_specific": {"severity": "CRITICAL"},
        "affected": [{"package": {"ecosystem": "PyPI", "name": "PyYAML"},
            "ranges": [{"type": "ECOSYSTEM", "events": [{"introduced": "0"}, {"fixed": "6.0"}]}]}],
    });
    let folder = node.file("advisories");
    // An import replaces all advisories, so it needs those for Debian again.
    let debian = std::fs::read(node.file("all.zip")).expect("a file");
    for (ecosystem, zip) in [("Debian", debian), ("PyPI", advisory_archive(&advisory))] {
        std::fs::create_dir_all(folder.join(ecosystem)).expect("a folder");
        std::fs::write(folder.join(ecosystem).join("all.zip"), zip).expect("a file");
    }
    shoal(&node, &["vulndb", "import", &folder.display().to_string()]);
    let root = node.root();
    let image = push(&root, "shop/os", "v1", "1.0-1");
    attach(&root, "shop/os", &image, "application/spdx+json", &json!({}));
    push(&root, "hidden/os", "v1", "1:1.5-1");
    let path = "usr/local/lib/python3.12/site-packages/PyYAML-5.3.dist-info/METADATA";
    let layer = tar(&[(path, 0o644, b"Name: PyYAML\nVersion: 5.3\n")]);
    root.push(&Image::with_layer("shop/python", layer), "v1");
    shoal(&node, &["scan", "run", "*"]);
    root.push_platforms("shop/unscanned", "v1");
    root.push_image("hidden/unscanned", "v1");
    node
}

#[test]
fn a_search_finds_other_spellings_and_says_what_it_has_left_out() {
    let node = node_with_images();
    for (arguments, image) in [
        (&["--package", " PyYAML==5.3"][..], "shop/python:v1"),
        (&["--package", "ShoalTest", "--below", "v1.6"], "hidden/os:v1"),
        (&["cve-2026-0001"], "shop/python:v1"),
        // Only the advisory for Python has this id.
        (&["ghsa-JFH8-c2jp-5v3q"], "shop/os:v1"),
    ] {
        let answer = search(&node, arguments);
        assert!(answer.contains(image), "{arguments:?}: {answer}");
    }
    for (arguments, hint) in [
        (&["--package", "yaml"][..], "Similar names: pyyaml"),
        (&["--package", "shoaltset"], "Similar names: shoaltest"),
        (&["--package", "shoaltest", "--below", "1"], "not older: 1.0-1, 1:1.5-1"),
        (&["CVE-2026-0002"], "Similar names: CVE-2026-0001"),
    ] {
        let answer = search(&node, arguments);
        for text in ["None of the images", "Searched 3 images; 3 images have no scan", hint] {
            assert!(answer.contains(text), "{arguments:?}: {answer}");
        }
    }
    assert!(command_error(&node, DEFAULT_ACCOUNT, &["scan", "search", "pyyaml"]).contains("--package"));

    let (mut after, mut pages) = (Some(String::new()), Vec::new());
    while let Some(position) = after {
        let page = node
            .root()
            .get(format!("/api/v1/scans/search?package=shoaltest&limit=1{position}"))
            .send()
            .json();
        after = page["next"].as_str().map(|next| format!("&after={next}"));
        pages.push(page);
    }
    let sum = |field: &str| pages.iter().filter_map(|page| page[field].as_u64()).sum::<u64>();
    assert_eq!((pages.len(), sum("searched"), sum("without_scan")), (3, 3, 3));

    gate(&node, &["set", "shop/python", "--severity", "high"]).expect("a gate");
    let except = |arguments: &[&str]| {
        gate(&node, &[&["except", "shop/python"], arguments].concat()).expect("a change")
    };
    let terms = ["--reason", "unused", "--owner", "ops", "--until", "2099-01-01"];
    let puller = crate::gate::puller(&node);
    except(&[&["--vulnerability", "cve-2026-0001"][..], &terms].concat());
    assert_eq!(refusal(&puller, "shop/python", "v1"), None);
    except(&["--vulnerability", VULNERABILITY, "--remove"]);
    assert!(refusal(&puller, "shop/python", "v1").is_some());
    except(&[&["--package", "PyYAML"][..], &terms].concat());
    assert_eq!(refusal(&puller, "shop/python", "v1"), None);
}

#[test]
fn a_developer_searches_the_repositories_that_she_may_read() {
    let node = node_with_images();
    let developer = create_user(&node, DEFAULT_ACCOUNT, "dev");
    let ask = |query: &str| developer.get(format!("/api/v1/scans/search?{query}")).send();
    let cookie = sign_in_at(&node.anonymous(), "dev", "the password of dev");
    let page = |path: &str| plain_text(&node.anonymous().get(path).header("cookie", &cookie).send().text());
    ask("package=shoaltest").assert_status(403);
    assert!(page("/findings?package=shoaltest").contains("the answer is unknown"));

    shoal(&node, &["grant", "dev", "pull", "shop/*"]);
    let answer = ask("package=shoaltest").assert_status(200).json();
    let fields = ["searched", "without_scan", "is_limited"].map(|field| answer[field].clone());
    assert_eq!(Value::from(fields.to_vec()), json!([2, 2, true]), "{answer}");
    assert!(
        !answer.to_string().contains("hidden") && answer["hits"][0]["repository"] == "shop/os",
        "{answer}"
    );
    for path in ["/findings?vulnerability=cve-2026-0001", "/search?q=ShoalTest"] {
        let text = page(path);
        assert!(text.contains("shop/os:v1") && text.contains("whose findings you may read"), "{text}");
        assert!(!text.contains("hidden/"), "{text}");
    }
    assert!(page("/search?q=yaml").contains("Similar names: pyyaml"));
    for text in ["pkg:pypi/PyYAML@5.3", "ghsa-jfh8"] {
        assert!(
            page(&format!("/repositories/shop/python:v1?view=findings&q={text}")).contains(VULNERABILITY)
        );
    }
}
