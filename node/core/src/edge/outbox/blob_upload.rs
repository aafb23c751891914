//! Delivers one blob to the cluster, in parts. An interrupted upload continues where it stopped.

use std::ops::Range;

use axum::body::Body;
use axum::http::{Request, StatusCode, header};
use blobs::{BlobCopy, BlobError, Reader};
use futures::stream;
use proto::blob_upload::{BlobUpload, NoLocation, UploadMethod, UploadRequest, UploadStep};
use proto::upload::UploadId;
use store::outbox::QueuedPush;
use store::recall::RecallSet;

use super::delivery_result::{self, DeliveryResult};
use super::{DeliveryError, OutboxDelivery};

/// Interrupted upload to the cluster.
#[derive(Clone, Debug)]
pub struct UploadSession {
    /// Generation of the local copy whose bytes are sent.
    generation: UploadId,
    upload: BlobUpload,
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
        // The response has no body, and so no reason.
        if response.status() == StatusCode::FORBIDDEN
            && let Ok(Ok(recalls)) = self.metadata.read_local().map(|reader| RecallSet::read(&reader))
            && let Some(recalled) = recalls.check_digest(&copy.digest)
        {
            return Ok(DeliveryResult::Refused(recalled.to_string()));
        }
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
        let (name, generation) = (&push.repository.name, copy.generation);
        let is_same =
            |session: &UploadSession| session.generation == generation && session.upload.repository() == name;
        let mut upload = match self.session.take().filter(is_same) {
            Some(interrupted) => interrupted.upload,
            None => BlobUpload::new(name, copy.digest, copy.size, UploadMethod::Chunked),
        };
        while let Some(UploadRequest { step, method, target, headers, body }) = upload.request() {
            // The id of an upload names the node that has it.
            let node = match upload.location().map(|location| location.rsplit('/').next().unwrap_or_default())
            {
                Some(id) => id.parse::<UploadId>().map_err(|_| unusable(NoLocation))?.node(),
                None => self.leader()?,
            };
            // If the upload's node does not even tell its status, the next try starts a new upload.
            let after_failure = |upload: &BlobUpload, status| {
                let mut upload = upload.clone();
                upload.fail(status);
                matches!(step, UploadStep::Send | UploadStep::Finish)
                    .then_some(UploadSession { generation, upload })
            };
            self.session = after_failure(&upload, None);
            let request = Request::builder().method(method).uri(target);
            let request =
                headers.into_iter().fold(request, |request, (name, value)| request.header(name, value));
            let body = if body.is_empty() { Body::empty() } else { stream_bytes(reader.clone(), body) };
            let response = self.send_request(node, push, request, body).await?;
            let (status, text) = (response.status(), |name| response.headers().get(name)?.to_str().ok());
            match step {
                _ if status.is_success() => {
                    upload
                        .accept(status.as_u16(), text(header::LOCATION), text(header::RANGE))
                        .map_err(unusable)?;
                }
                UploadStep::Start => return delivery_result::from_response(response).await,
                UploadStep::Status => upload.restart(),
                UploadStep::Send | UploadStep::Finish => {
                    self.session = after_failure(&upload, Some(status.as_u16()));
                    return delivery_result::from_upload_response(response).await;
                }
            }
        }
        self.session = None;
        Ok(DeliveryResult::Accepted)
    }
}

fn unusable(error: NoLocation) -> DeliveryError {
    DeliveryError::Unavailable(error.to_string())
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
