//! Runs clients such as docker in a temporary directory that replaces the user's home. Their configuration, credentials
//! and caches are stored there.
//!
//! Files of the user who runs the tests are never read or changed. Only two things remain outside, because no client
//! lets one move them: the caches of blob digests of podman and skopeo, and empty directories that daemons create.

use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;

use crate::process::{CommandResult, run_command};
use crate::server::{Server, workspace};

/// Longest time for one command of a client.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(120);

/// Directories of programs from Debian packages. The user's PATH is ignored, because it may contain other versions.
const SYSTEM_DIRECTORIES: [&str; 4] = ["/usr/bin", "/usr/sbin", "/bin", "/sbin"];

/// Clients that `tests/install` builds or takes from conda-forge. All others come from Debian packages.
const BUILT_CLIENTS: [&str; 15] = [
    "crane",
    "oras",
    "regctl",
    "cosign",
    "helm",
    "docker-credential-ecr-login",
    "conformance",
    "conformance-1.1",
    "list-tar",
    "tofu",
    "zot",
    "minio",
    "mc",
    "rclone",
    "weed",
];

/// A temporary home directory for clients of one registry.
#[derive(Debug)]
pub struct Sandbox {
    directory: TempDir,
    host: String,
    user: String,
    password: String,
    /// CA certificates that clients trust, if not those of the system.
    authority: Option<PathBuf>,
}

impl Sandbox {
    /// Creates a sandbox for clients of `server` as its root user. No client is logged in yet.
    pub fn new(server: &Server) -> Self {
        Self::with_password(server, server.password())
    }

    /// Creates a sandbox for clients that reach `server` at another address, such as through a proxy.
    pub fn through(server: &Server, host: &str) -> Self {
        match Self::create(host, server.user(), server.password(), None) {
            Ok(sandbox) => sandbox,
            Err(error) => panic!("cannot create a directory for clients: {error:#}"),
        }
    }

    /// Creates a sandbox for clients that reach `server` with HTTPS at another address, and trust only certificates of
    /// `authority`.
    pub fn through_tls(server: &Server, host: &str, authority: &Path) -> Self {
        match Self::create(host, server.user(), server.password(), Some(authority)) {
            Ok(sandbox) => sandbox,
            Err(error) => panic!("cannot create a directory for clients: {error:#}"),
        }
    }

    /// Creates a sandbox for clients that use another password.
    pub fn with_password(server: &Server, password: &str) -> Self {
        Self::of_user(server, server.user(), password)
    }

    pub fn of_user(server: &Server, user: &str, password: &str) -> Self {
        match Self::create(server.host(), user, password, None) {
            Ok(sandbox) => sandbox,
            Err(error) => panic!("cannot create a directory for clients: {error:#}"),
        }
    }

    fn create(host: &str, user: &str, password: &str, authority: Option<&Path>) -> anyhow::Result<Self> {
        // Keep the path short: it contains sockets, whose paths are limited to 108 bytes.
        let directory = tempfile::Builder::new().prefix("client-").tempdir()?;
        let [host_text, user, password] = [host, user, password].map(str::to_owned);
        let authority = authority.map(Path::to_owned);
        let sandbox = Self { directory, host: host_text, user, password, authority };
        for folder in ["home", "run", "config", "tmp", "docker", "helm", "work"] {
            fs::create_dir(sandbox.path(folder))?;
        }
        for (name, text) in podman_configuration(sandbox.directory.path(), host, sandbox.authority.is_none())
        {
            fs::write(sandbox.path(name), text)?;
        }
        Ok(sandbox)
    }

    /// Returns a path in the sandbox.
    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Returns a path in the sandbox as text, for arguments.
    pub fn path_text(&self, name: &str) -> String {
        self.path(name).to_string_lossy().into_owned()
    }

    pub fn host(&self) -> &str {
        &self.host
    }

    pub fn user(&self) -> &str {
        &self.user
    }

    pub fn password(&self) -> &str {
        &self.password
    }

    /// Returns `name` with the registry's address before it, as in image names.
    pub fn image_name(&self, name: &str) -> String {
        format!("{}/{name}", self.host)
    }

    /// Returns a command that runs in the directory `work` of the sandbox, with only the sandbox's environment.
    pub fn command(&self, program: &str) -> Command {
        let mut command = Command::new(program_path(program));
        let path = SYSTEM_DIRECTORIES
            .iter()
            .fold(built_clients().to_string_lossy().into_owned(), |path, folder| format!("{path}:{folder}"));
        command.env_clear().env("PATH", path).env("LANG", "C.UTF-8").env("COSIGN_PASSWORD", "");
        command
            .env("DOCKER_HOST", format!("unix://{}", self.path_text("docker.sock")))
            .env("DOCKER_BUILDKIT", "0");
        for (name, place) in [
            ("HOME", "home"),
            ("XDG_RUNTIME_DIR", "run"),
            ("XDG_CONFIG_HOME", "config"),
            ("TMPDIR", "tmp"),
            ("DOCKER_CONFIG", "docker"),
            ("REGISTRY_AUTH_FILE", "auth.json"),
            ("CONTAINERS_CONF", "containers.conf"),
            ("CONTAINERS_STORAGE_CONF", "storage.conf"),
            ("CONTAINERS_REGISTRIES_CONF", "registries.conf"),
            ("REGCTL_CONFIG", "regctl.json"),
            ("HELM_REGISTRY_CONFIG", "helm/registry.json"),
            ("HELM_CONFIG_HOME", "helm/config"),
            ("HELM_CACHE_HOME", "helm/cache"),
            ("HELM_DATA_HOME", "helm/data"),
            ("TUF_ROOT", "tuf"),
            ("CONTAINERD_ADDRESS", "containerd.sock"),
        ] {
            command.env(name, self.path(place));
        }
        if let Some(authority) = &self.authority {
            // Programs written in Go use this file instead of the system's.
            command.env("SSL_CERT_FILE", authority);
        }
        command.current_dir(self.path("work"));
        command
    }

    /// Runs a client that must succeed, and returns its standard output.
    pub fn run(&self, program: &str, arguments: &[&str]) -> String {
        self.run_with_input(program, arguments, "").assert_success().text()
    }

    /// Runs a client that must fail, and returns all its output.
    pub fn run_refused(&self, program: &str, arguments: &[&str]) -> String {
        self.run_with_input(program, arguments, "").assert_failure().all_output()
    }

    /// Logs a client in to the registry of this sandbox. The login must succeed.
    pub fn log_in(&self, program: &str) {
        self.log_in_at(program, self.host());
    }

    /// Like [`Sandbox::log_in`], for another node of the same cluster.
    pub fn log_in_at(&self, program: &str, host: &str) {
        let (command, without_tls): (&[&str], _) = match program {
            "docker" => (&["login"], None),
            "podman" | "skopeo" | "buildah" => (&["login"], Some("--tls-verify=false")),
            "oras" => (&["login"], Some("--plain-http")),
            "helm" => (&["registry", "login"], Some("--plain-http")),
            "crane" => (&["auth", "login"], None),
            _ => panic!("the login command of {program} is not known"),
        };
        let without_tls = without_tls.filter(|_| self.authority.is_none());
        let login = ["-u", self.user(), "--password-stdin", host];
        self.run_with_password(program, &[command, without_tls.as_slice(), &login].concat()).assert_success();
    }

    /// Runs a client's command with the password on standard input.
    pub fn run_with_password(&self, program: &str, arguments: &[&str]) -> CommandResult {
        self.run_with_input(program, arguments, &self.password)
    }

    /// Runs a client with `input` on standard input.
    pub fn run_with_input(&self, program: &str, arguments: &[&str], input: &str) -> CommandResult {
        match run_command(self.command(program).args(arguments), input.as_bytes(), CLIENT_TIMEOUT) {
            Ok(finished) => finished,
            Err(error) => panic!("{error:#}"),
        }
    }
}

/// Returns the directory of the programs that `tests/install` builds.
pub fn built_clients() -> PathBuf {
    let clients = env::var_os("SHOAL_CLIENTS");
    clients.map_or_else(|| workspace().join("target/clients"), PathBuf::from).join("bin")
}

/// Returns the path of a program. Panics if it is not installed, because a test must not pass without the clients that
/// it needs.
pub fn program_path(program: &str) -> PathBuf {
    let places: Vec<PathBuf> = if BUILT_CLIENTS.contains(&program) {
        vec![built_clients()]
    } else {
        SYSTEM_DIRECTORIES.iter().map(PathBuf::from).collect()
    };
    match places.iter().map(|place| place.join(program)).find(|path| path.is_file()) {
        Some(path) => path,
        None => panic!("{program} is missing: run tests/install first"),
    }
}

/// Returns configuration files that keep podman's data inside `directory`.
///
/// These settings choose runc, because crun refuses machines with both versions of control groups. Process limits stay as they
/// are, because raising them needs a capability that containers and sandboxes rarely have.
fn podman_configuration(directory: &Path, host: &str, is_insecure: bool) -> [(&'static str, String); 3] {
    let directory = directory.display();
    let engine = format!(
        "[engine]\ncgroup_manager = \"cgroupfs\"\nevents_logger = \"none\"\nruntime = \"runc\"\n\
         lock_type = \"file\"\ntmp_dir = \"{directory}/podman\"\n\
         [containers]\ndefault_ulimits = [\"nofile=1024:1024\", \"nproc=1024:1024\"]\n\
         [network]\nnetwork_config_dir = \"{directory}/networks\"\n"
    );
    let storage = format!(
        "[storage]\ndriver = \"vfs\"\ngraphroot = \"{directory}/storage\"\nrunroot = \"{directory}/storage-run\"\n"
    );
    let registries = format!(
        "unqualified-search-registries = []\n[[registry]]\nlocation = \"{host}\"\ninsecure = {is_insecure}\n"
    );
    [("containers.conf", engine), ("storage.conf", storage), ("registries.conf", registries)]
}
