//! Completes the library's requests to S3 with a checksum and with the headers for encryption, and signs them again.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use async_trait::async_trait;
use object_store::ClientOptions;
use object_store::aws::{AwsAuthorizer, AwsCredentialProvider};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use reqwest::Method;

use super::checksum::add_checksum;
use super::connector::Connector;
use super::encryption::Encryption;

#[derive(Clone, Debug)]
pub(super) struct S3Connector {
    pub(super) inner: Connector,
    pub(super) credentials: AwsCredentialProvider,
    pub(super) region: String,
    pub(super) encryption: Arc<Encryption>,
    /// Set when a deletion leaves a delete marker. The library does not return that header.
    pub(super) has_delete_markers: Arc<AtomicBool>,
}

impl S3Connector {
    /// The signature must cover all headers that were added.
    async fn sign_and_send(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let failed = |error| HttpError::new(HttpErrorKind::Unknown, error);
        let credential = self.credentials.get_credential().await.map_err(failed)?;
        let authorizer = AwsAuthorizer::new(&credential, "s3", &self.region).with_sign_payload(false);
        authorizer.try_authorize(&mut request, None).map_err(failed)?;
        self.inner.call(request).await
    }
}

impl HttpConnector for S3Connector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for S3Connector {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let method = request.method().clone();
        if method == Method::PUT {
            add_checksum(&mut request).await?;
        }
        if method == Method::PUT || method == Method::POST {
            return self.encryption.write(request, &|request| Box::pin(self.sign_and_send(request))).await;
        }
        let response = self.inner.call(request).await?;
        let marker = response.headers().get("x-amz-delete-marker");
        if method == Method::DELETE && marker.is_some_and(|marker| marker == "true") {
            self.has_delete_markers.store(true, Relaxed);
        }
        Ok(response)
    }
}
