//! The client's side of a blob upload (OCI distribution-spec, "Pushing blobs"), without IO.
//!
//! Everything that pushes blobs uses it: exports and backups, the `shoal` command, and the outbox of an edge. Each
//! sends the requests over its own connection, and decides how long to keep trying.

use std::ops::Range;

use crate::digest::Digest;
use crate::name::RepositoryName;
use crate::range::received_bytes;

/// Bytes in one chunk. GitHub's registry accepts no larger ones, and they complete in time on a slow link.
const CHUNK_SIZE: u64 = 4 << 20;
const OCTET_STREAM: &str = "application/octet-stream";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UploadMethod {
    /// Tries a mount, then sends the blob with the final `PUT`. For bytes that can be read only once.
    Monolithic,
    /// Tries a mount, then sends chunks.
    Chunked,
    /// Sends the blob in one `PATCH`, as docker does, because some registries accept no chunks. After an interruption it
    /// continues in chunks, or begins again if the registry refuses them.
    Streamed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UploadStep {
    Start,
    Send,
    /// Asks how many bytes have arrived.
    Status,
    Finish,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UploadRequest {
    pub step: UploadStep,
    pub method: &'static str,
    /// Path with query, or the location that the registry has named.
    pub target: String,
    pub headers: Vec<(&'static str, String)>,
    /// Bytes of the blob that are the body.
    pub body: Range<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("its response to an upload has no valid Location")]
pub struct NoLocation;

#[derive(Clone, Debug)]
pub struct BlobUpload {
    name: RepositoryName,
    digest: Digest,
    size: u64,
    method: UploadMethod,
    /// `None`: the blob is stored.
    step: Option<UploadStep>,
    location: Option<String>,
    offset: u64,
    chunks: ChunkSupport,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ChunkSupport {
    NotNeeded,
    Untested,
    Accepted,
    Refused,
}

impl BlobUpload {
    pub fn new(name: &RepositoryName, digest: Digest, size: u64, method: UploadMethod) -> Self {
        let chunks =
            if method == UploadMethod::Chunked { ChunkSupport::Accepted } else { ChunkSupport::NotNeeded };
        Self {
            name: name.clone(),
            digest,
            size,
            method,
            step: Some(UploadStep::Start),
            location: None,
            offset: 0,
            chunks,
        }
    }

    pub fn repository(&self) -> &RepositoryName {
        &self.name
    }

    /// Returns where the upload continues. `None`: it has not begun.
    pub fn location(&self) -> Option<&str> {
        self.location.as_deref()
    }

    /// Returns the request to send next. `None`: the blob is stored.
    pub fn request(&self) -> Option<UploadRequest> {
        self.step.map(|step| self.request_for(step))
    }

    /// Returns a request that changes nothing, for example to renew a token before a large body.
    pub fn status_request(&self) -> UploadRequest {
        self.request_for(UploadStep::Status)
    }

    fn request_for(&self, step: UploadStep) -> UploadRequest {
        let (Self { name, digest, .. }, location) = (self, self.location.clone().unwrap_or_default());
        let (method, target, body) = match step {
            UploadStep::Start if self.method == UploadMethod::Streamed => {
                ("POST", format!("/v2/{name}/blobs/uploads/"), 0..0)
            }
            UploadStep::Start => {
                let algorithm = digest.algorithm().name();
                (
                    "POST",
                    format!("/v2/{name}/blobs/uploads/?mount={digest}&digest-algorithm={algorithm}"),
                    0..0,
                )
            }
            UploadStep::Send => ("PATCH", location, self.offset..self.end_of_send()),
            UploadStep::Status => ("GET", location, 0..0),
            UploadStep::Finish => {
                let separator = if location.contains('?') { '&' } else { '?' };
                ("PUT", format!("{location}{separator}digest={digest}"), self.offset..self.size)
            }
        };
        let mut headers = Vec::new();
        if step != UploadStep::Status {
            headers.push(("content-length", (body.end - body.start).to_string()));
        }
        if !body.is_empty() {
            headers.push(("content-type", OCTET_STREAM.to_owned()));
        }
        if step == UploadStep::Send && self.sends_chunks() {
            headers.push(("content-range", format!("{}-{}", body.start, body.end - 1)));
        }
        UploadRequest { step, method, target, headers, body }
    }

    fn sends_chunks(&self) -> bool {
        matches!(self.chunks, ChunkSupport::Untested | ChunkSupport::Accepted)
    }

    fn end_of_send(&self) -> u64 {
        if self.sends_chunks() { self.size.min(self.offset + CHUNK_SIZE) } else { self.size }
    }

    /// Takes a successful response to [`Self::request`], with its headers `Location` and `Range`.
    ///
    /// # Errors
    /// The registry has started an upload without saying where.
    pub fn accept(
        &mut self,
        status: u16,
        location: Option<&str>,
        range: Option<&str>,
    ) -> Result<(), NoLocation> {
        let is_mounted = status == 201 && self.method != UploadMethod::Streamed;
        match self.step {
            Some(UploadStep::Start) if is_mounted => self.step = None,
            Some(UploadStep::Finish) | None => self.step = None,
            Some(step) => {
                self.location = Some(location.map(str::to_owned).or(self.location.take()).ok_or(NoLocation)?);
                self.offset = match step {
                    UploadStep::Send => self.end_of_send(),
                    _ => {
                        range.filter(|_| step == UploadStep::Status).map_or(0, received_bytes).min(self.size)
                    }
                };
                if step == UploadStep::Send && self.sends_chunks() {
                    self.chunks = ChunkSupport::Accepted;
                }
                self.continue_at_offset();
            }
        }
        Ok(())
    }

    /// Takes a failure of [`Self::request`], after which the caller wants to go on. `status`: that of a refusal.
    pub fn fail(&mut self, status: Option<u16>) {
        // 408 and 416 concern only the current chunk.
        let is_refusal = status.is_some_and(|status| ![404, 408, 416].contains(&status));
        match (self.step, self.chunks) {
            // CNCF Distribution deletes interrupted uploads.
            (Some(UploadStep::Status), _) if status == Some(404) => self.restart(),
            (Some(UploadStep::Status), _) => self.continue_at_offset(),
            (Some(UploadStep::Start) | None, _) => {}
            // Google's registry refuses every chunk.
            (_, ChunkSupport::Untested) if is_refusal => {
                self.chunks = ChunkSupport::Refused;
                self.restart();
            }
            (_, ChunkSupport::Refused) => self.restart(),
            // At a higher offset, the interrupted request may still be arriving.
            _ if status == Some(416) && self.offset == 0 => self.restart(),
            // The registry may have received more than it confirmed.
            (_, chunks) => {
                self.chunks = if chunks == ChunkSupport::NotNeeded { ChunkSupport::Untested } else { chunks };
                self.step = Some(UploadStep::Status);
            }
        }
    }

    /// Gives up the upload that has begun, so that the next request starts another.
    pub fn restart(&mut self) {
        (self.step, self.location, self.offset) = (Some(UploadStep::Start), None, 0);
    }

    fn continue_at_offset(&mut self) {
        let has_more = self.offset < self.size && self.method != UploadMethod::Monolithic;
        self.step = Some(if has_more { UploadStep::Send } else { UploadStep::Finish });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::digest::Algorithm;

    const MIB: u64 = 1 << 20;

    /// Answers the requests for a blob of 9 MiB in turn. An answer is a status with the received MiB, or 0 for a broken
    /// connection. Returns each request as its method and its range in MiB, with `+` for a chunk.
    fn requests(method: UploadMethod, answers: &[(u16, u64)]) -> String {
        let mut upload =
            BlobUpload::new(&"app".parse().unwrap(), Digest::of(Algorithm::Sha256, b""), 9 * MIB, method);
        let mut sent = Vec::new();
        for (status, received) in answers {
            let UploadRequest { method, headers, body, .. } = upload.request().unwrap();
            let chunk = if headers.iter().any(|(name, _)| *name == "content-range") { "+" } else { "" };
            let range = (!body.is_empty()).then(|| format!("{chunk}{}-{}", body.start / MIB, body.end / MIB));
            sent.push(method.to_owned() + &range.unwrap_or_default());
            match status {
                200..300 => {
                    let range = format!("0-{}", (received * MIB).saturating_sub(1));
                    upload.accept(*status, Some("/u?state=1"), Some(&range)).unwrap();
                }
                _ => upload.fail(Some(*status).filter(|status| *status > 0)),
            }
        }
        assert_eq!(upload.request(), None);
        sent.join(" ")
    }

    #[test]
    fn each_method_sends_the_whole_blob_or_mounts_it() {
        let [accepted, created] = [(202, 0), (201, 0)];
        assert_eq!(requests(UploadMethod::Monolithic, &[accepted, created]), "POST PUT0-9");
        assert_eq!(requests(UploadMethod::Streamed, &[accepted, accepted, created]), "POST PATCH0-9 PUT");
        let chunks = [accepted, accepted, accepted, accepted, created];
        assert_eq!(requests(UploadMethod::Chunked, &chunks), "POST PATCH+0-4 PATCH+4-8 PATCH+8-9 PUT");
        assert_eq!(requests(UploadMethod::Chunked, &[created]), "POST");
    }

    #[test]
    fn an_interrupted_upload_continues_where_the_registry_has_it() {
        let answers = [(202, 0), (0, 0), (204, 3), (202, 0), (400, 0), (204, 8), (202, 0), (201, 0)];
        assert_eq!(
            requests(UploadMethod::Streamed, &answers),
            "POST PATCH0-9 GET PATCH+3-7 PATCH+7-9 GET PATCH+8-9 PUT"
        );
    }

    #[test]
    fn an_upload_begins_again_if_it_is_gone_or_chunks_are_refused() {
        let answers = [(202, 0), (0, 0), (404, 0), (202, 0), (405, 0), (202, 0), (202, 0), (201, 0)];
        assert_eq!(
            requests(UploadMethod::Streamed, &answers),
            "POST PATCH0-9 GET POST PATCH+0-4 POST PATCH0-9 PUT"
        );
    }

    #[test]
    fn the_digest_joins_the_query_of_the_location() {
        let digest = Digest::of(Algorithm::Sha256, b"");
        let mut upload = BlobUpload::new(&"app".parse().unwrap(), digest, 0, UploadMethod::Streamed);
        assert_eq!(upload.clone().accept(202, None, None), Err(NoLocation));
        upload.accept(202, Some("/u?state=1"), None).unwrap();
        assert_eq!(upload.request().unwrap().target, format!("/u?state=1&digest={digest}"));
    }
}
