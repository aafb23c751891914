//! Downloads the files of sources into temporary files. Blocks, so it needs its own thread.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::time::Duration;

use advisories::ImportError;
use blobs::{BlobError, BlobStore};
use outgoing::{Client, HttpResponse, Method, OutgoingError, StatusCode, Url};
use outgoing::{
    Fault, ServerError,
    header::{self, HeaderMap, HeaderValue},
};
use proto::advisory_source::MAX_DOWNLOAD_SIZE;
use runtime::telemetry::log::error_chain;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;
use upstream::connection_advice;

use super::stored::Validator;

/// Time limit for one file. It is enough for the largest published one at 1 Mbit/s.
const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(4 * 60 * 60);
/// Bytes after which the free space is checked again.
const SPACE_CHECK_INTERVAL: u64 = 16 << 20;
const MAX_VALIDATOR_LENGTH: usize = 200;

/// Reason why a file of a source cannot be used.
#[derive(Debug, thiserror::Error)]
pub(super) enum FileError {
    #[error("the server does not have this file (404): check the address")]
    Missing,
    #[error("the server answers {0}")]
    Status(StatusCode, Fault),
    #[error("{0}")]
    Unreachable(String, Fault),
    #[error("the download was cut off")]
    Cut(#[source] OutgoingError),
    #[error("the file is larger than {0} bytes")]
    TooLarge(u64),
    #[error("the download was stopped, or took more than four hours")]
    Stopped,
    #[error("this node has no room for the download")]
    NoSpace(#[from] BlobError),
    #[error("the temporary file cannot be written")]
    Write(#[from] io::Error),
    #[error(transparent)]
    Import(#[from] ImportError),
}

impl From<OutgoingError> for FileError {
    fn from(error: OutgoingError) -> Self {
        Self::Unreachable(error_chain(&error), error.fault())
    }
}

impl ServerError for FileError {
    fn fault(&self) -> Fault {
        match self {
            Self::Missing => Fault::Missing,
            // These requests have no login.
            Self::Status(_, Fault::LoginRefused) => Fault::Forbidden,
            Self::Status(_, fault) | Self::Unreachable(_, fault) => *fault,
            Self::Cut(_) => Fault::Failed,
            Self::TooLarge(_) | Self::Import(_) => Fault::Unusable,
            Self::Stopped | Self::NoSpace(_) | Self::Write(_) => Fault::Local,
        }
    }
}

#[derive(Debug)]
pub(super) struct SourceError {
    pub(super) url: String,
    pub(super) error: FileError,
}

impl SourceError {
    pub(super) fn of<E: Into<FileError>>(url: &str) -> impl FnOnce(E) -> Self + use<E> {
        let url = url.to_owned();
        |error| Self { url, error: error.into() }
    }

    /// Says what went wrong with which file, and what to do.
    pub(super) fn reason(&self) -> String {
        let is_refused = matches!(
            self.error,
            FileError::Import(ImportError::TooFewAdvisories { .. } | ImportError::OlderAdvisories { .. })
        );
        let remedy = if is_refused { "; if that is right, run `shoal vulndb update --force`" } else { "" };
        // Parsers quote what they have found.
        let reason = error_chain(&self.error)
            .chars()
            .filter(|character| !character.is_control())
            .take(400)
            .collect::<String>();
        format!("{}: {reason}{remedy}", self.url)
    }
}

/// How much of a file is wanted.
#[derive(Clone, Copy, Debug)]
pub(super) enum Extent {
    Whole,
    /// The whole file, which may have at most this many bytes.
    AtMost(u64),
    /// The first bytes.
    Start(u64),
}

pub(super) struct Download {
    pub(super) file: StoppableFile,
    pub(super) validator: Option<Validator>,
    /// Size of the whole file, if the server states it or has sent all of it.
    pub(super) size: Option<u64>,
    pub(super) is_whole: bool,
}

impl Download {
    pub(super) fn bytes(&mut self) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        self.file.read_to_end(&mut bytes).map(|_| bytes)
    }
}

pub(super) struct Downloader {
    pub(super) client: Client,
    pub(super) blobs: BlobStore,
    pub(super) runtime: Handle,
    /// Cancelled when the run ends.
    pub(super) stop: CancellationToken,
    pub(super) downloaded_bytes: u64,
}

impl Downloader {
    /// Returns `None` if the file has not changed since `known`.
    pub(super) fn get(
        &mut self,
        url: &str,
        known: Option<&Validator>,
        extent: Extent,
    ) -> Result<Option<Download>, SourceError> {
        let (runtime, stop) = (self.runtime.clone(), self.stop.clone());
        let download =
            async { tokio::time::timeout(DOWNLOAD_TIMEOUT, self.fetch(url, known, extent)).await.ok() };
        let result = runtime.block_on(stop.run_until_cancelled(download)).flatten();
        result.unwrap_or(Err(FileError::Stopped)).map_err(SourceError::of(url))
    }

    pub(super) fn temporary_file(&self) -> io::Result<StoppableFile> {
        Ok(StoppableFile {
            file: tempfile::tempfile_in(self.blobs.scratch_directory())?,
            stop: self.stop.clone(),
        })
    }

    async fn fetch(
        &mut self,
        url: &str,
        known: Option<&Validator>,
        extent: Extent,
    ) -> Result<Option<Download>, FileError> {
        let url: Url = url.parse().map_err(|_| FileError::Missing)?;
        let client = self.client.for_server(&url, []).patient();
        client.pacer().ask(url.path(), self.request(&client, &url, known, extent)).await
    }

    async fn request(
        &mut self,
        client: &Client,
        url: &Url,
        known: Option<&Validator>,
        extent: Extent,
    ) -> Result<Option<Download>, FileError> {
        let response = client.send(Method::GET, url, request_headers(known, extent)).await;
        let advice =
            |error| FileError::Unreachable(connection_advice(url.authority(), &error), error.fault());
        let mut response = response.map_err(advice)?;
        let size = match (response.status(), extent) {
            (StatusCode::OK, _) => response.header(header::CONTENT_LENGTH),
            (StatusCode::PARTIAL_CONTENT, Extent::Start(_)) => response
                .header(header::CONTENT_RANGE)
                .and_then(|range| range.strip_prefix("bytes 0-")?.rsplit('/').next()),
            (StatusCode::RANGE_NOT_SATISFIABLE, _) => return Err(ImportError::Empty.into()),
            (StatusCode::NOT_MODIFIED, _) if known.is_some() => return Ok(None),
            (StatusCode::NOT_FOUND, _) => return Err(FileError::Missing),
            (status, _) => {
                return Err(FileError::Status(status, response.fault().unwrap_or(Fault::Unusable)));
            }
        };
        let size: Option<u64> = size.and_then(|size| size.parse().ok());
        let mut file = self.temporary_file()?;
        let (received, has_ended) = self.receive(&mut response, &mut file, extent).await?;
        file.rewind()?;
        let is_whole = size.map_or(has_ended && response.status() == StatusCode::OK, |size| size == received);
        Ok(Some(Download {
            file,
            validator: validator(&response),
            size: size.or(is_whole.then_some(received)),
            is_whole,
        }))
    }

    /// Writes the body into `file`. Returns its number of bytes, and whether it was read to its end.
    async fn receive(
        &mut self,
        response: &mut HttpResponse,
        file: &mut StoppableFile,
        extent: Extent,
    ) -> Result<(u64, bool), FileError> {
        let (mut received, mut checked) = (0, 0);
        while let Some(bytes) = response.next().await.map_err(FileError::Cut)? {
            received += bytes.len() as u64;
            self.downloaded_bytes += bytes.len() as u64;
            let limit = if let Extent::AtMost(limit) = extent { limit } else { MAX_DOWNLOAD_SIZE };
            if received > limit {
                return Err(FileError::TooLarge(limit));
            }
            if received >= checked + SPACE_CHECK_INTERVAL {
                self.blobs.check_space(SPACE_CHECK_INTERVAL).await?;
                checked = received;
            }
            // This thread may block.
            file.write_all(&bytes)?;
            // The server ignores the range.
            if matches!(extent, Extent::Start(wanted) if received > wanted) {
                return Ok((received, false));
            }
        }
        Ok((received, true))
    }
}

fn request_headers(known: Option<&Validator>, extent: Extent) -> HeaderMap {
    let condition = known.map(|known| match known {
        Validator::Etag(tag) => (header::IF_NONE_MATCH, tag.clone()),
        Validator::LastModified(time) => (header::IF_MODIFIED_SINCE, time.clone()),
    });
    let range = if let Extent::Start(length) = extent {
        Some((header::RANGE, format!("bytes=0-{}", length - 1)))
    } else {
        None
    };
    let headers = condition.into_iter().chain(range);
    headers.filter_map(|(name, value)| Some((name, HeaderValue::try_from(value).ok()?))).collect()
}

fn validator(response: &HttpResponse) -> Option<Validator> {
    let text =
        |name| response.header(name).filter(|text| text.len() <= MAX_VALIDATOR_LENGTH).map(str::to_owned);
    // A file that has changed in this second can change again with the same time.
    let modified =
        text(header::LAST_MODIFIED).filter(|modified| Some(modified) != text(header::DATE).as_ref());
    text(header::ETAG).map(Validator::Etag).or(modified.map(Validator::LastModified))
}

/// Temporary file that fails once the run has ended, so that its thread ends too.
pub(super) struct StoppableFile {
    pub(super) file: File,
    stop: CancellationToken,
}

impl StoppableFile {
    fn open(&mut self) -> io::Result<&mut File> {
        if self.stop.is_cancelled() {
            Err(io::Error::other("the update was stopped"))
        } else {
            Ok(&mut self.file)
        }
    }
}

impl Read for StoppableFile {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.open()?.read(buffer)
    }
}

impl Write for StoppableFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.open()?.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Seek for StoppableFile {
    fn seek(&mut self, position: SeekFrom) -> io::Result<u64> {
        self.open()?.seek(position)
    }
}
