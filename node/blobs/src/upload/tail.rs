//! Reads the bytes of an upload while it is still being written.
//!
//! Their digest is not known yet. A caller that forwards them must hold back the last bytes until the upload is
//! finished.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;

use super::session::Session;
use crate::disk::Disk;
use crate::error::BlobError;
use crate::file::open_or_create;

/// Reads an open upload. Can read to the end even after the upload ended.
#[derive(Clone)]
pub struct Tail {
    disk: Arc<Disk>,
    session: Arc<Session>,
    file: Arc<File>,
}

impl Tail {
    pub(super) async fn open(disk: &Arc<Disk>, session: &Arc<Session>) -> Result<Self, BlobError> {
        let path = session.paths.data.clone();
        let open = move || open_or_create(&path).map_err(BlobError::io("open", &path));
        let file = Arc::new(disk.blocking(open).await?);
        Ok(Self { disk: Arc::clone(disk), session: Arc::clone(session), file })
    }

    /// Whether the upload was finished or cancelled, so that no more bytes will follow.
    pub fn has_ended(&self) -> bool {
        self.session.has_ended()
    }

    /// Waits for bytes after `at` and returns them, up to the given length; empty if the upload ended before `at`.
    /// Dropping the future is safe.
    ///
    /// # Errors
    /// [`BlobError::Io`].
    pub async fn read(&self, at: u64, max_len: usize) -> Result<Bytes, BlobError> {
        let available = loop {
            let mut grown = pin!(self.session.changed.notified());
            // Registered before the check, so that no notification is missed.
            grown.as_mut().enable();
            let is_over = self.session.has_ended();
            let unread = self.session.offset().saturating_sub(at);
            if unread > 0 || is_over {
                break unread;
            }
            grown.await;
        };
        let len = usize::try_from(available).unwrap_or(usize::MAX).min(max_len);
        let (file, path) = (Arc::clone(&self.file), self.session.paths.data.clone());
        let read = move || {
            let mut bytes = vec![0; len];
            file.read_exact_at(&mut bytes, at).map_err(BlobError::io("read", &path))?;
            Ok(Bytes::from(bytes))
        };
        if len == 0 { Ok(Bytes::new()) } else { self.disk.blocking(read).await }
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::{TestStore, body, sha256};

    #[tokio::test]
    async fn bytes_are_read_as_they_come_and_after_the_end() {
        let store = TestStore::new().await;
        let upload = store.start().await;
        let tail = upload.tail().await.unwrap();
        let (first, appended) = tokio::join!(tail.read(0, 99), upload.append(None, None, body(b"first ", 9)));
        assert_eq!((&first.unwrap()[..], appended.unwrap()), (&b"first "[..], 6));
        upload.append(None, None, body(b"second", 9)).await.unwrap();
        assert_eq!(tail.read(6, 3).await.unwrap(), "sec");
        let (end, copy) = tokio::join!(tail.read(12, 9), upload.finish(sha256(b"first second")));
        assert_eq!((end.unwrap().len(), copy.unwrap().size), (0, 12));
        assert_eq!(tail.read(9, 99).await.unwrap(), "ond");
    }
}
