//! Reads numbers and names at fixed positions of binary formats. A number that extends beyond the end is read as 0.

pub(super) struct Fields<'a> {
    pub(super) bytes: &'a [u8],
    pub(super) is_big_endian: bool,
}

impl<'a> Fields<'a> {
    pub(super) fn little_endian(bytes: &'a [u8]) -> Self {
        Self { bytes, is_big_endian: false }
    }

    /// Reads a number of `size` bytes, at most 8.
    pub(super) fn number(&self, at: usize, size: usize) -> u64 {
        let bytes = self.bytes.get(at..at.saturating_add(size)).unwrap_or_default();
        let join = |number: u64, byte: &u8| number << 8 | u64::from(*byte);
        if self.is_big_endian { bytes.iter().fold(0, join) } else { bytes.iter().rev().fold(0, join) }
    }

    /// Reads a number that is used as a length in memory.
    pub(super) fn length(&self, at: usize, size: usize) -> usize {
        usize::try_from(self.number(at, size)).unwrap_or(usize::MAX)
    }

    /// Reads a name that ends with a zero byte, at most 16 bytes.
    pub(super) fn name(&self, at: usize) -> String {
        let bytes = self.bytes.get(at..).unwrap_or_default();
        let name = bytes.split(|byte| *byte == 0).next().unwrap_or_default();
        String::from_utf8_lossy(&name[..name.len().min(16)]).into_owned()
    }
}
