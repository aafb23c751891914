//! `shoal edge containerd`: makes containerd pull through a node, and checks that it does.

use std::path::PathBuf;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::Subcommand;
use proto::error_cause::ErrorCause;
use proto::upstream::CACHED_IMAGES_ONLY;
use serde::Serialize;
use ureq::http::StatusCode;

use super::containerd_config;
use super::hosts_file::{HostsFile, Mirror, Registry, Route};
use super::hosts_folder::{self, HostsFolders, Installed, file_error, is_same};
use crate::OutputArgs;
use crate::agent::{FIRST_RESPONSE_TIMEOUT, agent};
use crate::client::ClientError;
use crate::error::reason;
use crate::output::{columns, print_document, render, warn};
use crate::server_url::ServerUrl;
use crate::text_file::read_login_password;
use crate::trust_store;

/// A request that is authorized like a pull, but for which the node asks no other registry.
const PROBE_PATH: &str = "/v2/library/verify/_oci/ext/discover";
/// Largest response to that request that is read, in bytes.
const MAX_PROBE_RESPONSE: u64 = 16 << 10;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Pull images of these registries through a node. If it fails or refuses, containerd uses its former mirrors and the registry itself.
    Install(InstallArgs),
    /// Show which registries are configured, whether containerd reads the files, and whether the nodes serve them.
    Verify(ContainerdPaths),
    /// Remove the configuration and restore the files from before.
    Uninstall(ContainerdPaths),
}

#[derive(Debug, clap::Args)]
pub struct InstallArgs {
    /// Registry such as docker.io, registry.example:5000, or `http://10.0.0.1:5000`
    #[arg(value_name = "REGISTRY", required_unless_present = "own_name")]
    registries: Vec<String>,
    /// Name for the cluster's own images that needs no entry in DNS, such as registry.internal: containerd asks only the
    /// node. Can be given several times
    #[arg(long, value_name = "HOST")]
    own_name: Vec<String>,
    /// URL of the node
    #[arg(long, default_value = "http://127.0.0.1:5000", value_name = "URL")]
    node: ServerUrl,
    /// User name on the node, if it does not allow anonymous pulls. It replaces the pull secrets of pods
    #[arg(long, value_name = "NAME", requires = "secret")]
    login: Option<String>,
    /// File with the password. It is copied into containerd's files, which then only root can read
    #[arg(long, value_name = "FILE", requires = "login")]
    secret: Option<PathBuf>,
    /// CA certificate (PEM) of the node, if no public authority signed its certificate [default: that of `shoal trust`]
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// Make the node containerd's only server, so that it cannot go past a recall, a cool-down or a gate. Former mirrors
    /// are not used, and pulls fail while the node is down
    #[arg(long)]
    no_fallback: bool,
    /// Restore the files of registries that were installed before, and are not named now
    #[arg(long)]
    prune: bool,
    #[command(flatten)]
    paths: ContainerdPaths,
}

/// Paths of containerd's files.
#[derive(Debug, clap::Args)]
pub struct ContainerdPaths {
    /// Directory that containerd's configuration names as config_path
    #[arg(long, default_value = "/etc/containerd/certs.d", value_name = "FOLDER")]
    dir: PathBuf,
    /// containerd's configuration file
    #[arg(long, default_value = "/etc/containerd/config.toml", value_name = "FILE")]
    config: PathBuf,
    #[command(flatten)]
    output: OutputArgs,
}

impl ContainerdPaths {
    fn folders(&self) -> HostsFolders {
        containerd_config::folders(&self.config, &self.dir)
    }
}

/// Registry whose images are pulled through a node.
#[derive(Debug, Serialize)]
struct RegistryMirror {
    registry: String,
    node: String,
    /// Whether the node responds now.
    answers: bool,
    access: Access,
    /// Why the node does not respond.
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
}

/// Result of a request for the registry's images, sent as containerd sends it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Access {
    Accepted,
    /// The file has no login, and the node demands one. Pods can bring their own.
    LoginNeeded,
    /// The caller may pull, but not cause fetches.
    CachedOnly,
    WrongLogin,
    /// The registry has no cache, and is not the cluster.
    NoCache,
    /// The node accepts every registry, because the cluster does not know its own names.
    NoHostNames,
    NoResponse,
}

#[derive(Debug, Serialize)]
struct ContainerdStatus {
    registries: Vec<RegistryMirror>,
    /// Whether containerd's configuration names the directory, and containerd uses each of our files in it.
    is_read: bool,
    /// Why containerd does not read the directory or a file, and what helps.
    #[serde(skip_serializing_if = "Option::is_none")]
    advice: Option<String>,
}

pub(super) fn run(command: Command) -> Result<String, ClientError> {
    match command {
        Command::Install(args) => {
            install(&args)?;
            Ok(render(args.paths.output.output, &read_status(&args.paths)?, show))
        }
        Command::Verify(paths) => {
            let status = read_status(&paths)?;
            let works = |mirror: &RegistryMirror| {
                !matches!(mirror.access, Access::WrongLogin | Access::NoCache | Access::NoResponse)
            };
            if status.is_read && !status.registries.is_empty() && status.registries.iter().all(works) {
                return Ok(render(paths.output.output, &status, show));
            }
            print_document(paths.output.output, &status);
            Err(ClientError::refused(format!("images are not pulled through a node:\n{}", show(&status))))
        }
        Command::Uninstall(paths) => {
            let mut names = Vec::new();
            for Installed { registry, folder, .. } in paths.folders().installed()? {
                hosts_folder::uninstall(&folder)?;
                names.push(registry);
            }
            Ok(render(paths.output.output, &names, |names| format!("{} registries restored\n", names.len())))
        }
    }
}

fn install(args: &InstallArgs) -> Result<(), ClientError> {
    let authorization = match (&args.login, &args.secret) {
        (Some(login), Some(secret)) => {
            Some(format!("Basic {}", STANDARD.encode(format!("{login}:{}", read_login_password(secret)?))))
        }
        _ => None,
    };
    // containerd reads a relative path from the folder of the registry.
    let ca = args.ca.clone().or_else(|| trust_store::find(&args.node));
    let ca = ca.map(|path| path.canonicalize().map_err(file_error(&path))).transpose()?;
    // A file without a certificate would make containerd fail every pull.
    agent(ca.as_deref())?;
    let mirror = Mirror { url: args.node.to_string(), authorization, ca };
    let route = if args.no_fallback { Route::NoFallback } else { Route::NodeFirst };
    let named = args.registries.iter().map(|text| (text, route));
    let folders = args.paths.folders();
    let installed = folders.installed()?;
    // All is read before anything is written, so that a wrong name or an unreadable file changes nothing.
    let mut files = Vec::new();
    for (text, route) in named.chain(args.own_name.iter().map(|text| (text, Route::OwnName))) {
        let registry = Registry::parse(text)?;
        let (former, skipped) = folders.former(&registry.name)?;
        let (file, mut notes) = former.with_node(&mirror, &registry, route);
        let had_none = |one: &Installed| {
            one.registry == registry.name && one.file.as_ref().is_ok_and(|file| !file.has_fallback())
        };
        if file.has_fallback() && installed.iter().any(had_none) {
            notes.push("containerd can go past the node again; --no-fallback prevents that".to_owned());
        }
        skipped.iter().chain(&notes).for_each(|note| warn(&format!("{}: {note}", registry.name)));
        files.push((folders.target(&registry.name), registry.name, file));
    }
    for (folder, _, file) in &files {
        hosts_folder::install(folder, file)?;
    }
    for Installed { registry, folder, .. } in &installed {
        // A named registry can have a file of ours in a folder that containerd does not open.
        let is_named = files.iter().any(|(_, name, _)| name == registry);
        if (args.prune || is_named) && !files.iter().any(|(written, ..)| is_same(written, folder)) {
            hosts_folder::uninstall(folder)?;
        }
    }
    Ok(())
}

fn read_status(paths: &ContainerdPaths) -> Result<ContainerdStatus, ClientError> {
    let folders = paths.folders();
    let installed = folders.installed()?;
    let ignored = installed.iter().filter_map(|one| folders.advice(one));
    let advice: Vec<String> = ignored.chain(containerd_config::advice(&paths.config, &folders.dir)).collect();
    let registries = installed.into_iter().map(|Installed { registry, file, .. }| {
        let mirror = file.as_ref().map(HostsFile::mirror).unwrap_or_default();
        let probed = probe(&mirror, &registry);
        let access = *probed.as_ref().unwrap_or(&Access::NoResponse);
        RegistryMirror { registry, node: mirror.url, answers: probed.is_ok(), access, reason: probed.err() }
    });
    let advice = (!advice.is_empty()).then(|| advice.join("\n\n"));
    Ok(ContainerdStatus { registries: registries.collect(), is_read: advice.is_none(), advice })
}

/// Asks the node for a repository of `registry`. Fails with the reason if no registry responds there.
fn probe(mirror: &Mirror, registry: &str) -> Result<Access, String> {
    let agent = agent(mirror.ca.as_deref()).map_err(|error| error.to_string())?;
    let get = |path: &str, registry: &str| {
        let mut request = agent.get(format!("{}{path}", mirror.url)).query("ns", registry);
        if let Some(authorization) = &mirror.authorization {
            request = request.header("authorization", authorization);
        }
        let request = request.config().timeout_global(Some(FIRST_RESPONSE_TIMEOUT)).max_redirects(10);
        let mut response = request.build().call().map_err(|error| reason(&error))?;
        let warning =
            response.headers().get("warning").and_then(|value| value.to_str().ok()).map(str::to_owned);
        let body = response.body_mut().with_config().limit(MAX_PROBE_RESPONSE).read_to_string();
        Ok::<_, String>((response.status(), warning.or(body.ok()).unwrap_or_default()))
    };
    match get("/v2/", registry)?.0 {
        StatusCode::UNAUTHORIZED if mirror.authorization.is_some() => return Ok(Access::WrongLogin),
        StatusCode::OK | StatusCode::UNAUTHORIZED => {}
        status => return Err(format!("it answers {status}")),
    }
    Ok(match get(PROBE_PATH, registry)? {
        (StatusCode::NOT_FOUND, text)
            if ErrorCause::of_response(text.as_bytes()) == Some(ErrorCause::NoCache) =>
        {
            Access::NoCache
        }
        (StatusCode::OK, text) if text.contains(CACHED_IMAGES_ONLY) => Access::CachedOnly,
        (StatusCode::UNAUTHORIZED, _) => Access::LoginNeeded,
        _ if get(PROBE_PATH, "no-such-registry.invalid")?.0 != StatusCode::NOT_FOUND => Access::NoHostNames,
        // Other refusals are about the made-up repository.
        _ => Access::Accepted,
    })
}

fn show(status: &ContainerdStatus) -> String {
    let row = |mirror: &RegistryMirror| {
        let responds = if mirror.answers { "yes" } else { "NO" };
        vec![mirror.registry.clone(), mirror.node.clone(), responds.to_owned()]
    };
    let table = columns(&["REGISTRY", "NODE", "RESPONDS"], status.registries.iter().map(row));
    let notes = status.registries.iter().filter_map(note).chain(status.advice.clone());
    notes.fold(table, |text, note| format!("{text}\n{note}\n"))
}

fn note(RegistryMirror { registry, access, reason, .. }: &RegistryMirror) -> Option<String> {
    Some(match access {
        Access::Accepted => return None,
        Access::NoResponse => format!("{registry}: the node does not respond: {}", reason.as_ref()?),
        Access::NoHostNames => format!(
            "{registry}: the cluster does not know its own names, so it would serve its own images if this registry had \
             no cache: run `shoal host-name set`, then `shoal edge containerd verify`"
        ),
        Access::LoginNeeded => format!(
            "{registry}: the node needs a login, except for repositories with a grant to all:anonymous. For the others, \
             pods need a pull secret of this cluster, or install with --login"
        ),
        Access::CachedOnly => format!(
            "{registry}: only images that are cached already come through the node. For the others, a policy must allow \
             ecr:BatchImportUpstreamImage to the login, or to clients without one"
        ),
        Access::WrongLogin => {
            format!("{registry}: the node refuses the login: install again with a valid --login")
        }
        Access::NoCache => format!(
            "{registry}: the cluster has no cache of this registry: run `shoal cache add {registry}`, or add the name \
             with `shoal host-name set` if it is the cluster's own"
        ),
    })
}
