//! Random ids and secrets.

use crate::{Error, Result};

/// Returns random bytes for ids and secrets.
pub(crate) fn random<const BYTES: usize>() -> Result<[u8; BYTES]> {
    let mut bytes = [0; BYTES];
    getrandom::fill(&mut bytes)
        .map_err(|_| Error::Unavailable("the operating system provides no random numbers"))?;
    Ok(bytes)
}
