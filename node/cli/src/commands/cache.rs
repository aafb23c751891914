//! `shoal cache`: repositories whose images come from an upstream registry, such as Docker Hub.

use std::path::PathBuf;
use std::time::Duration;

use clap::Subcommand;
use proto::admin::caches::{CacheInfo, CacheRefresh, CacheTarget, CacheTest, Caches, NewCache};
use serde_json::json;

use super::registry_args::RegistryArgs;
use super::setting::{self, ChangeArgs, UnsetArgs};
use crate::client::{Client, ClientError};
use crate::output::{columns, format_time, or_dash, print_document, render, warn};
use crate::text_file::read_password;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Cache the images of another registry: the first pull fetches an image, and the cluster keeps it
    Add {
        /// Host of the other registry, or its URL if it has no TLS, such as docker.io or http://10.0.0.7:5000
        #[arg(value_name = "REGISTRY")]
        upstream: String,
        /// First part of the repository names here; ROOT: none, the names are those of the other registry [default: the host of the other registry]
        #[arg(long, value_name = "NAME")]
        prefix: Option<String>,
        #[command(flatten)]
        options: CacheOptions,
        #[command(flatten)]
        args: RegistryArgs,
    },
    /// Change the given settings of a cache, and keep the others
    #[command(mut_args = setting::for_update)]
    Update(UpdateArgs),
    /// Show all settings of a cache
    Show {
        /// A cache as `list` shows it
        #[arg(value_name = "CACHE", add = crate::complete::cache())]
        prefix: String,
        #[command(flatten)]
        args: RegistryArgs,
    },
    /// List all caches
    List(RegistryArgs),
    /// Check that the other registry responds, and show what is wrong
    Test {
        /// A cache as `list` shows it, or an image in it
        #[arg(value_name = "CACHE|IMAGE", add = crate::complete::cache())]
        target: String,
        #[command(flatten)]
        args: RegistryArgs,
    },
    /// Fetch the newest image of a tag now, instead of within a day
    Refresh {
        /// An image in a cache
        #[arg(value_name = "IMAGE", add = crate::complete::image())]
        image: String,
        #[command(flatten)]
        args: RegistryArgs,
    },
    /// Fetch no more images from a registry. Those that the cluster has stay, and can be pulled
    Remove {
        /// A cache as `list` shows it
        #[arg(value_name = "CACHE", add = crate::complete::cache())]
        prefix: String,
        #[command(flatten)]
        args: RegistryArgs,
    },
}

#[derive(Debug, clap::Args)]
pub struct CacheOptions {
    /// User name in the other registry; for Amazon ECR, the id of an access key
    #[arg(long, requires = "upstream_password_file", value_name = "NAME")]
    upstream_user: Option<String>,
    /// File with the password or access token of that user, or with the secret of the access key; - is standard
    /// input
    #[arg(long, requires = "upstream_user", value_name = "FILE")]
    upstream_password_file: Option<PathBuf>,
    /// How long a tag is used without checking whether it has moved, such as 10m; 0s checks at each pull [default:
    /// --upstream-ttl of the nodes, or 24h]
    #[arg(long, value_parser = humantime::parse_duration, value_name = "TIME")]
    tag_ttl: Option<Duration>,
    /// Fetch only these repositories of the other registry, such as 'library/*'; may be repeated
    #[arg(long, value_name = "PATTERN")]
    allow: Vec<String>,
    /// Never fetch these repositories, even if --allow names them; may be repeated
    #[arg(long, value_name = "PATTERN")]
    deny: Vec<String>,
}

#[derive(Debug, clap::Args)]
pub struct UpdateArgs {
    /// A cache as `list` shows it
    #[arg(value_name = "CACHE", add = crate::complete::cache())]
    name: String,
    #[command(flatten)]
    options: CacheOptions,
    /// Stored login for the other registry, instead of --upstream-user; see shoal credential
    #[arg(long, conflicts_with = "upstream_user", value_name = "NAME", add = crate::complete::credential())]
    credential: Option<String>,
    #[command(flatten)]
    unset: UnsetArgs,
    #[command(flatten)]
    change: ChangeArgs,
    #[command(flatten)]
    args: RegistryArgs,
}

pub(crate) fn run(command: Command) -> Result<String, ClientError> {
    match command {
        Command::Update(args) => update(args),
        Command::Show { prefix, args } => setting::show(&args, "caches", &prefix),
        Command::Add { upstream, prefix, options, args } => {
            let CacheOptions { upstream_user: user, upstream_password_file, tag_ttl, allow, deny } = options;
            let password = upstream_password_file.map(|path| read_password(&path)).transpose()?;
            let (registry, tag_ttl_seconds) = (args.registry(), tag_ttl.map(|ttl| ttl.as_secs()));
            add(&args, &NewCache { registry, upstream, prefix, user, password, tag_ttl_seconds, allow, deny })
        }
        Command::List(args) => args.options.get(&args.path("caches", &[]), table),
        Command::Test { target, args } => {
            let tested = test(&args.client()?, &args, target)?;
            match &tested.problem {
                Some(problem) => {
                    print_document(args.options.output, &tested);
                    Err(ClientError::refused(problem))
                }
                None => Ok(render(args.options.output, &tested, |tested| {
                    let digest = tested.digest.as_ref().map(|digest| format!(", the image is {digest}"));
                    format!("{} works{}\n", tested.upstream, digest.unwrap_or_default())
                })),
            }
        }
        Command::Refresh { image, args } => {
            let request = CacheTarget { registry: args.registry(), target: image };
            args.options.post("caches/refresh", &request, describe_refresh)
        }
        Command::Remove { prefix, args } => {
            let path = args.path("caches", &[("prefix", &prefix)]);
            args.options.delete(&path, |CacheInfo { prefix, upstream, .. }: &CacheInfo| {
                format!(
                    "{prefix} fetches no more images from {upstream}. Those that are here stay: `shoal repo list \
                     {prefix}/`\n"
                )
            })
        }
    }
}

/// Adds a cache and tests it. The cache stays if the test fails, because the other registry may only be unreachable for
/// now.
fn add(args: &RegistryArgs, new: &NewCache) -> Result<String, ClientError> {
    let client = args.client()?;
    let cache: CacheInfo = client.post("caches", new)?;
    let tested = test(&client, args, cache.prefix.clone());
    let problem = tested.map_or_else(|error| Some(error.to_string()), |tested| tested.problem);
    if let Some(problem) = &problem {
        warn(&format!("the cache was added, but it does not work yet: {problem}"));
    }
    Ok(render(args.options.output, &cache, |CacheInfo { prefix, upstream, .. }| {
        let begin = match problem {
            Some(_) => "When it works, pull images with:".to_owned(),
            None => format!("Images of {upstream} are cached. Pull them with:"),
        };
        let url = client.url().as_str();
        let host = url.split_once("://").map_or(url, |(_, host)| host);
        let image = if prefix == "docker.io" { "library/alpine" } else { "REPOSITORY:TAG" };
        let path = if prefix == "ROOT" { image.to_owned() } else { format!("{prefix}/{image}") };
        format!("{begin}\n  docker pull {host}/{path}\n")
    }))
}

fn update(
    UpdateArgs { name, options, credential, unset, change, args }: UpdateArgs,
) -> Result<String, ClientError> {
    let CacheOptions { upstream_user, upstream_password_file, tag_ttl, allow, deny } = options;
    let has_new_login = upstream_user.is_some() || credential.is_some();
    let options = json!({
        "user": upstream_user,
        "password": upstream_password_file.as_deref().map(read_password).transpose()?,
        "credential": credential,
        "tag_ttl_seconds": tag_ttl.map(|ttl| ttl.as_secs()),
        "allow": allow,
        "deny": deny,
    });
    let (request, client) = (unset.request(args.registry(), &name, options)?, args.client()?);
    let changed = change.send::<CacheInfo>(&client, "caches/update", &request)?;
    if has_new_login
        && !change.dry_run
        && let Ok(CacheTest { problem: Some(problem), .. }) = test(&client, &args, name)
    {
        warn(&format!("the login was stored, but the cache does not work: {problem}"));
    }
    Ok(change.render(&args.options, &changed, |cache| table(&Caches { caches: vec![cache.clone()] })))
}

fn test(client: &Client, args: &RegistryArgs, target: String) -> Result<CacheTest, ClientError> {
    client.post("caches/test", &CacheTarget { registry: args.registry(), target })
}

fn describe_refresh(refreshed: &CacheRefresh) -> String {
    let CacheRefresh { image, digest, previous_digest, is_pending } = refreshed;
    let result = match previous_digest {
        Some(previous) if previous == digest => format!("{image} was the newest already: {digest}\n"),
        Some(previous) => format!("{image} is now {digest}\nbefore it was {previous}\n"),
        None => format!("{image} was fetched: {digest}\n"),
    };
    let pending =
        "The tag is stored when the layers have arrived; of an index, those of the platforms in use.\n";
    if *is_pending { result + pending } else { result }
}

fn table(caches: &Caches) -> String {
    let row = |cache: &CacheInfo| {
        let upstream = match &cache.upstream_prefix {
            Some(prefix) => format!("{}/{prefix}", cache.upstream),
            None => cache.upstream.clone(),
        };
        let ttl = cache.tag_ttl_seconds.map(Duration::from_secs).map(humantime::format_duration);
        let credential = or_dash(cache.credential.as_ref());
        let [allow, deny] =
            [&cache.allow, &cache.deny].map(|list| or_dash((!list.is_empty()).then(|| list.join(","))));
        vec![
            cache.prefix.clone(),
            upstream,
            credential,
            or_dash(ttl),
            format_time(cache.created_ms),
            allow,
            deny,
        ]
    };
    columns(
        &["CACHE", "REGISTRY", "CREDENTIAL", "TAG TTL", "ADDED", "ALLOW", "DENY"],
        caches.caches.iter().map(row),
    )
}
