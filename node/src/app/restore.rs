//! `shoal backup restore`: creates a new one-node cluster from a backup, in an empty data directory.
//!
//! The metadata is put in place last, in one step. So an interrupted restore can be run again, and `shoal serve`
//! refuses the directory until the restore is complete.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, bail};
use blobs::BlobStore;
use cli::{Format, bytes, pairs, render, warn};
use cluster::{BootstrapConfig, Position, StorageError};
use cluster_core::record::{RegistryDocument, format_cluster_id};
use cluster_core::state::migration::{MigrationError, add_copy, digest_of_blob, is_singleton, migrate_value};
use cluster_core::view::Pair;
use member::keyring::{Key, Keyring};
use member::node_key::NodeKey;
use peer::{PeerAddress, PeerKey};
use proto::backup::BackupHeader;
use proto::backup_file::BackupCounts;
use proto::digest::Digest;
use proto::identity::NodeId;
use runtime::data_dir::DataDir;
use serde::Serialize;

use super::backup_source::{BackupSource, BlobArgs, BlobSource, SourceArgs};
use super::blob_import::import_blobs;
use super::home_restore;
use super::process::print;
use super::saved_backup::{self, CheckedBackup, why_without_blobs};

/// Name of the metadata directory until it is complete.
pub(super) const UNFINISHED_METADATA: &str = "metadata.new";
pub(super) const PAUSED_JOBS: &str = "lifecycle rules, exports, imports, webhooks, scanners and backups wait. If this \
    cluster replaces the old one, start it and run: shoal backup resume";
pub(super) const READ_ONLY_BUCKET: &str = "this cluster only reads its bucket. If it replaces the old one, start it and \
    run: shoal bucket take-over";
/// Time limit for closing the storage.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(60);

/// Arguments of `shoal backup restore`.
#[derive(Debug, clap::Args)]
pub(crate) struct Restore {
    /// Backup file, or bucket such as `s3://acme-backups/shoal`
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Empty directory for all data of the new node
    #[arg(long, env = "SHOAL_DATA_DIR", hide_env_values = true, value_name = "DIR")]
    data_dir: PathBuf,
    #[command(flatten)]
    blobs: BlobArgs,
    #[command(flatten)]
    source: SourceArgs,
    /// Output format: table, json or yaml
    #[arg(short, long, value_enum, default_value_t, value_name = "FORMAT", hide_possible_values = true)]
    output: Format,
}

#[derive(Debug, Serialize)]
struct Report {
    /// Id of the new cluster.
    cluster_id: String,
    /// Id of the cluster that was saved.
    restored_from: String,
    index: u64,
    repositories: u64,
    tags: u64,
    manifests: u64,
    blobs: u64,
    blob_bytes: u64,
    /// Access keys that cannot be used, because the data directory lacks the keys that encrypt their secrets.
    locked_access_keys: u64,
    /// Blobs without a copy on this node or in its bucket. Pulls of them return 503 until they are pushed again.
    missing: Vec<String>,
}

impl Restore {
    /// Runs the command. Blocks.
    pub(crate) fn run(self) -> Result<()> {
        tokio::runtime::Builder::new_multi_thread().enable_all().build()?.block_on(self.restore())
    }

    async fn restore(self) -> Result<()> {
        let source = BackupSource::open(&self.file, &self.blobs, &self.source).await?;
        warn(&format!("checking {}", source.name));
        let backup = CheckedBackup::read(&source.file)?;
        let contradictions = saved_backup::describe(&backup.contradictions);
        if !contradictions.is_empty() {
            bail!(
                "{} contradicts itself, so nothing was restored:\n{}take another backup; `shoal backup \
                 restore-repository` can push the images of this one to a new cluster",
                source.name,
                indented_lines(&contradictions)
            );
        }
        let data = DataDir::open(&self.data_dir)?;
        if !data.first_start() {
            bail!("{} is a node already: choose an empty --data-dir", self.data_dir.display());
        }
        let key = NodeKey::open_or_create(data.path())?;
        let (elsewhere, missing) = Self::find_blobs(&source, &data, key.node(), &backup).await?;
        let home = source.location.clone().filter(|_| backup.head.is_in_home_bucket);
        let has_bucket = home.is_some() || !backup.in_bucket.is_empty();
        if !source.keys.is_empty() {
            let keys: Vec<_> =
                source.keys.iter().map(|key| Key { number: key.number, bytes: key.bytes }).collect();
            Keyring::open(data.path())?.merge_keys(&keys)?;
        }
        warn("writing the metadata");
        let CheckedBackup { head, counts, disk_copies, .. } = backup;
        let position = Position { term: head.term, index: head.index };
        // The node announces its real address at its first start.
        let address = PeerAddress::new(PeerKey::new(key.public()), vec!["127.0.0.1:5001".parse()?])?;
        let config = BootstrapConfig { node: key.node(), address: address.to_string(), position };
        let unfinished = data.path().join(UNFINISHED_METADATA);
        let cluster_id = new_cluster_id()?;
        let target = NewCluster { id: cluster_id, node: key.node(), missing: elsewhere };
        // Without its encryption key, it would be a problem in the status. The next `shoal backup save` makes a new one.
        let lacks_keys = source.keys.is_empty();
        let is_unreadable =
            move |(key, _): &Pair| lacks_keys && is_singleton(key, RegistryDocument::RecoveryKey);
        let pairs = saved_backup::pairs(&source.file)?
            .filter(move |pair| !pair.as_ref().is_ok_and(is_unreadable))
            .map(move |pair| home.iter().try_fold(pair?, home_restore::convert));
        cluster::bootstrap(&unfinished, config, target.convert(pairs)).await?;
        fs::rename(&unfinished, data.metadata())?;
        fs::File::open(data.path())?.sync_all()?;
        self.report(&head, counts, cluster_id, missing.iter().map(ToString::to_string).collect())?;
        warn_of_next_steps(&source, has_bucket.then_some(disk_copies));
        if head.is_in_home_bucket && !missing.is_empty() {
            bail!(
                "the restore is incomplete: the bucket does not give {} blobs of a sample. The node can be started, and \
                 `shoal bucket check` then finds all of them",
                missing.len()
            );
        }
        // Without a source of blobs, the operator has asked for the metadata alone.
        if source.blobs.is_some() && !missing.is_empty() {
            bail!(
                "the restore is incomplete: {} of {} blobs are missing or damaged. The node can be started, and \
                 `shoal blob damaged` then names the repositories to push again",
                missing.len(),
                counts.blobs
            );
        }
        Ok(())
    }

    /// Returns the blobs that the node lacks, and those of them that count as missing.
    async fn find_blobs(
        source: &BackupSource,
        data: &DataDir,
        node: NodeId,
        backup: &CheckedBackup,
    ) -> Result<(BTreeSet<Digest>, BTreeSet<Digest>)> {
        if let Some(BlobSource::Bucket(bucket, _)) =
            source.blobs.as_ref().filter(|_| backup.head.is_in_home_bucket)
        {
            warn(&format!("the blobs stay in {}", bucket.url()));
            let blobs = saved_backup::blobs(&source.file)?;
            let missing = home_restore::missing_in_sample(bucket, &blobs).await?;
            // Without its directory, the node would take its disk for lost.
            BlobStore::open(&data.blobs(), blobs::Settings::new(node)).await?;
            return Ok((blobs.iter().map(|copy| copy.digest).collect(), missing));
        }
        let elsewhere = Self::import_blobs(source, data, node, backup).await?;
        let only_at_home = elsewhere.intersection(&backup.in_bucket).count();
        if only_at_home > 0 {
            warn(&format!(
                "only the cluster's bucket may have {only_at_home} blobs: run `shoal bucket check` after the start"
            ));
        }
        // A backup with its own blobs is for the case that this bucket is lost.
        let missing = if source.blobs.is_some() { elsewhere.clone() } else { &elsewhere - &backup.in_bucket };
        Ok((elsewhere, missing))
    }

    /// Imports the blobs that the backup needs. Returns those that are missing or damaged.
    async fn import_blobs(
        source: &BackupSource,
        data: &DataDir,
        node: NodeId,
        CheckedBackup { head, counts, .. }: &CheckedBackup,
    ) -> Result<BTreeSet<Digest>> {
        match &source.blobs {
            Some(blobs) => {
                let (count, size) = (counts.blobs, bytes(counts.blob_bytes));
                warn(&format!("importing {count} blobs, {size}, from {blobs}"));
            }
            None => warn(&format!(
                "restoring only the metadata, because {}: push the images again",
                why_without_blobs(head)
            )),
        }
        let store = BlobStore::open(&data.blobs(), blobs::Settings::new(node)).await?;
        let missing = import_blobs(&store, saved_backup::blobs(&source.file)?, source.blobs.as_ref()).await?;
        if !store.shutdown(SHUTDOWN_TIMEOUT).await {
            bail!("the blobs were not written in time: run the command again");
        }
        // A wrong directory must not result in a cluster without images.
        let has_none = counts.blobs > 0 && missing.len() as u64 == counts.blobs;
        match &source.blobs {
            Some(bucket @ BlobSource::Bucket(..)) if has_none => bail!(
                "{bucket} has none of the backup's {} blobs, so nothing was restored: bring back its folder blobs/",
                counts.blobs
            ),
            Some(BlobSource::Directory(dir)) if has_none => bail!(
                "{} contains none of the backup's {} blobs, so nothing was restored: name their directory with \
                 --blobs, or restore only the metadata with --no-blobs",
                dir.display(),
                counts.blobs
            ),
            _ => Ok(missing),
        }
    }

    fn report(
        &self,
        head: &BackupHeader,
        counts: BackupCounts,
        cluster_id: [u8; 16],
        missing: Vec<String>,
    ) -> Result<()> {
        let BackupCounts { repositories, tags, manifests, access_keys, blobs, blob_bytes } = counts;
        let has_encryption_keys = !Keyring::open(&self.data_dir)?.keys().is_empty();
        let report = Report {
            cluster_id: format_cluster_id(cluster_id),
            restored_from: head.cluster_id.clone(),
            index: head.index,
            repositories,
            tags,
            manifests,
            blobs,
            blob_bytes,
            locked_access_keys: if has_encryption_keys { 0 } else { access_keys },
            missing,
        };
        print(&render(self.output, &report, |report| {
            let rows = pairs([
                ("cluster", format!("{} (new)", report.cluster_id)),
                ("restored from", format!("{} at index {}", report.restored_from, report.index)),
                ("repositories", report.repositories.to_string()),
                ("tags", report.tags.to_string()),
                ("manifests", report.manifests.to_string()),
                ("blobs", format!("{}, {}", report.blobs, bytes(report.blob_bytes))),
                ("blobs missing", report.missing.len().to_string()),
            ]);
            rows + &indented_lines(&report.missing)
                + "start it with: shoal serve --data-dir "
                + &self.data_dir.display().to_string()
                + "\n"
        }))?;
        if !has_encryption_keys {
            warn(&self.missing_keys_hint(head, access_keys));
        }
        Ok(())
    }

    fn missing_keys_hint(&self, head: &BackupHeader, access_keys: u64) -> String {
        let remedy = match head.encrypted_keys {
            Some(_) => {
                "without the recovery key. Restore again with --recovery-key-file, into an empty directory"
                    .to_owned()
            }
            None => format!(
                "without the file secrets.keys, which this backup lacks. Copy it from a node of the saved cluster to {} \
                 before the start",
                self.data_dir.join("secrets.keys").display()
            ),
        };
        let secrets = match access_keys {
            0 => "stored secrets, if there are any,".to_owned(),
            _ => format!("{access_keys} access keys and any other stored secrets"),
        };
        format!(
            "{secrets} do not work {remedy}, or set them anew: `shoal \
             encryption-key list` shows them"
        )
    }
}

/// `disk_copies`: `None` if the cluster has no bucket.
fn warn_of_next_steps(source: &BackupSource, disk_copies: Option<u32>) {
    if let Some(later) = &source.later {
        warn(&format!(
            "the bucket has later backups. Once this cluster takes over, the last one, {later}, stays for 7 days"
        ));
    }
    warn(PAUSED_JOBS);
    let Some(disk_copies) = disk_copies else { return };
    warn(READ_ONLY_BUCKET);
    if disk_copies > 0 {
        warn(&format!(
            "the bucket has --disk-copies {disk_copies}. After the take-over, this node downloads blobs while a fifth of its \
             disk is free: let the other nodes join"
        ));
    }
}

/// Formats a list with each entry on an indented line.
pub(super) fn indented_lines(texts: &[String]) -> String {
    texts.iter().map(|text| format!("  {text}\n")).collect()
}

/// Returns a random id, so that tokens of the old cluster are invalid in the new one.
pub(super) fn new_cluster_id() -> Result<[u8; 16]> {
    let mut cluster_id = [0; 16];
    getrandom::fill(&mut cluster_id)?;
    Ok(cluster_id)
}

/// Cluster of one node that takes over the state of another cluster.
pub(super) struct NewCluster {
    pub(super) id: [u8; 16],
    pub(super) node: NodeId,
    /// Blobs of which the node has no copy.
    pub(super) missing: BTreeSet<Digest>,
}

impl NewCluster {
    /// Converts all keys and values.
    pub(super) fn convert(
        self,
        pairs: impl Iterator<Item = Result<Pair, StorageError>> + Send + 'static,
    ) -> impl Iterator<Item = Result<Pair, StorageError>> + Send + 'static {
        pairs.flat_map(move |pair| match pair.and_then(|pair| self.convert_pair(pair)) {
            Ok(pairs) => pairs.into_iter().map(Ok).collect(),
            Err(error) => vec![Err(error)],
        })
    }

    /// Converts one key and value. Returns nothing for those that belong to the old nodes, and two pairs for a blob
    /// with a copy on the node.
    fn convert_pair(&self, (key, value): Pair) -> Result<Vec<Pair>, StorageError> {
        let unusable = |source: MigrationError| StorageError::Unusable { source: Box::new(source) };
        let Some(value) =
            migrate_value(&key, value, (self.id, runtime::wall_clock::now_ms())).map_err(unusable)?
        else {
            return Ok(Vec::new());
        };
        match digest_of_blob(&key) {
            Some(digest) if !self.missing.contains(&digest) => {
                add_copy((key, value), self.node).map(Vec::from).map_err(unusable)
            }
            _ => Ok(vec![(key, value)]),
        }
    }
}
