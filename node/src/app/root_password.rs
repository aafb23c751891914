//! `shoal root-password`: gives root a new password through the node that runs with a data directory.
//!
//! The node listens on a Unix socket in that directory. Only the owner of the socket file can connect, and that user
//! could read the node's secrets anyway. The change goes through the Raft log, so it applies to every node of the
//! cluster.

use std::fs::{self, File, Permissions};
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown};
use std::os::fd::AsRawFd;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use auth::authorizer::Authorizer;
use auth::client_info::ClientInfo;
use auth::{Authenticator, ROOT_USER};
use cluster::Metadata;
use cluster_core::access::{Action, Caller, Permission, Resource};
use cluster_core::command::principal::{PasswordChange, SetLogin, TokenChange};
use cluster_core::command::{Command, PrincipalCommand, Response};
use cluster_core::record::{Owner, Redacted};
use proto::identity::RegistryId;
use runtime::telemetry::log::error_chain;
use runtime::telemetry::request_id::RequestId;
use socket2::{Domain, SockAddr, Socket, Type};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixListener;
use tokio_util::sync::CancellationToken;

use super::bootstrap;
use super::process::print;
use crate::config::{Config, password_file};

/// Name of the socket in the data directory.
const SOCKET_NAME: &str = "root-password.sock";
/// Response of the node if the password was changed. Every other response is the reason why it was not.
const DONE: &str = "done";
/// Longest time for one request, on both sides. Without a leader, the node answers after some seconds.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Pause after a connection could not be accepted.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Arguments of the command; named as those of `shoal serve`.
#[derive(Debug, clap::Args)]
pub(crate) struct RootPassword {
    /// Data directory of a running node of the cluster
    #[arg(long, env = "SHOAL_DATA_DIR", hide_env_values = true)]
    #[arg(value_name = "DIR", default_value = "./shoal-data")]
    data_dir: PathBuf,
    /// File with the new password; without it, a password is generated and printed
    #[arg(long, env = "SHOAL_ROOT_PASSWORD_FILE", hide_env_values = true, value_name = "FILE")]
    root_password_file: Option<PathBuf>,
}

impl RootPassword {
    /// Sends the new password to the node. Blocks.
    pub(crate) fn run(self) -> Result<()> {
        let password = match &self.root_password_file {
            Some(file) => password_file::read(file)
                .map_err(|reason| anyhow::anyhow!("--root-password-file: {reason}"))?,
            None => bootstrap::generate_password()?,
        };
        let reply = send(&self.data_dir, password.expose())?;
        if reply != DONE {
            bail!("the password was not changed: {reply}");
        }
        match self.root_password_file {
            Some(_) => print(&format!("{ROOT_USER} has the new password; older logins have ended\n")),
            None => print(&format!(
                "root password: {}\n(shown only now; the user is {ROOT_USER}; older logins have ended)\n",
                password.expose()
            )),
        }
    }
}

fn send(data_dir: &Path, password: &str) -> Result<String> {
    let shown = data_dir.display();
    let dir = File::open(data_dir).with_context(|| format!("--data-dir: {shown} cannot be opened"))?;
    let mut node = UnixStream::connect(socket_path(&dir)).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused => anyhow::anyhow!(
            "no node runs with the data directory {shown}: start it with `shoal serve`, then run this command again"
        ),
        io::ErrorKind::PermissionDenied => {
            anyhow::anyhow!("run this command as the user who runs the node, or as root")
        }
        _ => anyhow::Error::new(error).context(format!("the node in {shown} cannot be reached")),
    })?;
    node.set_read_timeout(Some(REQUEST_TIMEOUT))?;
    let mut reply = String::new();
    node.write_all(password.as_bytes())
        .and_then(|()| node.shutdown(Shutdown::Write))
        .and_then(|()| node.read_to_string(&mut reply))
        .context(
            "the node did not answer, so the old or the new password may be valid: run this command again",
        )?;
    Ok(reply)
}

/// Returns a path through the open directory, because paths of sockets are limited to 108 bytes.
fn socket_path(data_dir: &File) -> PathBuf {
    PathBuf::from(format!("/proc/self/fd/{}/{SOCKET_NAME}", data_dir.as_raw_fd()))
}

/// Logs at start that the password file has no effect on an existing cluster.
pub(super) fn log_ignored_file(config: &Config, had_root: bool) {
    if had_root && config.root_password.is_some() {
        tracing::info!(
            "--root-password-file is ignored, because root has a password already: to set another one, run \
             `shoal root-password --data-dir {}`",
            config.data_dir.display()
        );
    }
}

/// Node's side of `shoal root-password`.
pub(super) struct RootPasswordService {
    pub(super) metadata: Metadata,
    pub(super) authenticator: Arc<Authenticator>,
    pub(super) authorizer: Arc<Authorizer>,
    /// Default registry. The root user of its account gets the password.
    pub(super) registry: RegistryId,
    /// Edges cannot change the cluster's state.
    pub(super) is_edge: bool,
}

impl RootPasswordService {
    /// Handles requests on the socket in `data_dir` until `stop`. Without a socket, everything else of the node works.
    pub(super) async fn run(self, data_dir: PathBuf, stop: CancellationToken) {
        let listener = match listen(&data_dir) {
            Ok(listener) => listener,
            Err(error) => {
                tracing::warn!(%error, "no socket in the data directory: `shoal root-password` will not work");
                return stop.cancelled().await;
            }
        };
        while let Some(accepted) = stop.run_until_cancelled(listener.accept()).await {
            let Ok((client, _)) = accepted else {
                tokio::time::sleep(RETRY_DELAY).await;
                continue;
            };
            // One request at a time is enough, because the command is run by hand.
            if tokio::time::timeout(REQUEST_TIMEOUT, self.handle(client)).await.is_err() {
                tracing::warn!("request to reset the password of root timed out");
            }
        }
    }

    async fn handle(&self, mut client: tokio::net::UnixStream) {
        let mut password = String::new();
        // One byte more than allowed, so that a longer password is refused and not cut.
        let limit = password_file::MAX_LENGTH as u64 + 1;
        let reply = match (&mut client).take(limit).read_to_string(&mut password).await {
            Ok(_) => self.set_password(&password).await.err().unwrap_or_else(|| DONE.to_owned()),
            Err(error) => error.to_string(),
        };
        // A client that has left can run the command again.
        let _ = client.write_all(reply.as_bytes()).await;
    }

    /// Changes the password, and ends all logins that were made with the old one.
    async fn set_password(&self, password: &str) -> Result<(), String> {
        if self.is_edge {
            return Err("this node is an edge: run the command on a full node of the cluster".to_owned());
        }
        let hash = self.authenticator.hash(password_file::check(password)?).await;
        let hash = hash.ok_or("the node is busy checking passwords: run the command again")?;
        let account = self.registry.account.clone();
        let change = SetLogin {
            owner: Owner::Root(account.clone()),
            password: PasswordChange::Set(Redacted(hash)),
            tokens: TokenChange::Invalidate,
        };
        let command = Command::Principal(Box::new(PrincipalCommand::SetLogin(change)));
        match self.metadata.propose(command).await {
            Ok(Response::PrincipalChanged) => {}
            Ok(other) => return Err(format!("the cluster refused the change: {other:?}")),
            Err(error) => return Err(error_chain(&error)),
        }
        tracing::warn!("the password of root was reset through the data directory");
        let client =
            ClientInfo { address: Ipv4Addr::LOCALHOST.into(), tls: false, request_id: RequestId::next() };
        let permission =
            Permission::for_action(Action::ManageCluster, Resource::Registry(self.registry.clone()))
                .with_detail("root-password".to_owned());
        let reason = "by the owner of the node's data directory".to_owned();
        self.authorizer.record(&Caller::Root(account), client, &permission, true, reason);
        Ok(())
    }
}

/// Creates a socket to which only the owner of its file can connect.
fn listen(data_dir: &Path) -> io::Result<UnixListener> {
    let dir = File::open(data_dir)?;
    let path = socket_path(&dir);
    match fs::remove_file(&path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    socket.bind(&SockAddr::unix(&path)?)?;
    // Nobody can connect before `listen`, so the permissions hold from the first connection on.
    fs::set_permissions(&path, Permissions::from_mode(0o600))?;
    socket.listen(1)?;
    socket.set_nonblocking(true)?;
    UnixListener::from_std(socket.into())
}
