//! `load`: runs one workload against one registry and prints its speed and cost.
//!
//! Use it only for your own servers: it sends requests as fast as it can, within the given time and count.

use std::io::Write;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use benches::auth::{Credentials, Purpose, login};
use benches::client::{Connection, Target};
use benches::content::BlobSource;
use benches::drive::{Limits, drive};
use benches::process::{ResourceMonitor, own_cpu_seconds};
use benches::report::{Outcome, Report};
use benches::size::parse_size;
use benches::workload::read::Reference;
use benches::workload::{
    AccessKey, BlobGet, BlobPush, DockerImage, EcrRequest, FillRepositories, FillTags, ImagePull, ImagePush,
    Operation, Read, Upload, docker, fresh_base,
};
use clap::{Parser, Subcommand};
use hyper::Method;

/// Operations per login while tags or repositories are created, so that no token expires.
const OPERATIONS_PER_LOGIN: u64 = 20_000;

/// Measure an OCI registry under load.
#[derive(Parser)]
struct Options {
    /// Server, as http://host:port, or https://host:port with --ca-file
    #[arg(long)]
    url: String,
    /// Certificate (PEM) to trust
    #[arg(long)]
    ca_file: Option<PathBuf>,
    /// Login as name:password; anonymous by default
    #[arg(long, env = "LOAD_USER", hide_env_values = true, value_parser = Credentials::parse)]
    user: Option<Credentials>,
    /// Repository to use, or prefix of the repositories that fill-repositories creates
    #[arg(long, default_value = "bench/load")]
    repository: String,
    /// Number of operations in parallel
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=4096))]
    concurrency: u16,
    /// Start no operation after this many seconds
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=3600))]
    seconds: u64,
    /// Maximum number of operations, or of new tags or repositories
    #[arg(long)]
    count: Option<u64>,
    /// Process id of the server, to measure its processor time and memory
    #[arg(long)]
    pid: Option<u32>,
    /// Name of the server in the report
    #[arg(long, default_value = "server")]
    label: String,
    /// Print one JSON line instead of a table
    #[arg(long)]
    json: bool,
    #[command(subcommand)]
    workload: Workload,
}

#[derive(Subcommand)]
enum Workload {
    /// Read a blob to its end
    BlobGet {
        /// Size of the blob, which is pushed first if it is missing
        #[arg(long, default_value = "1GiB", value_parser = parse_size)]
        size: u64,
        /// Read this path instead, from any web server
        #[arg(long)]
        path: Option<String>,
        /// Maximum rate of each stream, in bytes per second
        #[arg(long, value_parser = parse_size)]
        bytes_per_second: Option<u64>,
    },
    /// Push blobs
    BlobPush {
        /// Size of each blob, at least 16 bytes
        #[arg(long, default_value = "1GiB", value_parser = parse_size)]
        size: u64,
        /// Upload method
        #[arg(long, value_enum, default_value = "monolithic")]
        upload: Upload,
    },
    /// Pull an image of ten layers as docker does, or push it again
    Docker {
        action: docker::Action,
        /// Size of all layers
        #[arg(long, default_value = "400MiB", value_parser = parse_size)]
        size: u64,
    },
    /// GET a manifest of 2 KiB
    ManifestGet(ManifestArgs),
    /// HEAD a manifest of 2 KiB
    ManifestHead(ManifestArgs),
    /// Pull small images, each with a new connection and login: tag, index, manifest, config, one layer
    ImagePull {
        /// Number of different images, each in its own repository
        #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..))]
        images: u32,
    },
    /// Push images: config, one layer, manifest
    ImagePush {
        /// Size of the layer
        #[arg(long, default_value = "10KiB", value_parser = parse_size)]
        layer_size: u64,
    },
    /// Read the first page of the repository's tags
    TagList {
        /// Tags in a page
        #[arg(long, default_value_t = 1000)]
        page: u32,
    },
    /// Read the first page of the catalog
    Catalog {
        /// Repositories in a page
        #[arg(long, default_value_t = 1000)]
        page: u32,
    },
    /// Request a password from Amazon ECR's API
    AuthorizationToken {
        /// File with an access key, as `shoal access-key create --output json` prints it
        #[arg(long)]
        key: PathBuf,
        /// Region of the signature
        #[arg(long, default_value = "local")]
        region: String,
    },
    /// Create many tags of one image
    FillTags,
    /// Create many repositories with one image each
    FillRepositories,
}

#[derive(clap::Args)]
struct ManifestArgs {
    /// Read this path instead, from any web server
    #[arg(long)]
    path: Option<String>,
    /// Read the manifest by tag or by digest
    #[arg(long, value_enum, default_value = "tag")]
    by: Reference,
}

impl Workload {
    fn name(&self) -> &'static str {
        match self {
            Self::BlobGet { .. } => "blob-get",
            Self::BlobPush { .. } => "blob-push",
            Self::Docker { .. } => "docker",
            Self::ManifestGet(_) => "manifest-get",
            Self::ManifestHead(_) => "manifest-head",
            Self::ImagePull { .. } => "image-pull",
            Self::ImagePush { .. } => "image-push",
            Self::TagList { .. } => "tag-list",
            Self::Catalog { .. } => "catalog",
            Self::AuthorizationToken { .. } => "authorization-token",
            Self::FillTags => "fill-tags",
            Self::FillRepositories => "fill-repositories",
        }
    }

    async fn prepare(&self, connection: &mut Connection, options: &Options) -> anyhow::Result<Operation> {
        let (repository, url) = (options.repository.clone(), options.url.as_str());
        Ok(match self {
            Self::BlobGet { size, path, bytes_per_second } => {
                let path = match path {
                    Some(path) => path.clone(),
                    None => BlobGet::prepare(connection, &repository, *size).await?,
                };
                Operation::BlobGet(BlobGet::at(path, *bytes_per_second))
            }
            Self::BlobPush { size, upload } => {
                anyhow::ensure!(*size >= 16, "a blob of less than 16 bytes cannot be unique");
                let source = BlobSource::new(*size);
                Operation::BlobPush(BlobPush { repository, source, base: fresh_base(), upload: *upload })
            }
            Self::Docker { action, size } => {
                Operation::Docker(DockerImage::prepare(connection, &repository, *size, *action).await?)
            }
            Self::ManifestGet(manifest) => manifest.prepare(connection, &repository, Method::GET).await?,
            Self::ManifestHead(manifest) => manifest.prepare(connection, &repository, Method::HEAD).await?,
            Self::ImagePull { images } => Operation::ImagePull(
                ImagePull::prepare(connection, &repository, *images, options.user.clone()).await?,
            ),
            Self::ImagePush { layer_size } => {
                let layers = BlobSource::new((*layer_size).max(16));
                Operation::ImagePush(ImagePush { repository, layers, base: fresh_base() })
            }
            Self::TagList { page } => Operation::Read(Read {
                method: Method::GET,
                path: format!("/v2/{repository}/tags/list?n={page}"),
            }),
            Self::Catalog { page } => {
                Operation::Read(Read { method: Method::GET, path: format!("/v2/_catalog?n={page}") })
            }
            Self::AuthorizationToken { key, region } => {
                let key: AccessKey = serde_json::from_slice(&std::fs::read(key)?)?;
                let host = url.split_once("://").map_or(url, |(_, host)| host).trim_end_matches('/');
                let operation = ("GetAuthorizationToken", "{}".to_owned());
                Operation::Ecr(EcrRequest::new(&key, region, host, operation)?)
            }
            Self::FillTags => Operation::FillTags(FillTags::prepare(connection, &repository).await?),
            Self::FillRepositories => {
                Operation::FillRepositories(FillRepositories::prepare(connection, &repository).await?)
            }
        })
    }
}

impl ManifestArgs {
    async fn prepare(
        &self,
        connection: &mut Connection,
        repository: &str,
        method: Method,
    ) -> anyhow::Result<Operation> {
        let path = match &self.path {
            Some(path) => path.clone(),
            None => Read::prepare_manifest(connection, repository, self.by).await?,
        };
        Ok(Operation::Read(Read { method, path }))
    }
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let options = Options::parse();
    let report = run(&options).await?;
    let mut text = if options.json { serde_json::to_string(&report)? } else { report.table() };
    text.push('\n');
    std::io::stdout().write_all(text.as_bytes())?;
    anyhow::ensure!(
        report.items > 0 || report.mib_per_second > 0.0,
        "no operation succeeded: {:?}",
        report.errors
    );
    Ok(())
}

async fn run(options: &Options) -> anyhow::Result<Report> {
    let target = login_for(options).await?;
    let mut connection = Connection::open(Arc::clone(&target)).await?;
    let operation =
        options.workload.prepare(&mut connection, options).await.context("prepare the workload")?;
    drop(connection);

    let watch = options.pid.map(ResourceMonitor::begin);
    let own = own_cpu_seconds();
    let outcome = match &operation {
        Operation::FillTags(fill) => {
            let batch = fill.batch();
            fill_in_rounds(options, operation, batch).await?
        }
        Operation::FillRepositories(_) => fill_in_rounds(options, operation, 1).await?,
        _ => drive(&target, operation.into(), 0, limits(options, options.count.unwrap_or(u64::MAX))).await?,
    };
    let own = own_cpu_seconds() - own;
    let usage = watch.map(ResourceMonitor::finish);
    let name = options.workload.name();
    Ok(Report::new(&options.label, name, options.concurrency.into(), outcome, own, usage))
}

async fn login_for(options: &Options) -> anyhow::Result<Arc<Target>> {
    let purpose = match options.workload {
        Workload::FillRepositories | Workload::ImagePull { .. } => Purpose::ManyRepositories,
        _ => Purpose::Repository(options.repository.clone()),
    };
    let target = Target::with_ca_file(&options.url, options.ca_file.as_deref())?;
    if matches!(options.workload, Workload::AuthorizationToken { .. }) {
        return Ok(Arc::new(target));
    }
    Ok(Arc::new(login(target, options.user.as_ref(), &purpose).await.context("log in")?))
}

fn limits(options: &Options, count: u64) -> Limits {
    let duration = Duration::from_secs(options.seconds);
    Limits { concurrency: options.concurrency.into(), count, duration }
}

/// Creates tags or repositories until the count or the time is reached, with a new login for each round.
async fn fill_in_rounds(options: &Options, operation: Operation, batch: u64) -> anyhow::Result<Outcome> {
    let steps = options.count.unwrap_or(100_000).div_ceil(batch);
    let operation = Arc::new(operation);
    let mut sum = Outcome::default();
    let mut first = 0;
    while first < steps && sum.elapsed.as_secs() < options.seconds {
        let target = login_for(options).await?;
        let mut limits = limits(options, OPERATIONS_PER_LOGIN.min(steps - first));
        limits.duration = limits.duration.saturating_sub(sum.elapsed);
        let round = drive(&target, Arc::clone(&operation), first, limits).await?;
        let elapsed = sum.elapsed + round.elapsed;
        sum.merge(round);
        sum.elapsed = elapsed;
        first += OPERATIONS_PER_LOGIN;
    }
    Ok(sum)
}
