use super::*;

const NODE: &str = "[host.\"https://node\"]\nca = \"/node.crt\"\ncapabilities = [\"pull\", \"resolve\"]\n\n\
                    [host.\"https://node\".header]\nAuthorization = \"Basic eDp5\"\n";
/// The mirrors are not in alphabetical order.
const FORMER: &str = r#"server = "http://vendor.example/api"
ca = "root.pem"
override_path = true

[header]
"x.team" = ["a", "b"]

[host."https://z.example"]
client = [["me.cert", "me.key"], "both.pem"]
dial_timeout = "1m0.5s"
skip_verify = true

[host."https://z.example".header]
Authorization = "Bearer z"

[host."a.example:5000"]

[host."a.example:5000".header]
only = "\u007F"
"#;

fn mirror() -> Mirror {
    let authorization = Some("Basic eDp5".to_owned());
    Mirror { url: "https://node".to_owned(), authorization, ca: Some("/node.crt".into()) }
}

/// Returns the text of our file, and the notes.
fn installed(former: &str, registry: &str, route: Route) -> (String, Vec<String>) {
    let (former, _) = HostsFile::parse(former).unwrap();
    let (file, notes) = former.with_node(&mirror(), &Registry::parse(registry).unwrap(), route);
    assert_eq!(HostsFile::parse(&file.text()), Ok((file.clone(), Vec::new())));
    assert_eq!(file.mirror(), mirror());
    assert!(route == Route::NodeFirst || !file.has_fallback());
    (file.text(), notes)
}

#[test]
fn without_a_former_server_containerd_falls_back_to_the_registry() {
    for (registry, server) in [
        ("docker.io", "server = \"https://registry-1.docker.io\"\n"),
        ("https://docker.io", "server = \"https://registry-1.docker.io\"\n"),
        ("http://10.0.0.1:5000/", "server = \"http://10.0.0.1:5000\"\n"),
        ("[2001:db8::1]:5000", "server = \"https://[2001:db8::1]:5000\"\n"),
        ("quay.io", "server = \"https://quay.io\"\n"),
        ("localhost:5000", ""),
        ("_default", ""),
    ] {
        assert_eq!(installed("", registry, Route::NodeFirst), (format!("{server}\n{NODE}"), Vec::new()));
    }
    for text in ["", "..", "a/b", "https://", "a b", "../x", "a:port", "ftp://a"] {
        assert!(Registry::parse(text).is_err(), "{text}");
    }
}

#[test]
fn the_former_servers_follow_the_node_in_their_order_and_with_their_settings() {
    let expected = FORMER.replacen("\n[host.", &format!("\n{NODE}\n[host."), 1);
    assert_eq!(installed(FORMER, "vendor.example", Route::NodeFirst), (expected.clone(), Vec::new()));
    let note = "the former server http://vendor.example/api stays, and https://vendor.example is not used";
    assert_eq!(
        installed(FORMER, "https://vendor.example", Route::NodeFirst),
        (expected, vec![note.to_owned()])
    );
}

#[test]
fn without_a_fallback_no_former_server_stays_and_each_is_named() {
    for (route, capabilities) in
        [(Route::NoFallback, "capabilities = [\"pull\", \"resolve\"]\n"), (Route::OwnName, "")]
    {
        let (text, notes) = installed(FORMER, "vendor.example", route);
        assert_eq!(text, format!("server = \"https://node\"\nca = \"/node.crt\"\n{capabilities}\n{NODE}"));
        let named: Vec<_> = notes.iter().filter_map(|note| note.rsplit(' ').next()).collect();
        assert_eq!(named, ["https://z.example", "a.example:5000", "http://vendor.example/api"]);
    }
}

#[test]
fn a_former_entry_of_the_node_moves_to_the_front_and_keeps_its_other_settings() {
    for url in ["https://node", "node/", "https://node/v2"] {
        let former = format!(
            "[host.a]\n[host.'{url}']\nclient = 'me.pem'\nheader = {{ authorization = 'old', x = 'y' }}"
        );
        let (text, _) = installed(&former, "quay.io", Route::NodeFirst);
        let node = "[host.\"https://node\"]\nca = \"/node.crt\"\nclient = \"me.pem\"\n\n\
                    [host.\"https://node\".header]\nAuthorization = \"Basic eDp5\"\nx = \"y\"\n";
        assert_eq!(text, format!("server = \"https://quay.io\"\n\n{node}\n[host.a]\n"));
        let (text, _) = installed(&former, "quay.io", Route::NoFallback);
        assert_eq!(text.matches("capabilities = [\"pull\", \"resolve\"]\n").count(), 2, "{text}");
    }
}

#[test]
fn nothing_is_copied_that_would_make_containerd_ignore_our_file() {
    for text in [
        "server = ",
        "server = 5",
        "server = 'https://a:port'",
        "host = 'a'",
        "[host]\na = 1",
        "[host.'a b']",
        "[host.a]\ncapabilities = ['pul']",
        "[host.a]\ncapabilities = 'pull'",
        "[host.a]\ncapabilities = ['referrers']",
        "[host.a]\nskip_verify = 'true'",
        "ca = [1]",
        "client = [['a', 'b', 'c']]",
        "header = { a = 1 }",
        "dial_timeout = '5'",
        "dial_timeout = '5 min'",
    ] {
        assert!(HostsFile::parse(text).is_err(), "{text}");
    }
    let text = "\u{feff}Server = 'a'\r\n[host.b]\r\ncapabilities = ['Pull', 'referrers']\r\n[host.b.auth]\r\nuser = 'c'";
    let (file, skipped) = HostsFile::parse(text).unwrap();
    assert_eq!(file.text(), "server = \"a\"\n\n[host.b]\ncapabilities = [\"pull\"]\n");
    assert_eq!(skipped.len(), 2, "{skipped:?}");
}

#[test]
fn the_server_gets_the_certificates_of_its_folder_unless_it_has_some() {
    let names = ["both.cert", "me.cert", "me.key", "shoal.crt"].map(str::to_owned);
    for (former, expected) in [
        ("", "ca = [\"shoal.crt\"]\nclient = [[\"both.cert\", \"both.cert\"], [\"me.cert\", \"me.key\"]]\n"),
        (
            "[host.mirror]\nca = 'shoal.crt'\nclient = [['me.cert', 'me.key']]",
            "\n[host.mirror]\nca = \"shoal.crt\"\nclient = [[\"me.cert\", \"me.key\"]]\n",
        ),
        ("ca = '/own.pem'", "ca = \"/own.pem\"\nclient = [[\"me.cert\", \"me.key\"]]\n"),
    ] {
        let (mut file, _) = HostsFile::parse(former).unwrap();
        file.add_certificates(&names);
        assert_eq!(file.text(), expected);
    }
}
