//! `shoal image update-cost`: shows the size of the deltas that a node with one image would get for another.

use std::collections::BTreeSet;
use std::io::{self, Write};

use proto::blob::leaf_count;
use proto::bundle::SizedDigest;
use proto::deltas::{ImageBlobs, MIN_LAYER_SIZE, choose_bases};
use proto::digest::Digest;
use proto::name::RepositoryName;
use proto::platform::Platform;
use serde::Serialize;

use crate::CommonArgs;
use crate::client::ClientError;
use crate::commands::bundle::ImageReference;
use crate::layer_delta::{images_of, write_delta};
use crate::output::{bytes, columns, join_or_dash, render, warn};
use crate::progress::TransferProgress;
use crate::registry::Registry;

/// Platform that BuildKit gives to attestations, which clients do not pull.
const NO_PLATFORM: &str = "unknown/unknown";
/// Bytes for each leaf in the piece list, which a node needs for every layer.
const LIST_ENTRY_SIZE: u64 = 32;

#[derive(Debug, clap::Args)]
pub struct UpdateCostArgs {
    /// Image that the site has, such as team/app:v1
    #[arg(value_name = "OLD", add = crate::complete::image())]
    old: ImageReference,
    /// Image that it will pull, such as team/app:v2
    #[arg(value_name = "NEW", add = crate::complete::image())]
    new: ImageReference,
    /// Only this platform, such as linux/arm64 [default: each by itself]
    #[arg(long, value_name = "PLATFORM")]
    platform: Option<Platform>,
    #[command(flatten)]
    options: CommonArgs,
}

#[derive(Serialize)]
struct UpdateCost {
    platforms: Vec<PlatformCost>,
}

#[derive(Serialize)]
struct PlatformCost {
    platform: Option<Platform>,
    /// Size of the blobs that the old image lacks.
    changed_bytes: u64,
    link_bytes: u64,
    blobs: Vec<BlobCost>,
}

#[derive(Serialize)]
struct BlobCost {
    digest: Digest,
    size_bytes: u64,
    link_bytes: u64,
    /// `None`: the blob is sent whole.
    base: Option<Digest>,
}

pub(super) fn run(args: &UpdateCostArgs) -> Result<String, ClientError> {
    let registry = Registry::open(&args.options.connection)?;
    let (old, mut new) = (read(&registry, &args.old)?, read(&registry, &args.new)?);
    let known: Vec<Platform> = new.iter().filter_map(|image| image.platform.clone()).collect();
    new.retain(|image| args.platform.is_none() || image.platform == args.platform);
    if new.is_empty() {
        let wanted = args.platform.as_ref().map_or("any platform", Platform::as_str);
        let message =
            format!("{} has no image for {wanted}; its platforms are {}", args.new, join_or_dash(&known));
        return Err(ClientError::refused(message));
    }
    let has_bases = args.old.repository == args.new.repository;
    if !has_bases {
        warn("deltas need both images in one repository, so changed layers count whole");
    }
    let mut progress = TransferProgress::new(None);
    let mut platforms = Vec::new();
    for image in new {
        let old: Vec<ImageBlobs> =
            old.iter().filter(|old| old.is_for(image.platform.as_ref())).cloned().collect();
        let mut held: BTreeSet<Digest> =
            old.iter().flat_map(|old| &old.blobs).map(|blob| blob.digest).collect();
        let mut blobs = Vec::new();
        for blob in image.blobs.iter().filter(|blob| held.insert(blob.digest)) {
            let bases = choose_bases(*blob, &image, &old, |_| has_bases);
            blobs.push(cost(&registry, &args.new.repository, *blob, &bases)?);
            progress.add(blob.size);
        }
        let sum = |bytes: fn(&BlobCost) -> u64| blobs.iter().map(bytes).fold(0, u64::saturating_add);
        let (changed_bytes, link_bytes) = (sum(|blob| blob.size_bytes), sum(|blob| blob.link_bytes));
        platforms.push(PlatformCost { platform: image.platform, changed_bytes, link_bytes, blobs });
    }
    let text = |cost: &UpdateCost| cost.platforms.iter().map(table).collect::<Vec<_>>().join("\n");
    Ok(render(args.options.output, &UpdateCost { platforms }, text))
}

fn read(registry: &Registry, image: &ImageReference) -> Result<Vec<ImageBlobs>, ClientError> {
    let digest = registry.digest_of(&image.repository, &image.reference)?.ok_or_else(|| image.not_found())?;
    let mut images = images_of(registry, &image.repository, digest)?;
    images.retain(|image| image.platform.as_ref().is_none_or(|platform| platform.as_str() != NO_PLATFORM));
    Ok(images)
}

fn cost(
    registry: &Registry,
    name: &RepositoryName,
    blob: SizedDigest,
    bases: &[SizedDigest],
) -> Result<BlobCost, ClientError> {
    let mut delta = ByteCount(0);
    let base = write_delta(registry, name, (blob, bases), &mut delta)?.filter(|_| delta.0 < blob.size);
    let list_bytes = if blob.size >= MIN_LAYER_SIZE { leaf_count(blob.size) * LIST_ENTRY_SIZE } else { 0 };
    let link_bytes = list_bytes.saturating_add(if base.is_some() { delta.0 } else { blob.size });
    Ok(BlobCost {
        digest: blob.digest,
        size_bytes: blob.size,
        link_bytes,
        base: base.map(|base| base.digest),
    })
}

/// Counts what is written to it.
struct ByteCount(u64);

impl Write for ByteCount {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn table(cost: &PlatformCost) -> String {
    let platform = cost.platform.as_ref().map(|platform| format!("{platform}: ")).unwrap_or_default();
    if cost.blobs.is_empty() {
        return format!("{platform}no blob has changed\n");
    }
    let short = |digest: Digest| digest.to_string().chars().take(19).collect::<String>();
    let row = |blob: &BlobCost| {
        let how = match blob.base {
            Some(base) => format!("delta from {}", short(base)),
            None if blob.size_bytes < MIN_LAYER_SIZE => "whole: too small for a delta".to_owned(),
            None => "whole: no similar layer for this platform".to_owned(),
        };
        vec![short(blob.digest), bytes(blob.size_bytes), bytes(blob.link_bytes), how]
    };
    let rows = columns(&["CHANGED BLOB", "SIZE", "ON THE LINK", "SENT AS"], cost.blobs.iter().map(row));
    format!(
        "{rows}{platform}{} on the link for {} of changed blobs\n",
        bytes(cost.link_bytes),
        bytes(cost.changed_bytes)
    )
}
