//! Pebble, and a name server that gives it 127.0.0.1 for every name.

use std::fs;
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::Command;

use serde_json::json;
use tempfile::TempDir;
use tests::cluster::CLUSTER_TIMEOUT;
use tests::process::{Daemon, run_command};
use tests::sandbox::program_path;
use tests::{tls, wait_until};

const ADDRESS: &str = "127.0.0.1:14000";
/// Arguments of nodes that order from Pebble.
pub(crate) const ARGUMENTS: [&str; 7] = [
    "--tls",
    "acme",
    "--acme-accept-terms",
    "--acme-directory",
    "https://127.0.0.1:14000/dir",
    "--outgoing-networks",
    "127.0.0.1",
];
/// Id and key of the external account.
pub(crate) const EXTERNAL_ACCOUNT: (&str, &str) =
    ("customer-1", "c2VjcmV0LWtleS1vZi10aGUtZXh0ZXJuYWwtYWNjb3VudA");

/// Answers everything with 429, as a server does that limits its clients.
const LIMITING_SERVER: &str = "
import http.server, ssl
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(429); self.send_header('Retry-After', '1800'); self.end_headers()
server, context = http.server.HTTPServer(('127.0.0.1', 14000), Handler), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain('cert.pem', 'key.pem')
server.socket = context.wrap_socket(server.socket, server_side=True)
server.serve_forever()";

pub(crate) struct Pebble {
    server: Option<Daemon>,
    _names: Daemon,
    directory: TempDir,
}

impl Pebble {
    pub(crate) fn start(lifetime_seconds: u64, needs_external_account: bool) -> Self {
        let directory = TempDir::with_prefix("pebble-").expect("a directory");
        tls::make_certificates(directory.path());
        let config = json!({ "pebble": {
            "listenAddress": ADDRESS, "managementListenAddress": "127.0.0.1:15000",
            "certificate": tls::CERTIFICATE, "privateKey": tls::KEY, "httpPort": 80, "tlsPort": 443,
            "certificateValidityPeriod": lifetime_seconds,
            "externalAccountBindingRequired": needs_external_account,
            "externalAccountMACKeys": { EXTERNAL_ACCOUNT.0: EXTERNAL_ACCOUNT.1 },
        }});
        fs::write(directory.path().join("config.json"), config.to_string()).expect("a file");
        let mut names = Command::new(program_path("pebble-challtestsrv"));
        names.args([
            "-http01=",
            "-https01=",
            "-tlsalpn01=",
            "-defaultIPv6=",
            "-dns01=127.0.0.1:8053",
            "-management=127.0.0.1:8055",
        ]);
        let log = directory.path().join("names.log");
        let names = Daemon::spawn(&mut names, &log, &log).expect("the name server starts");
        wait_until("the name server", CLUSTER_TIMEOUT, || TcpStream::connect("127.0.0.1:8055").is_ok());
        let mut pebble = Self { server: None, _names: names, directory };
        pebble.restart();
        pebble
    }

    /// Starts a server that knows no accounts, and has a new root.
    pub(crate) fn restart(&mut self) {
        let mut command = Command::new(program_path("pebble"));
        command.args(["-config", "config.json", "-dnsserver", "127.0.0.1:8053"]);
        // Pebble would otherwise pause, refuse requests, and skip validations at random.
        command.envs([
            ("PEBBLE_VA_NOSLEEP", "1"),
            ("PEBBLE_WFE_NONCEREJECT", "0"),
            ("PEBBLE_AUTHZREUSE", "0"),
        ]);
        self.replace_server(command);
    }

    pub(crate) fn limit_all_requests(&mut self) {
        let mut command = Command::new(program_path("python3"));
        command.args(["-c", LIMITING_SERVER]);
        self.replace_server(command);
    }

    fn replace_server(&mut self, mut command: Command) {
        self.stop();
        let log = self.directory.path().join("log");
        self.server =
            Some(Daemon::spawn(command.current_dir(self.directory.path()), &log, &log).expect("it starts"));
        wait_until("the ACME server", CLUSTER_TIMEOUT, || TcpStream::connect(ADDRESS).is_ok());
    }

    pub(crate) fn stop(&mut self) {
        self.server.take().iter_mut().for_each(Daemon::kill);
    }

    /// Returns the file with the authority of Pebble's own HTTPS.
    pub(crate) fn authority(&self) -> PathBuf {
        self.directory.path().join(tls::AUTHORITY)
    }

    /// Returns a file with the root of the certificates that Pebble issues.
    pub(crate) fn root(&self) -> PathBuf {
        let file = self.directory.path().join("root.pem");
        let mut curl = Command::new(program_path("curl"));
        curl.args(["--fail", "https://127.0.0.1:15000/roots/0", "--cacert"])
            .arg(self.authority())
            .arg("-o")
            .arg(&file);
        run_command(&mut curl, b"", CLUSTER_TIMEOUT).expect("curl runs").assert_success();
        file
    }

    /// Returns how many orders and how many certificates Pebble has made in all its starts.
    pub(crate) fn counts(&self) -> (usize, usize) {
        let log = fs::read_to_string(self.directory.path().join("log")).expect("a log");
        (log.matches("Added order").count(), log.matches("Issued certificate").count())
    }
}
