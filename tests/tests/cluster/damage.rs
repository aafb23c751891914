//! Copies of blobs are damaged or deleted. No node may send wrong bytes. While one good copy exists, every node serves
//! the blob, and the damaged copies are replaced.

use std::fs;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;
use tests::Server;
use tests::blob_files::blob_file;
use tests::cluster::{CLUSTER_TIMEOUT, Cluster, run_shoal};
use tests::content::{descriptor, index, json_bytes, media_type, sha256, unique_bytes};
use tests::http::Client;
use tests::journal::random;
use tests::raw::HttpResponse;
use tests::registry::{Image, with_query};
use tests::signing_client::{SigningClient, error_type};
use tests::wait::{wait_for, wait_until};

use super::access_keys::create_access_key;

const REPOSITORY: &str = "damaged/blobs";

/// Kind of damage to a copy.
#[derive(Clone, Copy, Debug)]
enum Damage {
    /// One byte changes.
    Flip,
    /// The file is deleted.
    Remove,
}

struct Blob {
    content: Vec<u8>,
    digest: String,
}

impl Blob {
    fn push(node: &Server, size: usize) -> Self {
        let content = unique_bytes(size);
        let digest = node.root().push_blob(REPOSITORY, &content);
        Self { content, digest }
    }

    fn path(&self) -> String {
        format!("/v2/{REPOSITORY}/blobs/{}", self.digest)
    }

    /// Returns the file of the copy on `node`, if there is one.
    fn file(&self, node: &Server) -> Option<PathBuf> {
        let hex = self.digest.trim_start_matches("sha256:");
        let shard = node.data_dir().join("blobs/blobs/sha256").join(&hex[..2]);
        fs::read_dir(shard).ok()?.flatten().map(|entry| entry.path()).find(|path| {
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            name.starts_with(hex) && !name.ends_with(".pieces")
        })
    }

    fn damage(&self, node: &Server, harm: Damage, at: usize) {
        let file = self.file(node).expect("the node has a copy");
        match harm {
            Damage::Remove => fs::remove_file(file).expect("removed"),
            Damage::Flip => {
                let opened = fs::File::options().read(true).write(true).open(file).expect("the file");
                let mut byte = [0];
                opened.read_exact_at(&mut byte, at as u64).expect("read");
                opened.write_all_at(&[byte[0] ^ 1], at as u64).expect("written");
            }
        }
    }

    fn is_whole_at(&self, node: &Server) -> bool {
        self.file(node).and_then(|file| fs::read(file).ok()).is_some_and(|content| content == self.content)
    }

    /// Uploads the blob with ECR's API, and returns the response to the last step.
    fn upload_with_ecr(&self, client: &SigningClient, host: &str) -> HttpResponse {
        let upload = client.call(host, "InitiateLayerUpload", &json!({"repositoryName": REPOSITORY})).json();
        let part = json!({
            "repositoryName": REPOSITORY, "uploadId": upload["uploadId"], "partFirstByte": 0,
            "partLastByte": self.content.len() - 1, "layerPartBlob": STANDARD.encode(&self.content),
        });
        client.call(host, "UploadLayerPart", &part).assert_status(200);
        let end = json!({"repositoryName": REPOSITORY, "uploadId": upload["uploadId"], "layerDigests": [self.digest]});
        client.call_with(host, "CompleteLayerUpload", end.to_string().as_bytes(), |_| {})
    }

    fn assert_served_by(&self, node: &Server) {
        let whole = node.root().get(self.path()).send();
        whole.assert_status(200);
        assert!(whole.body == self.content, "wrong or missing bytes: {}", whole.body.len());
        let (start, end) = (self.content.len() / 3, self.content.len() * 2 / 3);
        let part = node.root().get(self.path()).header("range", format!("bytes={start}-{end}")).send();
        part.assert_status(206);
        assert!(part.body == self.content[start..=end], "wrong or missing bytes: {}", part.body.len());
    }
}

fn wait_for_copies(cluster: &mut Cluster) {
    cluster.wait_for_status("all copies to be made", |status| {
        if status["blobs_under_copied"] == 0 { Ok(()) } else { Err(status.to_string()) }
    });
}

#[test]
fn a_damaged_or_missing_copy_is_answered_from_others_and_made_again() {
    let count = if tests::registry::is_full_run() { 1000 } else { 24 };
    let mut cluster = Cluster::start(3);
    let blobs: Vec<Blob> = (0..count)
        .map(|number| Blob::push(&cluster.nodes[number % 3], (10 << 10) + random() as usize % (3 << 20)))
        .collect();
    wait_for_copies(&mut cluster);
    let mut slowest = Duration::ZERO;
    for (number, blob) in blobs.iter().enumerate() {
        let node = &cluster.nodes[(number / 2) % 3];
        if number.is_multiple_of(4) {
            // The node has just verified this copy, so it can only notice the change by the file's time stamps.
            blob.assert_served_by(node);
        }
        let harm = if number % 5 == 4 { Damage::Remove } else { Damage::Flip };
        blob.damage(node, harm, random() as usize % blob.content.len());
        assert!(!blob.is_whole_at(node), "the copy was not damaged");
        let began = Instant::now();
        blob.assert_served_by(node);
        wait_until("the copy to be replaced", CLUSTER_TIMEOUT, || blob.is_whole_at(node));
        slowest = slowest.max(began.elapsed());
        cluster.nodes.iter().for_each(|node| blob.assert_served_by(node));
    }
    let found: u64 = cluster.nodes.iter().map(|node| node.metric("shoal_blob_damaged_copies_total")).sum();
    println!(
        "    {count} copies harmed, {found} found, 0 wrong bytes, all answered and made again, slowest {slowest:?}"
    );
    assert_eq!(found, u64::try_from(count).expect("few"));
    wait_for_copies(&mut cluster);
    wait_until("no copy to be reported as damaged", CLUSTER_TIMEOUT, || {
        cluster.nodes.iter().all(|node| node.metric("shoal_blob_damaged_now") == 0)
    });
}

#[test]
fn a_blob_without_a_good_copy_is_listed_until_a_push_heals_it() {
    let mut cluster = Cluster::start(3);
    let count = if tests::registry::is_full_run() { 200 } else { 5 };
    let blobs: Vec<Blob> =
        (0..count).map(|number| Blob::push(&cluster.nodes[number % 3], 700_000 + number)).collect();
    let good = Blob::push(&cluster.nodes[0], 100_000);
    wait_for_copies(&mut cluster);
    for blob in &blobs {
        cluster
            .nodes
            .iter()
            .for_each(|node| blob.damage(node, Damage::Flip, random() as usize % blob.content.len()));
    }
    for (number, blob) in blobs.iter().enumerate() {
        for node in [number, number + 1, number + 2].map(|place| &cluster.nodes[place % 3]) {
            node.root().get(blob.path()).send().assert_refused(&[503]);
        }
    }
    let listed = wait_for("all damaged blobs to be listed", CLUSTER_TIMEOUT, || {
        let answer = cluster.run_shoal(&["blob", "damaged", "--output", "json"]);
        let text = String::from_utf8_lossy(&answer.stdout).into_owned();
        let listed: serde_json::Value = serde_json::from_str(&text).map_err(|error| error.to_string())?;
        let all = listed["blobs"].as_array().map_or(0, Vec::len);
        if all == count { Ok(listed) } else { Err(text) }
    });
    assert!(blobs.iter().all(|blob| listed.to_string().contains(&blob.digest)), "{listed}");
    assert_eq!(listed["blobs"][0]["repositories"][0], REPOSITORY);
    let status = cluster.run_shoal(&["status"]);
    assert!(String::from_utf8_lossy(&status.stdout).contains("cannot be read: see `shoal blob damaged`"));
    wait_until("one log message for each blob", CLUSTER_TIMEOUT, || {
        let logs = cluster.nodes.iter().map(Server::log);
        logs.map(|log| log.matches("no good copy of the blob is left").count()).sum::<usize>() == count
    });
    for blob in &blobs {
        for node in &cluster.nodes {
            node.root().get(blob.path()).send().assert_refused(&[503]);
            node.root().head(blob.path()).send().assert_bodyless(404);
        }
    }
    // A blob with a good copy is not listed, and can be pulled.
    assert!(!listed.to_string().contains(&good.digest));
    cluster.nodes.iter().for_each(|node| good.assert_served_by(node));
    for (number, blob) in blobs.iter().enumerate() {
        // Push to another node than the first time.
        assert_eq!(cluster.nodes[(number + 1) % 3].root().push_blob(REPOSITORY, &blob.content), blob.digest);
        let copies = cluster.nodes.iter().filter(|node| blob_file(&node.data_dir(), &blob.digest).is_some());
        assert!(copies.count() >= 2, "the push was acknowledged with only one copy");
        // The push was acknowledged, so every node must know the new copy immediately.
        cluster.nodes.iter().for_each(|node| blob.assert_served_by(node));
    }
    wait_for_copies(&mut cluster);
    wait_for("no blob to be listed", CLUSTER_TIMEOUT, || {
        let after = cluster.run_shoal(&["blob", "damaged", "--output", "json"]);
        let after: serde_json::Value = serde_json::from_slice(&after.stdout).expect("a document");
        if after["blobs"].as_array().is_some_and(Vec::is_empty) { Ok(()) } else { Err(after.to_string()) }
    });
    println!("    all copies of {count} blobs harmed: 0 wrong bytes, listed, healed by a push");
}

/// No way of asking lets a client skip a layer that is not safe, and a client that does not ask is refused. Pulls work.
fn assert_not_skipped(node: &Server, ecr: &SigningClient, blob: &Blob, image: &Image) {
    let with_scope = |scope: &str| Client::bearer(node.host(), &node.root().token(&[scope]));
    let [pusher, puller] =
        ["pull,push", "pull"].map(|verbs| with_scope(&format!("repository:{REPOSITORY}:{verbs}")));
    for path in [blob.path(), format!("/v2/{REPOSITORY}/manifests/{}", image.digest)] {
        assert_eq!([&pusher, &puller].map(|client| client.head(&path).send().status), [404, 200], "{path}");
    }
    let mount = format!("/v2/other/blobs/uploads/?mount={}&from={REPOSITORY}", blob.digest);
    node.root().post(mount).send().assert_status(202);
    let check = json!({"repositoryName": REPOSITORY, "layerDigests": [blob.digest]});
    let answer = ecr.call(node.host(), "BatchCheckLayerAvailability", &check).json();
    assert!(!answer.to_string().contains("\"AVAILABLE\""), "{answer}");
    pusher
        .put_manifest(REPOSITORY, "v2", media_type::IMAGE, &image.padded_manifest(1, 1000))
        .assert_status(503);
    let index = json_bytes(&index(&[descriptor(media_type::IMAGE, &image.manifest)]));
    pusher.put_manifest(REPOSITORY, "v2", media_type::INDEX, &index).assert_status(503);
    let copy = json_bytes(&json!({"from": format!("{REPOSITORY}:v1"), "to": "copied"}));
    let copied =
        node.root().post("/api/v1/copies").header("content-type", "application/json").body(copy).send();
    assert!(copied.assert_status(503).text().contains("too few nodes"));
    blob.assert_served_by(node);
}

/// Starts a node in each of `zones`. The last loses its copy of a blob, and for a while cannot make a new one.
fn assert_second_push_waits_for_last_node(zones: &[&str]) {
    let mut cluster = Cluster::start_with(zones.len(), |place, options| {
        let flag = options.arguments.iter().position(|argument| argument == "--zone").expect("a zone");
        options.arguments[flag + 1] = zones[place].to_owned();
    });
    let image = Image::with_layer(REPOSITORY, unique_bytes(700_000));
    cluster.nodes[0].root().push(&image, "v1");
    let blob = Blob { content: image.layer.clone(), digest: sha256(&image.layer) };
    wait_for_copies(&mut cluster);
    let (root, last) = (cluster.nodes[0].root(), &cluster.nodes[zones.len() - 1]);
    let file = blob.file(last).expect("a copy");
    let name = file.file_name().expect("a name").display();
    let obstacle = last.data_dir().join(format!("blobs/uploads/sha256-{name}.incoming"));
    fs::create_dir(&obstacle).expect("a directory in the place of the new copy");
    blob.damage(last, Damage::Remove, 0);
    last.root().get(blob.path()).send();
    wait_until("the loss to be known", CLUSTER_TIMEOUT, || last.status()["blobs_under_copied"] == 1);

    let location = with_query(&root.start_upload(REPOSITORY), &format!("digest={}", blob.digest));
    let put = root.put(location).body(blob.content.clone());
    assert_eq!([put.send().status, put.send().status], [503, 503], "the push and its repetition");
    let (_, ecr) = create_access_key(&cluster.nodes[0]);
    let refusal = blob.upload_with_ecr(&ecr, cluster.nodes[0].host()).assert_status(500).text();
    assert!(refusal.contains("Too few nodes"), "{refusal}");
    assert_not_skipped(&cluster.nodes[0], &ecr, &blob, &image);
    cluster.nodes[0].restart();
    put.send_until_available().assert_error(404, "BLOB_UPLOAD_UNKNOWN");
    fs::remove_dir(obstacle).expect("removed");
    root.push_blob(REPOSITORY, &blob.content);
    assert!(blob.is_whole_at(&cluster.nodes[zones.len() - 1]));
    assert_eq!(
        error_type(&blob.upload_with_ecr(&ecr, cluster.nodes[0].host())),
        "400 LayerAlreadyExistsException"
    );
}

#[test]
fn a_push_of_a_known_blob_waits_for_a_second_copy() {
    assert_second_push_waits_for_last_node(&["a", "a"]);
}

#[test]
fn a_push_of_a_known_blob_waits_for_a_second_zone() {
    assert_second_push_waits_for_last_node(&["a", "a", "b"]);
}

#[test]
fn a_manifest_adds_the_copies_that_its_layers_lack() {
    let mut cluster = Cluster::start(1);
    let image = Image::new(REPOSITORY);
    cluster.nodes[0].root().push_blobs_of(&image);
    // The repair of the new node looks for work only once a second.
    cluster.join().root().put_image(REPOSITORY, "v1", &image.manifest);
    let blob = Blob { content: image.layer.clone(), digest: sha256(&image.layer) };
    assert!(cluster.nodes.iter().all(|node| blob.is_whole_at(node)));
}

/// Scrubs all copies of a node and waits for the end. Returns the number of bytes checked and of damaged copies found.
fn scrub(node: &Server) -> (u64, u64) {
    let answer = run_shoal(node, &["scrub", "start", "--wait", "--output", "json"]);
    let scrub: serde_json::Value = serde_json::from_slice(&answer.stdout)
        .unwrap_or_else(|_| panic!("{}", String::from_utf8_lossy(&answer.stderr)));
    assert_eq!(scrub["running"], false, "{scrub}");
    (scrub["checked_bytes"].as_u64().expect("a number"), scrub["found"].as_u64().expect("a number"))
}

#[test]
fn a_scrub_finds_every_changed_byte_and_the_copies_are_made_again() {
    let (count, size) = if tests::registry::is_full_run() { (1000, 2 << 20) } else { (60, 1 << 20) };
    let mut cluster = Cluster::start(3);
    let blobs: Vec<Blob> = (0..count)
        .map(|number| Blob::push(&cluster.nodes[number % 3], 1 + random() as usize % size))
        .collect();
    wait_for_copies(&mut cluster);
    let stored: u64 = blobs.iter().map(|blob| blob.content.len() as u64).sum();
    // Without damage, the scrub must find nothing.
    for node in &cluster.nodes {
        assert_eq!(scrub(node), (stored, 0));
    }
    for (number, blob) in blobs.iter().enumerate() {
        blob.damage(&cluster.nodes[number % 3], Damage::Flip, random() as usize % blob.content.len());
    }
    let began = Instant::now();
    let found: u64 = cluster.nodes.iter().map(|node| scrub(node).1).sum();
    let took = began.elapsed();
    assert_eq!(found, u64::try_from(count).expect("few"), "not every changed byte was found");
    for blob in &blobs {
        wait_until("every copy to be replaced", CLUSTER_TIMEOUT, || {
            cluster.nodes.iter().all(|node| blob.is_whole_at(node))
        });
    }
    let healed = began.elapsed();
    let rate = 3.0 * stored as f64 / took.as_secs_f64() / f64::from(1 << 20);
    println!("    {found} of {count} changed bytes found at {rate:.0} MiB/s, made again after {healed:?}");
    // The state of the scrub survives a restart.
    let show = |node: &Server| {
        let shown = run_shoal(node, &["scrub", "show", "--output", "json"]);
        serde_json::from_slice::<serde_json::Value>(&shown.stdout).expect("a document")
    };
    let before = show(&cluster.nodes[0]);
    assert!(before["ended_ms"].as_u64().is_some(), "{before}");
    cluster.nodes[0].restart();
    assert_eq!(show(&cluster.nodes[0])["ended_ms"], before["ended_ms"]);
}
