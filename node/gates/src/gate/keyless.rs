//! Verifies keyless signatures: Sigstore bundles with a certificate for the signer's identity. Contacts no server.

use proto::digest::Digest;
use proto::gate::TrustedIdentity;
use sigstore_verify::trust_root::{SIGSTORE_PRODUCTION_TRUSTED_ROOT, TrustedRoot};
use sigstore_verify::types::{Bundle, Sha256Hash};
use sigstore_verify::{VerificationPolicy, Verifier};

#[derive(Debug, thiserror::Error)]
#[error("the trust root is not a trusted_root.json of Sigstore: {0}")]
pub struct TrustRootError(String);

/// Certificate authorities and transparency logs that a gate trusts.
pub struct TrustRoot(Verifier);

/// Signer that a valid bundle names.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Signer {
    pub(super) issuer: String,
    pub(super) subject: String,
}

impl Signer {
    pub(super) fn is(&self, identity: &TrustedIdentity) -> bool {
        identity.matches(&self.issuer, &self.subject)
    }
}

impl TrustRoot {
    /// Parses a `trusted_root.json`. `None`: that of Sigstore's public instance, which is part of this program.
    pub fn read(json: Option<&str>) -> Result<Self, TrustRootError> {
        let invalid = |error: &dyn std::error::Error| TrustRootError(error.to_string());
        let root = TrustedRoot::from_json(json.unwrap_or(SIGSTORE_PRODUCTION_TRUSTED_ROOT));
        let root = root.map_err(|error| invalid(&error))?;
        if root.certificate_authorities.is_empty() || root.tlogs.is_empty() || root.ctlogs.is_empty() {
            let reason = "it needs a certificate authority, a transparency log and a log of certificates";
            return Err(TrustRootError(reason.to_owned()));
        }
        Verifier::new(&root).map(Self).map_err(|error| invalid(&error))
    }

    /// Verifies the certificate, the entries in both logs and the signature of `image`. An error says what is wrong.
    pub(super) fn verify(&self, bundle: &[u8], image: &Digest) -> Result<Signer, String> {
        let bundle: Bundle = serde_json::from_slice(bundle).map_err(|error| error.to_string())?;
        let image = Sha256Hash::try_from(image.hash()).map_err(|_| "the image's digest is not SHA-256")?;
        // The caller compares the identity with all of the gate's patterns.
        let verified = self.0.verify(image, &bundle, &VerificationPolicy::any_identity());
        let verified = verified.map_err(|error| error.to_string())?;
        let (issuer, subject) = verified.issuer().zip(verified.identity()).ok_or("it names no signer")?;
        Ok(Signer { issuer: issuer.to_owned(), subject: subject.to_string() })
    }
}

#[cfg(test)]
mod tests {
    use proto::digest::Algorithm;

    use super::*;

    fn fixture(name: &str) -> String {
        std::fs::read_to_string(format!(
            "{}/../../tests/fixtures/keyless/{name}.json",
            env!("CARGO_MANIFEST_DIR")
        ))
        .unwrap()
    }

    fn verify(root: Option<&str>, bundle: &str) -> Result<Signer, String> {
        let image = Digest::of(Algorithm::Sha256, fixture("manifest").as_bytes());
        TrustRoot::read(root.map(fixture).as_deref()).unwrap().verify(fixture(bundle).as_bytes(), &image)
    }

    #[test]
    fn a_valid_bundle_names_its_signer() {
        let signer = verify(Some("trusted_root"), "signed").unwrap();
        assert_eq!(signer.issuer, "https://token.actions.githubusercontent.com");
        assert_eq!(
            signer.subject,
            "https://github.com/acme/web/.github/workflows/release.yml@refs/heads/main"
        );
        assert_eq!(verify(Some("trusted_root"), "email").unwrap().subject, "ann@acme.example");
    }

    #[test]
    fn a_wrong_digest_log_entry_time_or_root_is_refused() {
        for bundle in ["other-digest", "other-log-entry", "forged-log-entry", "no-log-entry", "expired"] {
            assert!(verify(Some("trusted_root"), bundle).is_err(), "{bundle}");
        }
        assert!(verify(Some("other_root"), "signed").is_err() && verify(None, "signed").is_err());
    }

    #[test]
    fn a_root_that_could_verify_nothing_is_refused() {
        for json in ["", "{}", r#"{"mediaType":"application/vnd.dev.sigstore.trustedroot+json;version=0.1"}"#]
        {
            assert!(TrustRoot::read(Some(json)).is_err(), "{json}");
        }
    }
}
