//! Makes keys and certificates. All keys are ECDSA with P-256, which every client and authority accepts.

use anyhow::{Context as _, Result};
use node_core::http::certificate_report::inspect;
use proto::admin::certificate::CertificateInfo;
use proto::tls_name::TlsNames;
use rcgen::{
    BasicConstraints, CertificateParams, CustomExtension, DistinguishedName, DnType, ExtendedKeyUsagePurpose,
    IsCa, Issuer, KeyPair, KeyUsagePurpose, PublicKeyData,
};
use rustls::crypto::aws_lc_rs::sign;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use time::OffsetDateTime;

pub(super) const DAY_MS: u64 = 24 * 60 * 60 * 1000;
/// Certificates are valid from this long before they are made, for clients whose clocks are behind.
pub(super) const BACKDATING_MS: u64 = DAY_MS;
/// Begins the name of every authority that a cluster has made.
pub(super) const AUTHORITY_PREFIX: &str = "CN=Shoal cluster ";
const AUTHORITY_LIFETIME_MS: u64 = 3653 * DAY_MS;
const NODE_LIFETIME_MS: u64 = 90 * DAY_MS;

fn params(subject: &str, names: &TlsNames, now_ms: u64, expires_ms: u64) -> Result<CertificateParams> {
    let time = |ms: u64| OffsetDateTime::from_unix_timestamp(i64::try_from(ms / 1000).unwrap_or(i64::MAX));
    let mut params = CertificateParams::new(names.iter().map(ToString::to_string).collect::<Vec<_>>())?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, subject);
    (params.not_before, params.not_after) = (time(now_ms.saturating_sub(BACKDATING_MS))?, time(expires_ms)?);
    Ok(params)
}

/// Returns the certificate of a new authority, as PEM.
pub(super) fn authority(cluster: &str, key: &KeyPair, now_ms: u64) -> Result<String> {
    let subject = format!("{}{cluster}", AUTHORITY_PREFIX.trim_start_matches("CN="));
    let mut params = params(&subject, &TlsNames::new(), now_ms, now_ms + AUTHORITY_LIFETIME_MS)?;
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    Ok(params.self_signed(key)?.pem())
}

/// Returns a server's certificate, followed by that of its `authority`, as PEM.
pub(super) fn issue(
    (authority, authority_key): (&str, KeyPair),
    key: &impl PublicKeyData,
    names: &TlsNames,
    now_ms: u64,
) -> Result<String> {
    let ends_ms = describe(authority)?.expires_ms;
    anyhow::ensure!(
        now_ms < ends_ms,
        "the cluster's authority has expired: run `shoal certificate renew --authority`"
    );
    let mut params = params("Shoal node", names, now_ms, ends_ms.min(now_ms + NODE_LIFETIME_MS))?;
    params.is_ca = IsCa::ExplicitNoCa;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    // Python 3.13 and other strict clients demand it.
    params.use_authority_key_identifier_extension = true;
    let issuer = Issuer::from_ca_cert_pem(authority, authority_key)?;
    Ok(params.signed_by(key, &issuer)?.pem() + authority)
}

/// Returns a certificate that no client trusts, for a node that has no other yet.
pub(super) fn self_signed(names: &TlsNames, now_ms: u64) -> Result<CertifiedKey> {
    let (key, subject) = (KeyPair::generate()?, "Shoal node without a certificate yet");
    let certificate = params(subject, names, now_ms, now_ms + NODE_LIFETIME_MS)?.self_signed(&key)?;
    parse(&(key.serialize_pem() + &certificate.pem()))
}

/// Returns the response to a TLS-ALPN-01 challenge (RFC 8737 §3).
pub(super) fn challenge_response(host: &str, key_authorization: &str, now_ms: u64) -> Result<CertifiedKey> {
    let mut params = params("ACME challenge", &[host.parse()?].into(), now_ms, now_ms + DAY_MS)?;
    let hash = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, key_authorization.as_bytes());
    params.custom_extensions = vec![CustomExtension::new_acme_identifier(hash.as_ref())];
    let key = KeyPair::generate()?;
    let signer = sign::any_ecdsa_type(&PrivateKeyDer::Pkcs8(key.serialize_der().into()))?;
    // Not by `parse`: its check refuses the critical extension.
    Ok(CertifiedKey::new(vec![params.self_signed(&key)?.into()], signer))
}

/// Returns a request for a certificate, in DER.
pub(super) fn signing_request(names: &TlsNames, key: &KeyPair) -> Result<Vec<u8>> {
    let mut params = CertificateParams::new(names.iter().map(ToString::to_string).collect::<Vec<_>>())?;
    params.distinguished_name = DistinguishedName::new();
    Ok(params.serialize_request(key)?.der().to_vec())
}

/// Reads a key and a certificate chain from one text, and checks that they belong together.
pub(super) fn parse(pem: &str) -> Result<CertifiedKey> {
    let chain = CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<_, _>>()?;
    Ok(CertifiedKey::from_der(chain, PrivateKeyDer::from_pem_slice(pem.as_bytes())?, &trust::provider())?)
}

/// Describes the first certificate in `pem`.
pub(super) fn describe(pem: &str) -> Result<CertificateInfo> {
    inspect(&CertificateDer::from_pem_slice(pem.as_bytes())?).context("the certificate cannot be parsed")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_has_its_names_and_ends_with_its_authority_at_the_latest() {
        let (start_ms, key) = (20_000 * DAY_MS, KeyPair::generate().unwrap());
        let authority_key = KeyPair::generate().unwrap();
        let authority = authority("test", &authority_key, start_ms).unwrap();
        let names: TlsNames = ["*.a.example", "10.0.0.5", "::1"].map(|name| name.parse().unwrap()).into();
        let issue_at = |days: u64| {
            let authority_key = KeyPair::from_pem(&authority_key.serialize_pem()).unwrap();
            issue((&authority, authority_key), &key, &names, start_ms + days * DAY_MS)
        };
        let chain = issue_at(0).unwrap();
        assert_eq!(parse(&(key.serialize_pem() + &chain)).unwrap().cert.len(), 2);
        assert!(parse(&(authority_key.serialize_pem() + &chain)).is_err(), "another key");
        let info = describe(&chain).unwrap();
        assert_eq!((&info.names, info.expires_ms), (&names, start_ms + 90 * DAY_MS));
        assert_eq!(describe(&issue_at(3650).unwrap()).unwrap().expires_ms, start_ms + 3653 * DAY_MS);
        assert!(issue_at(3653).unwrap_err().to_string().contains("has expired"));
    }
}
