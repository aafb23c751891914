//! Decides which certificates of servers are trusted, for the node and for the command.
//!
//! A certificate is trusted if a trusted authority has signed it, or if it is itself among the trusted ones. Libraries
//! refuse the latter, because `openssl req -x509` marks a certificate as an authority. curl and Go accept it.

use std::sync::{Arc, OnceLock};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

pub enum Trusted {
    /// These, and those of the system, or those that `SSL_CERT_FILE` and `SSL_CERT_DIR` name.
    SystemAnd(Vec<CertificateDer<'static>>),
    Only(Vec<CertificateDer<'static>>),
}

/// `None`: there is no valid certificate. Blocks while it reads those of the system.
pub fn verifier(trusted: Trusted) -> Option<Arc<dyn ServerCertVerifier>> {
    let (authorities, given, system): (Arc<dyn ServerCertVerifier>, _, _) = match trusted {
        Trusted::SystemAnd(given) => {
            let platform =
                rustls_platform_verifier::Verifier::new_with_extra_roots(given.clone(), provider());
            (Arc::new(platform.ok()?), given, OnceLock::new())
        }
        Trusted::Only(given) => (signed_by(&given)?, given, OnceLock::from(Vec::new())),
    };
    Some(Arc::new(Verifier { authorities, given, system }))
}

/// Returns the settings of a client that accepts the certificates that `verifier` accepts.
pub fn client_config(verifier: Arc<dyn ServerCertVerifier>) -> Option<ClientConfig> {
    let config =
        ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions().ok()?;
    Some(config.dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth())
}

/// Returns the cryptography of all TLS connections but those between nodes.
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::aws_lc_rs::default_provider())
}

fn signed_by(authorities: &[CertificateDer<'_>]) -> Option<Arc<WebPkiServerVerifier>> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(authorities.iter().cloned());
    WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider()).build().ok()
}

#[derive(Debug)]
struct Verifier {
    authorities: Arc<dyn ServerCertVerifier>,
    given: Vec<CertificateDer<'static>>,
    /// Read at the first refusal.
    system: OnceLock<Vec<CertificateDer<'static>>>,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.authorities.verify_server_cert(certificate, intermediates, name, ocsp, now).or_else(|refusal| {
            let system = self.system.get_or_init(|| rustls_native_certs::load_native_certs().certs);
            let is_listed = self.given.iter().chain(system).any(|trusted| trusted == certificate);
            let itself = is_listed.then(|| signed_by(std::slice::from_ref(certificate))).flatten();
            let refusal = match refusal {
                // Libraries complain that a self-signed certificate is an authority, which is not what has to change.
                Error::InvalidCertificate(CertificateError::Other(cause))
                    if cause.0.downcast_ref() == Some(&webpki::Error::CaUsedAsEndEntity) =>
                {
                    CertificateError::UnknownIssuer.into()
                }
                refusal => refusal,
            };
            match itself.ok_or(refusal)?.verify_server_cert(certificate, &[], name, ocsp, now) {
                // This verifier checks the dates first, so an expired certificate causes another error.
                Err(Error::InvalidCertificate(
                    CertificateError::Other(_) | CertificateError::UnknownIssuer,
                )) => {
                    verify_server_name(&ParsedCertificate::try_from(certificate)?, name)?;
                    Ok(ServerCertVerified::assertion())
                }
                verified => verified,
            }
        })
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.authorities.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.authorities.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.authorities.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, date_time_ymd};

    use super::*;

    /// Like the one of `openssl req -x509`.
    fn self_signed(last_year: i32) -> CertificateDer<'static> {
        let mut params = CertificateParams::new(["registry.example".to_owned()]).expect("a name");
        (params.is_ca, params.not_after) =
            (IsCa::Ca(BasicConstraints::Unconstrained), date_time_ymd(last_year, 1, 1));
        params.self_signed(&KeyPair::generate().expect("a key")).expect("a certificate").into()
    }

    #[test]
    fn a_trusted_certificate_stands_for_itself_with_its_names_and_dates() {
        let (valid, expired, other) = (self_signed(2999), self_signed(2001), self_signed(2999));
        for trusted in [Trusted::Only, Trusted::SystemAnd] {
            let verifier = verifier(trusted(vec![valid.clone(), expired.clone()])).expect("a verifier");
            let accepts = |certificate, name: &str| {
                let name = ServerName::try_from(name).expect("a name");
                verifier.verify_server_cert(certificate, &[], &name, &[], UnixTime::now()).is_ok()
            };
            assert!(accepts(&valid, "registry.example"));
            assert!(!accepts(&valid, "other.example"));
            assert!(!accepts(&expired, "registry.example"));
            let name = ServerName::try_from("registry.example").expect("a name");
            let refusal = verifier.verify_server_cert(&other, &[], &name, &[], UnixTime::now()).err();
            assert_eq!(refusal, Some(CertificateError::UnknownIssuer.into()));
        }
    }
}
