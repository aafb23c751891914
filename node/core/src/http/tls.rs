//! TLS with rustls. The certificate can be replaced while the server runs.
//!
//! Files with a certificate are checked every [`RELOAD_INTERVAL`]. If the new pair cannot be used, an error is logged and the old one
//! stays.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use cluster_core::node_report::CertificateReport;
use macros::boxed;
use parking_lot::RwLock;
use proto::text_file;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, pem};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use tokio_util::sync::CancellationToken;

use super::certificate_report;

const RELOAD_INTERVAL: Duration = Duration::from_secs(5);
/// Protocol with which an ACME server asks for the response to a challenge. Such a connection carries no data.
pub(super) const ACME_PROTOCOL: &[u8] = b"acme-tls/1";

#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// The file cannot be read or contains no PEM block of the expected kind.
    #[error("{path} cannot be used as {what}")]
    File {
        path: PathBuf,
        /// Expected content of the file.
        what: &'static str,
        #[source]
        source: rustls::pki_types::pem::Error,
    },
    #[error("{0} holds no certificate")]
    Empty(PathBuf),
    /// Key and certificate do not match, or the type of key is not supported.
    #[error("the key in {key} cannot be used with the certificate in {cert}")]
    Mismatch {
        cert: PathBuf,
        key: PathBuf,
        #[source]
        source: rustls::Error,
    },
}

/// Returns the key and certificate that answer the TLS-ALPN-01 challenge for a host, if there is one.
type ChallengeResponder = Box<dyn Fn(&str) -> Option<CertifiedKey> + Send + Sync>;

/// A certificate with its key. It can be replaced while the server runs.
pub struct Certificate {
    current: RwLock<LoadedCertificate>,
    challenges: OnceLock<ChallengeResponder>,
}

impl std::fmt::Debug for Certificate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Certificate").finish_non_exhaustive()
    }
}

struct LoadedCertificate {
    key: Arc<CertifiedKey>,
    report: Option<CertificateReport>,
}

/// Files with a certificate chain and its private key, both PEM.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFiles {
    pub cert: PathBuf,
    pub key: PathBuf,
}

impl TlsFiles {
    /// Reads both files. Blocks.
    pub fn load(&self) -> Result<CertifiedKey, TlsError> {
        load_certified_key(&self.cert, &self.key)
    }

    /// Gives `certificate` the content of the files whenever they change, until `stop`.
    #[boxed]
    pub async fn reload_on_change(self, certificate: Arc<Certificate>, stop: CancellationToken) {
        // The files may have changed since they were read, so the first round reads them again.
        let mut seen = None;
        while stop.run_until_cancelled(tokio::time::sleep(RELOAD_INTERVAL)).await.is_some() {
            let now = Some(self.contents().await);
            if now == seen {
                continue;
            }
            seen = now;
            let (files, certificate) = (self.clone(), certificate.clone());
            match tokio::task::spawn_blocking(move || files.load().map(|key| certificate.replace(key))).await
            {
                Ok(Ok(true)) => {
                    tracing::info!(cert = %self.cert.display(), "reloaded the changed certificate")
                }
                Ok(Ok(false)) => {}
                Ok(Err(error)) => {
                    let reason = runtime::telemetry::log::error_chain(&error);
                    tracing::error!(%reason, "cannot use the changed certificate: the old one stays in use");
                }
                Err(_) => return,
            }
        }
    }

    /// The times of the files would not do: some tools give every file the same.
    async fn contents(&self) -> [Option<Vec<u8>>; 2] {
        [tokio::fs::read(&self.cert).await.ok(), tokio::fs::read(&self.key).await.ok()]
    }
}

impl Certificate {
    /// Blocks.
    pub fn new(key: CertifiedKey) -> Arc<Self> {
        Arc::new(Self { current: RwLock::new(LoadedCertificate::new(key)), challenges: OnceLock::new() })
    }

    /// Serves `key` from the next handshake on. Returns whether its chain is another one than before. Blocks.
    pub fn replace(&self, key: CertifiedKey) -> bool {
        let new = LoadedCertificate::new(key);
        let mut current = self.current.write();
        let is_other = current.key.cert != new.key.cert;
        *current = new;
        is_other
    }

    /// Returns the certificates that clients get, the node's own first.
    pub fn chain(&self) -> Vec<CertificateDer<'static>> {
        self.current.read().key.cert.clone()
    }

    /// Returns when the certificate expires, and whether its chain is complete. `None`: it cannot be parsed.
    pub fn report(&self) -> Option<CertificateReport> {
        self.current.read().report
    }

    /// Returns when the certificate expires, in milliseconds since 1970. `None`: it cannot be parsed.
    pub fn expires_ms(&self) -> Option<u64> {
        self.report().map(|report| report.expires_ms)
    }

    /// Answers the handshakes of ACME servers with `responder` from now on. Only the first call counts.
    pub fn answer_challenges(
        &self,
        responder: impl Fn(&str) -> Option<CertifiedKey> + Send + Sync + 'static,
    ) {
        let _ = self.challenges.set(Box::new(responder));
    }

    /// Returns the server configuration: TLS 1.2 and 1.3, HTTP/2 and HTTP/1.1 by ALPN, no early data.
    pub fn server_config(self: &Arc<Self>) -> Result<rustls::ServerConfig, rustls::Error> {
        let mut config = rustls::ServerConfig::builder_with_provider(trust::provider())
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_cert_resolver(self.clone());
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec(), ACME_PROTOCOL.to_vec()];
        Ok(config)
    }
}

impl ResolvesServerCert for Certificate {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        // An ACME server offers this protocol alone (RFC 8737 §3).
        if hello.alpn().is_some_and(|protocols| protocols.eq([ACME_PROTOCOL])) {
            return self.challenges.get()?(hello.server_name()?).map(Arc::new);
        }
        Some(self.current.read().key.clone())
    }
}

impl LoadedCertificate {
    fn new(key: CertifiedKey) -> Self {
        Self { report: certificate_report::describe(&key.cert), key: Arc::new(key) }
    }
}

fn load_certified_key(cert: &Path, key: &Path) -> Result<CertifiedKey, TlsError> {
    let wrong = |path: &Path, what| {
        let path = path.to_owned();
        move |source| TlsError::File { path, what, source }
    };
    let read = |path| {
        File::open(path).and_then(|file| text_file::read(file, text_file::MAX_SIZE)).map_err(pem::Error::Io)
    };
    let chain = read(cert)
        .and_then(|text| CertificateDer::pem_slice_iter(text.as_bytes()).collect::<Result<Vec<_>, _>>())
        .map_err(wrong(cert, "a certificate chain (PEM)"))?;
    if chain.is_empty() {
        return Err(TlsError::Empty(cert.to_owned()));
    }
    let secret = read(key).and_then(|text| PrivateKeyDer::from_pem_slice(text.as_bytes()));
    let secret = secret.map_err(wrong(key, "a private key (PEM)"))?;
    CertifiedKey::from_der(chain, secret, &trust::provider()).map_err(|source| TlsError::Mismatch {
        cert: cert.to_owned(),
        key: key.to_owned(),
        source,
    })
}
