//! Tests what other sites, users without rights and ended sessions can do: nothing.

use tests::console::{form, links, submit};
use tests::principal::{DEFAULT_ACCOUNT, allow, create_user, put_policy};
use tests::registry::unique_repository;

use crate::console::{form_token, get, node, sign_in};

#[test]
fn a_page_asks_visitors_to_sign_in_and_then_opens() {
    let response = get("/repositories?q=a", "");
    response.assert_status(303);
    assert_eq!(response.header("location"), Some("/sign-in?to=/repositories%3Fq%3Da"));
    let fields = |to| [("user", node().user()), ("password", node().password()), ("to", to)];
    for (to, location) in [("/repositories?q=a", "/repositories?q=a"), ("//evil", "/"), ("http://evil", "/")]
    {
        let response = submit(&node().anonymous(), "/sign-in", "", &fields(to));
        assert_eq!((response.status, response.header("location")), (303, Some(location)), "{to}");
    }
    let response = submit(&node().anonymous(), "/sign-in", "", &[("user", "root"), ("password", "wrong")]);
    response.assert_status(403);
    assert!(response.header("set-cookie").is_none() && response.text().contains("wrong password"));
}

#[test]
fn the_cookie_opens_only_the_console() {
    let cookie = sign_in(node().user(), node().password());
    get("/", &cookie).assert_status(200);
    for path in ["/v2/_catalog", "/api/v1/status", "/metrics"] {
        get(path, &cookie).assert_status(401);
    }
    let token = cookie.split_once('=').expect("a cookie").1;
    for path in ["/v2/_catalog", "/api/v1/status"] {
        let request = node().anonymous().get(path).header("authorization", format!("Bearer {token}")).send();
        request.assert_status(401);
    }
}

#[test]
fn forms_of_other_sites_change_nothing() {
    let cookie = sign_in(node().user(), node().password());
    let token = form_token(&cookie);
    let client = node().anonymous();
    let fields = form(&[("token", &token)]);
    let post = || client.post("/sign-out").header("cookie", &cookie).body(fields.as_str());
    post().send().assert_status(400);
    post().header("origin", "http://evil.invalid").send().assert_status(400);
    post().header("origin", "http://127.0.0.1:1").send().assert_status(400);
    post().header("sec-fetch-site", "same-site").send().assert_status(400);
    submit(&client, "/sign-out", &cookie, &[]).assert_status(400);
    get("/", &cookie).assert_status(200);
    submit(&client, "/sign-out", &cookie, &[("token", &token)]).assert_status(303);
    get("/", &cookie).assert_status(303);
}

#[test]
fn only_operators_see_and_change_jobs_and_nodes() {
    create_user(node(), DEFAULT_ACCOUNT, "visitor");
    let cookie = sign_in("visitor", "the password of visitor");
    for path in ["/cluster", "/jobs", "/jobs/collection", "/nodes/1", "/nodes/1?do=drain"] {
        get(path, &cookie).assert_status(403);
    }
    let token = form_token(&cookie);
    let (client, operation) = (node().anonymous(), ("do", "pause"));
    submit(&client, "/jobs/collection", &cookie, &[("token", token.as_str()), operation]).assert_status(403);
    let cookie = sign_in(node().user(), node().password());
    submit(&client, "/jobs/collection", &cookie, &[operation]).assert_status(400);
    submit(&client, "/jobs/collection", "", &[operation]).assert_status(303);
}

#[test]
fn changes_need_the_hidden_field_of_the_session() {
    let cookie = sign_in(node().user(), node().password());
    let (client, name) = (node().anonymous(), unique_repository("form"));
    let fields = [("name", name.as_str())];
    for path in ["/new-repository", "/settings/robots", "/authorize", "/access/new-token", "/access/password"]
    {
        submit(&client, path, &cookie, &fields).assert_status(400);
        submit(&client, path, "", &fields).assert_status(303);
    }
    get(&format!("/repositories/{name}"), &cookie).assert_status(404);
    let fields = [("name", name.as_str()), ("token", &form_token(&cookie))];
    submit(&client, "/new-repository", &cookie, &fields).assert_status(303);
    get(&format!("/repositories/{name}"), &cookie).assert_status(200);
}

#[test]
fn a_user_without_rights_sees_no_repository_and_no_button_that_fails() {
    let hidden = unique_repository("hidden");
    node().root().push_image(&hidden, "v1");
    create_user(node(), DEFAULT_ACCOUNT, "reader");
    let cookie = sign_in("reader", "the password of reader");
    let list = get("/repositories", &cookie).assert_status(200).text();
    assert!(list.contains("no repositories that you may see") && !list.contains(&hidden), "{list}");
    for path in ["/events", "/usage", "/events?repository=team/app"] {
        get(path, &cookie).assert_status(403);
    }
    let access = get("/access?action=ecr:PutImage&repository=team/app", &cookie);
    access.assert_status(200);
    assert!(access.text().contains("No, you may not push images"));
    assert!(!access.text().contains("/settings"), "there is no link that fails");
}

#[test]
fn a_hidden_repository_looks_like_a_missing_one() {
    let (hidden, missing) = (unique_repository("hidden"), unique_repository("hidden"));
    node().root().push_image(&hidden, "v1");
    create_user(node(), DEFAULT_ACCOUNT, "guest");
    let cookie = sign_in("guest", "the password of guest");
    let page = |name: &str| {
        let response = get(&format!("/repositories/{name}"), &cookie);
        response.assert_status(403);
        response.text().replace(name, "NAME")
    };
    assert_eq!(page(&hidden), page(&missing));
    assert!(page(&hidden).contains("ecr:DescribeImages"));
    let overview = get("/", &cookie);
    overview.assert_status(200);
    assert!(!overview.text().contains(&hidden), "the last changes are not for everyone");
}

#[test]
fn an_image_changes_only_by_a_form_of_its_page_and_a_user_with_the_right() {
    let repository = unique_repository("changed");
    node().root().push_image(&repository, "v1");
    let path = format!("/repositories/{repository}:v1");
    let cookie = sign_in(node().user(), node().password());
    let client = node().anonymous();
    submit(&client, &path, &cookie, &[("do", "delete")]).assert_status(400);
    get(&format!("{path}?do=delete"), &cookie).assert_status(200);
    get(&path, &cookie).assert_status(200);

    create_user(node(), DEFAULT_ACCOUNT, "spectator");
    let reader = sign_in("spectator", "the password of spectator");
    let token = form_token(&reader);
    let denied = submit(&client, &path, &reader, &[("do", "delete"), ("token", &token)]);
    denied.assert_status(403);
    assert!(denied.text().contains("ecr:BatchDeleteImage"));
    get(&path, &cookie).assert_status(200);

    let token = form_token(&cookie);
    let change = |change| submit(&client, &path, &cookie, &[("do", change), ("token", &token)]);
    change("<b>").assert_status(404);
    assert!(change("delete").assert_status(200).text().contains("Undo"));
    get(&path, &cookie).assert_status(404);
}

#[test]
fn every_response_keeps_other_sites_out() {
    let cookie = sign_in(node().user(), node().password());
    for path in
        ["/", "/sign-in", "/cluster", "/jobs", "/repositories", "/repositories/Not-A-Name", "/search?q=a"]
    {
        let response = get(path, &cookie);
        let policy = response.header("content-security-policy").unwrap_or_default();
        assert!(policy.contains("default-src 'none'") && policy.contains("frame-ancestors 'none'"), "{path}");
        assert_eq!(response.header("cache-control"), Some("no-store"), "{path}");
        assert_eq!(response.header("x-content-type-options"), Some("nosniff"), "{path}");
    }
}

#[test]
fn a_reader_of_one_repository_sees_no_link_that_fails_and_no_other_name() {
    let (own, other) = (unique_repository("own"), unique_repository("secret"));
    for repository in [&own, &other] {
        node().root().push_image(repository, "v1");
        node().root().push_image(repository, "v1");
    }
    create_user(node(), DEFAULT_ACCOUNT, "teammate");
    for action in ["BatchGetImage", "DescribeImages", "GetDownloadUrlForLayer"] {
        let policy = allow(&format!("ecr:{action}"), &format!("arn:aws:ecr:*:*:repository/{own}"));
        put_policy(node(), DEFAULT_ACCOUNT, "user/teammate", action, &policy);
    }
    let cookie = sign_in("teammate", "the password of teammate");
    let mut addresses =
        vec!["/".to_owned(), format!("/repositories/{own}"), format!("/repositories/{own}:v1")];
    let mut next = 0;
    while let Some(address) = addresses.get(next).cloned() {
        let page = get(&address, &cookie);
        // This page asks for the name of a repository instead.
        assert!(page.status == 200 || address == "/repositories", "{address}: {}", page.text());
        assert!(!page.text().contains(&other), "{address} shows another name");
        let found = links(&page.text()).into_iter().filter(|link| !addresses.contains(link));
        let found: Vec<String> = found.collect();
        addresses.extend(found);
        next += 1;
    }
    assert!(next > 5, "{addresses:?}");
}

#[test]
fn a_tag_that_moved_meanwhile_is_not_deleted() {
    let repository = unique_repository("moved");
    let path = format!("/repositories/{repository}:v1");
    let seen = node().root().push_image(&repository, "v1").digest;
    let cookie = sign_in(node().user(), node().password());
    let question = get(&format!("{path}?do=delete"), &cookie).text();
    assert!(question.contains(&format!(r#"name="current" value="{seen}""#)), "{question}");
    let now = node().root().push_image(&repository, "v1").digest;
    let token = form_token(&cookie);
    let fields = [("do", "delete"), ("token", token.as_str()), ("current", seen.as_str())];
    for response in [
        submit(&node().anonymous(), &path, &cookie, &fields),
        get(&format!("{path}?do=delete&current={seen}"), &cookie),
    ] {
        let text = response.assert_status(409).text();
        assert!(text.contains(&format!("names {now} now: nothing was deleted")), "{text}");
    }
    get(&path, &cookie).assert_status(200);
}
