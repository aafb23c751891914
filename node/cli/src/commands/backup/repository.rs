//! `shoal backup restore-repository`: pushes the images of one repository from a backup to a running cluster. Blobs
//! that the cluster has are not sent again, so an interrupted command can simply be repeated.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use proto::admin::image::{Protection, ProtectionRequest};
use proto::admin::repositories::{OwnSettings, RepositoryLike, SettingsSource, SettingsTaken};
use proto::backup::{SavedManifest, blob_path};
use proto::bundle::{BundledImage, SizedDigest};
use proto::digest::Digest;
use proto::image_manifests::{entries, is_own_tag};
use proto::manifest::Manifest;
use proto::name::{RepositoryName, Tag};
use serde::Serialize;

use super::copy::in_parallel;
use crate::CommonArgs;
use crate::bundle_file::{ContentCheck, VerifyingReader};
use crate::client::ClientError;
use crate::commands::bundle::tag_outcome::{TagOutcome, move_tag};
use crate::error::unless_withheld;
use crate::output::{columns, pairs, print, render, warn};
use crate::progress::StatusLine;
use crate::registry::{MAX_ATTEMPTS, Registry, StoredManifest, UploadStart, sleep_before_retry};

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// Arguments of `shoal backup restore-repository`.
#[derive(Debug, clap::Args)]
pub struct RestoreRepository {
    /// Backup file, or bucket such as `s3://acme-backups/shoal`
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// Repository of the default registry, such as team/app. Its existing images stay
    #[arg(value_name = "REPOSITORY", add = crate::complete::repository())]
    pub repository: RepositoryName,
    /// Directory with the blobs of a backup file [default: `blobs`, beside the file]
    #[arg(long, value_name = "DIR")]
    pub blobs: Option<PathBuf>,
    /// Also move tags that now point to other images
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    options: CommonArgs,
}

/// A repository in a backup.
pub struct SavedContents {
    pub settings: OwnSettings,
    /// Protection of the repository itself.
    pub protected_until_ms: Option<u64>,
    /// An index must come after the manifests that it lists.
    pub images: Vec<SavedManifest>,
    /// Protections that have ended by this time are not restored.
    pub now_ms: u64,
}

#[derive(Default, Serialize)]
struct Restored {
    images: u64,
    /// Blobs that are missing or damaged in the directory. Images that need them are not restored.
    missing: BTreeSet<Digest>,
    tags: Vec<RestoredTag>,
}

#[derive(Serialize)]
struct RestoredTag {
    tag: Tag,
    digest: Digest,
    #[serde(flatten)]
    outcome: TagOutcome,
}

/// Creates the repository with its settings. Then pushes the manifests with their tags, and their blobs from `dir`.
pub(crate) fn run(
    args: &RestoreRepository,
    dir: &Path,
    saved: &SavedContents,
) -> Result<String, ClientError> {
    let (registry, client, images) =
        (Registry::open(&args.options.connection)?, args.options.client()?, &saved.images);
    if saved.settings != OwnSettings::default() {
        let (name, source) = (args.repository.to_string(), SettingsSource::Saved(saved.settings.clone()));
        let like = RepositoryLike { registry: None, name, source, dry_run: false };
        match client.post("repositories/like", &like)? {
            SettingsTaken { is_new: false, .. } => {
                warn(&format!("note: {} exists, and keeps its own settings", like.name))
            }
            SettingsTaken { paused_job: Some(job), .. } => {
                warn(&format!("note: the lifecycle policy is paused until `shoal job resume {job}`"));
            }
            _ => {}
        }
    }
    let mut restored = Restored { missing: push_blobs(&registry, args, dir, images)?, ..Restored::default() };
    let mut left_out = BTreeSet::new();
    let protect = |name: String, until_ms: Option<u64>| -> Result<(), ClientError> {
        let Some(until_ms) = until_ms.filter(|until_ms| *until_ms > saved.now_ms) else { return Ok(()) };
        // A protection without an end has more days than fit.
        let days = u32::try_from((until_ms - saved.now_ms).div_ceil(DAY_MS)).ok();
        let request =
            ProtectionRequest { registry: None, target: format!("{}{name}", args.repository), days };
        client.post::<Protection>("protection", &request).map(drop)
    };
    for image in images {
        if image.blobs.iter().any(|digest| restored.missing.contains(digest)) || needs_any(image, &left_out) {
            left_out.insert(image.digest);
            continue;
        }
        let SavedManifest { digest, media_type, content, tags, .. } = image;
        let manifest = StoredManifest { media_type: media_type.clone(), bytes: content.clone() };
        let stored = registry.put_manifest(&args.repository, digest, &manifest, Some(image.pushes));
        if unless_withheld(stored, format!("{}@{digest}", args.repository))?.is_none() {
            left_out.insert(*digest);
            continue;
        }
        restored.images += 1;
        protect(format!("@{digest}"), image.protected_until_ms)?;
        for tag in tags {
            let (repository, digest) = (args.repository.clone(), *digest);
            let tagged = BundledImage { repository, tag: Some(tag.clone()), digest, replaces: Vec::new() };
            let outcome =
                move_tag(&registry, &tagged, tag, &manifest, args.force, (None, Some(image.pushes)))?;
            if outcome.is_done() && image.protected_tags.contains(tag) {
                protect(format!(":{tag}"), image.protected_until_ms)?;
            }
            restored.tags.push(RestoredTag { tag: tag.clone(), digest, outcome });
        }
    }
    protect(String::new(), saved.protected_until_ms.filter(|_| restored.images > 0))?;
    finish(args, &restored)
}

/// Whether an index has one of `manifests` as a part. A list of referrers needs none of its entries.
fn needs_any(index: &SavedManifest, manifests: &BTreeSet<Digest>) -> bool {
    let is_list = !index.tags.is_empty() && !index.tags.iter().any(|tag| is_own_tag(tag, &index.digest));
    !manifests.is_empty()
        && !is_list
        && Manifest::parse(Some(&index.media_type), &index.content).is_ok_and(|parsed| {
            entries(&parsed).manifests.iter().any(|entry| manifests.contains(&entry.digest))
        })
}

/// Sends the blobs of all images. Returns those that are missing or damaged in the directory.
fn push_blobs(
    registry: &Registry,
    args: &RestoreRepository,
    dir: &Path,
    images: &[SavedManifest],
) -> Result<BTreeSet<Digest>, ClientError> {
    let blobs: BTreeSet<Digest> = images.iter().flat_map(|image| image.blobs.iter().copied()).collect();
    let blobs: Vec<Digest> = blobs.into_iter().collect();
    let (mut missing, mut done, mut status) = (BTreeSet::new(), 0, StatusLine::new());
    let push = |digest| push_blob(registry, args, dir, &digest);
    in_parallel(&blobs, push, |digest, is_there| {
        // The images of a recalled blob are refused, and named then.
        if !is_there.as_ref().is_err_and(ClientError::is_recall) && !is_there? {
            missing.insert(digest);
        }
        done += 1;
        status.show(&format!("{done} of {} blobs sent", blobs.len()));
        Ok(())
    })?;
    Ok(missing)
}

/// Sends a blob unless the repository has it. Returns false if its file is missing or damaged.
fn push_blob(
    registry: &Registry,
    args: &RestoreRepository,
    dir: &Path,
    digest: &Digest,
) -> Result<bool, ClientError> {
    if registry.blob_size(&args.repository, digest)?.is_some() {
        return Ok(true);
    }
    let path = dir.join(blob_path(digest));
    let failed = |source| ClientError::File { path: path.clone(), source };
    let mut tries = 0;
    loop {
        let file = match File::open(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
            file => file.map_err(failed)?,
        };
        let expected = SizedDigest { digest: *digest, size: file.metadata().map_err(failed)?.len() };
        let UploadStart::Upload(session) = registry.start_upload(&args.repository, expected)? else {
            return Ok(true);
        };
        tries += 1;
        let mut content = VerifyingReader::new(file, expected);
        match (registry.upload(&session, &mut content), content.check()) {
            (Err(_), Ok(ContentCheck::Mismatch)) => return Ok(false),
            (Err(ClientError::Unreachable { .. }), _) if tries < MAX_ATTEMPTS => {
                sleep_before_retry(tries - 1)
            }
            (sent, _) => return sent.map(|()| true),
        }
    }
}

/// Formats the result. Returns an error if something was not restored.
fn finish(args: &RestoreRepository, restored: &Restored) -> Result<String, ClientError> {
    let text = render(args.options.output, restored, |restored| {
        let summary = pairs([
            ("manifests restored", restored.images.to_string()),
            ("blobs missing", restored.missing.len().to_string()),
        ]);
        let missing: String = restored.missing.iter().map(|digest| format!("  {digest}\n")).collect();
        let row = |row: &RestoredTag| vec![row.tag.to_string(), row.digest.to_string(), row.outcome.text()];
        format!(
            "{summary}{missing}\n{}",
            columns(&["TAG", "DIGEST", "RESULT"], restored.tags.iter().map(row))
        )
    });
    let is_moved = |row: &RestoredTag| row.outcome.is_done();
    let problem = if !restored.missing.is_empty() {
        "images whose blobs are missing or damaged were not restored"
    } else if !restored.tags.iter().all(is_moved) {
        "some tags now point to other images and were not moved: --force moves those that are not immutable"
    } else {
        return Ok(text);
    };
    print(&text);
    Err(ClientError::refused(problem))
}
