//! Tests the search box, as browsers use it.

use tests::console::form;
use tests::content::{sha256, unique_number};
use tests::principal::{DEFAULT_ACCOUNT, command_output, create_user};
use tests::raw::HttpResponse;
use tests::registry::unique_repository;

use crate::console::{get, node, sign_in};

fn search(text: &str, cookie: &str) -> HttpResponse {
    get(&format!("/search?{}", form(&[("q", text)])), cookie)
}

/// Returns the repositories and images to which a page of results links.
fn results(response: &HttpResponse) -> Vec<String> {
    let page = response.assert_status(200).text();
    let links = page.split(r#"href="/repositories/"#).skip(1);
    links.filter_map(|rest| rest.split('"').next()).map(str::to_owned).collect()
}

#[test]
fn a_text_that_names_one_thing_leads_to_its_page() {
    let name = unique_repository("pasted");
    let digest = node().root().push_image(&name, "v1").digest;
    let cookie = sign_in(node().user(), node().password());
    for (text, page) in [
        (
            format!("docker pull registry.example:5000/{}:v1", name.to_uppercase()),
            format!("/repositories/{name}:v1"),
        ),
        (format!("docker://registry.example/{name}:old@{digest}"), format!("/repositories/{name}@{digest}")),
        (format!("https://registry.example/{name}/"), format!("/repositories/{name}")),
        ("cve-2026-1".to_owned(), "/findings?vulnerability=cve-2026-1".to_owned()),
        (" ".to_owned(), "/repositories".to_owned()),
    ] {
        assert_eq!(
            search(&text, &cookie).assert_status(303).header("location"),
            Some(page.as_str()),
            "{text}"
        );
    }
    for text in ["//evil.example:1", "a:<script>", "sha256:", "@", "é:ü@ß"] {
        let page = search(text, &cookie).assert_status(200).text();
        assert!(!page.contains("a:<script>"), "{page}");
    }
    search(&"a".repeat(1001), &cookie).assert_status(400);
}

#[test]
fn results_have_only_what_the_user_may_see() {
    let (root, name, hidden) = (node().root(), unique_repository("found"), unique_repository("found"));
    let tag = format!("Build-{}", unique_number());
    let image = root.push_image(&name, &tag);
    let secret = root.push_image(&hidden, &tag);
    let [_, platform, _] = root.push_platforms(&name, "both");
    create_user(node(), DEFAULT_ACCOUNT, "searcher");
    command_output(node(), DEFAULT_ACCOUNT, &["grant", "searcher", "pull", &name]);
    let cookie = sign_in("searcher", "the password of searcher");
    // A busy node with the images of many tests can need a second page.
    let found = |text: &str, kind: &str| {
        results(&get(&format!("/search?{}", form(&[("q", text), ("kind", kind)])), &cookie))
    };
    assert_eq!(results(&search(&name.to_uppercase(), &cookie)), [name.as_str()]);
    assert_eq!(found(&tag.to_lowercase(), "tags"), [format!("{name}:{tag}")]);
    for text in [&image.digest, &image.digest[7..19], &sha256(&image.layer)] {
        assert_eq!(found(text, "digests"), [format!("{name}@{}", image.digest)], "{text}");
    }
    assert_eq!(found(&platform[..19], "digests"), [format!("{name}@{platform}")]);
    for text in [&hidden, &secret.digest, &format!("{hidden}:{tag}")] {
        assert!(results(&search(text, &cookie)).is_empty(), "{text}");
    }
}

#[test]
fn a_long_list_of_results_goes_on() {
    let (name, tag) = (unique_repository("many"), format!("many-{}", unique_number()));
    let image = node().root().push_image(&name, "first");
    for number in 10..22 {
        node().root().put_image(&name, &format!("{tag}-{number}"), &image.manifest);
    }
    let cookie = sign_in(node().user(), node().password());
    let first = search(&format!("{name}:{tag}"), &cookie);
    let page = first.text();
    let link = page.split('"').find(|text| text.contains("kind=tags")).expect("a link").replace("&#38;", "&");
    let mut found = [results(&first), results(&get(&link, &cookie))].concat();
    found.retain(|result| result.contains(':'));
    assert_eq!(found, Vec::from_iter((10..22).map(|number| format!("{name}:{tag}-{number}"))));
}
