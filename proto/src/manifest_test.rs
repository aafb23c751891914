//! Tests which manifests are accepted, and the error for each malicious document.

use super::*;
use crate::digest::Algorithm;
use proptest::prelude::*;

fn digest() -> String {
    Digest::of(Algorithm::Sha256, b"{}").to_string()
}

fn image(extra: &str) -> String {
    format!(
        r#"{{"schemaVersion":2,"mediaType":"{OCI_IMAGE}","config":{{"mediaType":"{OCI_EMPTY}","digest":"{0}","size":2}},"layers":[]{extra}}}"#,
        digest()
    )
}

fn parse(text: &str) -> Result<Manifest, ManifestError> {
    Manifest::parse(Some(OCI_IMAGE), text.as_bytes())
}

#[test]
fn an_image_gives_its_blobs_subject_and_type() {
    let subject = format!(
        r#","artifactType":"application/x","subject":{{"mediaType":"{OCI_IMAGE}","digest":"{}","size":7}},"annotations":{{"a":"b"}}"#,
        digest()
    );
    let manifest = parse(&image(&subject)).expect("accepted");
    assert_eq!(manifest.blobs.len(), 1);
    assert_eq!(manifest.subject.map(|d| d.to_string()), Some(digest()));
    assert_eq!(manifest.artifact_type.as_deref(), Some("application/x"));
    assert_eq!(manifest.annotations.get("a").map(String::as_str), Some("b"));
}

#[test]
fn the_artifact_type_falls_back_to_the_config_of_an_image_only() {
    assert_eq!(parse(&image("")).expect("accepted").artifact_type.as_deref(), Some(OCI_EMPTY));
    let index = format!(r#"{{"schemaVersion":2,"mediaType":"{OCI_INDEX}","manifests":[]}}"#);
    assert_eq!(Manifest::parse(Some(OCI_INDEX), index.as_bytes()).expect("accepted").artifact_type, None);
}

#[test]
fn the_media_type_comes_from_header_or_document() {
    let text = image("");
    let with_parameter = format!("{OCI_IMAGE}; charset=utf-8");
    let in_capitals = OCI_IMAGE.to_uppercase();
    for header in ["", "application/json", "Application/JSON", OCI_IMAGE, &with_parameter, &in_capitals] {
        assert!(Manifest::parse(Some(header), text.as_bytes()).is_ok(), "{header:?}");
    }
    assert!(Manifest::parse(None, text.as_bytes()).is_ok());
    let capitals = text.replacen(OCI_IMAGE, &in_capitals, 1);
    assert!(Manifest::parse(None, capitals.as_bytes()).is_ok());
    assert!(matches!(
        Manifest::parse(Some(OCI_INDEX), text.as_bytes()),
        Err(ManifestError::MediaTypeMismatch { .. })
    ));
    let bare = text.replace(&format!(r#""mediaType":"{OCI_IMAGE}","#), "");
    assert!(matches!(Manifest::parse(None, bare.as_bytes()), Err(ManifestError::UnsupportedMediaType(_))));
    let empty = text.replacen(OCI_IMAGE, "", 1);
    for nameless in [bare, empty] {
        let found = Manifest::parse(Some(OCI_IMAGE), nameless.as_bytes()).expect("accepted");
        assert!(found.warnings.contains(&ManifestWarning::NoMediaType));
    }
}

#[test]
fn ambiguous_documents_are_refused() {
    for extra in [r#","manifests":[]"#, r#","fsLayers":[]"#] {
        assert!(matches!(parse(&image(extra)), Err(ManifestError::Ambiguous(_))), "{extra}");
    }
    let index = format!(r#"{{"schemaVersion":2,"mediaType":"{OCI_INDEX}","manifests":[],"layers":[]}}"#);
    assert!(matches!(Manifest::parse(Some(OCI_INDEX), index.as_bytes()), Err(ManifestError::Ambiguous(_))));
}

#[test]
fn keys_given_twice_are_refused_at_every_depth() {
    for extra in [
        r#","layers":[]"#,
        r#","schemaVersion":2"#,
        r#","mediaType":"x/y""#,
        r#","annotations":{"a":"1","a":"2"}"#,
        r#","unknown":{"deep":[{"a":1,"\u0061":2}]}"#,
    ] {
        assert!(matches!(parse(&image(extra)), Err(ManifestError::Json(_))), "{extra}");
    }
}

#[test]
fn odd_json_is_refused() {
    let good = image("");
    for bad in [
        format!("{good}x"),
        format!("\u{feff}{good}"),
        format!("[{good}]"),
        image(r#","x":"\ud800""#),
        image(r#","x":"\u0000""#),
        image(r#","x":1e400"#),
        image(r#","x":NaN"#),
        "".into(),
        "null".into(),
    ] {
        assert!(matches!(parse(&bad), Err(ManifestError::Json(_))), "{bad:?}");
    }
    assert!(matches!(Manifest::parse(None, b"\xff\xfe{}"), Err(ManifestError::Json(_))));
    let deep = "[".repeat(1 << 20);
    assert!(matches!(parse(&image(&format!(r#","x":{deep}"#))), Err(ManifestError::Json(_))));
}

#[test]
fn schema_versions_other_than_two_are_refused() {
    for version in ["1", "2.0", "\"2\"", "true", "null"] {
        let text = image("").replace(r#""schemaVersion":2"#, &format!(r#""schemaVersion":{version}"#));
        assert!(parse(&text).is_err(), "{version}");
    }
}

#[test]
fn impossible_sizes_and_digests_are_refused() {
    for size in ["-1", "9223372036854775808", "1.5", "1e400", "\"5\"", "null"] {
        let text = image("").replace(r#""size":2"#, &format!(r#""size":{size}"#));
        assert!(parse(&text).is_err(), "{size}");
    }
    for bad in ["sha256:../../etc/x", "md5:abc", "", "sha256:"] {
        let text = image("").replace(&digest(), bad);
        assert!(matches!(parse(&text), Err(ManifestError::Digest { .. })), "{bad}");
    }
}

#[test]
fn layers_may_have_any_media_type_or_none() {
    let layer = |members: &str| {
        let layers = format!(r#""layers":[{{{members}"digest":"{}","size":1}}]"#, digest());
        parse(&image("").replace(r#""layers":[]"#, &layers))
    };
    for kind in
        ["text/plain; charset=utf-8", "text/plain;charset=utf-8", "application/spdx+json", "spdx+json", ""]
    {
        let manifest = layer(&format!(r#""mediaType":"{kind}","#)).expect(kind);
        assert_eq!(manifest.blobs[1].media_type, kind);
    }
    assert_eq!(layer("").expect("no type").blobs[1].media_type, "");
    for wrong in [
        "text plain",
        "<text>",
        "text\\r\\n",
        "a/b/c",
        "text/",
        "text/plain\\n",
        "text /plain",
        "a/b; \\u0007",
    ] {
        let error = layer(&format!(r#""mediaType":"{wrong}","#)).expect_err(wrong).to_string();
        assert!(error.contains("text") || error.contains("a/b"), "the error names the type: {error}");
    }
}

#[test]
fn types_that_referrers_listings_repeat_need_a_slash() {
    let config = format!(
        r#"{{"schemaVersion":2,"config":{{"mediaType":"spdx+json","digest":"{}","size":2}}}}"#,
        digest()
    );
    for text in [config, image(r#","artifactType":"spdx+json""#)] {
        let parsed = Manifest::parse(Some(OCI_IMAGE), text.as_bytes());
        assert!(matches!(parsed, Err(ManifestError::BadType { .. })), "{text}");
    }
}

#[test]
fn null_is_an_empty_list() {
    let index = format!(r#"{{"schemaVersion":2,"mediaType":"{OCI_INDEX}","manifests":null}}"#);
    assert_eq!(
        Manifest::parse(None, index.as_bytes()).expect("an index").warnings,
        [ManifestWarning::EmptyIndex]
    );
    let both = image("").replace(r#""layers":[]"#, r#""layers":null,"manifests":null"#);
    assert_eq!(parse(&both).expect("an image").kind, Kind::OciImage);
}

#[test]
fn an_array_is_no_object() {
    let document = format!(r#"[2,"{OCI_IMAGE}",null,{{"digest":"{}","size":2}}]"#, digest());
    assert!(matches!(parse(&document), Err(ManifestError::Json(_))));
    let config = format!(r#""config":["application/x","{}",2]"#, digest());
    let text = image("");
    let start = text.find(r#""config":"#).expect("a config");
    let end = start + text[start..].find('}').expect("its end") + 1;
    assert!(matches!(parse(&text.replace(&text[start..end], &config)), Err(ManifestError::Json(_))));
}

#[test]
fn the_size_limit_is_exact() {
    let padding = |total: usize| {
        let rest = total - image(r#","x":"""#).len();
        image(&format!(r#","x":"{}""#, "a".repeat(rest)))
    };
    assert!(parse(&padding(MAX_MANIFEST_BYTES)).is_ok());
    let refused = parse(&padding(MAX_MANIFEST_BYTES + 1)).expect_err("too large").to_string();
    assert!(refused.contains("4194305 bytes, and 4194304 are allowed"), "{refused}");
}

#[test]
fn foreign_layers_are_marked() {
    let layer = |kind: &str, urls: &str| {
        let layers = format!(r#""layers":[{{"mediaType":"{kind}","digest":"{}","size":1{urls}}}]"#, digest());
        let text = image("").replace(r#""layers":[]"#, &layers);
        parse(&text).expect("accepted").blobs[1].foreign
    };
    assert!(layer("application/vnd.docker.image.rootfs.foreign.diff.tar.gzip", ""));
    assert!(layer("application/vnd.oci.image.layer.nondistributable.v1.tar+gzip", ""));
    assert!(layer("application/x", r#","urls":["http://127.0.0.1/"]"#));
    assert!(!layer("application/x", ""));
}

proptest! {
    #[test]
    fn any_bytes_parse_without_panic(bytes: Vec<u8>) {
        let _ = Manifest::parse(None, &bytes);
    }

    #[test]
    fn a_mutated_image_parses_without_panic(at in 0usize..300, byte: u8) {
        let mut bytes = image(r#","annotations":{"a":"b"}"#).into_bytes();
        let at = at % bytes.len();
        bytes[at] = byte;
        let _ = Manifest::parse(Some(OCI_IMAGE), &bytes);
    }
}
