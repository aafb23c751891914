//! Tests the APIs of vendors. Harbor, GitLab and zot's search extension are mocks of their API descriptions. A second
//! Shoal stands for Amazon ECR.

use std::time::UNIX_EPOCH;

use serde_json::{Value, json};
use tests::amazon::access_key;
use tests::content::media_type;
use tests::file_search::password_hashes;
use tests::http::{Client, basic};
use tests::mock_server::respond;
use tests::principal::{DEFAULT_ACCOUNT, create_user, write_file};
use tests::registry::Image;
use tests::signing_client::SigningClient;
use tests::{Server, ServerOptions};

use crate::imports::mock::{MockSource, send_json, send_status};
use crate::imports::{assert_has, created_at, days_ago, expiring, refused, rfc3339, run, start_node};

const NEVER: &str = "0001-01-01T00:00:00.000Z";
const ROBOT_SECRET: &str = "Zq3vYb8LmN2pXw5RtK7dHs4JcF9gA6eU";
/// The password is `secret`.
const HTPASSWD: &str = "carol:$2b$05$lr50gU1GJMc38uLt99BtZ.yFRslki3lUUnWcF0OTnExyxSx6QYpkm\r\ndave:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=\r\n\
    root:$2b$05$lr50gU1GJMc38uLt99BtZ.yFRslki3lUUnWcF0OTnExyxSx6QYpkm\r\n";

/// Puts a token server and an API in front of `source`. `api` has responses by path. A list comes in pages of one item,
/// with `Link` as Harbor and GitLab send it. A text is a status.
fn add_api(source: &MockSource, (token_path, service): (&'static str, &str), login: String, api: Value) {
    let challenge = format!("Bearer realm=\"{}{token_path}\",service=\"{service}\"", source.url());
    source.intercept(move |request, stream| {
        let (path, query) = request.target.split_once('?').unwrap_or((&request.target, ""));
        let authorization = request.header("authorization").unwrap_or_default();
        let page: usize =
            query.split('&').find_map(|pair| pair.strip_prefix("page=")?.parse().ok()).unwrap_or(1);
        Some(match &api[path] {
            _ if path == token_path && authorization == basic("admin", "secret") => {
                send_json(stream, &[], &json!({"token": "t"}))
            }
            _ if path.starts_with("/v2/") && authorization == "Bearer t" && !path.contains("_catalog") => {
                return None;
            }
            _ if path.starts_with("/v2/") => {
                respond(stream, "401 Unauthorized", &[("WWW-Authenticate", &challenge)], b"")
            }
            _ if authorization != login => send_status(stream, "401 Unauthorized"),
            Value::Null => send_status(stream, "404 Not Found"),
            Value::String(status) => send_status(stream, status),
            Value::Array(items) => {
                let next =
                    (page < items.len()).then(|| format!(" , <{path}?page={}>; rel=\"next\"", page + 1));
                let link = format!("<{path}?page=1>; rel=\"first\"{}", next.unwrap_or_default());
                send_json(stream, &[("Link", &link)], &json!(Vec::from_iter(items.get(page - 1))))
            }
            document => send_json(stream, &[], document),
        })
    });
}

fn set_with_login(node: &Server, source: &MockSource) -> String {
    let file = write_file(node, "password", "secret");
    format!("import set old {} --upstream-user admin --upstream-password-file {file}", source.url())
}

/// Adds images whose configurations have no usable time.
fn undated<const N: usize>(source: &MockSource, repository: &str, tags: [&str; N]) -> [Image; N] {
    tags.map(|tag| {
        let image = created_at(repository, UNIX_EPOCH);
        source.add(&image, &Vec::from_iter((!tag.is_empty()).then_some(tag)));
        image
    })
}

fn harbor(source: &MockSource) -> [Image; 4] {
    let images = undated(source, "team/infra/app", ["v9", "v10", "v11", ""]);
    let artifact = |image: &Image, tag: Option<&str>, pushed: u64, pulled: Option<u64>| {
        let (push_time, pull_time) =
            (rfc3339(days_ago(pushed)), pulled.map_or(NEVER.to_owned(), |days| rfc3339(days_ago(days))));
        let tags = tag.map(|name| json!([{"name": name, "push_time": push_time}]));
        json!({"digest": image.digest, "size": 3000, "push_time": push_time, "pull_time": pull_time, "tags": tags})
    };
    let rule = |template: &str, tags: &str| {
        json!({
            "template": template,
            "params": {template: 2},
            "tag_selectors": [{"kind": "doublestar", "decoration": "matches", "pattern": tags, "extras": "{\"untagged\":false}"}],
            "scope_selectors": {"repository": [{"kind": "doublestar", "decoration": "repoMatches", "pattern": "**"}]},
        })
    };
    let access = json!([{"kind": "project", "namespace": "team", "access": [{"resource": "repository", "action": "pull"}]}]);
    let api = json!({
        "/api/v2.0/projects": [
            {"project_id": 2, "name": "hub", "registry_id": 7, "metadata": {"public": "true", "prevent_vul": "true", "severity": "high"}},
            {"project_id": 1, "name": "team", "registry_id": 0, "metadata": {"retention_id": "3"}},
        ],
        "/api/v2.0/projects/team/repositories": [{"name": "team/infra/app"}],
        "/api/v2.0/projects/team/repositories/infra%252Fapp/artifacts": [
            artifact(&images[0], Some("v9"), 40, Some(2)),
            artifact(&images[1], Some("v10"), 30, None),
            artifact(&images[2], Some("v11"), 20, Some(15)),
            artifact(&images[3], None, 3, None),
        ],
        "/api/v2.0/projects/1/members": [
            {"entity_name": "alice", "entity_type": "u", "role_id": 4},
            {"entity_name": "carol", "entity_type": "u", "role_id": 3},
            {"entity_name": "stranger", "entity_type": "u", "role_id": 1},
        ],
        "/api/v2.0/projects/2/members": [],
        "/api/v2.0/projects/1/immutabletagrules": [rule("immutable_template", "release-*")],
        "/api/v2.0/projects/2/immutabletagrules": [],
        "/api/v2.0/retentions/3": {"algorithm": "or", "rules": [rule("latestPushedK", "v*")], "trigger": {"settings": {"cron": "0 0 0 * * *"}}},
        "/api/v2.0/registries/7": {"url": source.url()},
        "/api/v2.0/robots": [
            {"name": "robot$team+ci", "expires_at": -1, "permissions": access},
            {"name": "robot$team+expired", "expires_at": 1_600_000_000, "permissions": access},
        ],
    });
    add_api(source, ("/service/token", "harbor-registry"), basic("admin", "secret"), api);
    images
}

#[test]
fn harbor_gives_both_times_and_untagged_images() {
    let (node, source) = (start_node(), MockSource::start());
    let images = harbor(&source);
    assert_has(
        &run(&node, &format!("{} --dry-run", set_with_login(&node, &source))),
        &["(Harbor) has 4 images in 1 repository"],
    );
    assert_eq!(source.requests("GET", "/manifests/"), 0, "a download would change the time of the last pull");
    run(&node, &format!("{} --wait", set_with_login(&node, &source)));
    assert_eq!(expiring(&node, "team/infra/app", "--keep-last 2").0, "v9");
    assert_eq!(expiring(&node, "team/infra/app", "--expire-unpulled-after 10d").0, "v10 v11");
    run(&node, "import finish old");
    images.iter().for_each(|image| node.root().assert_pulls(image));
}

#[test]
fn the_settings_and_logins_of_harbor_keep_working_and_allow_no_more() {
    let (node, source) = (start_node(), MockSource::start());
    let images = harbor(&source);
    let alice = create_user(&node, DEFAULT_ACCOUNT, "alice");
    run(&node, &format!("{} --wait", set_with_login(&node, &source)));
    let logins =
        ["ci", "expired", "unknown"].map(|name| format!("robot$team+{name}:{ROBOT_SECRET}\n")).concat();
    let (logins, htpasswd) = (write_file(&node, "logins", &logins), write_file(&node, "htpasswd", HTPASSWD));
    let command = format!("import policies old --logins {logins} --htpasswd {htpasswd}");
    let elsewhere = node.root().with_host_header("000000000000.dkr.ecr.eu-west-1.example");
    elsewhere.push_image("hub/private", "v1");
    assert_has(&run(&node, &command), &["hub/private of 000000000000/eu-west-1 is not from there"]);
    run(&node, "repo delete hub/private --registry 000000000000/eu-west-1 --yes");
    let shown = run(&node, &command);
    assert_has(
        &shown,
        &[
            "delete for",
            "for the team team/*",
            "has expired",
            "does not list this robot",
            "only bcrypt",
            "name is reserved",
            "pull for all:anonymous",
            "Nothing was changed",
        ],
    );
    assert!(!shown.contains(ROBOT_SECRET));
    let status = |client: &Client, method: &str, path: &str| {
        client.request(method, format!("/v2/{path}")).send().status
    };
    assert_eq!(status(&alice, "GET", "team/infra/app/tags/list"), 403);

    assert_has(
        &refused(&node, &format!("{command} --apply")),
        &["NOT STORED (admin for", "1 setting not stored"],
    );
    let hashes = password_hashes(&node.data_dir());
    let login = |name: &str, password: &str| Client::basic(node.host(), name, password);
    let (robot, carol) = (login("robot$team+ci", ROBOT_SECRET), login("carol", "secret"));
    for client in [&robot, &carol, &carol] {
        client.assert_pulls(&images[1]);
        assert_eq!(
            [
                status(client, "POST", "team/infra/app/blobs/uploads/"),
                status(client, "GET", "other/tags/list")
            ],
            [403, 403]
        );
    }
    assert_eq!(
        password_hashes(&node.data_dir()).difference(&hashes).count(),
        1,
        "a new hash of argon2 for carol"
    );
    for client in
        [login("robot$team+ci", "secret"), login("robot$team+expired", ROBOT_SECRET), login("carol", "wrong")]
    {
        assert_eq!(status(&client, "GET", ""), 401);
    }
    for repository in ["team/infra/app", "team/later"] {
        let [_, other] = ["release-1", "v11"].map(|tag| alice.push_image(repository, tag));
        alice.put_manifest(repository, "release-1", media_type::IMAGE, &other.manifest).assert_status(400);
    }
    assert_has(&run(&node, "repo show team/later"), &["the tags release-*", "retention"]);
    let deleted =
        ["v11", "release-1"].map(|tag| status(&alice, "DELETE", &format!("team/later/manifests/{tag}")));
    assert_eq!(deleted, [202, 403], "a maintainer deletes, but no release");
    assert_has(&run(&node, "cache list"), &["hub"]);
    assert_has(&run(&node, "gate list"), &["hub/*", "HIGH"]);
    run(&node, "job run lifecycle/000000000000/local/team/infra/app --wait");
    assert_eq!(node.root().tags("team/infra/app"), ["release-1", "v10", "v11"]);
    run(&node, "user create stranger");
    assert_has(&run(&node, &format!("{command} --apply")), &["exists here, and stays"]);
    assert_has(&run(&node, "robot list -o json"), &[r#""team": "team/*""#, r#""expires_ms": null"#]);
    run(&node, "robot revoke robot$team+ci");
    run(&node, "revoke user/carol pull team/*");
    run(&node, "import remove old");
    run(&node, &format!("{} --wait", set_with_login(&node, &source)));
    let access = || [&robot, &carol].map(|client| status(client, "GET", "team/infra/app/tags/list"));
    assert_has(&run(&node, &format!("{command} --apply")), &["was removed here", "nothing to store"]);
    assert_eq!(access(), [401, 403]);
    run(&node, &format!("{command} --apply --again"));
    assert_eq!(access(), [200, 200]);
}

#[test]
fn a_closed_list_of_harbor_costs_only_what_it_covers() {
    let (node, source) = (start_node(), MockSource::start());
    let image = source.push("team/app", "v1", 1);
    let access = ["push", "delete"].map(|action| json!({"resource": "repository", "action": action}));
    let api = json!({
        "/api/v2.0/projects": [
            {"project_id": 1, "name": "team", "metadata": {"prevent_vul": "true", "severity": "high", "auto_sbom_generation": "true"}},
            {"project_id": 2, "name": "office"},
        ],
        "/api/v2.0/projects/office/repositories": "403 Forbidden",
        "/api/v2.0/projects/team/repositories": [{"name": "team/app"}],
        "/api/v2.0/projects/team/repositories/app/artifacts": "403 Forbidden",
        "/api/v2.0/projects/1/members": "403 Forbidden",
        "/api/v2.0/system/CVEAllowlist": {"items": [{"cve_id": "CVE-2026-1"}]},
        "/api/v2.0/robots": [{
            "name": "robot$team+ci", "level": "project", "expires_at": -1,
            "permissions": [{"kind": "project", "namespace": "team", "access": access}],
        }],
    });
    add_api(&source, ("/service/token", "harbor-registry"), basic("admin", "secret"), api);
    run(&node, &format!("{} --wait --every 6h --repository team/app", set_with_login(&node, &source)));
    node.root().assert_pulls(&image);
    assert_has(&refused(&node, &format!("{} --wait", set_with_login(&node, &source))), &["2 refused"]);
    let logins = write_file(&node, "logins", &format!("robot$team+ci:{ROBOT_SECRET}"));
    assert_has(
        &run(&node, &format!("import policies old --apply --logins {logins}")),
        &[
            "members of team",
            "auto_sbom_generation",
            "push on team/*",
            "repository:delete",
            "refuses every pull",
        ],
    );
    assert_has(&run(&node, "gate list -o json"), &["CVE-2026-1"]);
    assert_has(&refused(&node, "import finish old"), &["office/*", "team/app@untagged"]);
    run(&node, "import finish old --accept office/* --accept team/app@untagged");
}

#[test]
fn a_move_gets_the_push_times_once_harbor_lists_them() {
    let (node, source) = (start_node(), MockSource::start());
    let listed = [("prod", 300, 2), ("stale", 200, 100)].map(|(tag, built, pushed)| {
        let digest = source.push("team/app", tag, built).digest;
        json!({"digest": digest, "tags": [{"name": tag}], "push_time": rfc3339(days_ago(pushed)), "pull_time": NEVER})
    });
    let answer = |artifacts: Value| {
        let api = json!({
            "/api/v2.0/projects": [{"project_id": 1, "name": "team"}],
            "/api/v2.0/projects/team/repositories": [{"name": "team/app"}],
            "/api/v2.0/projects/team/repositories/app/artifacts": artifacts,
        });
        add_api(&source, ("/service/token", "harbor-registry"), basic("admin", "secret"), api);
    };
    answer(json!("403 Forbidden"));
    refused(&node, &format!("{} --wait", set_with_login(&node, &source)));
    answer(json!(listed));
    run(&node, "import finish old");
    assert_eq!(expiring(&node, "team/app", "--keep-last 1").0, "stale");
}

#[test]
fn a_project_of_gitlab_that_a_guest_may_not_read_is_named() {
    let (node, source) = (start_node(), MockSource::start());
    let image = source.push("team/app", "v1", 1);
    let api = json!({
        "/api/v4/projects": [{"id": 1, "path_with_namespace": "office/desk"}, {"id": 2, "path_with_namespace": "team/app"}],
        "/api/v4/projects/1/registry/repositories": "403 Forbidden",
        "/api/v4/projects/2/registry/repositories": [{"path": "team/app"}],
    });
    add_api(&source, ("/jwt/auth", "container_registry"), "Bearer secret".to_owned(), api);
    run(&node, &set_with_login(&node, &source));
    assert_has(&refused(&node, "import finish old"), &["office/desk/*", "1 image in 1 repository"]);
    run(&node, &format!("{} --except-repository office/* --wait", set_with_login(&node, &source)));
    assert_has(&run(&node, "import dead old"), &["No image"]);
    run(&node, "import finish old");
    node.root().assert_pulls(&image);
}

#[test]
fn gitlab_is_listed_by_its_projects() {
    let (node, source) = (start_node(), MockSource::start());
    for (tag, age) in [("latest", 90), ("a", 80), ("b", 70)] {
        source.push("group/sub/app", tag, age);
    }
    source.push("group/web/image", "v1", 1);
    let policy = |keep: &str| json!({"enabled": true, "keep_n": 1, "older_than": "30d", "name_regex": ".*", "name_regex_keep": keep});
    let projects = json!([
        {"id": 1, "container_expiration_policy": policy("")},
        {"id": 2, "container_expiration_policy": policy(r"v\d+")},
        {"id": 3, "container_registry_enabled": false},
    ]);
    let api = json!({
        "/api/v4/projects": projects,
        "/api/v4/groups/group/projects": projects,
        "/api/v4/projects/1/registry/repositories": [{"path": "group/sub/app"}],
        "/api/v4/projects/2/registry/repositories": [{"path": "group/web/image"}],
    });
    add_api(&source, ("/jwt/auth", "container_registry"), "Bearer secret".to_owned(), api);
    for flags in ["--repository group/*", ""] {
        assert_has(
            &run(&node, &format!("{} --wait {flags}", set_with_login(&node, &source))),
            &["4 images in 2 repositories"],
        );
    }
    assert_has(&run(&node, "import policies old --apply"), &["Stored 1 setting", r"v\\d+"]);
    run(&node, "job run lifecycle/000000000000/local/group/sub/app --wait");
    // The pull times are unknown, so the 30 days count from the import.
    assert_eq!(node.root().tags("group/sub/app"), ["a", "b", "latest"]);
}

#[test]
fn the_search_extension_of_zot_gives_times_and_its_configuration_retention() {
    let (node, source) = (start_node(), MockSource::start());
    let tags = ["v9", "v10", "v11"];
    let images = undated(&source, "app", tags);
    let results = tags.iter().zip(&images).zip([30, 20, 10]).map(|((tag, image), age)| {
        json!({"Tag": tag, "Digest": image.digest, "Size": "3000", "PushTimestamp": rfc3339(days_ago(age)), "LastPullTimestamp": NEVER})
    });
    let response = json!({"data": {"ImageList": {"Results": results.collect::<Vec<_>>()}}});
    source.intercept(move |request, stream| {
        request.target.starts_with("/v2/_zot/ext/search").then(|| send_json(stream, &[], &response))
    });
    run(&node, &format!("import set old {} --wait", source.url()));
    assert_has(&run(&node, "import policies old"), &["--config"]);
    let config = json!({"storage": {"retention": {"policies": [{"repositories": ["**"], "keepTags": [{"mostRecentlyPushedCount": 2}]}]}}});
    run(
        &node,
        &format!(
            "import policies old --apply --config {}",
            write_file(&node, "zot.json", &config.to_string())
        ),
    );
    run(&node, "job run lifecycle/000000000000/local/app --wait");
    assert_eq!(node.root().tags("app"), ["v10", "v11"]);
}

#[test]
fn ecr_gives_times_untagged_images_and_policies() {
    let (node, source) = (start_node(), Server::start(ServerOptions::default()));
    let key = access_key(&source);
    let (there, here) = (SigningClient::new(&key), SigningClient::new(&access_key(&node)));
    let call = |operation: &str, input: Value| {
        there.call(source.host(), operation, &input).assert_status(200).json()
    };
    call("CreateRepository", json!({"repositoryName": "app", "imageTagMutability": "IMMUTABLE"}));
    ["v9", "v10"].into_iter().for_each(|tag| drop(source.root().push_image("app", tag)));
    source.root().push_platforms("app", "v11");
    let untagged = Image::new("open");
    source.root().push_blobs_of(&untagged);
    source.root().put_image("open", &untagged.digest, &untagged.manifest);
    let selection = json!({"tagStatus": "any", "countType": "imageCountMoreThan", "countNumber": 2});
    let lifecycle =
        json!({"rules": [{"rulePriority": 1, "selection": selection, "action": {"type": "expire"}}]})
            .to_string();
    call("PutLifecyclePolicy", json!({"repositoryName": "app", "lifecyclePolicyText": lifecycle}));
    for (name, principal) in
        [("app", json!({"AWS": "arn:aws:iam::111122223333:role/deploy"})), ("open", json!("*"))]
    {
        let policy = json!({"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Principal": principal, "Action": "ecr:BatchGetImage"}]});
        call("SetRepositoryPolicy", json!({"repositoryName": name, "policyText": policy.to_string()}));
    }
    let secret = write_file(&node, "secret", key["secret"].as_str().expect("a secret"));
    let id = key["id"].as_str().expect("an id");
    run(
        &node,
        &format!(
            "import set old {} --ecr-region local --upstream-user {id} --upstream-password-file {secret} --wait",
            source.url()
        ),
    );
    assert_has(
        &run(&node, "import policies old --apply"),
        &["role/deploy, which does not exist", "anonymous clients", "other Shoal keeps", "Stored 2 settings"],
    );
    assert_has(&run(&node, "import policies old --apply --again"), &["Stored 1 setting"]);
    run(&node, "import finish old");
    let pushed = |details: Value| {
        let tagged = details["imageDetails"]
            .as_array()
            .expect("images")
            .iter()
            .filter(|image| image["imageTags"].is_array());
        tagged
            .map(|image| (image["imageTags"].to_string(), image["imagePushedAt"].clone()))
            .collect::<Vec<_>>()
    };
    let app = json!({"repositoryName": "app"});
    assert_eq!(
        pushed(here.call(node.host(), "DescribeImages", &app).json()),
        pushed(call("DescribeImages", app.clone()))
    );
    assert_eq!(here.call(node.host(), "GetLifecyclePolicy", &app).json()["lifecyclePolicyText"], lifecycle);
    node.root().assert_pulls(&untagged);
    node.anonymous().get(format!("/v2/open/manifests/{}", untagged.digest)).send().assert_status(401);
}

#[test]
fn the_platforms_of_an_excepted_tag_are_not_imported_as_images_without_tags() {
    let (node, source) = (start_node(), Server::start(ServerOptions::default()));
    let [excepted, wanted] = ["1-dev", "1"].map(|tag| source.root().push_platforms("app", tag));
    let key = access_key(&source);
    let secret = write_file(&node, "secret", key["secret"].as_str().expect("a secret"));
    let login = format!("--upstream-user {} --upstream-password-file {secret}", key["id"].as_str().unwrap());
    run(
        &node,
        &format!(
            "import set old {} --ecr-region local {login} --except-tag *-dev --every 6h --wait",
            source.url()
        ),
    );
    let has = |digest: String| node.root().has_manifest("app", &digest);
    assert_eq!((excepted.map(has), wanted.map(has)), ([false; 3], [true; 3]));
}
