//! Tests the admin API of repositories and images with a real node: lists, details, deletion, history and undo.

mod deletion;
mod details;
mod history;
mod lists;
mod repositories;
mod space;

use std::sync::LazyLock;

use serde_json::{Value, json};
use tests::content::{self, descriptor_of, json_bytes, media_type, sha256};
use tests::http::Client;
use tests::raw::HttpResponse;
use tests::{Server, ServerOptions, shared};

/// Returns the node that all tests share. Each test uses its own repositories.
fn node() -> &'static Server {
    static NODE: LazyLock<&'static Server> = LazyLock::new(|| shared::start(ServerOptions::default()));
    *NODE
}

/// Returns the JSON document from `GET path`.
fn get(client: &Client, path: &str) -> Value {
    client.get(path).send().assert_status(200).json()
}

/// Sends a JSON document with POST.
fn post(client: &Client, path: &str, document: &Value) -> HttpResponse {
    client.post(path).header("content-type", "application/json").body(json_bytes(document)).send()
}

/// Checks the status of a refused request, and that its message contains `words`.
fn assert_refused(answer: &HttpResponse, status: u16, words: &str) {
    answer.assert_status(status).assert_no_internal_details();
    let message = answer.json()["message"].as_str().unwrap_or_default().to_owned();
    assert!(message.contains(words), "{message}");
}

/// Pushes an image for one platform with a layer of `size` bytes. Returns its manifest.
fn push_for(client: &Client, repository: &str, architecture: &str, size: usize) -> Value {
    let layer = content::unique_bytes(size);
    let config = json!({
        "architecture": architecture, "os": "linux", "serial": content::unique_number(), "created": "2026-01-02T03:04:05Z",
        "config": {"Entrypoint": ["/app/server"], "User": "1000", "ExposedPorts": {"8080/tcp": {}}},
        "history": [{"created_by": "ENV A=b", "empty_layer": true}, {"created_by": "COPY . /app"}],
    });
    client.push_layers(repository, None, &json_bytes(&config), &[&layer])
}

/// Pushes an index with images for two platforms. Returns the digests of the index and of the images.
fn push_index(client: &Client, repository: &str, tag: &str) -> (String, [String; 2]) {
    let images = ["amd64", "arm64"].map(|architecture| push_for(client, repository, architecture, 1000));
    let entries: Vec<Value> = images
        .iter()
        .zip(["amd64", "arm64"])
        .map(|(image, architecture)| {
            let mut entry = descriptor_of(image);
            entry["platform"] = json!({"os": "linux", "architecture": architecture});
            entry
        })
        .collect();
    let index = json_bytes(&content::index(&entries));
    client.put_manifest(repository, tag, media_type::INDEX, &index).assert_status(201);
    (sha256(&index), images.map(|image| sha256(&json_bytes(&image))))
}

/// Attaches an SBOM to an image. Returns the digest of its manifest.
fn attach(client: &Client, repository: &str, subject: &str) -> String {
    let document = format!("{{\"serial\":{}}}", content::unique_number());
    client.push_blob(repository, b"{}");
    client.push_blob(repository, document.as_bytes());
    let image = client.get(format!("/v2/{repository}/manifests/{subject}")).send();
    let manifest = json_bytes(&json!({
        "schemaVersion": 2, "mediaType": media_type::IMAGE, "artifactType": "application/spdx+json",
        "config": content::descriptor(media_type::EMPTY, b"{}"),
        "layers": [content::descriptor("application/spdx+json", document.as_bytes())],
        "subject": {"mediaType": media_type::IMAGE, "digest": subject, "size": image.body.len()},
    }));
    client.put_image(repository, &sha256(&manifest), &manifest)
}

/// Returns the string `field` of each object in `list`.
fn string_fields<'a>(list: &'a Value, field: &str) -> Vec<&'a str> {
    let objects = list.as_array().expect("a list");
    objects.iter().map(|object| object[field].as_str().expect("a string")).collect()
}
