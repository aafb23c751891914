//! Computes deltas between the layers of any registry on this machine, as a node would. The layers are downloaded to
//! temporary files without names.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufWriter, Read, Seek, SeekFrom, Write};

use delta::DeltaError;
use proto::bundle::SizedDigest;
use proto::deltas::ImageBlobs;
use proto::digest::Digest;
use proto::image_manifests::MAX_MANIFESTS;
use proto::image_manifests::entries;
use proto::manifest::{Descriptor, Manifest};
use proto::name::RepositoryName;
use proto::platform::Platform;

use crate::bundle_file::{ContentCheck, VerifyingReader};
use crate::client::ClientError;
use crate::registry::Registry;

/// Size in bytes up to which the configuration of an image is read for its platform.
const MAX_CONFIGURATION_SIZE: u64 = 1 << 20;
const WRITE_BUFFER_SIZE: usize = 1 << 20;

/// Returns the image, or the images of an index. Those that the registry lacks are left out.
pub(crate) fn images_of(
    registry: &Registry,
    name: &RepositoryName,
    image: Digest,
) -> Result<Vec<ImageBlobs>, ClientError> {
    let (mut images, mut unread, mut seen) = (Vec::new(), vec![image], BTreeSet::new());
    while let Some(digest) = unread.pop().filter(|_| seen.len() < MAX_MANIFESTS) {
        let found = if seen.insert(digest) { registry.manifest(name, &digest)? } else { None };
        let Some(Ok(manifest)) = found.map(|found| Manifest::parse(Some(&found.media_type), &found.bytes))
        else {
            continue;
        };
        unread.extend(entries(&manifest).manifests.iter().rev().map(|child| child.digest));
        if let Some(configuration) = manifest.blobs.first() {
            images.push(ImageBlobs::new(platform(registry, name, configuration)?, &manifest.blobs));
        }
    }
    Ok(images)
}

fn platform(
    registry: &Registry,
    name: &RepositoryName,
    configuration: &Descriptor,
) -> Result<Option<Platform>, ClientError> {
    let (part, mut bytes) =
        (SizedDigest { digest: configuration.digest, size: configuration.size }, Vec::new());
    if part.size <= MAX_CONFIGURATION_SIZE {
        registry.blob(name, part).read_to_end(&mut bytes).map_err(client_error)?;
    }
    Ok(Platform::from_configuration(&bytes))
}

/// A blob that is downloaded and checked when it is first used. Errors of the download contain a [`ClientError`].
pub(crate) struct RemoteBlob<'a> {
    registry: &'a Registry,
    name: &'a RepositoryName,
    part: SizedDigest,
    file: Option<File>,
}

impl<'a> RemoteBlob<'a> {
    pub(crate) fn new(registry: &'a Registry, name: &'a RepositoryName, part: SizedDigest) -> Self {
        Self { registry, name, part, file: None }
    }

    pub(crate) fn file(&mut self) -> io::Result<&mut File> {
        let file = match self.file.take() {
            Some(file) => file,
            None => self.download()?,
        };
        Ok(self.file.insert(file))
    }

    fn download(&self) -> io::Result<File> {
        let mut file = BufWriter::with_capacity(WRITE_BUFFER_SIZE, tempfile::tempfile()?);
        let mut from = VerifyingReader::new(self.registry.blob(self.name, self.part), self.part);
        let copied = io::copy(&mut from, &mut file);
        if from.check()? == ContentCheck::Mismatch {
            let error = ClientError::incomplete(&self.part.digest, "received bytes do not match the digest");
            return Err(io::Error::other(error));
        }
        copied?;
        file.rewind()?;
        Ok(file.into_inner()?)
    }
}

impl Read for RemoteBlob<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.file()?.read(buffer)
    }
}

impl Seek for RemoteBlob<'_> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.file()?.seek(to)
    }
}

/// Writes the delta to `layer` from one of `bases`, and returns that base. `None`: none resembles the layer.
pub(crate) fn write_delta(
    registry: &Registry,
    name: &RepositoryName,
    (layer, bases): (SizedDigest, &[SizedDigest]),
    out: impl Write,
) -> Result<Option<SizedDigest>, ClientError> {
    if bases.is_empty() || layer.size > delta::MAX_BLOB_SIZE {
        return Ok(None);
    }
    let mut files: Vec<_> = bases.iter().map(|base| RemoteBlob::new(registry, name, *base)).collect();
    let chosen = delta::diff(&mut files, RemoteBlob::new(registry, name, layer), out);
    Ok(chosen.map_err(|error: DeltaError| client_error(error.into()))?.map(|index| bases[index]))
}

/// Converts an error of a download or of a temporary file.
pub(crate) fn client_error(error: io::Error) -> ClientError {
    error.downcast().unwrap_or_else(|error| {
        let folder = std::env::temp_dir();
        ClientError::refused(format!(
            "deltas need temporary copies of layers in {}: {error}; set TMPDIR to a writable folder with room for them",
            folder.display()
        ))
    })
}
