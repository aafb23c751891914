//! Decides whether a runtime can start a manifest, and so whether it needs a scan. Gates, scans and reports ask here.
//!
//! The pusher chooses every type, the subject and the platform in an index, and no runtime goes by all of them:
//!
//! | Runtime | Takes the configuration | Unpacks a layer |
//! |---|---|---|
//! | containerd | of any type, if it has `rootfs` | that is typed as a file system |
//! | Docker | of the types below | of any type, in older releases |
//! | podman, CRI-O | of an image's type, even `{}`; of any type in a manifest of Docker | of any type |
//! | BuildKit | also that of a build cache | that is typed as a file system |

use std::collections::BTreeMap;

use proto::digest::{Algorithm, Digest};
use proto::image_manifests::CONFIGURATION_TYPES;
use proto::manifest::{Descriptor, Kind, Manifest};
use serde::de::IgnoredAny;

/// Bytes at the start of a blob that tell its kind. Archives and file systems have their headers within these.
pub(crate) const START_SIZE: usize = 64 << 10;
const BUILD_CACHE_TYPE: &str = "application/vnd.buildkit.cacheconfig.v0";
/// Further media types that docker accepts for the configuration of an image (`defaultImageTypes` in moby).
const LOOSE_CONFIGURATION_TYPES: [&str; 4] =
    ["application/octet-stream", "application/json", "text/html", ""];
/// Size of the header of a tar archive, and the place of its checksum.
const HEADER_SIZE: usize = 512;
const CHECKSUM: std::ops::Range<usize> = 148..156;

/// Whether a runtime can start a manifest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Runs<'a> {
    /// An ordinary image, or an ambiguous manifest. No blob has to be read, and a cache or an edge may have none yet.
    Always,
    /// If the start of one of these blobs passes the test.
    IfAny(&'a [Descriptor], BlobTest),
    Never,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BlobTest {
    /// The layer is no text, so it may be an archive or a file system.
    MayUnpack,
    /// The configuration may have the member `rootfs`.
    MayHaveRootfs,
}

impl<'a> Runs<'a> {
    pub fn of(manifest: &'a Manifest) -> Self {
        let Some((configuration, layers)) = manifest.blobs.split_first() else { return Self::Never };
        let kind = configuration.media_type.as_str();
        let is_declared = CONFIGURATION_TYPES.contains(&kind) || kind == BUILD_CACHE_TYPE;
        let has_file_system = layers.iter().any(is_typed_as_file_system);
        if (is_declared && has_file_system) || manifest.is_ambiguous() {
            Self::Always
        } else if is_declared
            || LOOSE_CONFIGURATION_TYPES.contains(&kind)
            || manifest.kind == Kind::DockerImage
        {
            Self::IfAny(layers, BlobTest::MayUnpack)
        } else if has_file_system && configuration.digest != Digest::of(Algorithm::Sha256, b"{}") {
            Self::IfAny(std::slice::from_ref(configuration), BlobTest::MayHaveRootfs)
        } else {
            Self::Never
        }
    }
}

impl BlobTest {
    /// `start` has the first [`START_SIZE`] bytes of the blob.
    pub(crate) fn passes(self, start: &[u8]) -> bool {
        match self {
            Self::MayUnpack => !is_document(start),
            // Go compares the names of members without their case, and reads some texts that are invalid here.
            Self::MayHaveRootfs => match serde_json::from_slice::<BTreeMap<String, IgnoredAny>>(start) {
                Ok(members) => members.keys().any(|name| name.to_uppercase() == "ROOTFS"),
                Err(_) => {
                    start.trim_ascii_start().first().map_or(start.len() >= START_SIZE, |byte| *byte == b'{')
                }
            },
        }
    }
}

/// `oras push` gives this type to any file, unless it is told otherwise.
pub(crate) fn is_typed_as_file_system(layer: &Descriptor) -> bool {
    layer.media_type.starts_with("application/vnd.oci.image.layer.")
        || layer.media_type.starts_with("application/vnd.docker.image.rootfs.")
}

/// Whether a layer is JSON, or UTF-8 without control characters, such as an SBOM in XML or in the text format of SPDX.
/// `start` has its first [`START_SIZE`] bytes, so it can end inside a value or a character.
pub(crate) fn is_document(start: &[u8]) -> bool {
    let is_cut = start.len() >= START_SIZE;
    let is_plain = |byte: &u8| !byte.is_ascii_control() || byte.is_ascii_whitespace();
    let is_utf8 = str::from_utf8(start).err().is_none_or(|error| is_cut && error.error_len().is_none());
    let is_json =
        serde_json::from_slice::<IgnoredAny>(start).err().is_none_or(|error| is_cut && error.is_eof());
    // Of the compressions that runtimes know, only bzip2 begins with text.
    !is_tar(start) && !start.starts_with(b"BZh") && (is_json || (is_utf8 && start.iter().all(is_plain)))
}

/// Whether the content begins with a header whose checksum is right. An archive needs neither a magic number nor a zero
/// byte, so it can be text and even JSON. Readers accept the sum of unsigned or of signed bytes.
fn is_tar(content: &[u8]) -> bool {
    let Some(header) = content.get(..HEADER_SIZE) else { return false };
    let digits = header[CHECKSUM]
        .iter()
        .skip_while(|byte| byte.is_ascii_whitespace())
        .take_while(|byte| (b'0'..=b'7').contains(*byte));
    let stated = digits.fold(0, |number, digit| number * 8 + i64::from(digit - b'0'));
    let bytes = || {
        header.iter().enumerate().map(|(place, byte)| if CHECKSUM.contains(&place) { b' ' } else { *byte })
    };
    stated == bytes().map(i64::from).sum::<i64>()
        || stated == bytes().map(|byte| i64::from(byte.cast_signed())).sum::<i64>()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Returns a JSON text that is also the header of an archive.
    fn archive_as_text() -> Vec<u8> {
        let mut header = [b"\"".as_slice(), &[b' '; HEADER_SIZE - 1]].concat();
        let sum: u32 = header.iter().copied().map(u32::from).sum();
        header[CHECKSUM].copy_from_slice(format!("{sum:07o} ").as_bytes());
        [header.as_slice(), b"\""].concat()
    }

    #[test]
    fn documents_are_json_or_text_that_no_client_can_unpack() {
        let cases: [(&[u8], bool); 11] = [
            (b"{}", true),
            (b"SPDXVersion: SPDX-2.3\r\n", true),
            ("\u{feff}<bom>\tü</bom>".as_bytes(), true),
            (&[b'a'; 2000], true),
            (b"\x1f\x8b\x08", false),
            (b"BZh91AY&SY", false),
            (b"{\"a\": [", true),
            (&[b"{\"a\": \"".as_slice(), &[b'a'; START_SIZE]].concat()[..START_SIZE], true),
            (&"€".repeat(START_SIZE).into_bytes()[..START_SIZE], true),
            (b"a\0b", false),
            (&archive_as_text(), false),
        ];
        for (content, expected) in cases {
            assert_eq!(is_document(content), expected, "{}", content.escape_ascii());
        }
    }

    /// A media type and a content.
    type Blob<'a> = (&'a str, &'a [u8]);

    /// Each manifest claims to be an attestation by its artifact type and its subject.
    fn can_run(kind: Kind, blobs: &[Blob<'_>]) -> bool {
        let digest = |content: &[u8]| Digest::of(Algorithm::Sha256, content);
        let describe =
            |(kind, content): &Blob<'_>| json!({"mediaType": kind, "digest": digest(content), "size": 1});
        let described = Vec::from_iter(blobs.iter().map(describe));
        let document = json!({"schemaVersion": 2, "config": described[0], "layers": described[1..],
            "artifactType": "application/vnd.in-toto+json", "subject": described[0]});
        let manifest = Manifest::parse(Some(kind.media_type()), document.to_string().as_bytes()).unwrap();
        let content = |blob: &Descriptor| blobs.iter().find(|one| digest(one.1) == blob.digest).unwrap().1;
        match Runs::of(&manifest) {
            Runs::Always => true,
            Runs::IfAny(blobs, test) => blobs.iter().any(|blob| test.passes(content(blob))),
            Runs::Never => false,
        }
    }

    #[test]
    fn a_manifest_that_go_reads_differently_counts_as_an_image() {
        let blob =
            json!({"mediaType": "text/plain", "digest": Digest::of(Algorithm::Sha256, b""), "size": 0});
        for (place, member, expected) in [
            ("", "Layers", Runs::Always),
            ("", "layer\u{17f}", Runs::Always),
            ("/layers/0", "MediaType", Runs::Always),
            ("/config", "DIGEST", Runs::Always),
            ("/config", "Data", Runs::Never),
        ] {
            let mut document = json!({"schemaVersion": 2, "config": blob, "layers": [blob]});
            document.pointer_mut(place).unwrap()[member] = json!("");
            let manifest =
                Manifest::parse(Some(Kind::OciImage.media_type()), document.to_string().as_bytes()).unwrap();
            assert_eq!(Runs::of(&manifest), expected, "{member}");
        }
    }

    #[test]
    fn a_manifest_runs_if_any_runtime_takes_its_configuration_and_unpacks_a_layer() {
        const TAR: &str = "application/vnd.oci.image.layer.v1.tar";
        const IN_TOTO: &str = "application/vnd.in-toto+json";
        const OTHER: &str = "application/vnd.example.config";
        let (gzip, rootfs) = (b"\x1f\x8b\x08".as_slice(), br#"{"os":"unknown","rootfs":{}}"#.as_slice());
        let (image, empty) =
            ((CONFIGURATION_TYPES[0], rootfs), ("application/vnd.oci.empty.v1+json", &b"{}"[..]));
        let cases: [(&str, &[Blob<'_>], bool); 17] = [
            ("image", &[image, (TAR, gzip)], true),
            ("build cache", &[(BUILD_CACHE_TYPE, b"{}"), (TAR, gzip)], true),
            ("no layers", &[image], false),
            ("attestation", &[image, (IN_TOTO, b"[]")], false),
            ("archive typed as an attestation", &[image, (IN_TOTO, b"[]"), (IN_TOTO, gzip)], true),
            ("archive that is JSON", &[image, (IN_TOTO, &archive_as_text())], true),
            ("empty configuration of an image's type", &[(image.0, b"{}"), (IN_TOTO, gzip)], true),
            ("type that docker accepts", &[("", rootfs), (IN_TOTO, gzip)], true),
            ("file of oras", &[empty, (TAR, b"a: 1")], false),
            ("folder of oras", &[empty, (TAR, gzip)], false),
            ("oras with settings", &[(OTHER, br#"{"os":"linux"}"#), (TAR, gzip)], false),
            ("oras with YAML", &[(OTHER, b"rootfs: 1"), (TAR, gzip)], false),
            (
                "artifact of Flux",
                &[(OTHER, rootfs), ("application/vnd.cncf.flux.content.v1.tar+gzip", gzip)],
                false,
            ),
            ("image typed as empty", &[(empty.0, rootfs), (TAR, gzip)], true),
            ("other spelling", &[(OTHER, br#"{"R\u006fotF\u017f":{}}"#), (TAR, gzip)], true),
            ("text that only Go reads", &[(OTHER, b" {\"\xff\":1,\"rootfs\":{}}"), (TAR, gzip)], true),
            ("late start", &[(OTHER, &vec![b' '; START_SIZE]), (TAR, gzip)], true),
        ];
        for (name, blobs, expected) in cases {
            assert_eq!(can_run(Kind::OciImage, blobs), expected, "{name}");
        }
        assert!(can_run(Kind::DockerImage, &[empty, (IN_TOTO, gzip)]));
    }
}
