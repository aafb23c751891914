//! Tests the pages of people who ship images: recent pushes, descriptions, promotions and comparisons.

use serde_json::json;
use tests::cluster::run_shoal;
use tests::console::{form_token_at, plain_text, sign_in_at, submit};
use tests::content;
use tests::principal::{DEFAULT_ACCOUNT, create_user};
use tests::raw::HttpResponse;
use tests::{Server, ServerOptions};

use super::settings::PUBLIC_KEY;

const MARKUP: &str = "<script>alert(1)</script>\"><b>";

/// A node at which alice may push to `shop/*` and `prod/*`, and her session.
struct Shop {
    node: Server,
    cookie: String,
}

impl Shop {
    fn start() -> Self {
        let node = Server::start(ServerOptions::default());
        create_user(&node, DEFAULT_ACCOUNT, "alice");
        let shop = Self { cookie: sign_in_at(&node.anonymous(), "alice", "the password of alice"), node };
        shop.shoal("grant alice push shop/*");
        shop.shoal("grant alice push prod/*");
        shop
    }

    fn shoal(&self, line: &str) {
        let output = run_shoal(&self.node, &line.split(' ').collect::<Vec<_>>());
        assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    }

    fn get(&self, path: &str) -> HttpResponse {
        self.node.anonymous().get(path).header("cookie", &self.cookie).send()
    }

    fn copy(&self, image: &str, fields: &[(&str, &str)]) -> HttpResponse {
        let (client, path) = (self.node.anonymous(), format!("/repositories/{image}"));
        let token = form_token_at(&client, &self.cookie);
        submit(&client, &path, &self.cookie, &[fields, &[("do", "copy"), ("token", &token)]].concat())
    }

    fn digest(&self, repository: &str, tag: &str) -> String {
        let shown = self.node.root().get(format!("/api/v1/images/show?image={repository}:{tag}")).send();
        shown.assert_status(200).json()["digest"].as_str().expect("a digest").to_owned()
    }
}

fn assert_has(html: &str, texts: &[&str]) {
    let page = plain_text(html);
    for text in texts {
        assert!(page.contains(text), "{text}: {page}");
    }
}

#[test]
fn a_developer_promotes_the_image_that_she_saw_and_learns_what_the_gate_says() {
    let (shop, folder) = (Shop::start(), tempfile::tempdir().expect("a folder"));
    std::fs::write(folder.path().join("key"), PUBLIC_KEY).expect("a file");
    shop.shoal(&format!("gate set prod/* --key {}", folder.path().join("key").display()));
    shop.shoal("grant alice pull base/*");
    for repository in ["shop/app", "base/os", "secret/app"] {
        shop.node.root().push_image(repository, "v1");
    }
    let seen = shop.digest("shop/app", "v1");
    assert!(
        shop.get("/repositories/shop/app:v1?do=copy")
            .text()
            .contains(&format!(r#""current" value="{seen}""#))
    );
    shop.node.root().push_image("shop/app", "v1");
    let to_prod = [("repository", "prod/app"), ("tag", "v1")];
    let done = shop.copy("shop/app:v1", &[&to_prod[..], &[("current", &seen)]].concat());
    assert_has(&done.assert_status(200).text(), &["now also prod/app:v1", "the gate prod/* refuses it"]);
    assert_eq!(shop.digest("prod/app", "v1"), seen);
    assert_has(&shop.get("/repositories/prod/app:v1").text(), &["the gate prod/* refuses it", "sign"]);

    let first = plain_text(&shop.get("/").assert_status(200).text());
    let (own, of_others) = first.split_once("Pushed by others").expect("two lists");
    assert!(own.contains("prod/app v1") && own.contains("not scanned refused prod/*"), "{own}");
    assert_eq!(of_others.matches("shop/app v1").count(), 1, "only the image that has the tag now: {first}");
    assert!(!first.contains("base/os v1") && !first.contains("secret/app"), "{first}");

    assert_has(&shop.copy("shop/app:v1", &to_prod).text(), &["prod/app:v1 names another image now"]);
    assert_eq!(shop.digest("prod/app", "v1"), seen);
    let confirmed = format!("prod/app:v1@{seen}");
    shop.copy("shop/app:v1", &[&to_prod[..], &[("replaced", &confirmed)]].concat()).assert_status(200);
    assert_eq!(shop.digest("prod/app", "v1"), shop.digest("shop/app", "v1"));

    shop.copy("shop/app:v1", &[("repository", "base/os"), ("tag", "v1")]).assert_status(403);
    shop.copy("secret/app:v1", &[("repository", "shop/app"), ("tag", "v9")]).assert_status(403);
    assert!(!shop.copy("shop/app:v1", &[("repository", MARKUP)]).assert_status(400).text().contains("<b>"));
}

#[test]
fn descriptions_and_differences_stay_text() {
    let shop = Shop::start();
    let (root, base) = (shop.node.root(), content::unique_bytes(100));
    let push = |tag: &str, source: &str, layer: &[u8]| {
        let labels =
            json!({"org.opencontainers.image.source": source, "licenses": MARKUP, "vcs-ref": MARKUP});
        let config = json!({"architecture": "amd64", "os": "linux", "config": {"Labels": labels, "Env": [format!("V={tag}")]}});
        let config = content::json_bytes(&config);
        let mut image = content::image(&config, &[&base, layer]);
        image["annotations"] = json!({"org.opencontainers.image.description": format!("{tag} {MARKUP}")});
        for blob in [&config, &base, layer] {
            root.push_blob("shop/app", blob);
        }
        root.put_image("shop/app", tag, &content::json_bytes(&image));
    };
    push("v1", "javascript:alert(1)", &content::unique_bytes(200));
    push("v2", "https://git.example/shop", &content::unique_bytes(300));
    root.push_image("secret/app", "v1");
    let page = |path: &str| {
        let html = shop.get(&format!("/repositories/shop/app{path}")).assert_status(200).text();
        assert!(
            !html.contains("<b>") && !html.contains("<script>alert") && !html.contains("=\"javascript"),
            "{html}"
        );
        html
    };
    assert_has(
        &page(":v1"),
        &["v1 &#60;script", "Source javascript:alert(1)", "Licence &#60;", "Revision &#60;"],
    );
    let repository = page("");
    assert!(
        repository.contains(r#"href="https://git.example/shop""#) && repository.contains(">v2 &#60;script")
    );

    let differences = ["300 B new", "in 1 of 2 layers", "removed", "changed Variable V v1 v2", "not scanned"];
    assert_has(&page(":v2?view=compare"), &differences);
    let selected = format!("image={}&image={}", shop.digest("shop/app", "v2"), shop.digest("shop/app", "v1"));
    let redirect = shop.get(&format!("/repositories/shop/app?do=compare&{selected}"));
    assert_has(&shop.get(redirect.header("location").expect("an address")).text(), &differences);
    assert_has(&page(":v1?view=compare"), &["Name another image"]);
    for (other, status) in [("v3", 404), ("secret/app:v1", 403), ("%3Cb%3E", 400)] {
        shop.get(&format!("/repositories/shop/app:v2?view=compare&with={other}")).assert_status(status);
    }
}

#[test]
fn an_index_is_compared_by_platform_and_a_refused_promotion_leaves_nothing() {
    let shop = Shop::start();
    let root = shop.node.root();
    let platform = |name: &str| {
        // As in a cache, only the index names the platform.
        let image = root.push_image("shop/app", name);
        let mut entry = content::descriptor(content::media_type::IMAGE, &image.manifest);
        entry["platform"] = json!({"os": "linux", "architecture": name});
        entry
    };
    let shared = platform("riscv64");
    for (tag, entries) in [("v1", [platform("arm64"), shared.clone()]), ("v2", [shared, platform("arm64")])] {
        let index =
            json!({"schemaVersion": 2, "mediaType": content::media_type::INDEX, "manifests": entries});
        root.put_manifest("shop/app", tag, content::media_type::INDEX, &content::json_bytes(&index))
            .assert_status(201);
    }
    let compared = shop.get("/repositories/shop/app:v2?view=compare&with=v1").text();
    assert_has(
        &compared,
        &["0 B new", "This shows only linux/riscv64. Other platforms differ: linux/arm64."],
    );

    shop.shoal("repo update prod/* --immutable-tags");
    root.push_image("prod/app", "v1");
    let refused = shop.copy("shop/app:v2", &[("repository", "prod/app"), ("tag", "v1")]);
    assert_has(&refused.assert_status(409).text(), &["the tag v1 is immutable"]);
    let left = root.get("/api/v1/images?repository=prod/app&parts=true").send().json();
    assert_eq!(left["images"].as_array().map(Vec::len), Some(1), "{left}");
}

#[test]
fn the_values_of_a_chart_are_hidden_while_a_gate_refuses_it() {
    let (shop, folder) = (Shop::start(), tempfile::tempdir().expect("a folder"));
    let config = br#"{"name":"web","version":"1","description":"A shop"}"#;
    let archive = tests::feeds::gzip(&tests::layout::tar(&[("web/values.yaml", 0o644, b"replicas: 7\n")]));
    let mut chart = content::image(config, &[&archive]);
    chart["config"]["mediaType"] = json!("application/vnd.cncf.helm.config.v1+json");
    chart["layers"][0]["mediaType"] = json!("application/vnd.cncf.helm.chart.content.v1.tar+gzip");
    for blob in [&config[..], &archive] {
        shop.node.root().push_blob("prod/web", blob);
    }
    shop.node.root().put_image("prod/web", "1", &content::json_bytes(&chart));
    assert_has(&shop.get("/repositories/prod/web:1").text(), &["A shop", "replicas: 7"]);
    std::fs::write(folder.path().join("key"), PUBLIC_KEY).expect("a file");
    shop.shoal(&format!("gate set prod/* --key {}", folder.path().join("key").display()));
    let page = shop.get("/repositories/prod/web:1").text();
    assert!(page.contains("A shop") && !page.contains("replicas"), "{page}");
}
