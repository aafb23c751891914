//! The operator's settings for ACME.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use cluster_core::record::Redacted;
use instant_acme::ExternalAccountKey;
use outgoing::Url;
use proto::digest::{Algorithm, Digest};
use proto::settings::DocumentId;
use proto::tls_name::{TlsName, TlsNames};

use super::stored::document_id;
use crate::Result;

/// Begins the ids of the documents about orders.
pub(super) const ORDER_PREFIX: &str = "order-";

#[derive(Clone, Debug)]
pub struct AcmeSettings {
    pub directory: Url,
    pub names: TlsNames,
    /// Address at which the server can write to the operator.
    pub email: Option<String>,
    pub external_account: Option<ExternalAccount>,
    /// Program that adds and removes the TXT records of DNS-01.
    pub dns_command: Option<PathBuf>,
    /// Address on which this node answers HTTP-01.
    pub http_listen: Option<SocketAddr>,
}

impl AcmeSettings {
    /// Nodes with other names have another order, so that they do not replace each other's certificate.
    pub(super) fn order_id(&self) -> Result<DocumentId> {
        let names: Vec<&str> = self.names.iter().map(TlsName::as_str).collect();
        document_id(&format!(
            "{ORDER_PREFIX}{}",
            short_hash(&format!("{} {}", self.directory, names.join(",")))
        ))
    }

    /// The account stays when the names change: many servers accept an external account only once.
    pub(super) fn account_id(&self) -> Result<DocumentId> {
        document_id(&format!("account-{}", short_hash(self.directory.as_str())))
    }
}

fn short_hash(text: &str) -> String {
    Digest::of(Algorithm::Sha256, text.as_bytes()).hex().chars().take(32).collect()
}

/// Key that binds a new ACME account to a customer of the authority (RFC 8555 §7.3.4).
#[derive(Clone, Debug)]
pub struct ExternalAccount {
    id: String,
    key: Redacted<Vec<u8>>,
}

impl FromStr for ExternalAccount {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, &'static str> {
        const EXPECTED: &str =
            "expected one line KEY-ID:HMAC-KEY, with the key in Base64 as the authority gives it";
        let (id, key) = text.trim().rsplit_once(':').ok_or(EXPECTED)?;
        let key = key.trim().trim_end_matches('=').replace('+', "-").replace('/', "_");
        let key = URL_SAFE_NO_PAD.decode(key).ok().filter(|key| !key.is_empty()).ok_or(EXPECTED)?;
        if id.is_empty() || id.contains(char::is_control) {
            return Err(EXPECTED);
        }
        Ok(Self { id: id.trim().to_owned(), key: Redacted(key) })
    }
}

impl ExternalAccount {
    pub(super) fn key(&self) -> ExternalAccountKey {
        ExternalAccountKey::new(self.id.clone(), &self.key.0)
    }
}
