//! Encryption keys for secrets that must be readable again: see [`proto::secret`].
//!
//! The keys are in the file `<data-dir>/secrets.keys`. They never enter the log or the state, so the encrypted secrets
//! there are useless without them. Backups have them only encrypted with the recovery key.
//! Full nodes exchange the keys with each other (`crate::secrets`). The cipher is AES-256-GCM
//! (NIST SP 800-38D).

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use cluster_core::record::EncryptedSecret;
use parking_lot::Mutex;
use runtime::data_dir::{make_private, write_private};

/// Name of the file in the data directory. Each line has a key's number and the key in hexadecimal, the newest last.
const FILE_NAME: &str = "secrets.keys";
/// File with the keys that have made room for new ones. Nodes never use them; very old backups may need them.
const RETIRED_FILE_NAME: &str = "secrets.keys.retired";
/// Maximum number of encryption keys of a cluster. Each rotation adds one.
pub const MAX_KEYS: usize = 64;
/// Largest key file that is read, in bytes.
const MAX_FILE_SIZE: u64 = 8 << 10;

#[derive(Debug, thiserror::Error)]
pub enum KeyringError {
    #[error("cannot read or write the encryption keys in {path}")]
    Io {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error(
        "{path} does not contain encryption keys: restore the file, or remove it to get the keys from other nodes"
    )]
    InvalidFile { path: PathBuf },
    #[error("others may read {path}: run chmod 600 on it")]
    InsecurePermissions { path: PathBuf },
    /// Another node may have the key.
    #[error("this node does not have encryption key {0:08x}")]
    UnknownKey(u32),
    #[error("there is no encryption key yet")]
    NoKey,
    #[error("there are already {MAX_KEYS} encryption keys, which is the limit")]
    TooManyKeys,
    /// The encrypted secret is damaged, or was encrypted for another owner.
    #[error("a secret cannot be decrypted: it is damaged or was encrypted for another use")]
    Damaged,
    #[error("the operating system returned no random bytes")]
    NoRandomBytes,
}

/// An encryption key. `Debug` prints only its number.
#[derive(Clone, PartialEq, Eq)]
pub struct Key {
    /// Random number other than 0. Each encrypted secret names its key by this number.
    pub number: u32,
    pub bytes: [u8; 32],
}

impl std::fmt::Debug for Key {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Key({:08x})", self.number)
    }
}

impl Key {
    fn random() -> Result<Self, KeyringError> {
        let (mut bytes, mut number) = ([0; 32], [0; 4]);
        getrandom::fill(&mut bytes).map_err(|_| KeyringError::NoRandomBytes)?;
        getrandom::fill(&mut number).map_err(|_| KeyringError::NoRandomBytes)?;
        Ok(Self { number: u32::from_ne_bytes(number).max(1), bytes })
    }

    fn parse(line: &str) -> Option<Self> {
        let (number, key) = line.split_once(' ')?;
        if number.len() != 8 || key.len() != 64 || !line.is_ascii() {
            return None;
        }
        let mut bytes = [0; 32];
        for (byte, digits) in bytes.iter_mut().zip(key.as_bytes().chunks(2)) {
            *byte = u8::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()?;
        }
        let number = u32::from_str_radix(number, 16).ok().filter(|number| *number != 0)?;
        Some(Self { number, bytes })
    }

    fn cipher(&self) -> Result<LessSafeKey, KeyringError> {
        // Fails only for a key of another length, which the type rules out.
        UnboundKey::new(&AES_256_GCM, &self.bytes).map(LessSafeKey::new).map_err(|_| KeyringError::Damaged)
    }
}

/// The encryption keys of this node.
pub struct Keyring {
    dir: PathBuf,
    keys: Mutex<Vec<Key>>,
}

impl Keyring {
    /// Reads the keys in `dir`; there are none if the file does not exist. Blocks.
    pub fn open(dir: &Path) -> Result<Self, KeyringError> {
        let path = dir.join(FILE_NAME);
        let failed = |source| KeyringError::Io { path: path.clone(), source };
        let keys = match std::fs::symlink_metadata(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            Err(error) => return Err(failed(error)),
            Ok(meta) if !meta.is_file() || meta.len() > MAX_FILE_SIZE => {
                return Err(KeyringError::InvalidFile { path });
            }
            Ok(meta) if !make_private(&path, meta.permissions().mode()) => {
                return Err(KeyringError::InsecurePermissions { path });
            }
            Ok(_) => {
                let text = std::fs::read_to_string(&path).map_err(failed)?;
                let keys: Option<Vec<_>> = text.lines().map(Key::parse).collect();
                keys.filter(|keys| keys.len() <= MAX_KEYS).ok_or(KeyringError::InvalidFile { path })?
            }
        };
        Ok(Self { dir: dir.to_owned(), keys: Mutex::new(keys) })
    }

    /// Returns all keys, the newest last.
    pub fn keys(&self) -> Vec<Key> {
        self.keys.lock().clone()
    }

    /// Creates a new key, which encrypts all secrets from now on. Durable when it returns. Blocks.
    pub fn create_key(&self) -> Result<u32, KeyringError> {
        let key = Key::random()?;
        let number = key.number;
        self.merge_keys(&[key])?;
        Ok(number)
    }

    /// Adds the keys of another node to those of this node. Durable when it returns. Blocks.
    pub fn merge_keys(&self, others: &[Key]) -> Result<(), KeyringError> {
        let mut held = self.keys.lock();
        let all = merge(&held, others);
        if all.len() > MAX_KEYS {
            return Err(KeyringError::TooManyKeys);
        }
        if all.len() > held.len() {
            let path = self.dir.join(FILE_NAME);
            write_private(&self.dir, FILE_NAME, format_keys(&all).as_bytes())
                .map_err(|source| KeyringError::Io { path, source })?;
            *held = all;
        }
        Ok(())
    }

    /// Moves the keys with these numbers to the file of retired keys. Durable when it returns. Blocks.
    pub fn retire_keys(&self, numbers: &BTreeSet<u32>) -> Result<(), KeyringError> {
        let mut held = self.keys.lock();
        let (retired, rest): (Vec<Key>, Vec<Key>) =
            held.iter().cloned().partition(|key| numbers.contains(&key.number));
        if retired.is_empty() {
            return Ok(());
        }
        let failed = |name| move |source| KeyringError::Io { path: self.dir.join(name), source };
        let earlier = match std::fs::read_to_string(self.dir.join(RETIRED_FILE_NAME)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
            read => read.map_err(failed(RETIRED_FILE_NAME))?,
        };
        for (name, text) in
            [(RETIRED_FILE_NAME, earlier + &format_keys(&retired)), (FILE_NAME, format_keys(&rest))]
        {
            write_private(&self.dir, name, text.as_bytes()).map_err(failed(name))?;
        }
        *held = rest;
        Ok(())
    }

    /// Encrypts `secret` with the newest key. Decryption needs the same `owner`, such as the name of a credential. So a
    /// secret that is copied into another record cannot be decrypted there.
    pub fn seal(&self, owner: &str, secret: &[u8]) -> Result<EncryptedSecret, KeyringError> {
        let key = self.keys.lock().last().cloned().ok_or(KeyringError::NoKey)?;
        let mut nonce = [0; NONCE_LEN];
        getrandom::fill(&mut nonce).map_err(|_| KeyringError::NoRandomBytes)?;
        let mut bytes = secret.to_vec();
        key.cipher()?
            .seal_in_place_append_tag(
                Nonce::assume_unique_for_key(nonce),
                Aad::from(owner.as_bytes()),
                &mut bytes,
            )
            .map_err(|_| KeyringError::Damaged)?;
        bytes.splice(..0, nonce);
        Ok(EncryptedSecret { bytes, key_number: key.number })
    }

    /// Decrypts a secret that was encrypted for `owner`.
    pub fn unseal(&self, owner: &str, sealed: &EncryptedSecret) -> Result<Vec<u8>, KeyringError> {
        let key = self.keys.lock().iter().find(|key| key.number == sealed.key_number).cloned();
        let key = key.ok_or(KeyringError::UnknownKey(sealed.key_number))?;
        let (nonce, rest) = sealed.bytes.split_at_checked(NONCE_LEN).ok_or(KeyringError::Damaged)?;
        let nonce = Nonce::try_assume_unique_for_key(nonce).map_err(|_| KeyringError::Damaged)?;
        let mut bytes = rest.to_vec();
        let opened = key.cipher()?.open_in_place(nonce, Aad::from(owner.as_bytes()), &mut bytes);
        Ok(opened.map_err(|_| KeyringError::Damaged)?.to_vec())
    }
}

/// Merges two lists, the newest key last. A key that only `others` has goes before the key that follows it in `others`.
fn merge(held: &[Key], others: &[Key]) -> Vec<Key> {
    let mut all = held.to_vec();
    let mut next = all.len();
    for other in others.iter().rev() {
        match all.iter().position(|key| key.number == other.number) {
            Some(position) => next = position,
            None => all.insert(next, other.clone()),
        }
    }
    all
}

fn format_keys(keys: &[Key]) -> String {
    let mut text = String::new();
    for key in keys {
        // Writing to a String cannot fail.
        let _ = write!(text, "{:08x} ", key.number);
        for byte in key.bytes {
            let _ = write!(text, "{byte:02x}");
        }
        text.push('\n');
    }
    text
}

#[cfg(test)]
#[path = "keyring_test.rs"]
mod tests;
