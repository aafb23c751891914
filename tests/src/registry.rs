//! Common steps with a registry: push, list, log in, and check error responses.

use crate::cluster::CLUSTER_TIMEOUT;
use crate::content::{self, media_type, sha256, unique_bytes, unique_number};
use crate::http::{Client, Request};
use crate::raw::HttpResponse;
use crate::wait::wait_for;

/// Texts that reveal internal details and must not appear in a response.
const INTERNAL_DETAILS: [&str; 8] =
    ["panicked", ".rs:", "RUST_BACKTRACE", "/tmp/", "/root/", "thread '", "os error", "No such file"];

/// Returns whether `SHOAL_TEST_FULL=1` is set. Long tests then use the full sizes and times of the specification.
pub fn is_full_run() -> bool {
    std::env::var_os("SHOAL_TEST_FULL").is_some_and(|value| value == "1")
}

/// A test image with one layer.
#[derive(Clone, Debug)]
pub struct Image {
    pub repository: String,
    pub config: Vec<u8>,
    pub layer: Vec<u8>,
    pub manifest: Vec<u8>,
    pub digest: String,
}

impl Image {
    /// Creates an image with unique content. Does not push it.
    pub fn new(repository: &str) -> Self {
        Self::with_layer(repository, unique_bytes(2048))
    }

    /// Creates an image with this layer and a unique configuration. Does not push it.
    pub fn with_layer(repository: &str, layer: Vec<u8>) -> Self {
        let config =
            format!("{{\"architecture\":\"amd64\",\"os\":\"linux\",\"serial\":{}}}", unique_number())
                .into_bytes();
        let manifest = content::json_bytes(&content::image(&config, &[&layer]));
        let digest = sha256(&manifest);
        Self { repository: repository.to_owned(), config, layer, manifest, digest }
    }

    /// Returns the manifest with `number` and random padding, about `size` bytes in all. A few such manifests fill a
    /// log.
    pub fn padded_manifest(&self, number: usize, size: usize) -> Vec<u8> {
        let mut manifest: serde_json::Value = serde_json::from_slice(&self.manifest).expect("a manifest");
        let padding: String = unique_bytes(size / 2).iter().map(|byte| format!("{byte:02x}")).collect();
        manifest["annotations"] = serde_json::json!({"number": number.to_string(), "padding": padding});
        content::json_bytes(&manifest)
    }
}

/// Returns a unique repository name; `area` is its first component.
pub fn unique_repository(area: &str) -> String {
    format!("{area}/r{}", unique_number())
}

impl Request<'_> {
    /// Like [`Request::send`], but repeats the request while the response asks for that with 429 or 503 and
    /// `Retry-After`. On a busy machine, a cluster may be without a leader for some seconds. Use this for requests that
    /// must succeed in the end.
    pub fn send_until_available(&self) -> HttpResponse {
        wait_for("a response that asks for no repetition", CLUSTER_TIMEOUT, || {
            let answer = self.send();
            let must_repeat = matches!(answer.status, 429 | 503) && answer.header("retry-after").is_some();
            if must_repeat { Err(format!("{}: {}", answer.status, answer.text())) } else { Ok(answer) }
        })
    }
}

impl Client {
    /// Pushes an index of two new platforms. Returns the digests of the index and of the platforms.
    pub fn push_platforms(&self, repository: &str, tag: &str) -> [String; 3] {
        let platforms = [Image::new(repository), Image::new(repository)];
        let entries = platforms.each_ref().map(|image| {
            self.push_blobs_of(image);
            self.put_image(repository, &image.digest, &image.manifest);
            content::descriptor(media_type::IMAGE, &image.manifest)
        });
        let index = content::json_bytes(&content::index(&entries));
        self.put_manifest(repository, tag, media_type::INDEX, &index).assert_status(201);
        let [first, second] = platforms.map(|image| image.digest);
        [sha256(&index), first, second]
    }

    /// Whether the repository has this tag or digest. Shoal counts the request as a pull.
    pub fn has_manifest(&self, repository: &str, reference: &str) -> bool {
        let accept = [media_type::IMAGE, media_type::INDEX].join(", ");
        let status = self
            .head(format!("/v2/{repository}/manifests/{reference}"))
            .header("accept", accept)
            .send()
            .status;
        assert!(status == 200 || status == 404, "status {status} for {repository} {reference}");
        status == 200
    }

    /// Pushes a blob with one request and returns its digest. Panics unless the status is 201.
    pub fn push_blob(&self, repository: &str, bytes: &[u8]) -> String {
        let digest = sha256(bytes);
        let post = self.post(format!("/v2/{repository}/blobs/uploads/?digest={digest}")).body(bytes);
        post.send_until_available().assert_status(201);
        digest
    }

    /// Starts an upload and returns its location.
    pub fn start_upload(&self, repository: &str) -> String {
        let answer = self.post(format!("/v2/{repository}/blobs/uploads/")).send_until_available();
        answer.assert_status(202);
        answer.location()
    }

    /// Puts a manifest. The caller checks the response.
    pub fn put_manifest(
        &self,
        repository: &str,
        reference: &str,
        media_type: &str,
        bytes: &[u8],
    ) -> HttpResponse {
        self.manifest_request(repository, reference, media_type, bytes).send()
    }

    fn manifest_request(
        &self,
        repository: &str,
        reference: &str,
        media_type: &str,
        bytes: &[u8],
    ) -> Request<'_> {
        let target = format!("/v2/{repository}/manifests/{reference}");
        self.put(target).header("Content-Type", media_type).body(bytes)
    }

    /// Puts an image manifest whose blobs were pushed before. Returns its digest. Panics unless the status is 201.
    pub fn put_image(&self, repository: &str, reference: &str, bytes: &[u8]) -> String {
        let put = self.manifest_request(repository, reference, media_type::IMAGE, bytes);
        put.send_until_available().assert_status(201);
        sha256(bytes)
    }

    /// Pushes the blobs of `image`, but not its manifest.
    pub fn push_blobs_of(&self, image: &Image) {
        self.push_blob(&image.repository, &image.config);
        self.push_blob(&image.repository, &image.layer);
    }

    /// Pushes a new image with a tag.
    pub fn push_image(&self, repository: &str, tag: &str) -> Image {
        let image = Image::new(repository);
        self.push(&image, tag);
        image
    }

    /// Pushes `image` with its blobs. Returns its digest.
    pub fn push(&self, image: &Image, tag: &str) -> String {
        self.push_blobs_of(image);
        self.put_image(&image.repository, tag, &image.manifest)
    }

    /// Pushes an image of these blobs, by its digest if it has no tag. Returns its manifest.
    pub fn push_layers(
        &self,
        repository: &str,
        tag: Option<&str>,
        config: &[u8],
        layers: &[&[u8]],
    ) -> serde_json::Value {
        for blob in std::iter::once(&config).chain(layers) {
            self.push_blob(repository, blob);
        }
        let manifest = content::image(config, layers);
        let bytes = content::json_bytes(&manifest);
        self.put_image(repository, tag.unwrap_or(&sha256(&bytes)), &bytes);
        manifest
    }

    /// Pushes a list of signatures in cosign's form, and returns it.
    pub fn push_signatures(&self, repository: &str, tag: &str, payloads: &[&[u8]]) -> serde_json::Value {
        let mut list = self.push_layers(repository, None, b"{}", payloads);
        for layer in list["layers"].as_array_mut().into_iter().flatten() {
            layer["mediaType"] = "application/vnd.dev.cosign.simplesigning.v1+json".into();
        }
        self.put_image(repository, tag, &content::json_bytes(&list));
        list
    }

    /// Checks that the node works: pushes and pulls an image.
    pub fn assert_serves(&self) {
        let repository = unique_repository("alive");
        // Logins and uploads of others must not lock this client out. The steps below would repeat a request after 429.
        let started = self.post(format!("/v2/{repository}/blobs/uploads/")).send();
        assert_ne!(started.status, 429, "{}", started.text());
        if started.status == 202 {
            self.delete(started.location()).send();
        }
        let image = self.push_image(&repository, "v1");
        let manifest = self.get(format!("/v2/{repository}/manifests/v1")).send_until_available();
        manifest.assert_status(200);
        assert_eq!(manifest.body, image.manifest);
        let layer = self.get(format!("/v2/{repository}/blobs/{}", sha256(&image.layer)));
        let layer = layer.send_until_available();
        layer.assert_status(200);
        assert_eq!(layer.body, image.layer);
    }

    /// Returns the status of the cluster as this client's node reports it, or the reason why it does not.
    pub fn try_status(&self) -> Result<serde_json::Value, String> {
        match self.get("/api/v1/status").try_send() {
            Ok(answer) if answer.status == 200 && answer.complete => Ok(answer.json()),
            Ok(answer) => Err(format!("{}: {}", answer.status, answer.text())),
            Err(error) => Err(error.to_string()),
        }
    }

    /// Returns the first page of `tags/list`.
    pub fn tags(&self, repository: &str) -> Vec<String> {
        let answer = self.get(format!("/v2/{repository}/tags/list")).send_until_available();
        answer.assert_status(200);
        answer.strings("tags")
    }

    /// Returns the descriptors of the manifests that refer to `digest`.
    pub fn referrers(&self, repository: &str, digest: &str) -> Vec<serde_json::Value> {
        let answer = self.get(format!("/v2/{repository}/referrers/{digest}")).send_until_available();
        answer.assert_status(200);
        match answer.json()["manifests"].as_array() {
            Some(list) => list.clone(),
            None => panic!("no array of manifests: {}", answer.text()),
        }
    }

    /// Gets a bearer token for `scopes`, using this client's credentials.
    pub fn token(&self, scopes: &[&str]) -> String {
        let scopes: String = scopes.iter().map(|scope| format!("&scope={scope}")).collect();
        let answer = self.get(format!("/token?service=shoal{scopes}")).send_until_available();
        answer.assert_status(200);
        match answer.json()["token"].as_str() {
            Some(token) => token.to_owned(),
            None => panic!("no token: {}", answer.text()),
        }
    }

    /// Logs in with a form, as containerd does. `fields` follows `grant_type=password` and the credentials.
    pub fn log_in_by_form(&self, user: &str, password: &str, fields: &str) -> HttpResponse {
        let encode = |text: &str| text.bytes().map(|byte| format!("%{byte:02X}")).collect::<String>();
        let (user, password) = (encode(user), encode(password));
        let form = format!("grant_type=password&service=shoal&username={user}&password={password}&{fields}");
        self.post("/token").header("Content-Type", "application/x-www-form-urlencoded").body(form).send()
    }
}

impl HttpResponse {
    /// Panics unless the response has this status.
    pub fn assert_status(&self, status: u16) -> &Self {
        assert_eq!(self.status, status, "headers {:?}, body {}", self.headers, self.beginning());
        self
    }

    /// Panics unless this is an OCI error response with this status and code that reveals no internal details.
    pub fn assert_error(&self, status: u16, code: &str) -> &Self {
        self.assert_refused(&[status]);
        assert!(self.codes().iter().any(|found| found == code), "expected {code}: {}", self.beginning());
        self
    }

    /// Panics unless this is an OCI error response with one of these statuses that reveals no internal details.
    pub fn assert_refused(&self, statuses: &[u16]) -> &Self {
        assert!(
            statuses.contains(&self.status),
            "{} is none of {statuses:?}: {}",
            self.status,
            self.beginning()
        );
        assert!(!self.codes().is_empty(), "no errors[] in {:?} {}", self.headers, self.beginning());
        assert_eq!(self.header("content-type"), Some("application/json"), "{:?}", self.headers);
        assert_eq!(self.header("x-content-type-options"), Some("nosniff"), "{:?}", self.headers);
        self.assert_no_internal_details();
        self
    }

    /// Panics unless this is a response with this status and without a body, as for `HEAD`.
    pub fn assert_bodyless(&self, status: u16) -> &Self {
        self.assert_status(status);
        assert!(self.body.is_empty(), "HEAD with a body");
        self
    }

    /// Panics if the response reveals internal details.
    pub fn assert_no_internal_details(&self) -> &Self {
        let whole = format!("{:?} {}", self.headers, self.text());
        for text in INTERNAL_DETAILS {
            assert!(!whole.contains(text), "reveals internal details ({text}): {whole}");
        }
        self
    }

    /// Returns the codes in `errors[]`.
    pub fn codes(&self) -> Vec<String> {
        let body = self.json();
        let errors = body["errors"].as_array().map(Vec::as_slice).unwrap_or_default();
        errors.iter().filter_map(|error| error["code"].as_str().map(str::to_owned)).collect()
    }

    /// Returns the strings in the array `field`.
    pub fn strings(&self, field: &str) -> Vec<String> {
        let body = self.json();
        let Some(values) = body[field].as_array() else {
            panic!("{field} is no array: {}", self.beginning());
        };
        let text = |value: &serde_json::Value| match value.as_str() {
            Some(text) => text.to_owned(),
            None => panic!("{field} holds {value}"),
        };
        values.iter().map(text).collect()
    }

    /// Returns the `Location` header, which must be relative.
    pub fn location(&self) -> String {
        match self.header("location") {
            Some(location) if location.starts_with("/v2/") => location.to_owned(),
            other => panic!("expected a relative Location, found {other:?}"),
        }
    }

    /// Returns the target of `Link: <…>; rel="next"`. Panics if there is a `Link` of another form.
    pub fn next_page(&self) -> Option<String> {
        let link = self.header("link")?;
        match link.strip_prefix('<').and_then(|rest| rest.strip_suffix(">; rel=\"next\"")) {
            Some(target) if target.starts_with("/v2/") => Some(target.to_owned()),
            _ => panic!("unexpected Link: {link}"),
        }
    }

    fn beginning(&self) -> String {
        self.text().chars().take(600).collect()
    }
}

/// Adds a query parameter to `location`.
pub fn with_query(location: &str, parameter: &str) -> String {
    let separator = if location.contains('?') { '&' } else { '?' };
    format!("{location}{separator}{parameter}")
}
