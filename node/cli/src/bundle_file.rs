//! Reads and writes bundle files: tar archives with a signed statement of their contents (`proto::bundle`).
//!
//! The statement fixes every byte of the archive. A reader computes the offset and header of each entry from the
//! statement and compares them with the file, so it never trusts a tar header. Sparse files, links, names with `..`,
//! and repeated, cut or moved entries all fail this comparison.

mod reader;

use std::io::{self, BufReader, Read, Write};
use std::path::PathBuf;

use proto::bundle::{BundleError, SizedDigest};
use proto::digest::{Digest, Hasher};
use tar::{Builder, Header};

pub(crate) use reader::{Bundle, BundleEntry, UnverifiedBundle};

/// File that marks an OCI image layout (image-spec, image-layout.md).
const OCI_LAYOUT_FILE: (&str, &[u8]) = ("oci-layout", br#"{"imageLayoutVersion":"1.0.0"}"#);
/// List of the bundle's contents, which is signed.
const STATEMENT_FILE: &str = "shoal-bundle.json";
/// Signature of the statement in base64, as cosign writes it. The file is empty in an unsigned bundle.
const SIGNATURE_FILE: &str = "shoal-bundle.sig";
/// List of the images for other tools (OCI image index).
const INDEX_FILE: &str = "index.json";
const BLOCK_SIZE: u64 = 512;
/// Size in bytes of the two empty blocks that end a tar archive.
const TRAILER_SIZE: u64 = 2 * BLOCK_SIZE;
const CHUNK_SIZE: usize = 1 << 20;

/// Error while reading or writing a bundle file.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BundleFileError {
    #[error("{} cannot be used: {source}", .path.display())]
    Io { path: PathBuf, source: io::Error },
    /// The file is not a bundle.
    #[error("{} is not a bundle", .0.display())]
    NotABundle(PathBuf),
    #[error("{} cannot be used: {source}{}", .path.display(), reason(.source))]
    Statement { path: PathBuf, source: BundleError },
    #[error("{} is cut off: it has {has} bytes of {needs}", .path.display())]
    Cut { path: PathBuf, has: u64, needs: u64 },
    /// The bytes differ from those that the statement requires.
    #[error("{} is damaged at {what}: copy it again", .path.display())]
    Damaged { path: PathBuf, what: String },
}

/// Returns the JSON parser's message, if the error came from the parser.
fn reason(error: &BundleError) -> String {
    std::error::Error::source(error).map(|source| format!(" ({source})")).unwrap_or_default()
}

/// Returns the path of a manifest or blob in the archive.
fn entry_name(digest: &Digest) -> String {
    format!("blobs/{}/{}", digest.algorithm().name(), digest.hex())
}

/// Returns the bytes before an entry's content: one GNU tar header, or three blocks if the name is long. Owner, mode
/// and time never vary.
fn entry_header(name: &str, size: u64) -> io::Result<Vec<u8>> {
    let mut header = Header::new_gnu();
    header.set_size(size);
    header.set_mode(0o644);
    header.set_uid(0);
    header.set_gid(0);
    let mut builder = Builder::new(Vec::new());
    builder.append_data(&mut header, name, io::empty())?;
    Ok(builder.get_ref().clone())
}

/// Number of zeros that fill up an entry's last block.
fn padding_size(size: u64) -> u64 {
    size.next_multiple_of(BLOCK_SIZE) - size
}

/// Writer of a bundle file, entry by entry.
pub(crate) struct BundleWriter<W> {
    out: W,
}

impl<W: Write> BundleWriter<W> {
    /// Starts a bundle: writes all entries before the manifests and blobs.
    pub(crate) fn start(out: W, statement: &[u8], signature: &[u8], index: &[u8]) -> io::Result<Self> {
        let mut writer = Self { out };
        let parts =
            [OCI_LAYOUT_FILE, (STATEMENT_FILE, statement), (SIGNATURE_FILE, signature), (INDEX_FILE, index)];
        for (name, mut bytes) in parts {
            writer.write_entry(name, bytes.len() as u64, &mut bytes)?;
        }
        Ok(writer)
    }

    /// Writes a manifest or blob. Call this in the order of the statement.
    ///
    /// # Errors
    /// `InvalidData` if the bytes of `from` do not match the digest and size of `part`.
    pub(crate) fn write_content(&mut self, part: SizedDigest, from: impl Read) -> io::Result<()> {
        let mut checked = VerifyingReader::new(from, part);
        let written = self.write_entry(&entry_name(&part.digest), part.size, &mut checked);
        match (checked.check()?, written) {
            (ContentCheck::Valid, written) => written,
            (ContentCheck::Incomplete, Err(error)) => Err(error),
            _ => Err(io::ErrorKind::InvalidData.into()),
        }
    }

    /// Writes the end of the archive.
    pub(crate) fn finish(mut self) -> io::Result<()> {
        io::copy(&mut io::repeat(0).take(TRAILER_SIZE), &mut self.out)?;
        self.out.flush()
    }

    fn write_entry(&mut self, name: &str, size: u64, from: &mut impl Read) -> io::Result<()> {
        self.out.write_all(&entry_header(name, size)?)?;
        let mut content = BufReader::with_capacity(CHUNK_SIZE, from.take(size));
        if io::copy(&mut content, &mut self.out)? < size {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        io::copy(&mut io::repeat(0).take(padding_size(size)), &mut self.out).map(drop)
    }
}

/// Reader that hashes the bytes which pass through it.
pub(crate) struct VerifyingReader<R> {
    from: R,
    part: SizedDigest,
    hasher: Hasher,
    bytes_read: u64,
    failure: Option<io::Error>,
}

/// Result of comparing the bytes read with the expected digest and size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ContentCheck {
    Valid,
    /// Fewer bytes were read than expected.
    Incomplete,
    /// The digest does not match.
    Mismatch,
}

impl<R: Read> VerifyingReader<R> {
    /// `from` must end after `part.size` bytes.
    pub(crate) fn new(from: R, part: SizedDigest) -> Self {
        Self { from, part, hasher: Hasher::new(part.digest.algorithm()), bytes_read: 0, failure: None }
    }

    /// Reads to the end, and compares all bytes with the expected ones.
    ///
    /// # Errors
    /// The error that stopped reading.
    pub(crate) fn check_rest(mut self) -> io::Result<ContentCheck> {
        // A read error is kept in `self.failure`, and `check` returns it.
        let _ = io::copy(&mut BufReader::with_capacity(CHUNK_SIZE, &mut self), &mut io::sink());
        self.check()
    }

    /// Compares the bytes read so far with the expected ones.
    ///
    /// # Errors
    /// The error that stopped reading.
    pub(crate) fn check(self) -> io::Result<ContentCheck> {
        match self.failure {
            Some(error) => Err(error),
            None if self.bytes_read < self.part.size => Ok(ContentCheck::Incomplete),
            None if self.hasher.finish() == self.part.digest => Ok(ContentCheck::Valid),
            None => Ok(ContentCheck::Mismatch),
        }
    }
}

impl<R: Read> Read for VerifyingReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self.from.read(buffer) {
            Ok(count) => {
                self.hasher.update(&buffer[..count]);
                self.bytes_read += count as u64;
                Ok(count)
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => Err(error),
            Err(error) => {
                // Keep the original error: the caller may replace the returned one.
                let kind = error.kind();
                self.failure = Some(error);
                Err(kind.into())
            }
        }
    }
}

#[cfg(test)]
#[path = "bundle_file_test.rs"]
mod tests;
