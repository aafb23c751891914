//! Collects the chunks of a request body into buffers, which are then hashed and written.
//!
//! Each append has three buffers: one being filled, one waiting, one being processed. Passing a buffer on wakes three
//! threads, which can take as long as hashing it. So a few long bodies at a time get larger buffers.

use bytes::Bytes;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::pieces::LEAF_SIZE;

pub(super) const BUFFER_SIZE: usize = LEAF_SIZE as usize;
const LARGE_BUFFER_SIZE: usize = 4 * BUFFER_SIZE;
/// Number of full buffers after which a body may get large ones.
const BUFFERS_BEFORE_LARGE: u64 = 32;

/// The buffer that is being filled.
pub(super) struct BodyBuffer<'a> {
    bytes: Vec<u8>,
    /// Number of full buffers so far.
    filled: u64,
    large_buffers: &'a Semaphore,
    permit: Option<SemaphorePermit<'a>>,
}

impl<'a> BodyBuffer<'a> {
    /// `large_buffers` limits the number of bodies with large buffers.
    pub(super) fn new(large_buffers: &'a Semaphore) -> Self {
        Self { bytes: Vec::new(), filled: 0, large_buffers, permit: None }
    }

    /// Moves bytes from the start of `chunk` into the buffer. Returns the buffer if it is full; otherwise `chunk` is
    /// empty.
    pub(super) fn fill(&mut self, chunk: &mut Bytes) -> Option<Vec<u8>> {
        let room = self.size() - self.bytes.len();
        self.bytes.extend_from_slice(&chunk.split_to(room.min(chunk.len())));
        if self.bytes.len() < self.size() {
            return None;
        }
        self.filled += 1;
        if self.filled >= BUFFERS_BEFORE_LARGE && self.permit.is_none() {
            self.permit = self.large_buffers.try_acquire().ok();
        }
        let next = Vec::with_capacity(self.size());
        Some(std::mem::replace(&mut self.bytes, next))
    }

    /// Returns the bytes that did not fill a buffer, if there are any.
    pub(super) fn take_rest(self) -> Option<Vec<u8>> {
        Some(self.bytes).filter(|bytes| !bytes.is_empty())
    }

    fn size(&self) -> usize {
        if self.permit.is_some() { LARGE_BUFFER_SIZE } else { BUFFER_SIZE }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::content;

    fn full_buffers(buffer: &mut BodyBuffer<'_>, bytes: &[u8]) -> Vec<Vec<u8>> {
        let mut chunk = Bytes::copy_from_slice(bytes);
        std::iter::from_fn(|| buffer.fill(&mut chunk)).collect()
    }

    #[test]
    fn a_long_body_gets_large_buffers_while_a_permit_is_free() {
        let permits = Semaphore::new(1);
        let content = content(BUFFERS_BEFORE_LARGE as usize * BUFFER_SIZE + LARGE_BUFFER_SIZE + 1);
        let (mut first, mut second) = (BodyBuffer::new(&permits), BodyBuffer::new(&permits));
        let mut buffers = full_buffers(&mut first, &content);
        assert_eq!(buffers.len() as u64, BUFFERS_BEFORE_LARGE + 1);
        assert!(full_buffers(&mut second, &content).iter().all(|buffer| buffer.len() == BUFFER_SIZE));
        buffers.extend(first.take_rest());
        assert!(buffers.concat() == content);
        assert_eq!(full_buffers(&mut second, &content)[1].len(), LARGE_BUFFER_SIZE);
    }
}
