//! An upstream registry in memory, whose tags, images and failures a test sets. All repositories have the same content.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::content::{media_type, sha256};
use crate::mock_server::{MockServer, respond};
use crate::registry::Image;

#[derive(Debug, Default)]
struct Content {
    /// Manifests and blobs, by tag or digest.
    stored: BTreeMap<String, Vec<u8>>,
    failure: Option<u16>,
}

#[derive(Debug)]
pub struct MockUpstream {
    pub server: MockServer,
    content: Arc<Mutex<Content>>,
    /// Requests for blobs wait while a test holds this lock.
    pub blobs: Arc<Mutex<()>>,
}

impl MockUpstream {
    pub fn start() -> Self {
        let content = Arc::<Mutex<Content>>::default();
        let blobs = Arc::<Mutex<()>>::default();
        let (shared, gate) = (content.clone(), blobs.clone());
        let server = MockServer::start(move |request, stream| {
            if request.target.contains("/blobs/") {
                drop(gate.lock());
            }
            let content = shared.lock();
            let name =
                request.target.split('?').next().and_then(|path| path.rsplit('/').next()).unwrap_or_default();
            let found = content.stored.get(name).filter(|_| !request.target.contains("/referrers/"));
            let mut response = Vec::new();
            match (content.failure, found) {
                (Some(status), _) => {
                    // After 401, the token server refuses too, as that of GitHub does for a private repository.
                    let realm = format!(
                        "Bearer realm=\"http://{}/token\"",
                        request.header("host").unwrap_or_default()
                    );
                    respond(
                        &mut response,
                        &format!("{status} No"),
                        &[("WWW-Authenticate", &realm), ("Retry-After", "1")],
                        b"",
                    )?;
                }
                (None, None) => respond(
                    &mut response,
                    if name.is_empty() { "200 OK" } else { "404 Not Found" },
                    &[],
                    b"",
                )?,
                (None, Some(bytes)) => {
                    let document: serde_json::Value = serde_json::from_slice(bytes).unwrap_or_default();
                    let kind = document["mediaType"].as_str().unwrap_or(media_type::LAYER);
                    respond(
                        &mut response,
                        "200 OK",
                        &[("Content-Type", kind), ("Docker-Content-Digest", &sha256(bytes))],
                        bytes,
                    )?;
                    response
                        .truncate(response.len() - if request.method == "HEAD" { bytes.len() } else { 0 });
                }
            }
            drop(content);
            stream.write_all(&response)
        });
        Self { server, content, blobs }
    }

    pub fn url(&self) -> String {
        format!("http://{}", self.server.host())
    }

    /// Stores a manifest or a blob under a tag or its digest.
    pub fn put(&self, name: &str, bytes: &[u8]) {
        self.content.lock().stored.insert(name.to_owned(), bytes.to_vec());
    }

    /// The former image of the tag stays available by its digest.
    pub fn publish(&self, tag: &str, image: &Image) {
        [&image.config, &image.layer, &image.manifest]
            .into_iter()
            .for_each(|bytes| self.put(&sha256(bytes), bytes));
        self.put(tag, &image.manifest);
    }

    pub fn delete(&self, name: &str) {
        self.content.lock().stored.remove(name);
    }

    /// Answers all requests with this status, or normally again.
    pub fn fail(&self, status: Option<u16>) {
        self.content.lock().failure = status;
    }

    /// Returns the number of requests with this method whose target contains `text`.
    pub fn count(&self, method: &str, text: &str) -> usize {
        self.server
            .requests()
            .iter()
            .filter(|request| request.method == method && request.target.contains(text))
            .count()
    }
}
