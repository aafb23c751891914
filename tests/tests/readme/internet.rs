//! Stand-ins for the servers that the manual names, behind one address with HTTPS. They need a network of the test's own.

use std::fmt::Write as _;
use std::fs;
use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;
use tests::distribution::Distribution;
use tests::feeds::{FeedServer, advisory};
use tests::layout::{Entry, Layout};
use tests::process::{Daemon, run_command};

const COMMAND_TIMEOUT: Duration = Duration::from_secs(60);
/// Not a private address, because nodes contact those only if a setting allows it.
const ADDRESS: &str = "11.0.0.1";
/// Publishers of vulnerability data.
const FEED_HOSTS: &str =
    "osv-vulnerabilities.storage.googleapis.com www.cisa.gov nvd.nist.gov epss.empiricalsecurity.com";

pub(crate) fn run_script(script: &str) {
    let mut shell = Command::new("/bin/sh");
    run_command(shell.args(["-ec", script]), b"", COMMAND_TIMEOUT).expect("sh runs").assert_success();
}

/// Starts a registry with `library/alpine`, in place of Docker Hub.
pub(crate) fn start_hub() -> Distribution {
    let (hub, folder) = (Distribution::start(false), TempDir::new().expect("a folder"));
    let layout = Layout::write(&folder.path().join("layout"), Entry::Image);
    let (from, to) = (layout.path(), hub.host());
    run_script(&format!(
        "/usr/bin/skopeo --insecure-policy copy --dest-tls-verify=false oci:{from} docker://{to}/library/alpine:latest"
    ));
    hub
}

/// Returns nginx's directives that pass all requests to a server with plain HTTP.
pub(crate) fn pass_to(host: &str) -> String {
    format!("location / {{ proxy_pass http://{host}; proxy_set_header Host $host; }}")
}

pub(crate) struct Internet {
    hosts: String,
    _nginx: Daemon,
    folder: TempDir,
}

impl Internet {
    /// Serves Docker Hub, `old.example`, vulnerability data and `others` at the network interface `device`. Each of
    /// `others` has host names, and nginx's directives for them.
    pub(crate) fn start(device: &str, hub: &Distribution, others: &[(&str, String)]) -> Self {
        let (folder, feeds) = (TempDir::new().expect("a folder"), FeedServer::start());
        feeds.publish(&[advisory("ALPINE-CVE-2024-6387", "Alpine:v3.20", "openssh")]);
        feeds.publish_feeds(&["CVE-2021-44228"], &["CVE-2024-6387"]);
        let (feeds, place) = (feeds.url(), folder.path().display());
        let feeds = format!(
            "location /sites/default/files/feeds/ {{ proxy_pass {feeds}/; }}
             location /feeds/json/cve/2.0/ {{ proxy_pass {feeds}/; }}
             location / {{ proxy_pass {feeds}; }}"
        );
        let own = [("registry-1.docker.io old.example", pass_to(hub.host())), (FEED_HOSTS, feeds)];
        let (mut hosts, mut servers) = (String::new(), String::new());
        for (names, directives) in own.iter().chain(others) {
            let _ = write!(hosts, " {names}");
            let _ =
                write!(servers, "server {{ listen {ADDRESS}:443 ssl; server_name {names}; {directives} }}");
        }
        let names = hosts.replace(' ', ",DNS:");
        run_script(&format!(
            "cd {place}
             new='openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes'
             $new -subj /CN=authority -keyout ca.key -out ca.crt
             $new -subj /CN=internet -CA ca.crt -CAkey ca.key -addext basicConstraints=critical,CA:FALSE \\
                 -addext subjectAltName=IP:{ADDRESS}{names} -keyout server.key -out server.crt
             ip address add {ADDRESS}/8 dev {device}"
        ));
        // One process, which leaves no worker behind when it is killed.
        let configuration = format!(
            "daemon off; master_process off; user root; pid {place}/nginx.pid; error_log stderr; events {{}}
             http {{
                 access_log off; server_names_hash_bucket_size 128; client_body_temp_path {place}; client_max_body_size 0;
                 ssl_certificate {place}/server.crt; ssl_certificate_key {place}/server.key;
                 {servers}
             }}"
        );
        let (file, log) = (folder.path().join("nginx.conf"), folder.path().join("nginx.log"));
        fs::write(&file, configuration).expect("a file");
        let nginx = Daemon::spawn(Command::new("/usr/sbin/nginx").arg("-c").arg(file), &log, &log);
        Self { hosts, _nginx: nginx.expect("nginx starts"), folder }
    }

    /// Returns a script that makes a machine find and trust these servers.
    pub(crate) fn connect_script(&self) -> String {
        let (place, hosts) = (self.folder.path().display(), &self.hosts);
        format!(
            "cat {place}/ca.crt >>/etc/ssl/certs/ca-certificates.crt; echo {ADDRESS} {hosts} >>/etc/hosts"
        )
    }
}
