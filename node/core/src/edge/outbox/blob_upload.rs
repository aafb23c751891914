//! Delivers one blob to the cluster, in parts. An interrupted upload continues where it stopped.

use std::ops::Range;

use axum::body::Body;
use axum::http::{Request, StatusCode, header};
use axum::response::Response;
use blobs::{BlobCopy, BlobError, Reader};
use futures::stream;
use proto::range::received_bytes;
use proto::upload::UploadId;

use super::delivery_result::{self, DeliveryResult};
use super::{DeliveryError, OutboxDelivery};
use crate::registry::outbox::QueuedPush;

/// Bytes in one request. On a slow connection, a request must complete within [`super::REQUEST_TIMEOUT`].
const CHUNK_SIZE: u64 = 4 << 20;

/// Upload session in the cluster.
#[derive(Clone, Debug)]
pub struct UploadSession {
    /// Generation of the local copy whose bytes are sent.
    generation: UploadId,
    /// Id of the upload, which names the node that has it.
    id: UploadId,
    location: String,
}

/// Result of starting an upload.
enum UploadStart {
    Session(UploadSession),
    /// Final response, because no bytes need to be sent.
    Finished(DeliveryResult),
}

impl OutboxDelivery {
    /// Sends a blob to the repository of `push`, unless the repository has it.
    pub(super) async fn send_blob(
        &mut self,
        push: &QueuedPush,
        copy: &BlobCopy,
    ) -> Result<DeliveryResult, DeliveryError> {
        let request = Request::head(format!("/v2/{}/blobs/{}", push.repository.name, copy.digest));
        let response = self.send_request(self.leader()?, push, request, Body::empty()).await?;
        if response.status() != StatusCode::NOT_FOUND {
            return delivery_result::from_response(response).await;
        }
        let reader = match self.blobs.open_copy(copy).await {
            Err(BlobError::Missing | BlobError::Damaged) => {
                let reason = format!("the blob {} is damaged at this site", copy.digest);
                return Ok(DeliveryResult::Refused(reason));
            }
            reader => reader.map_err(|error| DeliveryError::Unavailable(error.to_string()))?,
        };
        let (session, mut offset) = match self.resume(push, copy).await? {
            Some(interrupted) => interrupted,
            None => match self.start_upload(push, copy).await? {
                UploadStart::Session(session) => (session, 0),
                UploadStart::Finished(result) => return Ok(result),
            },
        };
        self.session = Some(session.clone());
        let node = session.id.node();
        while offset < copy.size {
            let end = copy.size.min(offset + CHUNK_SIZE);
            let request = Request::patch(&session.location)
                .header(header::CONTENT_LENGTH, end - offset)
                .header(header::CONTENT_RANGE, format!("{offset}-{}", end - 1));
            let body = stream_bytes(reader.clone(), offset..end);
            let response = self.send_request(node, push, request, body).await?;
            if response.status() == StatusCode::RANGE_NOT_SATISFIABLE && offset == 0 {
                // The cluster does not accept even the first byte, so the next try starts a new upload. At a higher
                // offset, data of the interrupted request may still reach the cluster, so the next try asks for the
                // offset.
                self.session = None;
            }
            if let refusal @ DeliveryResult::Refused(_) =
                delivery_result::from_upload_response(response).await?
            {
                return Ok(refusal);
            }
            offset = end;
        }
        let request = Request::put(format!("{}?digest={}", session.location, copy.digest));
        let response = self.send_request(node, push, request, Body::empty()).await?;
        delivery_result::from_upload_response(response).await
    }

    /// Starts an upload. If another readable repository has the blob, the cluster links it and no bytes are sent.
    async fn start_upload(&self, push: &QueuedPush, copy: &BlobCopy) -> Result<UploadStart, DeliveryError> {
        let (name, digest) = (&push.repository.name, copy.digest);
        let algorithm = digest.algorithm().name();
        let request =
            Request::post(format!("/v2/{name}/blobs/uploads/?mount={digest}&digest-algorithm={algorithm}"));
        let response = self.send_request(self.leader()?, push, request, Body::empty()).await?;
        if response.status() != StatusCode::ACCEPTED {
            return delivery_result::from_response(response).await.map(UploadStart::Finished);
        }
        let session = session(&response, copy).map(UploadStart::Session);
        session.ok_or_else(|| {
            DeliveryError::Unavailable("its response to an upload has no valid Location".to_owned())
        })
    }

    /// Returns the interrupted upload and the number of bytes that it has, or `None` if there is none or it is gone.
    async fn resume(
        &mut self,
        push: &QueuedPush,
        copy: &BlobCopy,
    ) -> Result<Option<(UploadSession, u64)>, DeliveryError> {
        // Takes the session out, so that the next try starts a new upload if the session's node does not respond.
        let Some(session) = self.session.take().filter(|session| session.generation == copy.generation)
        else {
            return Ok(None);
        };
        let request = Request::get(&session.location);
        let response = self.send_request(session.id.node(), push, request, Body::empty()).await?;
        let range = response.headers().get(header::RANGE).and_then(|range| range.to_str().ok());
        let received = range.map_or(0, received_bytes);
        Ok((response.status() == StatusCode::NO_CONTENT).then_some((session, received)))
    }
}

fn session(response: &Response, copy: &BlobCopy) -> Option<UploadSession> {
    let location = response.headers().get(header::LOCATION)?.to_str().ok()?.to_owned();
    let id = location.rsplit('/').next()?.parse().ok()?;
    Some(UploadSession { generation: copy.generation, id, location })
}

/// Streams verified bytes of the copy.
fn stream_bytes(reader: Reader, range: Range<u64>) -> Body {
    Body::from_stream(stream::try_unfold((reader, range), |(reader, range)| async move {
        let wanted = usize::try_from(range.end - range.start).unwrap_or(usize::MAX);
        let bytes = reader.read(range.start, wanted).await?;
        let next = range.start + bytes.len() as u64..range.end;
        Ok::<_, BlobError>((!bytes.is_empty()).then_some((bytes, (reader, next))))
    }))
}
