//! Tests clients behind a proxy that terminates TLS, using the configurations in `docs/guides/proxy.md`. Each test has its own
//! network.

use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;

use tempfile::TempDir;
use tests::content::unique_bytes;
use tests::docker::Docker;
use tests::layout::{Compression, Entry, GREETING, Layout};
use tests::namespace::Namespace;
use tests::process::Daemon;
use tests::sandbox::Sandbox;
use tests::server::workspace;
use tests::wait::wait_for;
use tests::{Server, ServerOptions, tls};

use crate::clients::ctr::Containerd;
use crate::clients::{ctr, helm, write_build_context};

/// Longest time for a proxy to start, on a busy machine.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// Size of a layer that no proxy accepts by default, in bytes.
const LARGE_LAYER: usize = 101 << 20;

/// A node behind a proxy. The proxy's address is not a loopback address, because docker accepts any certificate there.
struct NodeBehindProxy {
    server: Server,
    sandbox: Sandbox,
    _proxy: Daemon,
    directory: TempDir,
    _network: Namespace,
}

/// Returns the first code block of this language in the documentation, with the host, node and files of this test.
fn documented(language: &str, host: Ipv4Addr, node: &str, directory: &Path) -> String {
    let page = fs::read_to_string(workspace().join("docs/guides/proxy.md")).expect("the page");
    let (_, rest) = page.split_once(&format!("```{language}\n")).expect("a block");
    let (block, _) = rest.split_once("```").expect("its end");
    let file = |name: &str| directory.join(name).display().to_string();
    block
        .replace("/etc/ssl/registry.example.crt", &file(tls::CERTIFICATE))
        .replace("/etc/ssl/registry.example.key", &file(tls::KEY))
        .replace("registry.example", &host.to_string())
        .replace("127.0.0.1:5000", node)
}

fn nginx(server_block: &str, directory: &Path) -> (&'static str, Vec<String>) {
    let text = format!(
        "daemon off; master_process off; pid nginx.pid; user root; events {{}}
         http {{
           access_log off;
           client_body_temp_path body; proxy_temp_path proxy; fastcgi_temp_path fastcgi; uwsgi_temp_path uwsgi;
           scgi_temp_path scgi;
           {server_block}
         }}"
    );
    let file = directory.join("nginx.conf");
    fs::write(&file, text).expect("a file");
    let [file, directory] = [&file, directory].map(|path| path.display().to_string());
    ("nginx", ["-p", &directory, "-c", &file, "-e", "stderr"].map(str::to_owned).to_vec())
}

fn caddy(site_block: &str, directory: &Path) -> (&'static str, Vec<String>) {
    let file = directory.join("Caddyfile");
    fs::write(&file, site_block).expect("a file");
    let file = file.display().to_string();
    ("caddy", ["run", "--adapter", "caddyfile", "--config", &file].map(str::to_owned).to_vec())
}

impl NodeBehindProxy {
    fn start(language: &str, program: fn(&str, &Path) -> (&'static str, Vec<String>)) -> Self {
        let network = Namespace::enter();
        let host = network.add_multicast_segment(1)[0];
        let arguments = ["--trusted-proxies", "127.0.0.1"].map(str::to_owned).to_vec();
        let server = Server::start(ServerOptions { arguments, ..ServerOptions::default() });
        let directory = TempDir::with_prefix("proxy-").expect("a folder");
        let place = directory.path();
        tls::make_certificates_for(place, &format!("IP:{host}"));
        let authority = place.join(tls::AUTHORITY);
        let sandbox = Sandbox::through_tls(&server, &host.to_string(), &authority);
        let (program, arguments) = program(&documented(language, host, server.host(), place), place);
        let mut command = sandbox.command(program);
        let log = place.join("log");
        let mut proxy = Daemon::spawn(command.args(arguments), &log, &log).expect("the proxy starts");
        wait_for("the proxy to answer", START_TIMEOUT, || {
            if let Ok(Some(status)) = proxy.ended() {
                panic!("{program} ended with {status}\n{}", proxy.tail());
            }
            let [url, authority] = [format!("https://{host}/healthz"), authority.display().to_string()];
            let answer = sandbox.run_with_input("curl", &["-sSf", "--cacert", &authority, &url], "");
            if answer.status.success() { Ok(()) } else { Err(answer.all_output()) }
        });
        Self { server, sandbox, _proxy: proxy, directory, _network: network }
    }

    /// Checks that clients are sent to an https address for their login, and that the node knows their addresses.
    fn check_node(&self) {
        let (host, authority) = (self.sandbox.host(), self.directory.path().join(tls::AUTHORITY));
        let [url, authority] = [format!("https://{host}/v2/"), authority.display().to_string()];
        let headers = self.sandbox.run("curl", &["-sS", "-D", "-", "--cacert", &authority, &url]);
        assert!(headers.contains(&format!("Bearer realm=\"https://{host}/token\"")), "{headers}");
        let log = self.server.log();
        assert_eq!(log.lines().filter(|line| line.contains("--public-url")).count(), 1, "{log}");
        assert!(log.contains(&format!("remote={host}:")), "{log}");
    }
}

/// Builds, pushes and pulls an image. The daemon trusts the authority in the way that the documentation describes.
fn use_docker(sandbox: &Sandbox, authority: &Path) {
    let certificates = sandbox.path("docker-certs");
    let folder = certificates.join(sandbox.host());
    fs::create_dir_all(&folder).expect("a folder");
    fs::copy(authority, folder.join("ca.crt")).expect("a copy");
    let _docker = Docker::start_with_certificates(sandbox, &certificates);
    sandbox.log_in("docker");
    let (image, context) = (sandbox.image_name("team/docker:v1"), write_build_context(sandbox));
    fs::write(Path::new(&context).join("unique"), unique_bytes(1 << 20)).expect("a file");
    sandbox.run("docker", &["build", "-q", "-t", &image, &context]);
    sandbox.run("docker", &["push", "-q", &image]);
    sandbox.run("docker", &["system", "prune", "-af"]);
    assert_eq!(sandbox.run("docker", &["run", "--rm", "--network", "none", &image]), GREETING);
}

fn use_podman_and_buildah(sandbox: &Sandbox) {
    let context = write_build_context(sandbox);
    for program in ["podman", "buildah"] {
        sandbox.log_in(program);
        let image = sandbox.image_name(&format!("team/{program}:v1"));
        sandbox.run(program, &["build", "-q", "--isolation=chroot", "-t", &image, &context]);
        sandbox.run(program, &["push", "-q", &image]);
        sandbox.run(program, &["rmi", "-af"]);
        sandbox.run(program, &["pull", "-q", &image]);
        sandbox.run(program, &["logout", sandbox.host()]);
    }
}

fn use_skopeo(sandbox: &Sandbox, layout: &Layout) {
    sandbox.log_in("skopeo");
    let copy = |from: &str, to: &str| {
        sandbox.run("skopeo", &["--insecure-policy", "copy", "-q", "--preserve-digests", from, to]);
    };
    let (image, back) =
        (format!("docker://{}", sandbox.image_name("team/skopeo:v1")), sandbox.path_text("skopeo"));
    copy(&format!("oci:{}:one", layout.path()), &image);
    copy(&image, &format!("oci:{back}:one"));
    layout.assert_same_in(Path::new(&back), &layout.image);
}

fn use_crane(sandbox: &Sandbox, layout: &Layout) {
    sandbox.log_in("crane");
    let (image, back) = (sandbox.image_name("team/crane:v1"), sandbox.path_text("crane"));
    sandbox.run("crane", &["push", &layout.path(), &image]);
    sandbox.run("crane", &["pull", "--format", "oci", &image, &back]);
    layout.assert_same_in(Path::new(&back), &layout.image);
}

fn use_oras(sandbox: &Sandbox, layout: &Layout) {
    sandbox.log_in("oras");
    let (image, back) = (sandbox.image_name("team/oras:v1"), sandbox.path_text("oras"));
    sandbox.run("oras", &["cp", "--from-oci-layout", &format!("{}:one", layout.path()), &image]);
    sandbox.run("oras", &["cp", "--to-oci-layout", &image, &format!("{back}:one")]);
    layout.assert_same_in(Path::new(&back), &layout.image);
}

fn use_helm(sandbox: &Sandbox) {
    sandbox.log_in("helm");
    let charts = format!("oci://{}", sandbox.image_name("charts"));
    let file = helm::package(sandbox, "0.1.0");
    sandbox.run("helm", &["push", &file, &charts]);
    let chart = format!("{charts}/greeter");
    assert!(sandbox.run("helm", &["show", "chart", &chart]).contains("version: 0.1.0"));
}

fn use_containerd(sandbox: &Sandbox, layout: &Layout) {
    let _containerd = Containerd::start(sandbox);
    ctr::import(sandbox, layout, &sandbox.image_name("team/containerd"));
    let (image, user) = (sandbox.image_name("team/containerd:one"), ctr::credentials(sandbox));
    sandbox.run("ctr", &["images", "push", "--user", &user, &image]);
    sandbox.run("ctr", &["images", "rm", "--sync", &image]);
    sandbox.run("ctr", &["images", "pull", "--user", &user, &image]);
    assert_eq!(sandbox.run("ctr", &["run", "--rm", &image, "greeter"]), GREETING);
}

#[test]
fn every_client_logs_in_pushes_and_pulls_behind_nginx() {
    let proxied = NodeBehindProxy::start("nginx", nginx);
    let (sandbox, authority) = (&proxied.sandbox, proxied.directory.path().join(tls::AUTHORITY));
    let [large, small] = [("large", LARGE_LAYER), ("small", 1 << 20)].map(|(name, size)| {
        Layout::write_of_size(&sandbox.path(name), Entry::Image, Compression::Plain, size)
    });
    // crane streams a layer in a PATCH, and oras sends it in a PUT. The other clients do one or the other.
    use_crane(sandbox, &large);
    use_oras(sandbox, &large);
    use_skopeo(sandbox, &small);
    use_helm(sandbox);
    use_containerd(sandbox, &small);
    use_podman_and_buildah(sandbox);
    use_docker(sandbox, &authority);
    proxied.check_node();
}

#[test]
fn docker_and_podman_log_in_push_and_pull_behind_caddy() {
    let proxied = NodeBehindProxy::start("caddy", caddy);
    let (sandbox, authority) = (&proxied.sandbox, proxied.directory.path().join(tls::AUTHORITY));
    use_podman_and_buildah(sandbox);
    use_docker(sandbox, &authority);
    proxied.check_node();
}
