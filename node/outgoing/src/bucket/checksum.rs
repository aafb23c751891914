//! Adds `Content-MD5` to uploads to S3, so that the server refuses bytes that changed on the way.
//!
//! The library would sign the SHA-256 of each body instead. That more than doubles the work of a server like MinIO,
//! which computes the MD5 anyway. Amazon also requires a checksum header in buckets with Object Lock.

use async_trait::async_trait;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http_body_util::BodyExt as _;
use md5::{Digest as _, Md5};
use object_store::ClientOptions;
use object_store::aws::{AwsAuthorizer, AwsCredentialProvider};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use reqwest::Method;

use super::connector::Connector;

/// Objects with this ending are sent with a wrong checksum, to find out whether the server checks it.
pub(super) const WRONG_CHECKSUM_SUFFIX: &str = ".wrong-checksum";

#[derive(Clone, Debug)]
pub(super) struct ChecksumConnector {
    pub(super) inner: Connector,
    pub(super) credentials: AwsCredentialProvider,
    pub(super) region: String,
}

impl ChecksumConnector {
    /// Adds the header, and signs the request again, because the signature must cover it.
    async fn add_checksum(
        &self,
        request: &mut HttpRequest,
    ) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        let (mut body, mut hasher) = (request.body().clone(), Md5::new());
        while let Some(frame) = body.frame().await {
            hasher.update(frame?.into_data().unwrap_or_default());
        }
        if request.uri().path().ends_with(WRONG_CHECKSUM_SUFFIX) {
            hasher.update(b"wrong");
        }
        request.headers_mut().insert("content-md5", STANDARD.encode(hasher.finalize()).parse()?);
        let credential = self.credentials.get_credential().await?;
        let authorizer = AwsAuthorizer::new(&credential, "s3", &self.region).with_sign_payload(false);
        Ok(authorizer.try_authorize(request, None)?)
    }
}

impl HttpConnector for ChecksumConnector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for ChecksumConnector {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if request.method() == Method::PUT {
            let added = self.add_checksum(&mut request).await;
            added.map_err(|error| HttpError::new_boxed(HttpErrorKind::Unknown, error))?;
        }
        self.inner.call(request).await
    }
}
