//! The names and bytes of one case. They are new in each case, so that all cases can share one cluster.

use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair as _};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use tests::content::{self, descriptor, json_bytes, media_type, sha256, unique_bytes, unique_number};
use tests::layout::tar;

use crate::model::step::{Image, Reference, Repo};

/// A tag of the cache that clients set, too. Like cosign's tags, it is left out of the lists that the model compares.
pub(crate) const PINNED_TAG: &str = "stable";
const LAYER_BYTES: usize = 16 << 10;
/// Room for [`Image::Multi`], which has three layers, but not for a fourth layer.
pub(crate) const CACHE_QUOTA_BYTES: usize = LAYER_BYTES * 7 / 2;

/// What precedes an Ed25519 key in a `SubjectPublicKeyInfo` (RFC 8410).
const PUBLIC_KEY_PREFIX: [u8; 12] = [0x30, 0x2a, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x03, 0x21, 0x00];

/// A manifest with all that it names.
#[derive(Clone, Debug)]
pub(crate) struct Manifest {
    pub(crate) media_type: &'static str,
    pub(crate) bytes: Vec<u8>,
    pub(crate) digest: String,
    pub(crate) blobs: Vec<Vec<u8>>,
    pub(crate) platforms: Vec<Manifest>,
}

impl Manifest {
    fn new(media_type: &'static str, document: &Value, blobs: Vec<Vec<u8>>, platforms: Vec<Self>) -> Self {
        let bytes = json_bytes(document);
        Self { media_type, digest: sha256(&bytes), bytes, blobs, platforms }
    }

    fn image(architecture: &str, base: &[u8]) -> Self {
        let config =
            json_bytes(&json!({"architecture": architecture, "os": "linux", "serial": unique_number()}));
        let layer = layer();
        let document = content::image(&config, &[base, &layer]);
        Self::new(media_type::IMAGE, &document, vec![config, base.to_vec(), layer], Vec::new())
    }

    fn index(base: &[u8]) -> Self {
        let (mut platforms, mut entries) = (Vec::new(), Vec::new());
        for architecture in ["amd64", "arm64"] {
            let platform = Self::image(architecture, base);
            let mut entry = descriptor(platform.media_type, &platform.bytes);
            entry["platform"] = json!({"architecture": architecture, "os": "linux"});
            entries.push(entry);
            platforms.push(platform);
        }
        let attestation = Self::attestation(&platforms[0]);
        let mut entry = descriptor(attestation.media_type, &attestation.bytes);
        entry["platform"] = json!({"architecture": "unknown", "os": "unknown"});
        entry["annotations"] = json!({"vnd.docker.reference.type": "attestation-manifest", "vnd.docker.reference.digest": platforms[0].digest});
        entries.push(entry);
        platforms.push(attestation);
        Self::new(media_type::INDEX, &content::index(&entries), Vec::new(), platforms)
    }

    /// Returns an attestation as buildx lists it in an index.
    fn attestation(platform: &Self) -> Self {
        let statement = json_bytes(
            &json!({"_type": "https://in-toto.io/Statement/v1", "subject": [{"name": platform.digest}]}),
        );
        let config =
            json_bytes(&json!({"architecture": "unknown", "os": "unknown", "serial": unique_number()}));
        let mut document = content::image(&config, &[]);
        document["layers"] = json!([descriptor("application/vnd.in-toto+json", &statement)]);
        Self::new(media_type::IMAGE, &document, vec![config, statement], Vec::new())
    }

    /// Returns the tag under which cosign 2 keeps the signatures of this manifest.
    pub(crate) fn signature_tag(&self) -> String {
        format!("{}.sig", self.digest.replace(':', "-"))
    }

    /// Returns a new manifest for [`Self::signature_tag`]. It replaces the one before, which is left over.
    pub(crate) fn tagged_signature(&self) -> Self {
        let signature = self.signature();
        let mut document: Value = serde_json::from_slice(&signature.bytes).expect("JSON");
        document
            .as_object_mut()
            .expect("an object")
            .retain(|name, _| !["subject", "artifactType"].contains(&name.as_str()));
        Self::new(media_type::IMAGE, &document, signature.blobs, Vec::new())
    }

    /// Returns a signature as cosign attaches it by the referrers API.
    fn signature(&self) -> Self {
        let payload = json_bytes(&json!({"critical": {"image": {"docker-manifest-digest": self.digest}}}));
        let mut layer = descriptor("application/vnd.dev.cosign.simplesigning.v1+json", &payload);
        let signature = STANDARD.encode(signing_key().sign(&payload));
        layer["annotations"] = json!({"dev.cosignproject.cosign/signature": signature});
        let config = json_bytes(&json!({"serial": unique_number()}));
        let mut document = content::image(&config, &[]);
        document["artifactType"] = json!("application/vnd.dev.cosign.artifact.sig.v1+json");
        document["layers"] = json!([layer]);
        document["subject"] = descriptor(self.media_type, &self.bytes);
        Self::new(media_type::IMAGE, &document, vec![config, payload], Vec::new())
    }

    /// Returns the entries of an index, its attestation last, or else the image itself.
    pub(crate) fn single_images(&self) -> &[Self] {
        if self.platforms.is_empty() { std::slice::from_ref(self) } else { &self.platforms }
    }
}

#[derive(Debug)]
pub(crate) struct Content {
    number: u64,
    images: [Manifest; 3],
    signatures: [Manifest; 3],
}

impl Content {
    pub(crate) fn new() -> Self {
        let base = layer();
        let images = Image::ALL.map(|image| match image {
            Image::A | Image::B => Manifest::image("amd64", &base),
            Image::Multi => Manifest::index(&base),
        });
        Self { number: unique_number(), signatures: images.each_ref().map(Manifest::signature), images }
    }

    pub(crate) fn image(&self, image: Image) -> &Manifest {
        &self.images[image as usize]
    }

    pub(crate) fn signature(&self, image: Image) -> &Manifest {
        &self.signatures[image as usize]
    }

    pub(crate) fn image_with_digest(&self, digest: &str) -> Option<Image> {
        Image::ALL.into_iter().find(|image| self.image(*image).digest == digest)
    }

    /// Returns the tag or the digest.
    pub(crate) fn reference(&self, reference: Reference) -> &str {
        match reference {
            Reference::Tag(tag) => tag.name(),
            Reference::Digest(image) => &self.image(image).digest,
        }
    }

    /// Returns `repository:tag` or `repository@digest`.
    pub(crate) fn image_name(&self, repo: Repo, reference: Reference) -> String {
        let separator = if matches!(reference, Reference::Tag(_)) { ':' } else { '@' };
        format!("{}{separator}{}", self.repository(repo), self.reference(reference))
    }

    /// The first part of the name selects the rules for replication and export.
    pub(crate) fn repository(&self, repo: Repo) -> String {
        let prefix = match repo {
            Repo::Team | Repo::Replica => "team".to_owned(),
            Repo::Prod => "prod".to_owned(),
            Repo::Cache => self.cache_prefix(),
        };
        format!("{prefix}/{}", self.upstream_repository())
    }

    pub(crate) fn cache_prefix(&self) -> String {
        format!("cache{}", self.number)
    }

    /// All repositories of the case end with this name.
    pub(crate) fn upstream_repository(&self) -> String {
        format!("app{}", self.number)
    }

    /// Returns the user name of Alice.
    pub(crate) fn user(&self) -> String {
        format!("alice{}", self.number)
    }
}

/// Returns a layer of [`LAYER_BYTES`] with a package of Python that no other layer has.
fn layer() -> Vec<u8> {
    let metadata = format!("Name: p{}\nVersion: 1.0\n", unique_number());
    // Two headers, the block of the metadata, and the end of the archive.
    let filler = unique_bytes(LAYER_BYTES - 5 * 512);
    let path = format!("lib/p{}.dist-info/METADATA", unique_number());
    tar(&[(&path, 0o644, metadata.as_bytes()), ("filler", 0o644, &filler)])
}

/// Returns the name of the package in a layer of [`layer`].
pub(crate) fn package_of(layer: &[u8]) -> String {
    let metadata = String::from_utf8_lossy(&layer[512..1024]);
    metadata.split_whitespace().nth(1).expect("a name").to_owned()
}

fn signing_key() -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[7; 32]).expect("a key")
}

/// Returns the key that verifies all signatures, as PEM.
pub(crate) fn public_key() -> String {
    let key = STANDARD.encode([&PUBLIC_KEY_PREFIX, signing_key().public_key().as_ref()].concat());
    format!("-----BEGIN PUBLIC KEY-----\n{key}\n-----END PUBLIC KEY-----\n")
}
