//! Servers with a bucket: MinIO and SeaweedFS for S3, and Azurite for Azure. Tests read and change their objects with rclone.

use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

use tempfile::{TempDir, TempPath};

use crate::cluster::free_port;
use crate::http::Client;
use crate::mock_server::{MockServer, ReceivedRequest};
use crate::principal::{DEFAULT_ACCOUNT, command_output, write_file};
use crate::process::{CommandResult, Daemon, run_command};
use crate::sandbox::{built_clients, program_path};
use crate::server::Server;
use crate::wait::wait_for;

const TIMEOUT: Duration = Duration::from_secs(120);
/// Name of the bucket that each server has.
pub const BUCKET: &str = "backups";
/// Access key of the administrator in S3, and name of the account in Azurite.
pub const KEY_ID: &str = "administrator";
/// Secret for all. Azurite needs Base64.
pub const SECRET: &str = "c2VjcmV0IG9mIHRoZSB0ZXN0cw==";
/// Name of MinIO's key for server-side encryption.
pub const KMS_KEY: &str = "key-of-the-tests";

/// Running server. Dropping it stops the process.
#[derive(Debug)]
pub struct BucketServer {
    host: String,
    is_azure: bool,
    daemon: Daemon,
    directory: TempDir,
    /// Files that the server always creates outside its folder.
    sockets: Vec<TempPath>,
}

impl BucketServer {
    pub fn minio() -> Self {
        let host = format!("127.0.0.1:{}", free_port());
        let mut minio = Command::new(program_path("minio"));
        minio.args(["server", "data", "--certs-dir", "certs", "--address", &host]);
        minio.envs([("MINIO_ROOT_USER", KEY_ID), ("MINIO_ROOT_PASSWORD", SECRET)]);
        minio.envs([("MINIO_UPDATE", "off"), ("MINIO_BROWSER", "off")]);
        // Without a key, MinIO refuses requests for server-side encryption.
        minio.env("MINIO_KMS_SECRET_KEY", format!("{KMS_KEY}:{}=", "A".repeat(43)));
        Self::start(minio, host, false)
    }

    pub fn seaweedfs() -> Self {
        let mut weed = Command::new(program_path("weed"));
        weed.args(["server", "-s3", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-s3.port.iceberg=0"]);
        weed.args([
            "-master.peers=none",
            "-master.telemetry=false",
            "-volume.max=32",
            "-volume.minFreeSpace=0",
        ]);
        weed.args(["-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock"]);
        weed.envs([("AWS_ACCESS_KEY_ID", KEY_ID), ("AWS_SECRET_ACCESS_KEY", SECRET)]);
        let (mut port, mut sockets) = (0, Vec::new());
        for service in ["master", "volume", "filer", "s3"] {
            let grpc_port = free_port();
            port = free_port();
            weed.args([format!("-{service}.port={port}"), format!("-{service}.port.grpc={grpc_port}")]);
            sockets.push(format!("/tmp/seaweedfs-{service}-grpc-{grpc_port}.sock"));
        }
        let mut server = Self::start(weed, format!("127.0.0.1:{port}"), false);
        server.sockets = sockets.into_iter().filter_map(|path| TempPath::try_from_path(path).ok()).collect();
        // The second write waits until the server is 15 s old, which would use up the time limit of `shoal bucket set`.
        (0..2).for_each(|_| server.write("warm-up", b"x"));
        server.delete("warm-up");
        server
    }

    pub fn azurite() -> Self {
        let program =
            built_clients().with_file_name("azurite").join("node_modules/azurite/dist/src/blob/main.js");
        assert!(program.is_file(), "Azurite is missing: run tests/install first");
        let port = free_port().to_string();
        let mut azurite = Command::new("node");
        azurite.arg(program).args(["--blobHost", "127.0.0.1", "--blobPort", &port]);
        azurite.args(["--inMemoryPersistence", "--disableTelemetry", "--skipApiVersionCheck"]);
        azurite.env("AZURITE_ACCOUNTS", format!("{KEY_ID}:{SECRET}"));
        Self::start(azurite, format!("127.0.0.1:{port}"), true)
    }

    fn start(mut command: Command, host: String, is_azure: bool) -> Self {
        let directory = TempDir::with_prefix("bucket-").expect("a folder");
        let log = directory.path().join("log");
        command.current_dir(directory.path()).env("HOME", directory.path());
        let daemon = Daemon::spawn(&mut command, &log, &log).expect("the server starts");
        let server = Self { host, is_azure, daemon, directory, sockets: Vec::new() };
        wait_for("the bucket's server to respond", TIMEOUT, || {
            // The other servers refuse this path, but only once they are ready.
            match Client::anonymous(&server.host).get("/minio/health/cluster").try_send() {
                Ok(response) if response.status < 500 => Ok(()),
                _ => Err(server.daemon.tail()),
            }
        });
        server.rclone(&["mkdir", &remote("")], b"");
        server
    }

    pub fn host(&self) -> &str {
        &self.host
    }

    /// Returns the value for `--endpoint`.
    pub fn endpoint(&self) -> String {
        if self.is_azure { format!("http://{}/{KEY_ID}", self.host) } else { format!("http://{}", self.host) }
    }

    /// Returns an endpoint of MinIO for nodes whose clocks are set ahead: a proxy that takes the signatures off.
    pub fn endpoint_for_any_clock(&self) -> String {
        self.mc(&["anonymous", "set", "public", &format!("server/{BUCKET}")]);
        let host = self.host.clone();
        let proxy = MockServer::start(move |request, stream| {
            let mut request = request.clone();
            request.headers.retain(|(name, _)| name != "authorization" && !name.starts_with("x-amz-"));
            stream.write_all(&forward(&host, &request)?)
        });
        format!("http://{}", proxy.host())
    }

    /// Makes a bucket of MinIO the home of the node's blobs.
    pub fn make_home(&self, node: &Server, endpoint: &str) {
        let (url, secret) = (self.url("home"), write_file(node, "secret", SECRET));
        let run = |arguments: &[&str]| command_output(node, DEFAULT_ACCOUNT, arguments);
        run(&["credential", "set", "store", endpoint, "--login", KEY_ID, "--secret", &secret]);
        run(&["bucket", "set", &url, "--endpoint", endpoint, "--credential", "store"]);
    }

    /// Returns the URL of a prefix in the bucket.
    pub fn url(&self, prefix: &str) -> String {
        format!("{}://{BUCKET}/{prefix}", if self.is_azure { "az" } else { "s3" })
    }

    /// Returns the variables from which commands read the login.
    pub fn login_variables(&self) -> [(&'static str, &'static str); 2] {
        if self.is_azure {
            [("AZURE_STORAGE_ACCOUNT", KEY_ID), ("AZURE_STORAGE_KEY", SECRET)]
        } else {
            [("AWS_ACCESS_KEY_ID", KEY_ID), ("AWS_SECRET_ACCESS_KEY", SECRET)]
        }
    }

    /// Returns the names of all objects that begin with `prefix`, sorted.
    pub fn objects(&self, prefix: &str) -> Vec<String> {
        let listed = self.rclone(&["lsf", "--recursive", "--files-only", &remote("")], b"").text();
        let mut names: Vec<_> =
            listed.lines().filter(|name| name.starts_with(prefix)).map(str::to_owned).collect();
        names.sort();
        names
    }

    pub fn read(&self, object: &str) -> Vec<u8> {
        self.rclone(&["cat", &remote(object)], b"").stdout
    }

    pub fn write(&self, object: &str, content: &[u8]) {
        self.rclone(&["rcat", "--ignore-times", "--s3-no-check-bucket", &remote(object)], content);
    }

    pub fn delete(&self, object: &str) {
        self.rclone(&["deletefile", &remote(object)], b"");
    }

    /// Runs MinIO's own client, in which this server has the name `server`. Returns its output.
    pub fn mc(&self, arguments: &[&str]) -> String {
        let mut mc = self.client("mc");
        mc.env("MC_HOST_server", format!("http://{KEY_ID}:{SECRET}@{}", self.host))
            .arg("--quiet")
            .args(arguments);
        run_command(&mut mc, b"", TIMEOUT).expect("mc ends").assert_success().text()
    }

    fn rclone(&self, arguments: &[&str], input: &[u8]) -> CommandResult {
        let [kind, id, secret] = if self.is_azure {
            ["azureblob", "ACCOUNT", "KEY"]
        } else {
            ["s3", "ACCESS_KEY_ID", "SECRET_ACCESS_KEY"]
        };
        let endpoint = self.endpoint();
        let settings =
            [("TYPE", kind), ("PROVIDER", "Minio"), ("ENDPOINT", &endpoint), (id, KEY_ID), (secret, SECRET)];
        let mut rclone = self.client("rclone");
        rclone
            .envs(settings.map(|(name, value)| (format!("RCLONE_CONFIG_SERVER_{name}"), value)))
            .args(arguments);
        run_command(&mut rclone, input, TIMEOUT).expect("rclone ends").assert_success()
    }

    /// Returns a command without the settings and logins of the user who runs the tests.
    fn client(&self, program: &str) -> Command {
        let mut command = Command::new(program_path(program));
        command.env_clear().env("HOME", self.directory.path()).env("PATH", "/usr/bin:/bin");
        command
    }
}

fn remote(object: &str) -> String {
    format!("server:{BUCKET}/{object}")
}

/// Sends a request with all its signed headers to `host`, and returns the whole response.
pub fn forward(host: &str, request: &ReceivedRequest) -> io::Result<Vec<u8>> {
    let mut server = TcpStream::connect(host)?;
    let headers: String =
        request.headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
    let head =
        format!("{} {} HTTP/1.1\r\n{headers}connection: close\r\n\r\n", request.method, request.target);
    server.write_all(&[head.as_bytes(), &request.body].concat())?;
    let mut response = Vec::new();
    server.read_to_end(&mut response)?;
    Ok(response)
}
