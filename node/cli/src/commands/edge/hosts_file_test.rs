use super::*;

#[test]
fn registries_have_the_name_of_their_images() {
    let parsed = |text: &str| parse_registry(text).ok();
    let both = |name: &str, url: &str| Some((name.to_owned(), url.to_owned()));
    assert_eq!(parsed("docker.io"), both("docker.io", "https://registry-1.docker.io"));
    assert_eq!(parsed("http://10.0.0.1:5000/"), both("10.0.0.1:5000", "http://10.0.0.1:5000"));
    assert_eq!(parsed("quay.io"), both("quay.io", "https://quay.io"));
    for text in ["", "..", "a/b", "https://", "a b", "../x"] {
        assert_eq!(parsed(text), None, "{text}");
    }
}

#[test]
fn what_was_there_before_comes_back() {
    let dir = std::env::temp_dir().join(format!("shoal-edge-{}", std::process::id()));
    let (folder, other) = (dir.join("docker.io"), dir.join("quay.io"));
    fs::create_dir_all(&folder).expect("a folder");
    fs::write(folder.join(HOSTS_FILE), "theirs").expect("a file");
    for node in ["http://one", "http://two"] {
        let mirror = Mirror { url: node.to_owned(), authorization: Some("Basic eDp5".to_owned()), ca: None };
        install(&folder, &mirror.hosts_toml("https://x", "")).expect("installed");
        install(&other, &mirror.hosts_toml("https://y", "")).expect("installed");
        assert_eq!(Mirror::read(&mirror.hosts_toml("https://x", "")), mirror);
    }
    let found = our_files(&dir).expect("readable");
    assert_eq!(found.iter().map(|(name, _)| name.as_str()).collect::<Vec<_>>(), ["docker.io", "quay.io"]);
    assert!(found[0].1.contains("[host.\"http://two\"]") && found[0].1.contains("Basic eDp5"));
    found.iter().for_each(|(name, _)| uninstall(&dir.join(name)).expect("taken back"));
    assert_eq!(fs::read_to_string(folder.join(HOSTS_FILE)).expect("a file"), "theirs");
    assert!(!other.exists());
    fs::remove_dir_all(&dir).expect("gone");
}

#[test]
fn a_file_that_is_not_utf8_is_backed_up() {
    let dir = tempfile::tempdir().expect("a folder");
    let path = dir.path().join(HOSTS_FILE);
    fs::write(&path, b"# caf\xe9").expect("a file");
    install(dir.path(), MARKER).expect("installed");
    uninstall(dir.path()).expect("restored");
    assert_eq!(fs::read(&path).expect("a file"), b"# caf\xe9");
}

#[test]
fn an_unreadable_hosts_file_is_an_error() {
    let dir = tempfile::tempdir().expect("a folder");
    fs::write(dir.path().join("README"), "").expect("a file");
    assert!(our_files(dir.path()).expect("readable").is_empty());
    fs::create_dir_all(dir.path().join("quay.io").join(HOSTS_FILE)).expect("a folder");
    assert!(our_files(dir.path()).is_err());
}

#[test]
fn the_registry_itself_stays_reachable_with_its_certificates() {
    let dir = tempfile::tempdir().expect("a folder");
    let lines = || server_tls(dir.path(), "https://x").expect("readable");
    assert_eq!(lines(), "");
    for name in ["shoal.crt", "me.cert", "me.key"] {
        fs::write(dir.path().join(name), "").expect("a file");
    }
    assert_eq!(lines(), "ca = [\"shoal.crt\"]\nclient = [[\"me.cert\",\"me.key\"]]\n");
    fs::write(dir.path().join(HOSTS_FILE), "skip_verify = true\n[host.'https://x']\nca = '/own.pem'")
        .expect("a file");
    let expected = lines();
    assert!(
        expected.starts_with("ca = \"/own.pem\"\n") && expected.ends_with("skip_verify = true\n"),
        "{expected}"
    );
    install(dir.path(), MARKER).expect("installed");
    assert_eq!(lines(), expected, "a second installation");
}
