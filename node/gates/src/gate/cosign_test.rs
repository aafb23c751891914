use proto::digest::Algorithm;
use proto::public_key::{KeyError, PublicKey};
use serde_json::{Value, json};

use super::*;

/// Signatures of one image in both formats, with all kinds of keys. cosign 2.6 made those on P-384 and P-521, and
/// openssl the others.
fn fixtures() -> Value {
    serde_json::from_str(include_str!("signatures_test.json")).unwrap()
}

fn image(name: &str) -> Digest {
    Digest::of(Algorithm::Sha256, name.as_bytes())
}

fn text(value: &Value) -> String {
    value.as_str().unwrap().to_owned()
}

fn layer(media_type: &str, signature: &Value) -> Layer {
    let layer = json!({"mediaType": media_type, "digest": image("blob"), "size": 1, "annotations": {SIGNATURE_ANNOTATION: signature}});
    serde_json::from_value(layer).unwrap()
}

fn bundle(statement: &str, signature: &Value) -> Vec<u8> {
    let envelope = json!({"payload": STANDARD.encode(statement), "payloadType": STATEMENT_TYPE, "signatures": [{"sig": signature}]});
    json!({"mediaType": BUNDLE_TYPE_PREFIX, "verificationMaterial": {}, "dsseEnvelope": envelope})
        .to_string()
        .into_bytes()
}

#[test]
fn both_forms_are_verified_with_keys_of_all_kinds_and_with_no_others() {
    let (fixtures, images) = (fixtures(), [image("other"), image("image")].into());
    let (payload, statement) = (text(&fixtures["payload"]), text(&fixtures["statement"]));
    let kinds = ["p256", "p384", "p521", "ed25519", "rsa"];
    for name in kinds {
        let entry = &fixtures["keys"][name];
        let simple =
            layer(SIMPLE_SIGNING_TYPE, &entry["payload"]).signed(payload.as_bytes(), &images).unwrap();
        let bundle = bundle(&statement, &entry["envelope"]);
        let bundled = layer(BUNDLE_TYPE_PREFIX, &Value::from("")).signed(&bundle, &images).unwrap();
        for other in kinds {
            let key = PublicKey::read(&text(&fixtures["keys"][other]["pem"])).unwrap();
            for signed in [&simple, &bundled] {
                assert_eq!(key.verifies(&signed.message, &signed.signature), name == other, "{name} {other}");
                assert!(!key.verifies(&[&signed.message[..], b" "].concat(), &signed.signature));
            }
        }
    }
}

#[test]
fn what_was_signed_for_another_image_or_says_something_else_is_no_signature() {
    let fixtures = fixtures();
    let (payload, statement) = (text(&fixtures["payload"]), text(&fixtures["statement"]));
    let entry = &fixtures["keys"]["p256"];
    let simple = layer(SIMPLE_SIGNING_TYPE, &entry["payload"]);
    assert_eq!(simple.signed(payload.as_bytes(), &[image("other")].into()), None);
    // A document that names two images is invalid.
    let twice =
        payload.replace("\"image\":", "\"image\":{\"docker-manifest-digest\":\"sha256:0\"},\"image\":");
    assert_eq!(simple.signed(twice.as_bytes(), &[image("image")].into()), None);
    let bundled = layer(BUNDLE_TYPE_PREFIX, &Value::from(""));
    let signed =
        |statement: &str| bundled.signed(&bundle(statement, &entry["envelope"]), &[image("image")].into());
    assert!(signed(&statement).is_some());
    assert_eq!(
        signed(&statement.replace("cosign/sign/v1", "sbom")),
        None,
        "the statement only describes the image's content"
    );
    assert_eq!(bundled.signed(&bundle(&statement, &entry["envelope"]), &[image("other")].into()), None);
    assert_eq!(bundled.signed(b"{}", &[image("image")].into()), None);
}

#[test]
fn what_is_no_key_of_these_kinds_is_refused() {
    let fixtures = fixtures();
    let pem = text(&fixtures["keys"]["p256"]["pem"]);
    let key = PublicKey::read(&pem).unwrap();
    for line_end in ["", " ", "\r\n", "\n\n"] {
        assert_eq!(PublicKey::read(&format!("\n{}", pem.replace('\n', line_end))), Ok(key.clone()));
    }
    for wrong in [
        text(&fixtures["refused"]["rsa1024"]),
        text(&fixtures["refused"]["secp256k1"]),
        text(&fixtures["refused"]["compressed"]),
        pem.replace("PUBLIC", "PRIVATE"),
        pem.replace("MFkw", "MFkx"),
        pem.repeat(2),
        String::new(),
    ] {
        assert_eq!(PublicKey::read(&wrong).err(), Some(KeyError), "{wrong}");
    }
}

#[test]
fn signatures_of_an_image_have_a_tag() {
    let digest = image("image");
    assert_eq!(signature_tag(&digest), format!("sha256-{}.sig", digest.hex()));
    assert!(
        is_signature("application/vnd.dev.sigstore.bundle.v0.3+json")
            && !is_signature("application/spdx+json")
    );
}
