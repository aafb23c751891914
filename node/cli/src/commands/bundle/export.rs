//! `shoal bundle export`: lists the contents of the bundle, signs this statement, and then writes the blobs.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt::Display;
use std::fs::File;
use std::io::{self, BufWriter, Read};
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use proto::bundle::{
    self, BUNDLE_TYPE, BundledImage, EarlierBundle, MAX_STATEMENT_BYTES, SizedDigest, Statement,
};
use proto::digest::{Algorithm, Digest};
use proto::manifest::OCI_INDEX;
use proto::name::{Reference, RepositoryName, Tag};
use proto::settings::matches_wildcards;
use serde_json::{Value, json};

use super::collect::{ImageCollector, ImageReference};
use super::deltas::{DeltaFiles, Manifests, add_manifests};
use super::order::oldest_first;
use super::order::{Ages, DATE_ANNOTATIONS};
use super::{ExportArgs, show};
use crate::atomic_file::write_atomically;
use crate::bundle_file::{BundleFileError, BundleWriter, UnverifiedBundle};
use crate::client::ClientError;
use crate::error::unless_withheld;
use crate::output::{print, warn};
use crate::progress::TransferProgress;
use crate::registry::Registry;
use crate::signing::SigningKey;

const WRITE_BUFFER_SIZE: usize = 1 << 20;
const NOT_FETCHED: &str = "; a bundle has only what can be pulled now, so pull the images of a cache first, and restore archived ones";

/// Contents of earlier bundles, which the target registry has imported.
#[derive(Default)]
struct EarlierBundles {
    /// The bundle that has each blob.
    contents: HashMap<Digest, EarlierBundle>,
    tags: HashMap<(RepositoryName, Tag), BTreeSet<Digest>>,
    manifests: Manifests,
}

impl EarlierBundles {
    fn add(&mut self, statement: Statement, known: EarlierBundle) {
        add_manifests(&mut self.manifests, &statement);
        let earlier: BTreeMap<_, _> =
            statement.earlier.iter().map(|earlier| (earlier.id, *earlier)).collect();
        // Bytes that the target registry has only as a manifest cannot be used as a blob there.
        for content in statement.contents.into_iter().filter(|content| !content.blob_of.is_empty()) {
            let from = content.earlier.and_then(|id| earlier.get(&id).copied()).unwrap_or(known);
            self.contents.entry(content.digest).or_insert(from);
        }
        for BundledImage { repository, tag, digest, .. } in statement.images {
            if let Some(tag) = tag {
                self.tags.entry((repository, tag)).or_default().insert(digest);
            }
        }
    }

    /// Leaves out blobs that the target registry has, and records from which digests each tag may move.
    fn apply_to(&self, statement: &mut Statement) {
        let mut earlier = BTreeSet::new();
        for content in statement.contents.iter_mut().filter(|content| content.manifest_of.is_empty()) {
            if let Some(from) = self.contents.get(&content.digest) {
                content.earlier = Some(from.id);
                earlier.insert(*from);
            }
        }
        statement.earlier = earlier.into_iter().collect();
        for image in &mut statement.images {
            let Some(tag) = &image.tag else { continue };
            let before = self.tags.get(&(image.repository.clone(), tag.clone()));
            image.replaces = before.into_iter().flatten().copied().collect();
        }
    }
}

pub(super) fn run(export: &ExportArgs) -> Result<String, ClientError> {
    // Read keys and earlier bundles first: an error there should come before the long work.
    let key = export.sign.as_deref().map(SigningKey::read).transpose()?;
    let before = read_earlier_bundles(export)?;
    let registry = Registry::open(&export.options.connection)?.stored_only();
    let mut ages = Ages::new();
    let collected = collect(&registry, export, &mut ages)?;
    let missing = collected.missing_entries();

    let source = export.host.clone().unwrap_or_else(|| registry.host().to_owned());
    let index = index(&collected, &source, &ages);
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let mut statement = Statement {
        media_type: BUNDLE_TYPE.to_owned(),
        created_ms: u64::try_from(now.as_millis()).unwrap_or(u64::MAX),
        source,
        index: SizedDigest { digest: Digest::of(Algorithm::Sha256, &index), size: index.len() as u64 },
        images: collected.images.into_iter().collect(),
        contents: collected.contents,
        earlier: Vec::new(),
    };
    before.apply_to(&mut statement);
    let bundle_of = |blob: &Digest| before.contents.get(blob).copied();
    let deltas =
        export.deltas.then(|| DeltaFiles::compute(&registry, &mut statement, &before.manifests, bundle_of));
    let deltas = deltas.transpose()?;
    let bytes = statement.write()?;
    let signature = key.as_ref().map(|key| key.sign(&bytes)).transpose()?.unwrap_or_default();

    write(&export.file, (&registry, deltas.as_ref()), &statement, [&bytes, signature.as_bytes(), &index])?;
    let signed =
        export.sign.as_ref().map_or("by nobody".to_owned(), |path| format!("with {}", path.display()));
    let absent = collected.absent.into_iter().collect();
    let summary = show::summary(export.options.output, &statement, bundle::bundle_id(&bytes), signed, absent);
    let Some(first) = missing.first() else { return Ok(summary) };
    print(&summary);
    Err(ClientError::refused(format!(
        "the bundle was written, but the registry lacks {} of the entries of its indexes, such as {first}: push them, \
         pull them if this is a cache, or export single platforms by their digests",
        missing.len()
    )))
}

/// Reads the bundles that `--since` names.
fn read_earlier_bundles(export: &ExportArgs) -> Result<EarlierBundles, ClientError> {
    let mut bundles = Vec::new();
    for path in &export.since {
        bundles.push(match read_extracted_statement(path)? {
            Some(found) => found,
            None => {
                let bundle = UnverifiedBundle::open(path)?.into_bundle()?;
                (bundle.known, bundle.statement)
            }
        });
    }
    bundles.sort_by_key(|(known, _)| *known);
    let mut before = EarlierBundles::default();
    bundles.into_iter().for_each(|(known, statement)| before.add(statement, known));
    Ok(before)
}

/// Reads a statement that was extracted from its bundle. Returns `None` for a whole bundle, which does not begin with
/// `{`.
fn read_extracted_statement(path: &Path) -> Result<Option<(EarlierBundle, Statement)>, ClientError> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|mut file| {
        file.by_ref().take(1).read_to_end(&mut bytes)?;
        if bytes == b"{" {
            file.take(MAX_STATEMENT_BYTES as u64).read_to_end(&mut bytes)?;
        }
        Ok(())
    });
    read.map_err(|source| BundleFileError::Io { path: path.to_owned(), source })?;
    if !bytes.starts_with(b"{") {
        return Ok(None);
    }
    let statement = Statement::read(&bytes);
    let statement =
        statement.map_err(|source| BundleFileError::Statement { path: path.to_owned(), source })?;
    Ok(Some((EarlierBundle { created_ms: statement.created_ms, id: bundle::bundle_id(&bytes) }, statement)))
}

/// Collects the images that `--image` and `--repository` name, those of each repository in the order of their pushes.
fn collect<'a>(
    registry: &'a Registry,
    export: &ExportArgs,
    ages: &mut Ages,
) -> Result<ImageCollector<'a>, ClientError> {
    let mut wanted: BTreeMap<RepositoryName, Vec<Reference>> = BTreeMap::new();
    for image in &export.images {
        wanted.entry(image.repository.clone()).or_default().push(image.reference.clone());
    }
    let not_found = |name: &dyn Display| {
        ClientError::refused(format!("repository {name} was not found, or you may not pull it{NOT_FETCHED}"))
    };
    let mut names = BTreeSet::new();
    for pattern in &export.repositories {
        // An exact name needs no permission to list all repositories.
        let found = match pattern.as_str().parse() {
            Ok(name) => vec![name],
            Err(_) => registry.repositories()?,
        };
        let matching: Vec<_> =
            found.into_iter().filter(|name| matches_wildcards(pattern.as_str(), name.as_str())).collect();
        if matching.is_empty() {
            return Err(not_found(pattern));
        }
        names.extend(matching);
    }
    for repository in names {
        let is_exact = export.repositories.iter().any(|pattern| pattern.as_str() == repository.as_str());
        let tags = match registry.tags(&repository)? {
            None if is_exact => return Err(not_found(&repository)),
            tags => tags.unwrap_or_default(),
        };
        wanted.entry(repository).or_default().extend(tags.into_iter().map(Reference::Tag));
    }
    let mut collector = ImageCollector::new(registry);
    for (repository, references) in wanted {
        for reference in oldest_first(registry, &repository, references, ages) {
            let image = ImageReference { repository: repository.clone(), reference };
            match collector.add_image(image.clone()) {
                added if !export.images.contains(&image) => {
                    if unless_withheld(added, &image)? == Some(false) {
                        warn(&format!(
                            "{image} is left out, because it is archived, was just deleted, or a cache lacks its layers"
                        ));
                    }
                }
                Ok(true) => {}
                Ok(false) => return Err(ClientError::refused(format!("{}{NOT_FETCHED}", image.not_found()))),
                Err(error) => {
                    return Err(error
                        .withheld()
                        .map_or(error, |reason| ClientError::refused(format!("{image} is {reason}"))));
                }
            }
        }
    }
    collector.remove_deleted();
    Ok(collector)
}

/// Returns the `index.json` that lets other tools read the bundle. skopeo and podman use the first annotation,
/// containerd and docker the second. Fallback tags get no annotation, because containerd and docker would load
/// signatures as images. oras finds referrers only if they are listed here.
fn index(collected: &ImageCollector<'_>, host: &str, ages: &Ages) -> Vec<u8> {
    let entry = |digest: &Digest| {
        let content = collected.content_of(digest);
        json!({"mediaType": content.and_then(|content| content.media_type.as_ref()), "digest": digest,
            "size": content.map(|content| content.size)})
    };
    let image = |image: &BundledImage| {
        let mut entry = entry(&image.digest);
        if image.tag.is_some() && !image.is_attached() {
            let name = show::name(image);
            entry["annotations"] = json!({
                "org.opencontainers.image.ref.name": name, "io.containerd.image.name": format!("{host}/{name}"),
            });
        }
        if let Some(dates) = ages.get(&image.digest).filter(|_| !image.is_attached()) {
            for (name, time_ms) in DATE_ANNOTATIONS.into_iter().zip([dates.first_push_ms, dates.last_push_ms])
            {
                entry["annotations"][name] = json!(time_ms.to_string());
            }
        }
        entry
    };
    let images = collected.images.iter().map(image);
    let referrers = collected.referrers.iter().map(|(digest, artifact_type)| {
        let mut entry = entry(digest);
        if let Some(kind) = artifact_type {
            entry["artifactType"] = json!(kind);
        }
        entry
    });
    let manifests: Vec<Value> = images.chain(referrers).collect();
    json!({"schemaVersion": 2, "mediaType": OCI_INDEX, "manifests": manifests}).to_string().into_bytes()
}

fn write(
    path: &Path,
    (registry, deltas): (&Registry, Option<&DeltaFiles>),
    statement: &Statement,
    [bytes, signature, index]: [&[u8]; 3],
) -> Result<(), ClientError> {
    let failed = |source| ClientError::from(BundleFileError::Io { path: path.to_owned(), source });
    let size = statement.included_contents().map(|content| content.file().size).sum();
    let mut progress = TransferProgress::new(Some(size));
    write_atomically(path, failed, |file| {
        let out = BufWriter::with_capacity(WRITE_BUFFER_SIZE, file);
        let mut writer = BundleWriter::start(out, bytes, signature, index).map_err(failed)?;
        for content in statement.included_contents() {
            let part = content.file();
            let broken = |problem: &str| ClientError::incomplete(&part.digest, problem);
            let written = match (content.manifest_of.first(), content.blob_of.first()) {
                (Some(name), _) => {
                    let found = registry.manifest(name, &part.digest)?;
                    let found = found.ok_or_else(|| broken("it was deleted during the export"))?;
                    writer.write_content(part, found.bytes.as_slice())
                }
                (None, Some(name)) => match deltas.filter(|_| content.delta.is_some()) {
                    Some(deltas) => {
                        deltas.read(&content.digest).and_then(|delta| writer.write_content(part, delta))
                    }
                    None => writer.write_content(part, registry.blob(name, part)),
                },
                (None, None) => Ok(()),
            };
            written.map_err(|error| match error.downcast::<ClientError>() {
                Ok(error) => error,
                Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                    broken("received bytes do not match the digest")
                }
                Err(error) => failed(error),
            })?;
            progress.add(part.size);
        }
        writer.finish().map_err(failed)
    })
}
