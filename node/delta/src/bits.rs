//! Reads and writes bits in the order of deflate: the lowest bit of each byte first (RFC 1951 §3.1.1).

/// Returns at least 57 bits from bit `at` on. Bits after the end of `bytes` are zero.
#[inline]
pub(crate) fn peek(bytes: &[u8], at: usize) -> u64 {
    let word = match bytes.get(at / 8..at / 8 + 8).and_then(<[u8]>::first_chunk) {
        Some(word) => *word,
        None => last_word(bytes, at / 8),
    };
    u64::from_le_bytes(word) >> (at % 8)
}

#[cold]
fn last_word(bytes: &[u8], start: usize) -> [u8; 8] {
    std::array::from_fn(|index| bytes.get(start + index).copied().unwrap_or(0))
}

/// Returns the lowest `count` bits of `bits`.
#[inline]
pub(crate) fn lowest(bits: u64, count: u32) -> u64 {
    bits & ((1 << count) - 1)
}

/// Writes into a buffer of a fixed size. Excess bits are counted and dropped.
pub(crate) struct BitWriter<'a> {
    /// Has [`BitWriter::SLACK`] bytes more than can be filled.
    buffer: &'a mut [u8],
    /// Number of complete bytes.
    length: usize,
    /// Bits of the incomplete byte, and their number.
    pending: u64,
    pending_count: u32,
}

impl<'a> BitWriter<'a> {
    /// Each write stores a whole word.
    pub(crate) const SLACK: usize = 8;

    pub(crate) fn new(buffer: &'a mut [u8]) -> Self {
        Self { buffer, length: 0, pending: 0, pending_count: 0 }
    }

    /// Returns the number of complete bytes, including those that did not fit.
    pub(crate) fn length(&self) -> usize {
        self.length
    }

    /// Appends `count` bits, at most 56. The other bits of `bits` must be zero.
    #[inline]
    pub(crate) fn write(&mut self, bits: u64, count: u32) {
        self.pending |= bits << self.pending_count;
        self.pending_count += count;
        if let Some(word) = self.buffer.get_mut(self.length..self.length + Self::SLACK) {
            word.copy_from_slice(&self.pending.to_le_bytes());
        }
        self.length += (self.pending_count / 8) as usize;
        self.pending >>= self.pending_count & 56;
        self.pending_count %= 8;
    }

    /// Appends the first `count` bits of `bytes`.
    pub(crate) fn copy_bits(&mut self, bytes: &[u8], count: usize) {
        for at in (0..count).step_by(56) {
            let count = (count - at).min(56) as u32;
            self.write(lowest(peek(bytes, at), count), count);
        }
    }

    /// Appends whole bytes. Returns false if the last byte is incomplete, or they do not fit.
    pub(crate) fn copy_bytes(&mut self, bytes: &[u8]) -> bool {
        let Some(room) = self.buffer.get_mut(self.length..self.length + bytes.len()) else { return false };
        room.copy_from_slice(bytes);
        self.length += bytes.len();
        self.pending_count == 0
    }

    /// Calls `write` with a copy of this writer, whose fields the compiler can keep in registers.
    #[inline]
    pub(crate) fn locally<T>(&mut self, write: impl FnOnce(&mut BitWriter<'_>) -> T) -> T {
        let mut local = BitWriter { buffer: &mut *self.buffer, ..*self };
        let result = write(&mut local);
        (self.length, self.pending, self.pending_count) = (local.length, local.pending, local.pending_count);
        result
    }
}
