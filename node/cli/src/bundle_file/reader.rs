//! Reads a bundle: first its statement and signature, then its manifests and blobs, one by one or all in order.

use std::fs::File;
use std::io::{self, BufReader, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use proto::bundle::{self, EarlierBundle, MAX_STATEMENT_BYTES, SizedDigest, Statement};
use proto::digest::Digest;
use tar::Header;

use super::{
    BLOCK_SIZE, BundleFileError, CHUNK_SIZE, ContentCheck, INDEX_FILE, OCI_LAYOUT_FILE, SIGNATURE_FILE,
    STATEMENT_FILE, TRAILER_SIZE, VerifyingReader, entry_header, entry_name, padding_size,
};
use crate::signing::TrustedKey;

/// Longest signature in bytes. An RSA signature of 8192 bits fits.
const MAX_SIGNATURE: u64 = 2048;

/// An opened bundle whose signature is not checked yet.
pub(crate) struct UnverifiedBundle {
    file: File,
    path: PathBuf,
    statement: Vec<u8>,
    signature: Vec<u8>,
    /// Offset of the entry after the signature.
    index_at: u64,
}

/// A bundle whose statement may be trusted. Its manifests and blobs are checked as they are read.
pub(crate) struct Bundle {
    file: File,
    path: PathBuf,
    /// Id and time, by which later bundles refer to this one.
    pub(crate) known: EarlierBundle,
    pub(crate) statement: Statement,
    index_at: u64,
}

/// Position of a manifest or blob in the file. `at` is the offset of its tar header.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BundleEntry {
    at: u64,
    pub(crate) part: SizedDigest,
}

impl UnverifiedBundle {
    /// Opens a file and reads its statement and signature.
    pub(crate) fn open(path: &Path) -> Result<Self, BundleFileError> {
        let io = |source| BundleFileError::Io { path: path.to_owned(), source };
        let not_a_bundle = || BundleFileError::NotABundle(path.to_owned());
        let mut file = File::open(path).map_err(io)?;
        if !file.metadata().map_err(io)?.is_file() {
            return Err(not_a_bundle());
        }
        let mut read = |name, max_size| {
            read_small_entry(&mut file, name, max_size).map_err(io)?.ok_or_else(not_a_bundle)
        };
        if read(OCI_LAYOUT_FILE.0, BLOCK_SIZE)? != OCI_LAYOUT_FILE.1 {
            return Err(not_a_bundle());
        }
        let statement = read(STATEMENT_FILE, MAX_STATEMENT_BYTES as u64)?;
        let signature = read(SIGNATURE_FILE, MAX_SIGNATURE)?;
        let index_at = file.stream_position().map_err(io)?;
        Ok(Self { file, path: path.to_owned(), statement, signature, index_at })
    }

    pub(crate) fn is_signed(&self) -> bool {
        !self.signature.is_empty()
    }

    /// Returns the key that verifies the signature.
    pub(crate) fn signer<'k>(&self, keys: &'k [TrustedKey]) -> Option<&'k TrustedKey> {
        keys.iter().find(|key| key.verifies(&self.statement, &self.signature))
    }

    /// Parses the statement. Call this after the signature was checked, or if none is needed.
    pub(crate) fn into_bundle(self) -> Result<Bundle, BundleFileError> {
        let Self { file, path, statement: bytes, index_at, .. } = self;
        match Statement::read(&bytes) {
            Ok(statement) => {
                let known = EarlierBundle { created_ms: statement.created_ms, id: bundle::bundle_id(&bytes) };
                Ok(Bundle { file, path, known, statement, index_at })
            }
            Err(source) => Err(BundleFileError::Statement { path, source }),
        }
    }
}

/// Reads a whole entry of at most `max_size` bytes. Returns `None` if the file has another entry here, or a header that
/// [`entry_header`] would not write.
fn read_small_entry(file: &mut impl Read, name: &str, max_size: u64) -> io::Result<Option<Vec<u8>>> {
    let mut block = [0; BLOCK_SIZE as usize];
    if !read_exact_or_eof(file, &mut block)? {
        return Ok(None);
    }
    let Some(size) = Header::from_byte_slice(&block).entry_size().ok().filter(|size| *size <= max_size)
    else {
        return Ok(None);
    };
    if entry_header(name, size)? != block {
        return Ok(None);
    }
    let mut bytes = Vec::new();
    file.by_ref().take(size).read_to_end(&mut bytes)?;
    let is_whole =
        bytes.len() as u64 == size && next_bytes_match(file, &vec![0; padding_size(size) as usize])?;
    Ok(is_whole.then_some(bytes))
}

/// Fills `bytes`. Returns false if the file ends before.
fn read_exact_or_eof(file: &mut impl Read, bytes: &mut [u8]) -> io::Result<bool> {
    match file.read_exact(bytes) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(false),
        read => read.map(|()| true),
    }
}

/// Reads the next bytes and returns whether they equal `wanted`.
fn next_bytes_match(file: &mut impl Read, wanted: &[u8]) -> io::Result<bool> {
    let mut found = vec![0; wanted.len()];
    Ok(read_exact_or_eof(file, &mut found)? && found == wanted)
}

/// Reads the next entry with its header and padding, and returns whether all of it is as expected.
fn is_next_part(file: &mut impl Read, name: &str, part: SizedDigest) -> io::Result<bool> {
    if !next_bytes_match(file, &entry_header(name, part.size)?)? {
        return Ok(false);
    }
    let check = VerifyingReader::new(file.by_ref().take(part.size), part).check_rest()?;
    Ok(check == ContentCheck::Valid && next_bytes_match(file, &vec![0; padding_size(part.size) as usize])?)
}

impl Bundle {
    /// Returns the positions of the manifests and blobs, in the order of the statement.
    ///
    /// # Errors
    /// [`BundleFileError::Cut`] or [`BundleFileError::Damaged`] if the length of the file does not match the statement.
    pub(crate) fn contents(&self) -> Result<Vec<BundleEntry>, BundleFileError> {
        let length = |name: &str, part: SizedDigest| {
            let head = entry_header(name, part.size).map_err(|source| self.io(source))?;
            Ok(head.len() as u64 + part.size + padding_size(part.size))
        };
        let mut at = self.index_at + length(INDEX_FILE, self.statement.index)?;
        let mut entries = Vec::new();
        for content in self.statement.included_contents() {
            let part = content.file();
            entries.push(BundleEntry { at, part });
            at += length(&entry_name(&part.digest), part)?;
        }
        let (has, needs) = (self.file.metadata().map_err(|source| self.io(source))?.len(), at + TRAILER_SIZE);
        match has.cmp(&needs) {
            std::cmp::Ordering::Less => Err(BundleFileError::Cut { path: self.path.clone(), has, needs }),
            std::cmp::Ordering::Equal => Ok(entries),
            std::cmp::Ordering::Greater => Err(self.damaged("its end")),
        }
    }

    /// Opens a manifest or blob. After reading, [`VerifyingReader::check`] says whether the bytes were right.
    pub(crate) fn read(
        &self,
        entry: BundleEntry,
    ) -> Result<VerifyingReader<impl Read + use<'_>>, BundleFileError> {
        let BundleEntry { at, part } = entry;
        let mut file = &self.file;
        let header_matches = file
            .seek(SeekFrom::Start(at))
            .and_then(|_| next_bytes_match(&mut file, &entry_header(&entry_name(&part.digest), part.size)?))
            .map_err(|source| self.io(source))?;
        if header_matches {
            Ok(VerifyingReader::new(file.take(part.size), part))
        } else {
            Err(self.damaged(&part.digest.to_string()))
        }
    }

    /// Reads and checks `index.json`.
    pub(crate) fn index(&self) -> Result<Vec<u8>, BundleFileError> {
        let (part, mut file, mut bytes) = (self.statement.index, &self.file, Vec::new());
        let header = entry_header(INDEX_FILE, part.size).map_err(|source| self.io(source))?;
        file.seek(SeekFrom::Start(self.index_at + header.len() as u64))
            .and_then(|_| file.take(part.size).read_to_end(&mut bytes))
            .map_err(|source| self.io(source))?;
        let is_right = Digest::of(part.digest.algorithm(), &bytes) == part.digest;
        if is_right { Ok(bytes) } else { Err(self.damaged(INDEX_FILE)) }
    }

    /// Reads and checks the whole file.
    pub(crate) fn verify(&self) -> Result<(), BundleFileError> {
        let entries = self.contents()?;
        let mut file = BufReader::with_capacity(CHUNK_SIZE, &self.file);
        file.seek(SeekFrom::Start(self.index_at)).map_err(|source| self.io(source))?;
        let contents = entries.iter().map(|entry| (entry_name(&entry.part.digest), entry.part));
        for (name, part) in std::iter::once((INDEX_FILE.to_owned(), self.statement.index)).chain(contents) {
            if !is_next_part(&mut file, &name, part).map_err(|source| self.io(source))? {
                return Err(self.damaged(&name));
            }
        }
        let is_end =
            next_bytes_match(&mut file, &[0; TRAILER_SIZE as usize]).map_err(|source| self.io(source))?;
        if is_end { Ok(()) } else { Err(self.damaged("its end")) }
    }

    /// Returns an error that names this file and its damaged part, `what`.
    pub(crate) fn damaged(&self, what: &str) -> BundleFileError {
        BundleFileError::Damaged { path: self.path.clone(), what: what.to_owned() }
    }

    fn io(&self, source: io::Error) -> BundleFileError {
        BundleFileError::Io { path: self.path.clone(), source }
    }
}
