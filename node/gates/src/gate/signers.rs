//! Finds out which keys and identities of a gate have made an image's signatures.

use std::collections::BTreeSet;

use proto::digest::Digest;
use proto::gate::{SignatureCondition, TrustedIdentity};
use proto::public_key::PublicKey;

use super::cosign::{self, Layer};
use super::keyless::{Signer, TrustRoot};

/// Maximum number of keyless signatures for which a refusal says why they do not count.
const MAX_REJECTIONS: usize = 5;
/// Maximum characters of such a text. Parts of it come from the signature.
const MAX_REJECTION_CHARS: usize = 400;

pub(super) struct Signers<'a> {
    keys: Vec<(&'a str, PublicKey)>,
    identities: &'a [TrustedIdentity],
    /// `None`: the gate trusts no identity.
    root: Option<TrustRoot>,
    /// Keyless signers that were counted. One that matches several patterns counts once.
    counted: BTreeSet<Signer>,
    /// Names of the keys and identities that have signed.
    pub(super) names: BTreeSet<String>,
    /// Reasons why keyless signatures do not count.
    pub(super) rejections: BTreeSet<String>,
}

impl<'a> Signers<'a> {
    pub(super) fn new(condition: &'a SignatureCondition) -> Self {
        let SignatureCondition { keys, identities, trusted_root, .. } = condition;
        let keys = keys.iter().filter_map(|key| Some((key.name.as_str(), PublicKey::read(&key.pem).ok()?)));
        let root = (!identities.is_empty()).then(|| TrustRoot::read(trusted_root.as_deref()).ok()).flatten();
        let (counted, names, rejections) = Default::default();
        Self { keys: keys.collect(), identities, root, counted, names, rejections }
    }

    /// Whether further signatures cannot change the result.
    pub(super) fn is_complete(&self) -> bool {
        self.names.len() == self.keys.len() + self.identities.len()
    }

    /// Checks the `content` of a layer that may be a signature of one of `images`.
    pub(super) fn check(&mut self, layer: &Layer, content: &[u8], images: &BTreeSet<Digest>) {
        if let Some(signed) = layer.signed(content, images) {
            let matching =
                self.keys.iter().filter(|(_, key)| key.verifies(&signed.message, &signed.signature));
            self.names.extend(matching.map(|(name, _)| (*name).to_owned()));
        }
        let Some(root) = &self.root else { return };
        let verified = match cosign::keyless_subject(content, images) {
            Some(Some(image)) => {
                root.verify(content, &image).map_err(|reason| format!("{reason} (is the trust root right?)"))
            }
            Some(None) => Err("it is of another image".to_owned()),
            None if layer.has_certificate() => Err("it is no bundle: sign with cosign 3".to_owned()),
            None => return,
        };
        match verified {
            Ok(signer) => self.count(signer),
            Err(reason) => self.reject(&format!("a keyless signature is invalid: {reason}")),
        }
    }

    fn count(&mut self, signer: Signer) {
        let matching = self.identities.iter().filter(|identity| signer.is(identity));
        let matching: Vec<String> = matching.map(ToString::to_string).collect();
        if matching.is_empty() {
            self.reject(&format!("the signer {} of {} is not trusted", signer.subject, signer.issuer));
        } else if self.counted.insert(signer) {
            let name = matching.into_iter().find(|name| !self.names.contains(name));
            self.names.extend(name);
        }
    }

    fn reject(&mut self, reason: &str) {
        if self.rejections.len() < MAX_REJECTIONS {
            let printable = reason.chars().filter(|character| !character.is_control());
            self.rejections.insert(printable.take(MAX_REJECTION_CHARS).collect());
        }
    }
}
