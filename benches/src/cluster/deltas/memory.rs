//! Measures the memory that a delta of a large layer needs at both ends.

use std::fs::File;
use std::io::{self, BufWriter, Read as _, Write as _};
use std::path::Path;

use anyhow::{Context, ensure};
use flate2::Compression;
use flate2::write::GzEncoder;
use proto::digest::{Algorithm, Digest, Hasher};
use serde_json::json;

use crate::cluster::Bench;
use crate::cluster::clients::{Client, pull};
use crate::cluster::far::metric;
use crate::cluster::shoal::{Cluster, NodePlacement, REPOSITORY, curl};
use crate::cluster::table::{Row, Target};
use crate::process::{ResourceMonitor, Usage};
use crate::size::MIB;

/// The versions differ once in this many bytes of text.
const CHUNK_SIZE: usize = 1 << 20;

/// `size`: about the bytes of the compressed layer.
pub(super) async fn measure(bench: &Bench, size: u64) -> anyhow::Result<Vec<Row>> {
    let dir = tempfile::tempdir_in(&bench.disk)?;
    let files = &["old", "new"].map(|name| dir.path().join(name));
    let [old, new] = std::thread::scope(|scope| {
        let writers = [0, 1].map(|version| scope.spawn(move || write_layer(&files[version], size, version)));
        writers.map(|writer| writer.join().unwrap_or_else(|_| Err(io::ErrorKind::Other.into())))
    });
    let mut cluster = Cluster::start(bench, dir.path(), NodePlacement::local(0)).await?;
    let edge = NodePlacement { region: "far".into(), deltas: Some("always"), ..NodePlacement::local(1) };
    cluster.join(vec![edge], true).await?;
    let clients: Vec<Client> = cluster.nodes.iter().map(Client::beside).collect();
    let (old, new) = (push(&clients[0], &files[0], old?)?, push(&clients[0], &files[1], new?)?);
    pull(&clients[1..], &old).await?;

    let watch =
        |node: usize| cluster.nodes[node].process.pid().map(ResourceMonitor::begin).context("a node ended");
    let (sender, edge) = (watch(0)?, watch(1)?);
    let seconds = pull(&clients[1..], &new).await?[0];
    let (sender, edge) = (sender.finish(), edge.finish());
    let rebuilt = metric(&cluster, 1, "delta_received_layer_bytes")?;
    ensure!(rebuilt >= size, "only {rebuilt} bytes came as a delta");
    let what = format!("delta of a generated layer of {} MiB", size / MIB);
    let extra =
        |usage: Usage| usage.anonymous_peak.saturating_sub(usage.anonymous_before) as f64 / MIB as f64;
    Ok(vec![
        Row::new(&what, "extra MiB at the edge", extra(edge)).target(Target::Max(128.0)),
        Row::new(&what, "extra MiB at the sender", extra(sender)).target(Target::Max(512.0)),
        Row::new(&what, "s over loopback", seconds),
    ])
}

/// Writes gzip of random words until the file has `size` bytes, and returns its digest.
fn write_layer(path: &Path, size: u64, version: usize) -> io::Result<Digest> {
    let mut gzip = GzEncoder::new(BufWriter::new(File::create(path)?), Compression::fast());
    let (mut state, mut chunk) = (1_u64, Vec::with_capacity(CHUNK_SIZE + 16));
    while gzip.get_ref().get_ref().metadata()?.len() < size {
        chunk.clear();
        chunk.extend(b"changed".iter().filter(|_| version > 0));
        for _ in 0..CHUNK_SIZE / 8 {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            // One of 4096 words, so that there are literals and matches.
            let word = (state >> 52).wrapping_mul(0x9e37_79b9_7f4a_7c15) & 0x1f1f_1f1f_1f1f_1f1f
                | 0x6060_6060_6060_6060;
            chunk.extend(word.to_le_bytes());
        }
        gzip.write_all(&chunk)?;
    }
    gzip.finish()?.flush()?;
    let (mut file, mut hasher) = (File::open(path)?, Hasher::new(Algorithm::Sha256));
    while let count @ 1.. = file.read(&mut chunk)? {
        hasher.update(&chunk[..count]);
    }
    Ok(hasher.finish())
}

/// Pushes an image with this layer, deletes the file, and returns the path of the request for the layer.
fn push(client: &Client, file: &Path, digest: Digest) -> anyhow::Result<String> {
    let send = |path: String, arguments: &[&str]| {
        let (url, user) = (format!("{}/v2/{REPOSITORY}/{path}", client.url), Cluster::user_and_password());
        let output =
            curl(&client.place, &[&["-sS", "--fail-with-body", "--user", &user, &url], arguments].concat())
                .output()?;
        ensure!(output.status.success(), "{path}: {}", String::from_utf8_lossy(&output.stdout));
        Ok(())
    };
    let config = Digest::of(Algorithm::Sha256, b"{}");
    send(format!("blobs/uploads/?digest={config}"), &["--data-binary", "{}"])?;
    let target = format!("/v2/{REPOSITORY}/blobs/uploads/?digest={digest}");
    // With `--upload-file`, curl would add the file's name to a path that ends with a slash.
    send(
        String::new(),
        &["-X", "POST", "--request-target", &target, "--upload-file", &file.display().to_string()],
    )?;
    let media_type = "application/vnd.oci.image.manifest.v1+json";
    let descriptor = |kind: &str, digest: Digest, size: u64| json!({"mediaType": format!("application/vnd.oci.image.{kind}"), "digest": digest, "size": size});
    let layers = [descriptor("layer.v1.tar+gzip", digest, file.metadata()?.len())];
    let config = descriptor("config.v1+json", config, 2);
    let manifest = json!({"schemaVersion": 2, "mediaType": media_type, "config": config, "layers": layers});
    let header = format!("content-type: {media_type}");
    send(
        "manifests/latest".to_owned(),
        &["-X", "PUT", "-H", &header, "--data-binary", &manifest.to_string()],
    )?;
    std::fs::remove_file(file)?;
    Ok(format!("/v2/{REPOSITORY}/blobs/{digest}"))
}
