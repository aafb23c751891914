//! Encrypts a backup file, together with the keys of the cluster's secrets, with a recovery key.
//!
//! ```text
//! "shoal-encrypted-backup 1\n", id of the recovery key (8 bytes), random salt (32 bytes)
//! chunks: 256 KiB of content and a tag of 16 bytes each. The last one is shorter, and may have no content.
//! content: number of keys (1 byte), each key's number (4 bytes, big endian) and 32 bytes, then the backup file
//! ```
//!
//! The cipher is AES-256-GCM. Its key is the HMAC-SHA-256 of the salt, so each file has its own. The nonce is the
//! position of the chunk and whether it is the last one, so chunks cannot be moved or cut off unnoticed.
//!
//! A backup that must open without the recovery key has only the keys in this form: [`EncryptedKeys`].

use std::fmt;
use std::str::FromStr;

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::hmac;
use data_encoding::HEXLOWER_PERMISSIVE;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

const MAGIC: &[u8] = b"shoal-encrypted-backup 1\n";
/// First bytes of encrypted backups of every version.
const MAGIC_PREFIX: &[u8] = b"shoal-encrypt";
/// Begins a recovery key. The number is the version of the format.
const KEY_PREFIX: &str = "shoal-recovery1.";
const KEY_ID_SIZE: usize = 8;
const SALT_SIZE: usize = 32;
/// Bytes before the first chunk.
pub const HEADER_SIZE: usize = MAGIC.len() + KEY_ID_SIZE + SALT_SIZE;
/// Bytes of content in each chunk but the last.
const CHUNK_SIZE: usize = 256 << 10;
const TAG_SIZE: usize = 16;

/// Key that encrypts backups. Its text is `shoal-recovery1.<64 hexadecimal digits>`.
#[derive(Clone, PartialEq, Eq)]
pub struct RecoveryKey(Zeroizing<[u8; 32]>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not a recovery key: Shoal printed it as {KEY_PREFIX} and 64 letters and digits")]
pub struct RecoveryKeyError;

impl RecoveryKey {
    pub fn new(random: [u8; 32]) -> Self {
        Self(Zeroizing::new(random))
    }

    /// Returns the secret text. There is no `Display`, so that the key cannot enter a message by mistake.
    pub fn reveal(&self) -> String {
        format!("{KEY_PREFIX}{}", HEXLOWER_PERMISSIVE.encode(&*self.0))
    }

    /// Checks that a file was encrypted with this key. `header` has its first [`HEADER_SIZE`] bytes.
    ///
    /// # Errors
    /// See [`DecryptError`].
    pub fn check_header(&self, header: &[u8]) -> Result<(), DecryptError> {
        self.salt(header).map(drop)
    }

    fn salt<'a>(&self, header: &'a [u8]) -> Result<&'a [u8], DecryptError> {
        let rest = header.strip_prefix(MAGIC).ok_or(DecryptError::UnsupportedFormat)?;
        let (id, salt) = rest.split_at_checked(KEY_ID_SIZE).ok_or(DecryptError::Damaged)?;
        if id == self.id() { Ok(salt) } else { Err(DecryptError::WrongKey) }
    }

    fn derive(&self, purpose: &[u8], salt: &[u8]) -> hmac::Tag {
        hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &*self.0), &[purpose, salt].concat())
    }

    fn id(&self) -> Vec<u8> {
        self.derive(b"id", &[]).as_ref()[..KEY_ID_SIZE].to_vec()
    }
}

impl FromStr for RecoveryKey {
    type Err = RecoveryKeyError;

    /// Ignores white space around the key.
    fn from_str(text: &str) -> Result<Self, RecoveryKeyError> {
        let digits = text.trim().strip_prefix(KEY_PREFIX).ok_or(RecoveryKeyError)?;
        let bytes = HEXLOWER_PERMISSIVE.decode(digits.as_bytes()).map_err(|_| RecoveryKeyError)?;
        bytes.try_into().map(Self::new).map_err(|_| RecoveryKeyError)
    }
}

impl fmt::Debug for RecoveryKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RecoveryKey")
    }
}

/// One of the keys with which a cluster encrypts its secrets.
#[derive(Clone, PartialEq, Eq)]
pub struct SavedKey {
    pub number: u32,
    pub bytes: [u8; 32],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecryptError {
    #[error("the file is no backup, or a newer release wrote it")]
    UnsupportedFormat,
    #[error("the file was encrypted with another recovery key")]
    WrongKey,
    #[error("the file is damaged or cut off")]
    Damaged,
}

/// Whether a file with these first bytes, at least 13, is an encrypted backup.
pub fn is_encrypted(start: &[u8]) -> bool {
    start.starts_with(MAGIC_PREFIX)
}

/// The keys of a cluster's secrets, as an encrypted file without a backup in it, in hexadecimal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EncryptedKeys(String);

impl EncryptedKeys {
    /// `encryptor` must be new.
    pub fn new(encryptor: Encryptor) -> Self {
        Self(HEXLOWER_PERMISSIVE.encode(&encryptor.finish()))
    }

    /// # Errors
    /// See [`DecryptError`].
    pub fn decrypt(&self, key: &RecoveryKey) -> Result<Vec<SavedKey>, DecryptError> {
        let file = HEXLOWER_PERMISSIVE.decode(self.0.as_bytes()).map_err(|_| DecryptError::Damaged)?;
        let (header, chunks) = file.split_at_checked(HEADER_SIZE).ok_or(DecryptError::Damaged)?;
        let mut decryptor = Decryptor::new(key, header)?;
        decryptor.push(chunks)?;
        Ok(decryptor.finish()?.1)
    }
}

/// Cipher of one file, and the position of its next chunk.
struct ChunkCipher {
    key: LessSafeKey,
    position: u64,
}

#[expect(clippy::expect_used, reason = "keys and chunks have fixed lengths that AES-256-GCM takes")]
impl ChunkCipher {
    fn new(key: &RecoveryKey, salt: &[u8]) -> Self {
        let key = UnboundKey::new(&AES_256_GCM, key.derive(b"file", salt).as_ref()).expect("32 bytes");
        Self { key: LessSafeKey::new(key), position: 0 }
    }

    fn next_nonce(&mut self, content_size: usize) -> Nonce {
        let mut nonce = [0; NONCE_LEN];
        nonce[..8].copy_from_slice(&self.position.to_be_bytes());
        nonce[8] = u8::from(content_size < CHUNK_SIZE);
        self.position += 1;
        Nonce::assume_unique_for_key(nonce)
    }

    fn encrypt(&mut self, content: &mut [u8], output: &mut Vec<u8>) {
        let nonce = self.next_nonce(content.len());
        let tag = self.key.seal_in_place_separate_tag(nonce, Aad::empty(), content).expect("a short chunk");
        output.extend_from_slice(content);
        output.extend_from_slice(tag.as_ref());
    }

    fn decrypt<'a>(&mut self, chunk: &'a mut [u8]) -> Result<&'a mut [u8], DecryptError> {
        let nonce = self.next_nonce(chunk.len().saturating_sub(TAG_SIZE));
        self.key.open_in_place(nonce, Aad::empty(), chunk).map_err(|_| DecryptError::Damaged)
    }
}

/// Encrypts a backup file piece by piece.
pub struct Encryptor {
    cipher: ChunkCipher,
    /// Content that does not fill a chunk yet.
    pending: Vec<u8>,
    output: Vec<u8>,
}

impl Encryptor {
    /// Starts a file. `salt` must be random. A cluster has far fewer than the 255 keys that fit.
    pub fn new(key: &RecoveryKey, salt: [u8; SALT_SIZE], keys: &[SavedKey]) -> Self {
        let count = u8::try_from(keys.len()).unwrap_or(u8::MAX);
        let mut pending = vec![count];
        for key in &keys[keys.len() - usize::from(count)..] {
            pending.extend(key.number.to_be_bytes());
            pending.extend(key.bytes);
        }
        Self { cipher: ChunkCipher::new(key, &salt), pending, output: [MAGIC, &key.id(), &salt].concat() }
    }

    /// Takes the next bytes of the backup file. Returns the encrypted bytes that are complete.
    pub fn push(&mut self, bytes: &[u8]) -> Vec<u8> {
        self.pending.extend_from_slice(bytes);
        for content in self.pending.as_chunks_mut::<CHUNK_SIZE>().0 {
            self.cipher.encrypt(content, &mut self.output);
        }
        self.pending.drain(..self.pending.len() / CHUNK_SIZE * CHUNK_SIZE);
        std::mem::take(&mut self.output)
    }

    /// Returns the last encrypted bytes.
    pub fn finish(mut self) -> Vec<u8> {
        self.cipher.encrypt(&mut self.pending, &mut self.output);
        self.output
    }
}

/// Decrypts a file piece by piece. All returned bytes are authentic, but only [`Self::finish`] shows that they are
/// complete.
pub struct Decryptor {
    cipher: ChunkCipher,
    /// Bytes that do not fill a chunk yet.
    pending: Vec<u8>,
    /// `None` before the first chunk.
    keys: Option<Vec<SavedKey>>,
}

impl Decryptor {
    /// Starts to read a file whose first [`HEADER_SIZE`] bytes are `header`.
    ///
    /// # Errors
    /// See [`DecryptError`].
    pub fn new(key: &RecoveryKey, header: &[u8]) -> Result<Self, DecryptError> {
        Ok(Self { cipher: ChunkCipher::new(key, key.salt(header)?), pending: Vec::new(), keys: None })
    }

    /// Takes the next bytes after the header. Returns the next bytes of the backup file.
    ///
    /// # Errors
    /// [`DecryptError::Damaged`].
    pub fn push(&mut self, bytes: &[u8]) -> Result<Vec<u8>, DecryptError> {
        const STORED_SIZE: usize = CHUNK_SIZE + TAG_SIZE;
        self.pending.extend_from_slice(bytes);
        let mut output = Vec::with_capacity(self.pending.len());
        for chunk in self.pending.as_chunks_mut::<STORED_SIZE>().0 {
            output.extend_from_slice(take_keys(self.cipher.decrypt(chunk)?, &mut self.keys)?);
        }
        self.pending.drain(..self.pending.len() / STORED_SIZE * STORED_SIZE);
        Ok(output)
    }

    /// Returns the last bytes of the backup file, and the keys of the cluster.
    ///
    /// # Errors
    /// [`DecryptError::Damaged`].
    pub fn finish(mut self) -> Result<(Vec<u8>, Vec<SavedKey>), DecryptError> {
        let rest = take_keys(self.cipher.decrypt(&mut self.pending)?, &mut self.keys)?;
        Ok((rest.to_vec(), self.keys.unwrap_or_default()))
    }
}

/// Moves the keys from the content of the first chunk to `keys`. Returns the rest of the content.
fn take_keys<'a>(content: &'a [u8], keys: &mut Option<Vec<SavedKey>>) -> Result<&'a [u8], DecryptError> {
    if keys.is_some() {
        return Ok(content);
    }
    let (count, mut rest) = content.split_first().ok_or(DecryptError::Damaged)?;
    let keys = keys.insert(Vec::new());
    for _ in 0..*count {
        let (number, after_number) = rest.split_first_chunk().ok_or(DecryptError::Damaged)?;
        let (bytes, after_key) = after_number.split_first_chunk().ok_or(DecryptError::Damaged)?;
        keys.push(SavedKey { number: u32::from_be_bytes(*number), bytes: *bytes });
        rest = after_key;
    }
    Ok(rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEYS: [SavedKey; 2] =
        [SavedKey { number: 7, bytes: [1; 32] }, SavedKey { number: 9, bytes: [2; 32] }];
    /// Bytes that [`KEYS`] take in the first chunk.
    const KEYS_SIZE: usize = 1 + 2 * 36;

    fn key() -> RecoveryKey {
        RecoveryKey::new([3; 32])
    }

    fn encrypt(content: &[u8]) -> Vec<u8> {
        let mut encryptor = Encryptor::new(&key(), [4; SALT_SIZE], &KEYS);
        let mut file: Vec<u8> = content.chunks(100_000).flat_map(|piece| encryptor.push(piece)).collect();
        file.extend(encryptor.finish());
        file
    }

    fn decrypt(key: &RecoveryKey, file: &[u8]) -> Result<Vec<u8>, DecryptError> {
        let (header, chunks) = file.split_at(HEADER_SIZE.min(file.len()));
        let (mut decryptor, mut content) = (Decryptor::new(key, header)?, Vec::new());
        for piece in chunks.chunks(300_001) {
            content.extend(decryptor.push(piece)?);
        }
        let (rest, keys) = decryptor.finish()?;
        assert!(keys == KEYS);
        Ok([content, rest].concat())
    }

    #[test]
    fn content_of_any_length_comes_back() {
        let full = CHUNK_SIZE - KEYS_SIZE;
        for size in [0, 1, full - 1, full, full + 1, full + 2 * CHUNK_SIZE] {
            let content: Vec<u8> = (0..=250).cycle().take(size).collect();
            assert!(decrypt(&key(), &encrypt(&content)) == Ok(content), "{size}");
        }
    }

    #[test]
    fn a_changed_cut_or_reordered_file_is_refused() {
        let (file, stored) = (encrypt(&vec![5; 3 * CHUNK_SIZE]), CHUNK_SIZE + TAG_SIZE);
        let is_damaged = |file: &[u8]| decrypt(&key(), file).err() == Some(DecryptError::Damaged);
        for position in [HEADER_SIZE - 1, HEADER_SIZE, HEADER_SIZE + stored, file.len() - 1] {
            let mut changed = file.clone();
            changed[position] ^= 1;
            assert!(is_damaged(&changed), "{position}");
        }
        for length in [MAGIC.len(), HEADER_SIZE, HEADER_SIZE + stored, file.len() - 1] {
            assert!(is_damaged(&file[..length]), "{length}");
        }
        assert!(is_damaged(&[&file[..], &[0]].concat()));
        let mut reordered = file.clone();
        reordered[HEADER_SIZE + stored..HEADER_SIZE + 3 * stored].rotate_left(stored);
        assert!(is_damaged(&reordered));
    }

    #[test]
    fn another_key_and_another_format_are_not_taken_for_damage() {
        assert_eq!(decrypt(&RecoveryKey::new([0; 32]), &encrypt(b"a")), Err(DecryptError::WrongKey));
        assert_eq!(decrypt(&key(), b"shoal-backup 1\n"), Err(DecryptError::UnsupportedFormat));
    }

    #[test]
    fn the_keys_alone_come_back_only_with_their_recovery_key() {
        let keys = EncryptedKeys::new(Encryptor::new(&key(), [4; SALT_SIZE], &KEYS));
        assert!(keys.decrypt(&key()).is_ok_and(|keys| keys == KEYS));
        assert_eq!(keys.decrypt(&RecoveryKey::new([0; 32])).err(), Some(DecryptError::WrongKey));
        assert_eq!(EncryptedKeys("00".to_owned()).decrypt(&key()).err(), Some(DecryptError::Damaged));
    }

    #[test]
    fn a_recovery_key_is_read_from_its_text() {
        let text = key().reveal();
        assert_eq!(format!(" {text}\r\n").parse(), Ok(key()));
        for wrong in ["", &text[1..], &text[..text.len() - 2], &format!("{text}00")] {
            assert_eq!(wrong.parse::<RecoveryKey>(), Err(RecoveryKeyError), "{wrong}");
        }
    }
}
