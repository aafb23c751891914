//! Reads what a certificate says, and finds out whether clients get all certificates that they need to trust it.

use std::net::IpAddr;

use cluster_core::node_report::CertificateReport;
use proto::admin::certificate::CertificateInfo;
use proto::digest::{Algorithm, Digest};
use proto::tls_name::TlsName;
use rustls::pki_types::CertificateDer;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::time::ASN1Time;

/// Returns the names, issuer and validity of a certificate. `None`: it cannot be parsed.
pub fn inspect(der: &CertificateDer<'_>) -> Option<CertificateInfo> {
    let certificate = parse(der)?;
    let name = |name: &GeneralName<'_>| match name {
        GeneralName::DNSName(name) => name.parse::<TlsName>().ok(),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
            v4.or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from)).ok().map(TlsName::from)
        }
        _ => None,
    };
    let names = certificate.subject_alternative_name().ok()?.into_iter();
    Some(CertificateInfo {
        names: names.flat_map(|extension| &extension.value.general_names).filter_map(name).collect(),
        issuer: certificate.issuer().to_string(),
        valid_from_ms: milliseconds(certificate.validity().not_before),
        expires_ms: milliseconds(certificate.validity().not_after),
        fingerprint: Digest::of(Algorithm::Sha256, der).to_string(),
    })
}

fn milliseconds(time: ASN1Time) -> u64 {
    u64::try_from(time.timestamp()).unwrap_or(0).saturating_mul(1000)
}

/// Describes the first certificate of a chain. `None`: it cannot be parsed. Blocks, since it reads the system's roots.
pub(super) fn describe(chain: &[CertificateDer<'_>]) -> Option<CertificateReport> {
    describe_with(chain, || rustls_native_certs::load_native_certs().certs)
}

fn describe_with(
    chain: &[CertificateDer<'_>],
    load_roots: impl FnOnce() -> Vec<CertificateDer<'static>>,
) -> Option<CertificateReport> {
    let certificate = parse(chain.first()?)?;
    let expires_ms = milliseconds(certificate.validity().not_after);
    let issuer = certificate.issuer().as_raw();
    let is_issuer =
        |root: &CertificateDer<'_>| parse(root).is_some_and(|root| root.subject().as_raw() == issuer);
    let is_complete =
        chain.len() > 1 || certificate.subject().as_raw() == issuer || load_roots().iter().any(is_issuer);
    Some(CertificateReport { expires_ms, lacks_issuer: !is_complete })
}

fn parse<'a>(certificate: &'a CertificateDer<'_>) -> Option<X509Certificate<'a>> {
    x509_parser::parse_x509_certificate(certificate).ok().map(|(_, certificate)| certificate)
}

#[cfg(test)]
mod tests {
    use rustls::pki_types::pem::PemObject as _;

    use super::*;

    const LEAF: &str = "-----BEGIN CERTIFICATE-----
MIIBGjCBwQIUMQQAnoC/zo2aMcpH52XhH6gT/lAwCgYIKoZIzj0EAwIwETEPMA0G
A1UEAwwGaXNzdWVyMB4XDTI2MTIyMjA4NDAwNVoXDTM2MTIxOTA4NDAwNVowDzEN
MAsGA1UEAwwEbm9kZTBZMBMGByqGSM49AgEGCCqGSM49AwEHA0IABNU8YCTV58Qi
mvXu+U0JORakx/OdkddTe3Id3L1Cz1BEeNei9FJvXiBxKKEAG2IMRl/WzSJKi1UA
s7sAT5rvrawwCgYIKoZIzj0EAwIDSAAwRQIhAJsy+Fjc1y3KXYhO2HN86efpAeG0
TRQAz03FtdYUEEBPAiAYCBdpQHF9vK3oCHE7p5V0ReZ7BbVzSz31f4jNCqPg1Q==
-----END CERTIFICATE-----";
    /// Issuer of `LEAF`.
    const ISSUER: &str = "-----BEGIN CERTIFICATE-----
MIIBdzCCAR2gAwIBAgIUE+UNRL9kn8E+e9LT5MMjggxaO5cwCgYIKoZIzj0EAwIw
ETEPMA0GA1UEAwwGaXNzdWVyMB4XDTI2MTIyMjA4NDAwNVoXDTM2MTIxOTA4NDAw
NVowETEPMA0GA1UEAwwGaXNzdWVyMFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAE
lMG2BwRq5xk7dhd0Ev+z2ObRfb7RyFV9iu4V7ffI/+tGUW+IqSa+RXscIaHZHlJE
VHDciqRsxEQvRsiZElQa6qNTMFEwHQYDVR0OBBYEFFXfpg8mN92HZdVYbN2+b78u
Id7yMB8GA1UdIwQYMBaAFFXfpg8mN92HZdVYbN2+b78uId7yMA8GA1UdEwEB/wQF
MAMBAf8wCgYIKoZIzj0EAwIDSAAwRQIhAOS34RV3dcZGBFl8dP0XnzCo5f55jfEQ
dVIVwpxFUQsCAiBZ/JpEBXIakVxDWQNSHljRcFRgroOiBjuslwQhPgRk0g==
-----END CERTIFICATE-----";
    /// 2036-12-19.
    const LEAF_EXPIRES_MS: u64 = 2_113_288_805_000;

    fn certificate(pem: &str) -> CertificateDer<'static> {
        CertificateDer::from_pem_slice(pem.as_bytes()).unwrap()
    }

    #[test]
    fn a_single_certificate_needs_an_issuer_that_is_a_root() {
        let [leaf, issuer] = [LEAF, ISSUER].map(certificate);
        let report = |chain: &[CertificateDer<'_>], roots| describe_with(chain, || roots).unwrap();
        let alone = report(std::slice::from_ref(&leaf), Vec::new());
        assert_eq!(alone, CertificateReport { expires_ms: LEAF_EXPIRES_MS, lacks_issuer: true });
        assert!(!report(std::slice::from_ref(&leaf), vec![issuer.clone()]).lacks_issuer);
        assert!(!report(&[leaf, issuer.clone()], Vec::new()).lacks_issuer);
        assert!(!report(&[issuer], Vec::new()).lacks_issuer, "it is its own issuer");
        assert_eq!(describe_with(&[CertificateDer::from(vec![1, 2])], Vec::new), None);
    }
}
