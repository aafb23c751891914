//! `shoal bundle`: exports images to a signed file and imports them, for sites without a network connection.

mod collect;
mod deltas;
mod export;
mod import;
mod left_out;
mod order;
mod show;
pub(super) mod tag_outcome;

use std::path::{Path, PathBuf};

use clap::Subcommand;
use proto::gate::GatePattern;

use crate::bundle_file::{Bundle, UnverifiedBundle};
use crate::client::ClientError;
use crate::output::render;
use crate::signing::{self, TrustedKey};
use crate::{CommonArgs, OutputArgs};
pub(super) use collect::ImageReference;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Write images to FILE with all their platforms, signatures and other referrers. FILE appears only when it is
    /// complete.
    Export(Box<ExportArgs>),
    /// Check a whole bundle, and show its contents and the earlier bundles that it needs.
    Inspect {
        /// The bundle file
        #[arg(value_name = "FILE")]
        file: PathBuf,
        /// Trusted public key (PEM). Can be given several times. Without it, signatures are not checked
        #[arg(long = "key", value_name = "FILE")]
        keys: Vec<PathBuf>,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Push the contents of a bundle, then move the tags. Blobs that are already there are skipped, so repeat the
    /// command after an interruption.
    Import(ImportArgs),
    /// Create a key pair: FILE signs bundles, FILE.pub is the --key for those who import them.
    Key {
        /// File for the new private key
        #[arg(value_name = "FILE")]
        file: PathBuf,
        #[command(flatten)]
        output: OutputArgs,
    },
}

#[derive(Debug, clap::Args)]
pub struct ExportArgs {
    /// The bundle file
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Image such as team/app:v1 or team/app@sha256:…; the default tag is latest. Can be given several times
    #[arg(long = "image", value_name = "IMAGE", required_unless_present = "repositories", add = crate::complete::image())]
    images: Vec<ImageReference>,
    /// All tags of the repositories with this name or pattern, such as 'prod/*'. Can be given several times
    #[arg(long = "repository", value_name = "PATTERN", add = crate::complete::repository())]
    repositories: Vec<GatePattern>,
    /// An earlier bundle that the other side has imported: its blobs are left out. Its shoal-bundle.json is enough. Can
    /// be given several times
    #[arg(long, value_name = "FILE")]
    since: Vec<PathBuf>,
    /// Write changed layers as their differences from layers of the --since bundles, which this registry must still
    /// have. Needs room in TMPDIR for the deltas and four layers
    #[arg(long, requires = "since")]
    deltas: bool,
    /// Private key (PEM) for the signature, made by `shoal bundle key` or openssl: ECDSA on P-256 or Ed25519
    #[arg(long, value_name = "FILE")]
    sign: Option<PathBuf>,
    /// Host in image names for ctr and docker, which can load bundles too: HOST/team/app:v1. Default: the host of --url
    #[arg(long = "as", value_name = "HOST")]
    host: Option<String>,
    #[command(flatten)]
    options: CommonArgs,
}

#[derive(Debug, clap::Args)]
pub struct ImportArgs {
    /// The bundle file
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Trusted public key (PEM). Can be given several times
    #[arg(long = "key", value_name = "FILE", required_unless_present = "insecure_unsigned")]
    keys: Vec<PathBuf>,
    /// Import the bundle without checking its signature
    #[arg(long, conflicts_with = "keys")]
    insecure_unsigned: bool,
    /// Also move tags that were changed here since the last bundle
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    options: CommonArgs,
}

pub(crate) fn run(command: Command) -> Result<String, ClientError> {
    match command {
        Command::Export(export) => export::run(&export),
        Command::Import(import) => import::run(&import),
        Command::Inspect { file, keys, output: OutputArgs { output } } => {
            let (bundle, signer) = open(&file, &keys, true)?;
            bundle.verify()?;
            Ok(show::summary(output, &bundle.statement, bundle.known.id, signer, Vec::new()))
        }
        Command::Key { file, output: OutputArgs { output } } => {
            let public = signing::create_key_pair(&file)?;
            Ok(render(output, &[&file, &public], |files| {
                let [file, public] = files.map(|path| path.display());
                format!("{file} signs bundles; give {public} to those who import them\n")
            }))
        }
    }
}

/// Opens a bundle and describes its signature. A trusted key must match it, unless `allow_unverified` is set and `keys`
/// is empty.
fn open(file: &Path, keys: &[PathBuf], allow_unverified: bool) -> Result<(Bundle, String), ClientError> {
    let keys = keys.iter().map(|path| TrustedKey::read(path)).collect::<Result<Vec<_>, _>>()?;
    let bundle = UnverifiedBundle::open(file)?;
    let is_optional = allow_unverified && keys.is_empty();
    let refused = |problem: &str| Err(ClientError::refused(format!("{}{problem}", file.display())));
    let signer = match (bundle.signer(&keys), bundle.is_signed()) {
        (Some(key), _) => format!("by {}", key.name),
        (None, true) if is_optional => "not checked: give --key".to_owned(),
        (None, false) if is_optional => "by nobody".to_owned(),
        (None, true) => {
            return refused(": no key given with --key matches the signature, or the file was changed");
        }
        (None, false) => return refused(" is not signed; to import it anyway, give --insecure-unsigned"),
    };
    Ok((bundle.into_bundle()?, signer))
}
