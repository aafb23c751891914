//! Tests the outbox of an edge: it accepts pushes while it is offline and delivers them later.

use serde_json::Value;
use tests::cluster::{CLUSTER_TIMEOUT, Cluster, run_shoal};
use tests::content::{self, media_type, sha256, unique_bytes};
use tests::principal::{DEFAULT_ACCOUNT, allow, command_output, write_file};
use tests::raw::HttpResponse;
use tests::registry::Image;
use tests::{Server, clock, wait_until};

const STORED_LOCALLY_WARNING: &str = "299 - \"stored at this site only\"";

/// Starts an edge whose outbox holds `size`. Its login may only push to repositories below `team/`.
pub(super) fn edge(cluster: &mut Cluster, size: &str) -> Server {
    let node = &cluster.nodes[0];
    let policy = write_file(node, "narrow", &allow("ecr:*", "arn:aws:ecr:*:*:repository/team/*"));
    let robot = ["robot", "create", "outbox", "--policy", &policy, "--output", "json"];
    let robot: Value =
        serde_json::from_str(&command_output(node, DEFAULT_ACCOUNT, &robot)).expect("a document");
    let text = |name: &str| robot[name].as_str().expect("a text");
    let login = write_file(node, "outbox-login", &format!("{}:{}\n", text("user"), text("password")));
    cluster.join_edge(&["--outbox", size, "--outbox-login-file", &login])
}

fn kill_cluster(cluster: &mut Cluster) {
    cluster.nodes.iter_mut().for_each(Server::kill);
}

fn restart_cluster(cluster: &mut Cluster) {
    std::thread::scope(|scope| {
        for node in &mut cluster.nodes {
            scope.spawn(|| node.restart());
        }
    });
}

/// Pushes an image, repeating until the nodes accept it, because nodes accept no copies just after their start.
fn push_when_ready(node: &Server, repository: &str, name: &str) -> Image {
    let image = Image::new(repository);
    let push = |bytes: &Vec<u8>| {
        let target = format!("/v2/{repository}/blobs/uploads/?digest={}", sha256(bytes));
        node.root().post(target).body(bytes.clone()).send().status == 201
    };
    wait_until("the cluster to accept pushes", CLUSTER_TIMEOUT, || {
        [&image.config, &image.layer].into_iter().all(push)
    });
    node.root().put_image(repository, name, &image.manifest);
    image
}

fn tag(node: &Server, repository: &str, tag: &str) -> HttpResponse {
    node.root().get(format!("/v2/{repository}/manifests/{tag}")).send_until_available()
}

/// Pulls a whole image by its tag. All responses must have this `Warning` header, or none.
fn assert_pulled(node: &Server, image: &Image, name: &str, warning: Option<&str>) {
    let client = node.root();
    let get = |path: String| {
        let request = client.get(format!("/v2/{}/{path}", image.repository));
        // The first response of an edge that is cut off must be right: it waits for no other node.
        if warning.is_some() { request.send() } else { request.send_until_available() }
    };
    let manifest = get(format!("manifests/{name}"));
    manifest.assert_status(200);
    assert_eq!((&manifest.body, manifest.header("warning")), (&image.manifest, warning));
    for bytes in [&image.config, &image.layer] {
        let blob = get(format!("blobs/{}", sha256(bytes)));
        blob.assert_status(200);
        assert_eq!((&blob.body, blob.header("warning")), (bytes, warning));
    }
}

fn listed(edge: &Server) -> Vec<Value> {
    let answer = run_shoal(edge, &["edge", "outbox", "list", "--output", "json"]);
    let said = String::from_utf8_lossy(&answer.stderr).into_owned();
    let outbox: Value = serde_json::from_slice(&answer.stdout).expect(&said);
    outbox["pushes"].as_array().expect("pushes").clone()
}

fn metric(node: &Server, name: &str) -> Option<u64> {
    let metrics = String::from_utf8_lossy(&node.root().get("/metrics").send().body).into_owned();
    metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))?.parse().ok()
}

/// Creates an image whose layer is delivered in several requests.
fn large(repository: &str) -> Image {
    let image = Image::new(repository);
    let layer = unique_bytes(9 << 20);
    let manifest = content::json_bytes(&content::image(&image.config, &[&layer]));
    Image { digest: sha256(&manifest), layer, manifest, ..image }
}

/// Pushes like docker: checks whether each blob exists, then uploads it in several requests.
fn push_in_steps(edge: &Server, image: &Image, name: &str) {
    let root = edge.root();
    for bytes in [&image.config, &image.layer] {
        let digest = sha256(bytes);
        root.head(format!("/v2/{}/blobs/{digest}", image.repository)).send().assert_bodyless(404);
        let location = root.start_upload(&image.repository);
        root.patch(&location).body(bytes.clone()).send().assert_status(202);
        let target = &format!("{location}?digest={digest}");
        // As a client that waited too short for the first response
        let answers = std::thread::scope(|scope| {
            let puts = [(); 3].map(|()| scope.spawn(move || edge.root().put(target).send()));
            puts.map(|put| put.join().expect("an answer"))
        });
        for done in answers {
            done.assert_status(201);
            assert_eq!(done.header("warning"), Some(STORED_LOCALLY_WARNING));
        }
        root.head(format!("/v2/{}/blobs/{digest}", image.repository)).send().assert_bodyless(200);
    }
    root.head(format!("/v2/{}/manifests/{name}", image.repository)).send().assert_bodyless(404);
    let put = root.put_manifest(&image.repository, name, media_type::IMAGE, &image.manifest);
    put.assert_status(201);
    assert_eq!(put.header("warning"), Some(STORED_LOCALLY_WARNING));
}

#[test]
fn pushes_at_an_edge_that_is_cut_off_are_delivered_in_order_and_overwrite_nothing() {
    let mut cluster = Cluster::start(3);
    let mut edge = edge(&mut cluster, "64MiB");
    let base = cluster.nodes[0].root().push_image("team/app", "moving");
    assert_eq!(tag(&edge, "team/app", "moving").body, base.manifest);
    kill_cluster(&mut cluster);
    let first = large("team/new");
    push_in_steps(&edge, &first, "v1");
    assert_pulled(&edge, &first, "v1", Some(STORED_LOCALLY_WARNING));
    // oras looks the image up with the token of its push, before it attaches to it.
    let pusher =
        tests::http::Client::bearer(edge.host(), &edge.root().token(&["repository:team/new:pull,push"]));
    pusher.head("/v2/team/new/manifests/v1").send().assert_bodyless(200);
    let second = edge.root().push_image("team/new", "v1");
    let late = edge.root().push_image("team/app", "moving");
    let denied = edge.root().push_image("secret/app", "v1");
    let copy = Image { repository: "team/copy".to_owned(), ..base.clone() };
    edge.root().push_blobs_of(&copy);
    edge.root().put_image("team/copy", "v1", &copy.manifest);
    // A manifest must be refused if one of its blobs does not exist.
    let lacking = Image::new("team/new");
    let put = edge.root().put_manifest("team/new", "v2", media_type::IMAGE, &lacking.manifest);
    put.assert_error(400, "MANIFEST_BLOB_UNKNOWN");
    edge.root().delete("/v2/team/new/manifests/v1").send().assert_error(503, "UNAVAILABLE");
    edge.anonymous().get("/v2/team/new/manifests/v1").send().assert_error(401, "UNAUTHORIZED");
    edge.kill();
    // Before the edge is online again, another client moves the same tag.
    restart_cluster(&mut cluster);
    let moved = push_when_ready(&cluster.nodes[1], "team/app", "moving");
    tag(&cluster.nodes[1], "team/new", "v1").assert_error(404, "MANIFEST_UNKNOWN");
    kill_cluster(&mut cluster);
    edge.options_mut().arguments.push("--stale-tags".to_owned());
    edge.restart();
    assert_eq!(edge.root().tags("team/new"), ["v1"]);
    for (image, name) in [(&second, "v1"), (&late, "moving"), (&denied, "v1")] {
        assert_pulled(&edge, image, name, Some(STORED_LOCALLY_WARNING));
    }
    assert_eq!(listed(&edge).len(), 5);
    assert_eq!(metric(&edge, "shoal_outbox_pushes"), Some(5));
    restart_cluster(&mut cluster);
    wait_until("the outbox to be empty", CLUSTER_TIMEOUT, || metric(&edge, "shoal_outbox_pushes") == Some(0));
    for node in cluster.nodes.iter().chain([&edge]) {
        assert_pulled(node, &second, "v1", None);
        assert_pulled(node, &first, &first.digest, None);
        assert_pulled(node, &copy, "v1", None);
        assert_pulled(node, &moved, "moving", None);
        tag(node, "secret/app", "v1").assert_error(404, "MANIFEST_UNKNOWN");
    }
    let images = ["image", "list", "team/new", "--output", "json"];
    let images: Value =
        serde_json::from_str(&command_output(&cluster.nodes[0], DEFAULT_ACCOUNT, &images)).expect("a list");
    assert!(images[0]["first_pushed_ms"].is_u64(), "a late image keeps its age: {images}");
    // Both refused pushes stay in the outbox with a reason, until the user retries or drops them.
    let refused = listed(&edge);
    let reasons: Vec<_> = refused.iter().map(|push| push["refused"].as_str().expect("a reason")).collect();
    assert!(reasons.len() == 2 && reasons[0].contains(&moved.digest), "{reasons:?}");
    assert_eq!(metric(&edge, "shoal_outbox_refused"), Some(2));
    assert_eq!(tag(&edge, "team/app", &late.digest).body, late.manifest);
    let id = |place: usize| refused[place]["id"].to_string();
    // A limited edge knows no administrator, but it knows the users who may push.
    tests::principal::create_user(&cluster.nodes[0], DEFAULT_ACCOUNT, "site");
    command_output(&cluster.nodes[0], DEFAULT_ACCOUNT, &["grant", "site", "push", "team/*"]);
    let as_site = |arguments: &[&str]| {
        let mut command = std::process::Command::new(tests::server::shoal_binary());
        command.args(["edge", "outbox"]).args(arguments).args(["--url", &edge.url()]);
        command.env("SHOAL_USER", "site").env("SHOAL_PASSWORD", "the password of site");
        command.output().expect("a result")
    };
    wait_until("the edge to know the grant", CLUSTER_TIMEOUT, || as_site(&["list"]).status.success());
    let shown = String::from_utf8(as_site(&["list"]).stdout).expect("a text");
    assert!(shown.contains("team/app") && !shown.contains("secret"), "{shown}");
    assert!(!as_site(&["retry", &id(1)]).status.success());
    assert!(!as_site(&["drop", &id(0), "--yes"]).status.success());
    assert!(as_site(&["retry", &id(0), "--force"]).status.success());
    wait_until("the forced push to be delivered", CLUSTER_TIMEOUT, || {
        cluster.nodes.iter().chain([&edge]).all(|node| tag(node, "team/app", "moving").body == late.manifest)
    });
    assert!(run_shoal(&edge, &["edge", "outbox", "drop", &id(1)]).status.success());
    wait_until("the outbox to need no space", CLUSTER_TIMEOUT, || {
        metric(&edge, "shoal_outbox_bytes") == Some(0)
    });
    assert_eq!(run_shoal(&edge, &["edge", "outbox", "drop", &id(1)]).status.code(), Some(1));
}

#[test]
fn a_push_that_began_while_an_edge_was_cut_off_ends_when_it_is_linked() {
    let mut cluster = Cluster::start(1);
    let edge = edge(&mut cluster, "4MiB");
    kill_cluster(&mut cluster);
    let image = Image::new("team/app");
    edge.root().push_blob("team/app", &image.config);
    let location = edge.root().start_upload("team/app");
    edge.root().patch(&location).body(&image.layer[..1000]).send().assert_status(202);
    // A push that exceeds the outbox's size is refused.
    let much = unique_bytes(5 << 20);
    let target = format!("/v2/team/app/blobs/uploads/?digest={}", sha256(&much));
    let refused = edge.root().post(target).body(much).send();
    refused.assert_error(507, "UNAVAILABLE");
    assert!(refused.text().contains("4.0 MiB are allowed"), "{}", refused.text());
    restart_cluster(&mut cluster);
    let is_linked = || edge.root().get("/v2/team/app/tags/list").send().status == 404;
    wait_until("the edge to be online again", CLUSTER_TIMEOUT, is_linked);
    let end = format!("{location}?digest={}", sha256(&image.layer));
    edge.root().put(end).body(&image.layer[1000..]).send().assert_status(201);
    let put = edge.root().put_manifest("team/app", "v1", media_type::IMAGE, &image.manifest);
    put.assert_status(201);
    assert_eq!(put.header("warning"), Some(STORED_LOCALLY_WARNING));
    // The cluster has the tag a moment earlier, while a new push would still go behind this one.
    wait_until("the outbox to be empty", CLUSTER_TIMEOUT, || listed(&edge).is_empty());
    assert_pulled(&cluster.nodes[0], &image, "v1", None);
    // Now the edge is online, so new pushes go directly to the cluster.
    let next = edge.root().push_image("team/app", "v1");
    assert_pulled(&cluster.nodes[0], &next, "v1", None);
    assert_pulled(&edge, &next, "v1", None);
}

#[test]
fn a_build_cache_is_delivered_with_the_layers_that_its_index_lists() {
    let mut cluster = Cluster::start(1);
    let edge = edge(&mut cluster, "1GiB");
    kill_cluster(&mut cluster);
    let (root, layer) = (edge.root(), unique_bytes(100));
    let path = format!("/v2/team/app/blobs/{}", sha256(&layer));
    // Helm checks with a token for pulls what it has to send.
    let helm = tests::http::Client::bearer(edge.host(), &root.token(&["repository:team/app:pull"]));
    wait_until("the layer to count as missing", CLUSTER_TIMEOUT, || helm.head(&path).send().status == 404);
    root.push_blob("team/app", &layer);
    let index = content::json_bytes(&content::index(&[content::descriptor(media_type::LAYER, &layer)]));
    root.put_manifest("team/app", "cache", media_type::INDEX, &index).assert_status(201);

    restart_cluster(&mut cluster);
    wait_until("the delivery", CLUSTER_TIMEOUT, || tag(&cluster.nodes[0], "team/app", "cache").status == 200);
    assert_eq!(cluster.nodes[0].root().get(&path).send().assert_status(200).body, layer);
}

/// Returns cosign's list of these signatures, whose layers it pushes.
fn signatures(node: &Server, layers: &[&[u8]]) -> Vec<u8> {
    let (root, config) = (node.root(), b"{}");
    layers.iter().chain([&&config[..]]).for_each(|bytes| _ = root.push_blob("team/app", bytes));
    let mut list = content::image(config, layers);
    for layer in list["layers"].as_array_mut().expect("layers") {
        layer["mediaType"] = "application/vnd.dev.cosign.simplesigning.v1+json".into();
    }
    content::json_bytes(&list)
}

#[test]
fn a_delivery_replaces_no_signatures_and_a_retry_sends_the_whole_image() {
    let mut cluster = Cluster::start(1);
    let mut edge = edge(&mut cluster, "1GiB");
    let [grown, shrunk, withdrawn] = ["a", "b", "c"].map(|name| {
        let image = cluster.nodes[0].root().push_image("team/app", name);
        let tag = format!("{}.sig", image.digest.replace(':', "-"));
        cluster.nodes[0].root().put_image(
            "team/app",
            &tag,
            &signatures(&cluster.nodes[0], &[name.as_bytes()]),
        );
        self::tag(&edge, "team/app", &tag).assert_status(200);
        tag
    });
    kill_cluster(&mut cluster);
    edge.root().put_image("team/app", &grown, &signatures(&edge, &[b"a", b"edge"]));
    edge.root().put_image("team/app", &grown, &signatures(&edge, &[b"a", b"edge", b"again"]));
    edge.root().put_image("team/app", &shrunk, &signatures(&edge, &[b"b", b"edge"]));
    edge.root().put_image("team/app", &withdrawn, &signatures(&edge, &[b"edge"]));
    let [index, platform, _] = edge.root().push_platforms("team/app", "v1");
    let pushes = listed(&edge);
    let id = pushes.iter().find(|push| push["digest"] == platform).expect("the platform")["id"].to_string();
    let dropped = run_shoal(&edge, &["edge", "outbox", "drop", &id]);
    assert!(String::from_utf8_lossy(&dropped.stderr).contains("needs this platform"), "{dropped:?}");
    let signed = format!("{}.sig", index.replace(':', "-"));
    edge.root().put_image("team/app", &signed, &signatures(&edge, &[b"index"]));
    edge.kill();

    restart_cluster(&mut cluster);
    let node = &cluster.nodes[0];
    push_when_ready(node, "team/app", "v1");
    node.root().put_image("team/app", &grown, &signatures(node, &[b"a", b"centre"]));
    node.root().put_image("team/app", &shrunk, &signatures(node, &[b"centre"]));
    node.root().put_image("team/app", &withdrawn, &signatures(node, &[b"c", b"centre"]));
    edge.restart();
    let set_aside = || {
        wait_until("the deliveries", CLUSTER_TIMEOUT, || {
            listed(&edge).iter().all(|push| !push["refused"].is_null())
        });
        listed(&edge)
    };
    let count = |name: &str| tag(node, "team/app", name).json()["layers"].as_array().map(Vec::len);
    let refused = set_aside();
    assert_eq!((refused.len(), count(&grown), count(&shrunk)), (3, Some(4), Some(1)), "{refused:?}");
    assert_eq!(count(&withdrawn), Some(2));

    // As a rule for untagged images does
    for part in [platform.clone(), sha256(&tag(node, "team/app", &signed).body)] {
        command_output(
            node,
            DEFAULT_ACCOUNT,
            &["image", "delete", &format!("team/app@{part}"), "--permanent", "--yes"],
        );
    }
    for push in refused {
        let retried = run_shoal(&edge, &["edge", "outbox", "retry", &push["id"].to_string(), "--force"]);
        assert!(retried.status.success(), "{}", String::from_utf8_lossy(&retried.stderr));
    }
    assert_eq!(set_aside(), [] as [Value; 0]);
    assert_eq!((count(&shrunk), count(&withdrawn), count(&signed)), (Some(3), Some(1), Some(1)));
    assert_eq!(sha256(&tag(node, "team/app", "v1").body), index);
    tag(node, "team/app", &platform).assert_status(200);
    wait_until("the outbox to be empty", CLUSTER_TIMEOUT, || metric(&edge, "shoal_outbox_bytes") == Some(0));
}

#[test]
fn an_outbox_relies_neither_on_layers_nor_on_platforms_that_only_the_cluster_has() {
    let mut cluster = Cluster::start(1);
    let mut edge = edge(&mut cluster, "64MiB");
    // Otherwise the tag would bring the platforms back.
    command_output(&cluster.nodes[0], DEFAULT_ACCOUNT, &["quota", "set", "trash-hours", "0"]);
    let unpulled = cluster.nodes[0].root().push_image("team/app", "unpulled");
    let manifests = cluster.nodes[0].root().push_platforms("team/app", "rc");
    let index = tag(&edge, "team/app", "rc");
    kill_cluster(&mut cluster);
    let layer = format!("/v2/team/app/blobs/{}", sha256(&unpulled.layer));
    wait_until("the layer to count as missing", CLUSTER_TIMEOUT, || {
        edge.root().head(&layer).send().status == 404
    });
    edge.root().put_manifest("team/app", "prod", media_type::INDEX, &index.body).assert_status(201);
    edge.kill();

    restart_cluster(&mut cluster);
    let root = cluster.nodes[0].root();
    let delete =
        |digest: &str| root.delete(format!("/v2/team/app/manifests/{digest}")).send_until_available();
    delete(&sha256(&index.body)).assert_status(202);
    manifests.iter().for_each(|digest| drop(delete(digest)));
    edge.restart();
    wait_until("the push to be set aside", CLUSTER_TIMEOUT, || {
        listed(&edge)[0]["refused"].as_str().is_some_and(|reason| reason.contains("lacks the platform"))
    });

    wait_until("the report of the edge", CLUSTER_TIMEOUT, || {
        command_output(&cluster.nodes[0], DEFAULT_ACCOUNT, &["edge", "list"]).contains("set aside")
    });
    let removal =
        run_shoal(&cluster.nodes[0], &["node", "remove", &tests::cluster::node_id(&edge).expect("an id")]);
    assert!(String::from_utf8_lossy(&removal.stderr).contains("only the outbox"), "{removal:?}");

    kill_cluster(&mut cluster);
    let waiting = Image::new("team/app");
    push_in_steps(&edge, &waiting, "v2");
    edge.kill();
    std::fs::write(edge.data_dir().join("metadata/state.db"), [1; 4096]).expect("a damaged file");
    assert!(edge.try_restart().is_err());
    assert!(edge.log().contains("only its outbox has team/app as prod, team/app as v2"), "{}", edge.log());
    restart_cluster(&mut cluster);
    std::fs::remove_dir_all(edge.data_dir().join("metadata")).expect("a deleted folder");
    let (token, arguments) = (cluster.token(&["--edge"]), &mut edge.options_mut().arguments);
    let flag = arguments.iter().position(|argument| argument == "--join").expect("a token");
    arguments[flag + 1] = token;
    edge.restart();
    wait_until("the delivery", CLUSTER_TIMEOUT, || cluster.nodes[0].root().has_manifest("team/app", "v2"));
    assert_pulled(&cluster.nodes[0], &waiting, "v2", None);
}

#[test]
fn an_outbox_neither_takes_nor_delivers_a_recalled_image() {
    let mut cluster = Cluster::start(1);
    let mut edge = edge(&mut cluster, "64MiB");
    let recall = |node: &Server, digest: &str| {
        run_shoal(node, &["recall", "add", digest, "--reason=malicious", "--yes"])
    };
    let known = Image::new("team/app");
    recall(&cluster.nodes[0], &known.digest);
    wait_until("the recall at the edge", CLUSTER_TIMEOUT, || metric(&edge, "shoal_recalls") == Some(1));
    kill_cluster(&mut cluster);
    let later = edge.root().push_image("team/app", "later");
    edge.root().push_blobs_of(&known);
    edge.root()
        .put_manifest("team/app", "known", media_type::IMAGE, &known.manifest)
        .assert_error(403, "DENIED");
    edge.kill();
    restart_cluster(&mut cluster);
    recall(&cluster.nodes[0], &sha256(&later.layer));
    edge.restart();
    wait_until("the refusal", CLUSTER_TIMEOUT, || {
        listed(&edge)[0]["refused"].to_string().contains("malicious")
    });
    tag(&cluster.nodes[0], "team/app", "later").assert_error(404, "MANIFEST_UNKNOWN");
}

#[test]
fn a_push_goes_behind_the_waiting_ones_and_a_delivery_sends_a_base_that_the_cluster_has_freed() {
    let folder = tempfile::tempdir().expect("a directory");
    let clock_file = folder.path().join("clock");
    clock::set(&clock_file, "+0");
    let mut cluster = Cluster::start_with(1, |_, options| clock::use_clock_file(options, &clock_file));
    let mut edge = edge(&mut cluster, "64MiB");
    let base = cluster.nodes[0].root().push_image("team/app", "old");
    assert_pulled(&edge, &base, "old", None);
    // With a wrong login, the deliveries wait although the link is back.
    let login = edge.options_mut().arguments.last().cloned().expect("the file of the login");
    let token = std::fs::read(&login).expect("a login");
    std::fs::write(&login, "nobody:wrong").expect("written");
    kill_cluster(&mut cluster);
    let first = Image::with_layer("team/app", base.layer.clone());
    edge.root().push_blob("team/app", &first.config);
    edge.root().put_image("team/app", "latest", &first.manifest);
    edge.stop();
    clock::set(&clock_file, "+2d");
    restart_cluster(&mut cluster);
    clock::use_clock_file(edge.options_mut(), &clock_file);
    edge.restart();
    let node = &cluster.nodes[0];
    command_output(node, DEFAULT_ACCOUNT, &["image", "delete", "team/app:old", "--permanent", "--yes"]);
    wait_until("the base to be freed", CLUSTER_TIMEOUT, || {
        run_shoal(node, &["job", "run", "collection", "--wait"]);
        tests::blob_files::blob_file(&node.data_dir(), &sha256(&base.layer)).is_none()
    });
    wait_until("the edge to be back", CLUSTER_TIMEOUT, || {
        let response = edge.root().get("/v2/team/app/manifests/old").send();
        response.status == 404 && response.header("warning").is_none()
    });
    edge.root().push_image("team/app", "latest");
    let second = edge.root().push_image("team/app", "latest");
    assert!(
        run_shoal(&edge, &["edge", "outbox", "drop", &listed(&edge)[1]["id"].to_string()]).status.success()
    );
    edge.root().delete("/v2/team/app/manifests/latest").send().assert_error(503, "UNAVAILABLE");
    edge.root().push_image("team/other", "v1");
    assert_eq!(listed(&edge).len(), 2);

    std::fs::write(&login, token).expect("written");
    wait_until("the outbox to be empty", CLUSTER_TIMEOUT, || listed(&edge).is_empty());
    assert_pulled(node, &first, &first.digest, None);
    assert_pulled(node, &second, "latest", None);
}
