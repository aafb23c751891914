//! Parses signatures of images in cosign's formats, and finds out which image was signed. [`proto::public_key`] verifies the
//! signatures.
//!
//! Both formats name the image, which is compared before any key is tried. Version 2 ("simple signing") signs a small
//! JSON document. Version 3 signs an in-toto statement in a DSSE envelope, inside a sigstore bundle. [`super::keyless`]
//! verifies bundles with a certificate.

use std::collections::BTreeSet;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use proto::digest::Digest;
use serde::Deserialize;
use serde_json::json;

/// Media type of a layer with a signature of version 2.
pub(super) const SIMPLE_SIGNING_TYPE: &str = "application/vnd.dev.cosign.simplesigning.v1+json";
/// Prefix of the artifact type of version 2 signatures that refer to an image. The version follows.
const ARTIFACT_TYPE_PREFIX: &str = "application/vnd.dev.cosign.artifact.sig.";
/// Prefix of the media type of version 3 bundles. The version follows.
const BUNDLE_TYPE_PREFIX: &str = "application/vnd.dev.sigstore.bundle";
/// Media type of the bundles that this registry writes.
pub const BUNDLE_TYPE: &str = "application/vnd.dev.sigstore.bundle.v0.3+json";
/// Annotation that contains the signature in version 2.
const SIGNATURE_ANNOTATION: &str = "dev.cosignproject.cosign/signature";
/// Predicate type of a statement that only says that the image is signed.
const SIGNED_PREDICATE_TYPE: &str = "https://sigstore.dev/cosign/sign/v1";
/// Prefix of the predicate types of build provenance, which CI systems sign in place of a plain signature.
const PROVENANCE_TYPE_PREFIX: &str = "https://slsa.dev/provenance/";
/// Annotation that contains the certificate of a keyless signature in version 2.
const CERTIFICATE_ANNOTATION: &str = "dev.sigstore.cosign/certificate";
/// Media type of the statement in an envelope.
const STATEMENT_TYPE: &str = "application/vnd.in-toto+json";

/// A signed message about an image, with its signature.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SignedMessage {
    pub(super) message: Vec<u8>,
    pub(super) signature: Vec<u8>,
}

/// Whether artifacts of this type contain signatures.
pub(super) fn is_signature(artifact_type: &str) -> bool {
    artifact_type.starts_with(BUNDLE_TYPE_PREFIX) || artifact_type.starts_with(ARTIFACT_TYPE_PREFIX)
}

/// Returns the tag under which version 2 stores the signatures of an image.
pub fn signature_tag(image: &Digest) -> String {
    format!("{}.sig", image.to_string().replacen(':', "-", 1))
}

/// The part of a manifest that can contain signatures.
#[derive(Deserialize)]
pub(super) struct Artifact {
    #[serde(default)]
    pub(super) layers: Vec<Layer>,
}

/// A blob with a signature or with a signed document.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Layer {
    media_type: String,
    pub(super) digest: Digest,
    pub(super) size: u64,
    #[serde(default)]
    annotations: std::collections::BTreeMap<String, String>,
}

impl Layer {
    pub(super) fn is_signature(&self) -> bool {
        self.media_type == SIMPLE_SIGNING_TYPE || self.media_type.starts_with(BUNDLE_TYPE_PREFIX)
    }

    /// Whether this is a keyless signature of version 2.
    pub(super) fn has_certificate(&self) -> bool {
        self.annotations.contains_key(CERTIFICATE_ANNOTATION)
    }

    /// Parses the layer's `content`. `None`: it is not a signature of one of `images`.
    pub(super) fn signed(&self, content: &[u8], images: &BTreeSet<Digest>) -> Option<SignedMessage> {
        if self.media_type != SIMPLE_SIGNING_TYPE {
            return parse_bundle(content, images);
        }
        let payload: Payload = serde_json::from_slice(content).ok()?;
        let signature = STANDARD.decode(self.annotations.get(SIGNATURE_ANNOTATION)?).ok()?;
        let names_image = images.contains(&payload.critical.image.digest);
        names_image.then(|| SignedMessage { message: content.to_vec(), signature })
    }
}

#[derive(Deserialize)]
struct Payload {
    critical: Critical,
}

#[derive(Deserialize)]
struct Critical {
    image: Image,
}

#[derive(Deserialize)]
struct Image {
    #[serde(rename = "docker-manifest-digest")]
    digest: Digest,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Bundle {
    dsse_envelope: Envelope,
    #[serde(default)]
    verification_material: std::collections::BTreeMap<String, serde::de::IgnoredAny>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Envelope {
    payload: String,
    payload_type: String,
    signatures: Vec<Signature>,
}

#[derive(Deserialize)]
struct Signature {
    sig: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Statement {
    subject: Vec<Subject>,
    predicate_type: String,
}

#[derive(Deserialize)]
struct Subject {
    digest: std::collections::BTreeMap<String, String>,
}

impl Envelope {
    /// Returns the payload, and the statement in it.
    fn statement(&self) -> Option<(Vec<u8>, Statement)> {
        let payload = STANDARD.decode(&self.payload).ok().filter(|_| self.payload_type == STATEMENT_TYPE)?;
        let statement = serde_json::from_slice(&payload).ok()?;
        Some((payload, statement))
    }
}

impl Statement {
    /// Returns the first of `images` that the statement is about.
    fn image(&self, images: &BTreeSet<Digest>) -> Option<Digest> {
        let named = self.subject.iter().flat_map(|subject| &subject.digest);
        let mut named = named.filter_map(|(algorithm, hex)| format!("{algorithm}:{hex}").parse().ok());
        named.find(|digest| images.contains(digest))
    }
}

/// Reads a version 3 bundle.
fn parse_bundle(content: &[u8], images: &BTreeSet<Digest>) -> Option<SignedMessage> {
    let Bundle { dsse_envelope: envelope, .. } = serde_json::from_slice(content).ok()?;
    let (payload, statement) = envelope.statement()?;
    statement.image(images).filter(|_| statement.predicate_type == SIGNED_PREDICATE_TYPE)?;
    let [signature] = envelope.signatures.as_slice() else { return None };
    Some(SignedMessage {
        message: pre_authentication_encoding(&payload),
        signature: STANDARD.decode(&signature.sig).ok()?,
    })
}

/// Returns which of `images` a keyless signature or provenance claims to be about. The outer `None`: the content is
/// neither. Other attestations, such as the report of a failed test, are no approval.
pub(super) fn keyless_subject(content: &[u8], images: &BTreeSet<Digest>) -> Option<Option<Digest>> {
    let Bundle { dsse_envelope, verification_material } = serde_json::from_slice(content).ok()?;
    let (_, statement) = dsse_envelope.statement()?;
    let is_keyless =
        ["certificate", "x509CertificateChain"].iter().any(|name| verification_material.contains_key(*name));
    let kind = &statement.predicate_type;
    let is_approval = kind == SIGNED_PREDICATE_TYPE || kind.starts_with(PROVENANCE_TYPE_PREFIX);
    (is_keyless && is_approval).then(|| statement.image(images))
}

/// Creates a version 3 bundle for an image, signed with `sign`.
pub fn bundle<E>(image: &Digest, sign: impl FnOnce(&[u8]) -> Result<Vec<u8>, E>) -> Result<Vec<u8>, E> {
    let image = image.to_string();
    let (algorithm, hex) = image.split_once(':').unwrap_or_default();
    let statement = json!({
        "_type": "https://in-toto.io/Statement/v1",
        "subject": [{"digest": {algorithm: hex}}],
        "predicateType": SIGNED_PREDICATE_TYPE,
        "predicate": {},
    });
    let payload = statement.to_string().into_bytes();
    let signature = STANDARD.encode(sign(&pre_authentication_encoding(&payload))?);
    let bundle = json!({
        "mediaType": BUNDLE_TYPE,
        "verificationMaterial": {"publicKey": {"hint": ""}},
        "dsseEnvelope": {
            "payload": STANDARD.encode(payload), "payloadType": STATEMENT_TYPE, "signatures": [{"sig": signature}],
        },
    });
    Ok(bundle.to_string().into_bytes())
}

/// Returns the bytes that are signed for an envelope (DSSE, "PAE").
fn pre_authentication_encoding(payload: &[u8]) -> Vec<u8> {
    let head = format!("DSSEv1 {} {STATEMENT_TYPE} {} ", STATEMENT_TYPE.len(), payload.len());
    [head.as_bytes(), payload].concat()
}

#[cfg(test)]
#[path = "cosign_test.rs"]
mod tests;
