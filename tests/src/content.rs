//! Content for tests to push: manifests, indexes, and blobs with unique bytes.

use std::fmt::Write;
use std::sync::atomic::{AtomicU64, Ordering};

use aws_lc_rs::digest::{SHA256, SHA512, digest};
use serde_json::{Value, json};

pub mod media_type {
    /// OCI image manifest.
    pub const IMAGE: &str = "application/vnd.oci.image.manifest.v1+json";
    /// OCI index.
    pub const INDEX: &str = "application/vnd.oci.image.index.v1+json";
    /// Docker image manifest.
    pub const DOCKER_IMAGE: &str = "application/vnd.docker.distribution.manifest.v2+json";
    /// Docker manifest list.
    pub const DOCKER_LIST: &str = "application/vnd.docker.distribution.manifest.list.v2+json";
    /// OCI image configuration.
    pub const CONFIG: &str = "application/vnd.oci.image.config.v1+json";
    /// OCI layer.
    pub const LAYER: &str = "application/vnd.oci.image.layer.v1.tar+gzip";
    /// OCI empty JSON document.
    pub const EMPTY: &str = "application/vnd.oci.empty.v1+json";
}

/// Digest that clients request to check whether a registry supports the referrers API.
pub const ZERO_DIGEST: &str = "sha256:0000000000000000000000000000000000000000000000000000000000000000";

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    })
}

/// Returns `sha256:<hex>` of `bytes`.
pub fn sha256(bytes: &[u8]) -> String {
    format!("sha256:{}", hex(digest(&SHA256, bytes).as_ref()))
}

/// Returns `sha512:<hex>` of `bytes`.
pub fn sha512(bytes: &[u8]) -> String {
    format!("sha512:{}", hex(digest(&SHA512, bytes).as_ref()))
}

/// Returns a number that is unique in this process.
pub fn unique_number() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

/// Returns `size` pseudorandom bytes that differ from those of every other call.
pub fn unique_bytes(size: usize) -> Vec<u8> {
    let mut state =
        (unique_number() << 32 | u64::from(std::process::id())).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    let mut bytes = Vec::with_capacity(size.next_multiple_of(8));
    // A plain loop: iterator adapters take several times as long in a debug build.
    while bytes.len() < size {
        // xorshift64*: fast, and random enough for tests.
        state ^= state >> 12;
        state ^= state << 25;
        state ^= state >> 27;
        bytes.extend_from_slice(&state.wrapping_mul(0x2545_F491_4F6C_DD1D).to_be_bytes());
    }
    bytes.truncate(size);
    bytes
}

pub fn descriptor(media_type: &str, bytes: &[u8]) -> Value {
    json!({"mediaType": media_type, "digest": sha256(bytes), "size": bytes.len()})
}

/// Returns an image manifest with a configuration and layers.
pub fn image(config: &[u8], layers: &[&[u8]]) -> Value {
    let layers: Vec<Value> = layers.iter().map(|layer| descriptor(media_type::LAYER, layer)).collect();
    json!({
        "schemaVersion": 2,
        "mediaType": media_type::IMAGE,
        "config": descriptor(media_type::CONFIG, config),
        "layers": layers,
    })
}

/// Returns an index with the descriptors `children`.
pub fn index(children: &[Value]) -> Value {
    json!({"schemaVersion": 2, "mediaType": media_type::INDEX, "manifests": children})
}

/// Returns a descriptor of a manifest, as [`json_bytes`] writes it.
pub fn descriptor_of(manifest: &Value) -> Value {
    let media_type = manifest["mediaType"].as_str().unwrap_or(media_type::IMAGE);
    descriptor(media_type, &json_bytes(manifest))
}

/// Serializes a JSON document.
pub fn json_bytes(document: &Value) -> Vec<u8> {
    document.to_string().into_bytes()
}

/// Returns a zip archive with one advisory, as `shoal vulndb import` reads it.
pub fn advisory_archive(advisory: &Value) -> Vec<u8> {
    let mut archive = zip::ZipWriter::new(std::io::Cursor::new(Vec::new()));
    archive.start_file("advisory.json", zip::write::SimpleFileOptions::default()).expect("an entry");
    serde_json::to_writer(&mut archive, advisory).expect("written");
    archive.finish().expect("an archive").into_inner()
}
