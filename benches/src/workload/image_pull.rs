//! Pulls small images as a client does that has none of them: each pull has its own connection and its own login.

use std::sync::Arc;

use bytes::Bytes;
use hyper::header::{ACCEPT, AUTHORIZATION};
use hyper::{Method, Request, StatusCode};
use proto::digest::{Algorithm, Digest};
use serde_json::json;

use super::Progress;
use super::blob_push::push_missing_blob;
use super::image_push::put_manifest;
use crate::LoadError;
use crate::auth::{Credentials, authorization};
use crate::client::{Connection, Target};
use crate::content::{BlobSource, MANIFEST_TYPE, Payload, config, manifest};

const INDEX_TYPE: &str = "application/vnd.oci.image.index.v1+json";
const LAYER_BYTES: u64 = 10 << 10;
const TAG: &str = "pull";

/// Workload that pulls images in turn, each from its own repository.
pub struct ImagePull {
    server: Arc<Target>,
    credentials: Option<Credentials>,
    images: Vec<Image>,
}

struct Image {
    scope: String,
    /// `HEAD` of the tag, then the index, the manifest, the configuration and the layer.
    requests: Vec<(Method, String)>,
}

impl ImagePull {
    /// Pushes `count` images to repositories below `prefix`.
    ///
    /// # Errors
    /// Errors of the push.
    pub async fn prepare(
        connection: &mut Connection,
        prefix: &str,
        count: u32,
        credentials: Option<Credentials>,
    ) -> Result<Self, LoadError> {
        let (layers, mut images) = (BlobSource::new(LAYER_BYTES), Vec::new());
        for number in 0..count {
            images.push(push(connection, &format!("{prefix}/pull{number}"), &layers, number.into()).await?);
        }
        Ok(Self { server: Arc::new(connection.target().anonymous()), credentials, images })
    }

    pub(super) async fn step(&self, number: u64) -> Result<Progress, LoadError> {
        let image = &self.images[(number % self.images.len() as u64) as usize];
        let mut connection = Connection::open(Arc::clone(&self.server)).await?;
        let login = authorization(&mut connection, self.credentials.as_ref(), Some(&image.scope)).await?;
        let mut bytes = 0;
        for (method, path) in &image.requests {
            let mut request = Request::builder().method(method).uri(path);
            request = request.header(ACCEPT, INDEX_TYPE).header(ACCEPT, MANIFEST_TYPE);
            if let Some(login) = &login {
                request = request.header(AUTHORIZATION, login);
            }
            bytes += connection.call(request, Payload::empty(), StatusCode::OK).await?.body().len() as u64;
        }
        Ok(Progress::of(1, bytes))
    }
}

async fn push(
    connection: &mut Connection,
    repository: &str,
    layers: &BlobSource,
    unique: u128,
) -> Result<Image, LoadError> {
    let (config, layer) = (config(unique), layers.blob(unique));
    let config_path = push_missing_blob(connection, repository, &config).await?;
    let layer_path = push_missing_blob(connection, repository, &layer).await?;
    let path = |reference: &str| format!("/v2/{repository}/manifests/{reference}");
    let digest = |content: &Bytes| Digest::of(Algorithm::Sha256, content).to_string();
    let manifest = manifest(&config, &[layer], "", 0);
    let entry = json!({
        "mediaType": MANIFEST_TYPE,
        "digest": digest(&manifest),
        "size": manifest.len(),
        "platform": { "architecture": "amd64", "os": "linux" },
    });
    let index =
        Bytes::from(json!({ "schemaVersion": 2, "mediaType": INDEX_TYPE, "manifests": [entry] }).to_string());
    let (manifest_path, index_path) = (path(&digest(&manifest)), path(&digest(&index)));
    put_manifest(connection, &manifest_path, MANIFEST_TYPE, manifest).await?;
    put_manifest(connection, &path(TAG), INDEX_TYPE, index).await?;
    let reads = [index_path, manifest_path, config_path, layer_path].map(|path| (Method::GET, path));
    let requests = [(Method::HEAD, path(TAG))].into_iter().chain(reads).collect();
    Ok(Image { scope: format!("repository:{repository}:pull"), requests })
}
