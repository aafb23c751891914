//! The certificate that this node serves, and the file in which it keeps one that it got by itself.

use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use anyhow::{Context as _, Result};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use macros::boxed;
use node_core::http::certificate_report::inspect;
use node_core::http::tls::{Certificate, TlsFiles};
use parking_lot::Mutex;
use proto::admin::certificate::{CertificateInfo, CertificateProof};
use proto::cluster_key::ClusterKey;
use proto::tls_name::TlsNames;
use runtime::data_dir::write_private;
use runtime::wall_clock::now_ms;
use rustls::sign::CertifiedKey;
use tokio_util::sync::CancellationToken;

use super::acme_settings::AcmeSettings;
use super::x509;

/// Name of the file in the data directory. It has the key and the chain, so that both change at once.
const FILE_NAME: &str = "tls.pem";

/// Where the certificate of a node comes from.
#[derive(Clone, Debug)]
pub enum TlsSettings {
    Files(TlsFiles),
    /// The cluster's own authority. An edge gets the names in its record instead of these.
    Private(TlsNames),
    Acme(Box<AcmeSettings>),
}

pub struct NodeCertificate {
    pub settings: TlsSettings,
    pub served: Arc<Certificate>,
    data_dir: PathBuf,
    /// Whether the node serves more than a self-signed certificate.
    has_certificate: AtomicBool,
    /// Cancelled once the node has compared its certificate with the cluster's state.
    is_updated: CancellationToken,
    is_renewal_requested: AtomicBool,
    failure: Mutex<Option<String>>,
}

impl NodeCertificate {
    /// Reads the operator's files, or the certificate of an earlier start, or makes a self-signed one that is also valid
    /// for `address`. Blocks.
    pub fn open(settings: TlsSettings, data_dir: &Path, address: IpAddr) -> Result<Arc<Self>> {
        let (found, mut names) = match &settings {
            TlsSettings::Files(files) => (Some(files.load()?), TlsNames::new()),
            TlsSettings::Private(names) => (read_file(&data_dir.join(FILE_NAME))?, names.clone()),
            TlsSettings::Acme(acme) => (read_file(&data_dir.join(FILE_NAME))?, acme.names.clone()),
        };
        names.insert(address.into());
        let has_certificate = AtomicBool::new(found.is_some());
        let key = found.map_or_else(|| x509::self_signed(&names, now_ms()), Ok)?;
        Ok(Arc::new(Self {
            settings,
            served: Certificate::new(key),
            data_dir: data_dir.to_owned(),
            has_certificate,
            is_updated: CancellationToken::new(),
            is_renewal_requested: AtomicBool::new(false),
            failure: Mutex::default(),
        }))
    }

    /// Returns the certificate if the operator has to renew it.
    pub fn of_files(&self) -> Option<&Arc<Certificate>> {
        matches!(self.settings, TlsSettings::Files(_)).then_some(&self.served)
    }

    /// Describes the served certificate. `None`: the node has no real one yet.
    pub fn info(&self) -> Option<CertificateInfo> {
        self.has_certificate.load(Relaxed).then(|| inspect(self.served.chain().first()?))?
    }

    /// Returns the fingerprint of the self-signed certificate, while the node has no real one.
    pub fn temporary_fingerprint(&self) -> Option<String> {
        let fingerprint = inspect(self.served.chain().first()?)?.fingerprint;
        (!self.has_certificate.load(Relaxed)).then_some(fingerprint)
    }

    /// Returns the fingerprint of the last certificate in the served chain.
    pub fn issuer_fingerprint(&self) -> Option<String> {
        Some(inspect(self.served.chain().get(1..)?.last()?)?.fingerprint)
    }

    /// Completes once the node has a real certificate, and has tried to bring it up to date.
    #[boxed]
    pub async fn wait_for_update(&self) {
        self.is_updated.cancelled().await;
    }

    /// Returns why the last attempt to get a certificate failed.
    pub fn failure(&self) -> Option<String> {
        self.failure.lock().clone()
    }

    pub(super) fn record_update(&self, failure: Option<String>) {
        *self.failure.lock() = failure;
        if self.has_certificate.load(Relaxed) {
            self.is_updated.cancel();
        }
    }

    pub(super) fn request_renewal(&self) {
        self.is_renewal_requested.store(true, Relaxed);
    }

    pub(super) fn is_renewal_requested(&self) -> bool {
        self.is_renewal_requested.load(Relaxed)
    }

    /// Serves the key and the chain in `pem` from now on, also if the disk is full.
    pub(super) async fn install(self: &Arc<Self>, pem: String) -> Result<()> {
        let (key, info) = (x509::parse(&pem)?, x509::describe(&pem)?);
        let this = self.clone();
        let written = tokio::task::spawn_blocking(move || {
            let written = write_private(&this.data_dir, FILE_NAME, pem.as_bytes());
            this.served.replace(key);
            written
        });
        if let Err(error) = written.await? {
            tracing::warn!(%error, "cannot store the new certificate: the next start gets it again");
        }
        self.is_renewal_requested.store(false, Relaxed);
        self.has_certificate.store(true, Relaxed);
        let names = info.names.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
        let expires = humantime::format_rfc3339_seconds(
            std::time::UNIX_EPOCH + std::time::Duration::from_millis(info.expires_ms),
        );
        tracing::info!(names, issuer = info.issuer, %expires, "this node has a new certificate");
        Ok(())
    }

    /// Vouches with the cluster key for the served certificate. With the cluster's own authority, it vouches for that
    /// instead, because the client's next connection may lead to another node.
    pub fn prove(&self, key: &ClusterKey, nonce: &str) -> Option<CertificateProof> {
        let chain = self.served.chain();
        let last = chain.get(1..).and_then(<[_]>::last);
        // After a change of `--tls`, the chain can still end in a public authority, which signs for others too.
        let is_own =
            |der: &&_| inspect(der).is_some_and(|info| info.issuer.starts_with(x509::AUTHORITY_PREFIX));
        let authority = last.filter(is_own).filter(|_| matches!(self.settings, TlsSettings::Private(_)));
        let certificate = STANDARD.encode(authority.or(chain.first())?);
        let unsigned =
            CertificateProof { certificate, is_authority: authority.is_some(), proof: String::new() };
        Some(CertificateProof { proof: STANDARD.encode(key.sign(&unsigned.message(nonce))), ..unsigned })
    }
}

/// `None`: there is no file, or it is damaged. The node then gets a new certificate.
fn read_file(path: &Path) -> Result<Option<CertifiedKey>> {
    let bytes = match std::fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        bytes => bytes.with_context(|| format!("{} cannot be read", path.display()))?,
    };
    let parsed = x509::parse(&String::from_utf8_lossy(&bytes));
    Ok(parsed
        .inspect_err(
            |error| tracing::warn!(path = %path.display(), %error, "the stored certificate is damaged"),
        )
        .ok())
}
