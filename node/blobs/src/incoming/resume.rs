//! Opens the files of an incoming copy. Checks every leaf that an earlier transfer or a speculative copy left in them.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;

use rustix::fs::SeekFrom;
use rustix::io::Errno;

use super::speculative_copy::SpeculativeCopies;
use super::transfer::{Transfer, prove_list};
use crate::error::BlobError;
use crate::file::{open_or_create, read_list};
use crate::pieces::{self, LEAF_SIZE, PieceList};

impl Transfer {
    /// Opens the files and checks their leaves. Does nothing if the files are already open.
    pub(super) fn open(&self, speculative: &SpeculativeCopies) -> Result<(), BlobError> {
        let _opening = self.files_lock.lock();
        if self.file.get().is_some() {
            return Ok(());
        }
        let path = &self.paths.data;
        let (upload, data) = (self.copy.generation, path);
        speculative.convert_to_incoming(upload, data)?;
        let file = open_or_create(path).map_err(BlobError::io("open", path))?;
        if self.list().is_none() {
            let found = read_list(&self.paths.list, self.copy.size).ok();
            self.state.lock().list = found.and_then(|list| prove_list(&self.copy, &list));
        }
        let checked = match self.list() {
            Some(list) => self.check_leaves(&file, &list),
            // Without the piece list the leaves cannot be checked yet; `put_list` does that.
            None => Ok(()),
        };
        checked.map_err(BlobError::io("read", path))?;
        _ = self.file.set(file);
        Ok(())
    }

    /// Marks the leaves in the file that match the piece list.
    pub(super) fn check_leaves(&self, file: &File, list: &PieceList) -> io::Result<()> {
        let size = self.copy.size;
        match file.metadata()?.len() {
            0 if size > 0 => return Ok(()),
            len if len > size => file.set_len(size)?,
            _ => {}
        }
        let mut content = vec![0; usize::try_from(LEAF_SIZE.min(size)).unwrap_or(usize::MAX)];
        let mut index = 0;
        while let Some(len) = pieces::leaf_len(size, index) {
            match rustix::fs::seek(file, SeekFrom::Data(index * LEAF_SIZE)) {
                Ok(data) if data / LEAF_SIZE > index => {
                    index = data / LEAF_SIZE;
                    continue;
                }
                // No data from here to the end. An empty blob also has none, but is complete.
                Err(Errno::NXIO) if size > 0 => break,
                _ => {}
            }
            match file.read_exact_at(&mut content[..len], index * LEAF_SIZE) {
                Ok(()) if list.matches(index, &content[..len]) => _ = self.mark(index, &content[..len]),
                Ok(()) => {}
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {}
                Err(error) => return Err(error),
            }
            index += 1;
        }
        Ok(())
    }
}
