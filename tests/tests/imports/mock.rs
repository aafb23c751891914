//! A source in memory, with the OCI API for pulls and without the referrers API. Tests put other answers in front.

use std::collections::BTreeMap;
use std::io;
use std::net::TcpStream;
use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::{Value, json};
use tests::content::{descriptor, index, json_bytes, media_type, sha256};
use tests::mock_server::{MockServer, ReceivedRequest, respond};
use tests::registry::Image;

use crate::imports::{created_at, days_ago};

/// Answers a request and returns `Some`, or leaves it to the source.
type Interceptor = Arc<dyn Fn(&ReceivedRequest, &mut TcpStream) -> Option<io::Result<()>> + Send + Sync>;

#[derive(Default)]
struct Content {
    /// Media types and bytes by path, such as `app/blobs/DIGEST` or `app/manifests/TAG`.
    documents: BTreeMap<String, (String, Vec<u8>)>,
    interceptor: Option<Interceptor>,
}

pub(crate) struct MockSource {
    server: MockServer,
    content: Arc<Mutex<Content>>,
}

impl MockSource {
    pub(crate) fn start() -> Self {
        Self::start_at([127, 0, 0, 1])
    }

    pub(crate) fn start_at(address: [u8; 4]) -> Self {
        let content = Arc::<Mutex<Content>>::default();
        let shared = content.clone();
        let server = MockServer::start_at(address, move |request, stream| {
            let interceptor = shared.lock().interceptor.clone();
            interceptor
                .and_then(|answer| answer(request, stream))
                .unwrap_or_else(|| shared.lock().answer(request, stream))
        });
        Self { server, content }
    }

    pub(crate) fn url(&self) -> String {
        format!("http://{}", self.server.host())
    }

    /// Replaces the answers in front of the source.
    pub(crate) fn intercept(
        &self,
        answer: impl Fn(&ReceivedRequest, &mut TcpStream) -> Option<io::Result<()>> + Send + Sync + 'static,
    ) {
        self.content.lock().interceptor = Some(Arc::new(answer));
    }

    pub(crate) fn stop_intercepting(&self) {
        self.content.lock().interceptor = None;
    }

    pub(crate) fn put(&self, path: String, media_type: &str, bytes: &[u8]) {
        self.content.lock().documents.insert(path, (media_type.to_owned(), bytes.to_vec()));
    }

    pub(crate) fn remove(&self, path: &str) {
        assert!(self.content.lock().documents.remove(path).is_some(), "{path}");
    }

    /// Stores an image under its digest and these tags.
    pub(crate) fn add(&self, image: &Image, tags: &[&str]) {
        let name = &image.repository;
        for blob in [&image.config, &image.layer] {
            self.put(format!("{name}/blobs/{}", sha256(blob)), "application/octet-stream", blob);
        }
        for reference in tags.iter().chain([&image.digest.as_str()]) {
            self.put(format!("{name}/manifests/{reference}"), media_type::IMAGE, &image.manifest);
        }
    }

    /// Stores a new image that was created some days ago.
    pub(crate) fn push(&self, repository: &str, tag: &str, age_days: u64) -> Image {
        let image = created_at(repository, days_ago(age_days));
        self.add(&image, &[tag]);
        image
    }

    /// Stores an index of new platforms, and returns these.
    pub(crate) fn push_index<const N: usize>(&self, repository: &str, tag: &str) -> [Image; N] {
        let platforms = [(); N].map(|()| created_at(repository, days_ago(1)));
        platforms.iter().for_each(|image| self.add(image, &[]));
        let list = json_bytes(&index(
            &platforms.each_ref().map(|image| descriptor(media_type::IMAGE, &image.manifest)),
        ));
        for reference in [tag, &sha256(&list)] {
            self.put(format!("{repository}/manifests/{reference}"), media_type::INDEX, &list);
        }
        platforms
    }

    /// Returns the number of requests so far with this method, and `part` in their path.
    pub(crate) fn requests(&self, method: &str, part: &str) -> usize {
        self.server
            .requests()
            .iter()
            .filter(|request| request.method == method && request.target.contains(part))
            .count()
    }
}

impl Content {
    fn answer(&self, request: &ReceivedRequest, stream: &mut TcpStream) -> io::Result<()> {
        let path = request.target.strip_prefix("/v2/").unwrap_or("other");
        let manifests = || self.documents.keys().filter_map(|path| path.split_once("/manifests/"));
        if let Some(name) = path.strip_suffix("/tags/list") {
            let tags =
                manifests().filter(|(own, tag)| *own == name && !tag.contains(':')).map(|(_, tag)| tag);
            return send_json(stream, &[], &json!({"name": name, "tags": tags.collect::<Vec<_>>()}));
        }
        match (path, self.documents.get(path)) {
            ("", _) => send_json(stream, &[], &json!({})),
            ("_catalog", _) => send_json(
                stream,
                &[],
                &json!({"repositories": manifests().map(|(name, _)| name).collect::<Vec<_>>()}),
            ),
            (_, Some((media_type, bytes))) => {
                let headers =
                    [("Content-Type", media_type.as_str()), ("Docker-Content-Digest", &sha256(bytes))];
                respond(stream, "200 OK", &headers, if request.method == "HEAD" { &[] } else { bytes })
            }
            _ => respond(stream, "404 Not Found", &[], b""),
        }
    }
}

pub(crate) fn send_json(
    stream: &mut TcpStream,
    headers: &[(&str, &str)],
    document: &Value,
) -> io::Result<()> {
    respond(stream, "200 OK", headers, document.to_string().as_bytes())
}

pub(crate) fn send_status(stream: &mut TcpStream, status: &str) -> io::Result<()> {
    respond(stream, status, &[], b"")
}
