use super::*;

#[test]
fn keys_are_made_once_and_work() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("site.key");
    let public = create_key_pair(&path).unwrap();
    assert_eq!(public, dir.path().join("site.key.pub"));
    let signature = SigningKey::read(&path).unwrap().sign(b"message").unwrap();
    let key = TrustedKey::read(&public).unwrap();
    assert!(key.verifies(b"message", signature.as_bytes()));
    assert!(!key.verifies(b"massage", signature.as_bytes()));
    assert!(!key.verifies(b"message", &signature.as_bytes()[4..]));
    assert!(!key.verifies(b"message", b""));
    let before = std::fs::read(&path).unwrap();
    assert!(create_key_pair(&path).is_err());
    assert_eq!(std::fs::read(&path).unwrap(), before);
    assert!(SigningKey::read(&public).is_err() && TrustedKey::read(&path).is_err());
}

#[test]
fn a_key_that_ring_has_written_signs() {
    let private = "MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQg36OH0K9FC1J9YtVJyqhBBgksSZRkPU1rupE4haLC20uh\
                   RANCAATj6Co4DwgUExM/tlCZXfK3OgJeMEHYfIkkO5q00JZ958rqLRynNDHOpt0upvH/RKBn7v5h5PlzBkc0cz2M6lo4";
    let public = "MFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAE4+gqOA8IFBMTP7ZQmV3ytzoCXjBB\
                  2HyJJDuatNCWfefK6i0cpzQxzqbdLqbx/0SgZ+7+YeT5cwZHNHM9jOpaOA==";
    let pem = |label, text| encode_pem(label, &STANDARD.decode(text).unwrap());
    let signature = SigningKey::parse(&pem(LABEL, private)).unwrap().sign(b"message").unwrap();
    let key = PublicKey::read(&pem("PUBLIC KEY", public)).unwrap();
    assert!(key.verifies(b"message", &STANDARD.decode(signature).unwrap()));
}
