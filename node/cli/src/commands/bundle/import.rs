//! `shoal bundle import`: checks that the registry has the blobs of earlier bundles, pushes the contents in the order
//! of the file, and moves tags last.
//!
//! It checks before each push whether the registry has the content, so an interrupted import can simply be repeated.

use std::collections::{HashMap, HashSet};
use std::io::{self, Read};

use proto::blob_upload::BlobUpload;
use proto::bundle::{BundledContent, BundledImage, SizedDigest};
use proto::digest::{Algorithm, Digest};
use proto::manifest::{MAX_MANIFEST_BYTES, Manifest, OCI_INDEX};
use proto::name::{Reference, RepositoryName, Tag};
use proto::referrer_list::referrer_index;
use proto::route::{Place, Route};
use serde::Serialize;

use super::ImportArgs;
use super::left_out::{self, Item};
use super::order::{Ages, ages_in_index};
use super::show::{RequiredBundle, name};
use super::tag_outcome::{TagOutcome, find_digest, move_tag};
use crate::bundle_file::{Bundle, BundleEntry, BundleFileError, ContentCheck, VerifyingReader};
use crate::client::ClientError;
use crate::layer_delta::{RemoteBlob, client_error};
use crate::output::{bytes, columns, pairs, print, render, warn};
use crate::progress::TransferProgress;
use crate::registry::{MAX_ATTEMPTS, Registry, StoredManifest, UploadStart, sleep_before_retry};

/// Result of an import.
#[derive(Default, Serialize)]
struct ImportReport {
    sent_bytes: u64,
    /// Number of blobs that were sent, mounted from other repositories, and already there.
    sent: u64,
    mounted: u64,
    kept: u64,
    tags: Vec<ImportedTag>,
    /// Images of earlier bundles whose blobs the registry lacks.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    left_out: Vec<String>,
}

#[derive(Serialize)]
struct ImportedTag {
    image: String,
    digest: Digest,
    #[serde(flatten)]
    outcome: TagOutcome,
}

pub(super) fn run(import: &ImportArgs) -> Result<String, ClientError> {
    import_all(import).map_err(|error| match error.is_recall() {
        true => ClientError::refused(format!(
            "the bundle has or needs something that is {error}; export it again without that image, and without --deltas"
        )),
        false => error,
    })
}

fn import_all(import: &ImportArgs) -> Result<String, ClientError> {
    let (bundle, _) = super::open(&import.file, &import.keys, import.insecure_unsigned)?;
    let entries = bundle.contents()?;
    let registry = Registry::open(&import.options.connection)?;
    let mut bundle_import = BundleImport {
        registry: &registry,
        bundle: &bundle,
        ages: ages_in_index(&bundle.index()?),
        imported: ImportReport::default(),
        left_out: HashSet::new(),
    };
    bundle_import.require_bases()?;
    let doubt = bundle_import.leave_out_deleted(&entries)?;

    let mut progress = TransferProgress::new(Some(entries.iter().map(|entry| entry.part.size).sum()));
    let contents = || bundle.statement.included_contents().zip(entries.iter().copied());
    let is_blob_and_manifest =
        |content: &BundledContent| !content.blob_of.is_empty() && !content.manifest_of.is_empty();
    for (content, entry) in contents() {
        bundle_import.push_blobs(content, entry)?;
        if !is_blob_and_manifest(content) {
            bundle_import.push_manifests(content, entry)?;
        }
        progress.add(entry.part.size);
    }
    // Manifests that are also layers of another image may come before their own blobs in the file, so push them last.
    for (content, entry) in contents().filter(|(content, _)| is_blob_and_manifest(content)) {
        bundle_import.push_manifests(content, entry)?;
    }
    let manifests = contents().filter(|(content, _)| !content.manifest_of.is_empty());
    let manifests: HashMap<_, _> =
        manifests.map(|(content, entry)| (content.digest, (content, entry))).collect();
    // Each move of a tag counts as a push of its image, so tags follow the order of the contents, too.
    let places: HashMap<Digest, usize> =
        contents().enumerate().map(|(place, (content, _))| (content.digest, place)).collect();
    let mut images: Vec<&BundledImage> = bundle.statement.images.iter().collect();
    images.retain(|image| !bundle_import.left_out.contains(&(image.repository.clone(), image.digest)));
    images.sort_by_key(|image| places.get(&image.digest).copied());
    for image in images {
        let (Some(tag), Some((content, entry))) = (&image.tag, manifests.get(&image.digest)) else {
            continue;
        };
        let manifest = bundle_import.read_manifest(content, *entry)?;
        let route = Route::new(
            Place::new(&bundle.statement.source, &image.repository),
            0,
            bundle.statement.created_ms,
        );
        let outcome = move_tag(
            &registry,
            image,
            tag,
            &manifest,
            import.force,
            (Some(&route), bundle_import.ages.get(&image.digest).copied()),
        )?;
        let imported = ImportedTag { image: name(image), digest: image.digest, outcome };
        bundle_import.imported.tags.push(imported);
    }
    render_report(import, &bundle_import.imported, doubt)
}

/// Renders the result. Returns an error if a tag was not moved, or with the reason in `doubt`.
fn render_report(
    import: &ImportArgs,
    imported: &ImportReport,
    doubt: Option<String>,
) -> Result<String, ClientError> {
    let text = render(import.options.output, imported, |imported| {
        let rows = imported.tags.iter();
        let rows = rows.map(|row| vec![row.image.clone(), row.digest.to_string(), row.outcome.text()]);
        let summary = pairs([
            ("sent", format!("{} blobs, {}", imported.sent, bytes(imported.sent_bytes))),
            ("already there", format!("{}, and {} in other repositories", imported.kept, imported.mounted)),
        ]);
        format!("{summary}\n{}", columns(&["IMAGE", "DIGEST", "TAG"], rows))
    });
    let left = imported.tags.iter().filter(|row| !row.outcome.is_done()).count();
    if left == 0 && doubt.is_none() {
        return Ok(text);
    }
    print(&text);
    if let Some(reason) = doubt {
        return Err(ClientError::refused(reason));
    }
    Err(ClientError::refused(format!(
        "{left} of {} tags were not moved; their images can be pulled by digest. --force also moves tags that were \
         changed here or by a later bundle",
        imported.tags.len()
    )))
}

/// State of an import.
struct BundleImport<'a> {
    registry: &'a Registry,
    bundle: &'a Bundle,
    ages: Ages,
    imported: ImportReport,
    /// Manifests that are not pushed.
    left_out: HashSet<Item>,
}

impl BundleImport<'_> {
    /// Checks that the bases of all deltas that are needed can be downloaded. Changes nothing.
    fn require_bases(&self) -> Result<(), ClientError> {
        let (mut missing, mut first) = (HashSet::new(), None);
        for content in &self.bundle.statement.contents {
            let Some(delta) = &content.delta else { continue };
            let (base, base_of) = (delta.base(), &delta.base_of);
            let sizes = content.blob_of.iter().map(|name| self.registry.blob_size(name, &content.digest));
            if sizes.collect::<Result<Vec<_>, _>>()?.iter().all(Option::is_some) {
                continue;
            }
            if self.registry.blob_size(base_of, &base.digest)? == Some(base.size) {
                // A gate or a missing permission shows only in a download.
                self.registry.blob(base_of, base).read(&mut [0]).map_err(client_error)?;
            } else {
                missing.insert(base.digest);
                first.get_or_insert(format!("{base_of}@{}", base.digest));
            }
        }
        let Some(first) = first else { return Ok(()) };
        let needs = RequiredBundle::of(&self.bundle.statement, |digest| missing.contains(digest));
        let needs: Vec<String> = needs.iter().map(ToString::to_string).collect();
        Err(ClientError::refused(format!(
            "nothing was imported: its deltas need {}, such as {first}; import that first, or export without --deltas",
            needs.join(" and ")
        )))
    }

    /// Leaves out the images of earlier bundles whose blobs the registry lacks. Fails if a new image is among them. Returns
    /// a message if nothing shows that those bundles were imported.
    fn leave_out_deleted(&mut self, entries: &[BundleEntry]) -> Result<Option<String>, ClientError> {
        let (missing, statement) = (self.missing_earlier_blobs()?, &self.bundle.statement);
        if missing.is_empty() {
            return Ok(None);
        }
        let mut manifests = Vec::new();
        for (content, entry) in statement.included_contents().zip(entries) {
            for name in &content.manifest_of {
                let stored = self.read_manifest(content, *entry)?;
                let parsed = Manifest::parse(Some(&stored.media_type), &stored.bytes);
                manifests.extend(parsed.map(|manifest| ((name.clone(), content.digest), manifest)));
            }
        }
        self.left_out = left_out::incomplete(statement, &manifests, &missing);
        let digests: HashSet<Digest> = missing.iter().map(|(_, digest)| *digest).collect();
        let needs = RequiredBundle::of(statement, |digest| digests.contains(digest));
        let needs = needs.iter().map(ToString::to_string).collect::<Vec<_>>().join(" and ");
        let images = statement
            .images
            .iter()
            .filter(|image| self.left_out.contains(&(image.repository.clone(), image.digest)));
        if let Some(new) = images.clone().find(|image| left_out::is_new(image)) {
            return Err(ClientError::refused(format!(
                "nothing was imported: {} lacks layers. The bundle needs {needs}, so import that first; if you did, they \
                 were deleted here, or cannot be mounted from other repositories (a setting, a gate, or your rights): \
                 export without --since",
                name(new)
            )));
        }
        self.imported.left_out = images.filter(|image| !image.is_attached()).map(name).collect();
        for image in &self.imported.left_out {
            warn(&format!(
                "{image} is left out: an earlier bundle had it, and this registry lacks its layers. Unless it was deleted \
                 here, import {needs} again"
            ));
        }
        Ok((!left_out::were_imported(statement, &missing)).then(|| {
            format!(
                "the images that are left out need {needs}: import that too, unless they were deleted here"
            )
        }))
    }

    /// Returns the blobs of earlier bundles that the registry lacks, after mounting them from other repositories where
    /// it can. Sends no blob.
    fn missing_earlier_blobs(&mut self) -> Result<HashSet<Item>, ClientError> {
        let mut missing = HashSet::new();
        let statement = &self.bundle.statement;
        for content in statement.contents.iter().filter(|content| content.earlier.is_some()) {
            for name in &content.blob_of {
                if self.registry.blob_size(name, &content.digest)?.is_some() {
                    self.imported.kept += 1;
                    continue;
                }
                match self
                    .registry
                    .start_upload(name, SizedDigest { digest: content.digest, size: content.size })?
                {
                    UploadStart::Mounted => self.imported.mounted += 1,
                    UploadStart::Upload(session) => {
                        self.registry.cancel_upload(&session)?;
                        missing.insert((name.clone(), content.digest));
                    }
                }
            }
        }
        Ok(missing)
    }

    /// Sends a blob to all repositories that need it.
    fn push_blobs(&mut self, content: &BundledContent, entry: BundleEntry) -> Result<(), ClientError> {
        for name in &content.blob_of {
            if self.registry.blob_size(name, &content.digest)?.is_some() {
                self.imported.kept += 1;
            } else {
                self.push_blob(name, content, entry)?;
            }
        }
        Ok(())
    }

    /// Sends a manifest to all repositories that need it. They must already have its blobs.
    fn push_manifests(&mut self, content: &BundledContent, entry: BundleEntry) -> Result<(), ClientError> {
        if content.manifest_of.is_empty() {
            return Ok(());
        }
        let manifest = self.read_manifest(content, entry)?;
        let referrer = referrer_index(&content.digest, &manifest.media_type, &manifest.bytes);
        for name in &content.manifest_of {
            if self.is_list_of_referrers(name, content)
                || self.left_out.contains(&(name.clone(), content.digest))
            {
                continue;
            }
            // Only the response to a push shows whether the registry lists referrers, so referrers are pushed again.
            let is_pushed = referrer.is_none()
                && find_digest(self.registry, name, &Reference::Digest(content.digest))?.is_some();
            if !is_pushed
                && !self.registry.put_manifest(
                    name,
                    &content.digest,
                    &manifest,
                    self.ages.get(&content.digest).copied(),
                )?
                && let Some((tag, index)) = &referrer
            {
                self.add_referrer(name, tag, index)?;
            }
        }
        Ok(())
    }

    /// Returns whether a manifest is only an index of referrers, which is stored when its tag moves. Some registries
    /// refuse an index with deleted entries. Leaving such entries out changes the digest of the index, so that is
    /// possible only if nothing but fallback tags name it.
    fn is_list_of_referrers(&self, name: &RepositoryName, content: &BundledContent) -> bool {
        let images = self.bundle.statement.images.iter();
        let mut tags =
            images.filter(|image| image.digest == content.digest && image.repository == *name).peekable();
        content.media_type.as_deref() == Some(OCI_INDEX)
            && tags.peek().is_some()
            && tags.all(BundledImage::is_attached)
    }

    /// Adds a referrer to the index under the fallback tag of its subject.
    fn add_referrer(&mut self, to: &RepositoryName, tag: &Tag, index: &[u8]) -> Result<(), ClientError> {
        let (repository, digest) = (to.clone(), Digest::of(Algorithm::Sha256, index));
        let image = BundledImage { repository, tag: Some(tag.clone()), digest, replaces: Vec::new() };
        let index = StoredManifest { media_type: OCI_INDEX.to_owned(), bytes: index.to_vec() };
        let outcome = move_tag(self.registry, &image, tag, &index, false, (None, None))?;
        if !outcome.is_done() {
            self.imported.tags.push(ImportedTag { image: name(&image), digest, outcome });
        }
        Ok(())
    }

    fn push_blob(
        &mut self,
        name: &RepositoryName,
        content: &BundledContent,
        entry: BundleEntry,
    ) -> Result<(), ClientError> {
        let blob = SizedDigest { digest: content.digest, size: content.size };
        let mut base =
            content.delta.as_ref().map(|delta| RemoteBlob::new(self.registry, &delta.base_of, delta.base()));
        let mut tries = 0;
        loop {
            let UploadStart::Upload(session) = self.registry.start_upload(name, blob)? else {
                self.imported.mounted += 1;
                return Ok(());
            };
            let sent = match &mut base {
                Some(base) => self.upload_rebuilt(&session, blob, (base, entry))?,
                None => self.upload_whole(&session, entry)?,
            };
            tries += 1;
            match sent {
                Ok(()) => {
                    self.imported.sent += 1;
                    self.imported.sent_bytes += blob.size;
                    return Ok(());
                }
                Err(ClientError::Unreachable { .. }) if tries < MAX_ATTEMPTS => sleep_before_retry(tries - 1),
                Err(error) => return Err(error),
            }
        }
    }

    /// The outer error is about the bundle, the inner one about the registry.
    fn upload_whole(
        &self,
        session: &BlobUpload,
        entry: BundleEntry,
    ) -> Result<Result<(), ClientError>, ClientError> {
        let mut from = self.bundle.read(entry)?;
        let sent = self.registry.upload(session, &mut from);
        // The registry refuses wrong bytes too, but only this check can tell that the file is damaged.
        if self.map_read_error(entry, from.check())? == ContentCheck::Mismatch {
            return Err(self.bundle.damaged(&entry.part.digest.to_string()).into());
        }
        Ok(sent)
    }

    /// Like [`Self::upload_whole`], for the blob that the delta `entry` makes of `base`.
    fn upload_rebuilt(
        &self,
        session: &BlobUpload,
        blob: SizedDigest,
        (base, entry): (&mut RemoteBlob<'_>, BundleEntry),
    ) -> Result<Result<(), ClientError>, ClientError> {
        // Only bytes that the signature covers are applied.
        if self.map_read_error(entry, self.bundle.read(entry)?.check_rest())? != ContentCheck::Valid {
            return Err(self.bundle.damaged(&entry.part.digest.to_string()).into());
        }
        let base = base.file().map_err(client_error)?;
        let mut from = VerifyingReader::new(delta::apply(base, self.bundle.read(entry)?, blob.size), blob);
        let sent = self.registry.upload(session, &mut from);
        let problem = match from.check() {
            Ok(ContentCheck::Valid | ContentCheck::Incomplete) => return Ok(sent),
            Ok(ContentCheck::Mismatch) => "its delta gives other bytes".to_owned(),
            Err(error) => error.to_string(),
        };
        Err(ClientError::refused(format!(
            "{} cannot be rebuilt: {problem}; export without --deltas",
            blob.digest
        )))
    }

    /// Reads a manifest from the bundle and checks it.
    fn read_manifest(
        &self,
        content: &BundledContent,
        entry: BundleEntry,
    ) -> Result<StoredManifest, ClientError> {
        let mut bytes =
            Vec::with_capacity(usize::try_from(entry.part.size).unwrap_or(0).min(MAX_MANIFEST_BYTES));
        let mut from = self.bundle.read(entry)?;
        // The check below returns the error.
        let _ = from.read_to_end(&mut bytes);
        if self.map_read_error(entry, from.check())? != ContentCheck::Valid {
            return Err(self.bundle.damaged(&entry.part.digest.to_string()).into());
        }
        Ok(StoredManifest { media_type: content.media_type.clone().unwrap_or_default(), bytes })
    }

    fn map_read_error(
        &self,
        entry: BundleEntry,
        check: io::Result<ContentCheck>,
    ) -> Result<ContentCheck, BundleFileError> {
        check.map_err(|source| self.bundle.damaged(&format!("{} ({source})", entry.part.digest)))
    }
}
