//! Reads VEX documents, which state whether a vulnerability affects a product.

mod cyclonedx;
mod openvex;
mod product;
mod vex;

use serde_json::Value;

pub use vex::{VexStatement, VexStatus};

/// Maximum size of a VEX document in bytes.
const MAX_SIZE: usize = 16 * 1024 * 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VexError {
    #[error("the document is not valid JSON in line {line}, column {column}")]
    Syntax { line: usize, column: usize },
    /// Other format, or fields of a wrong type.
    #[error("this is neither an OpenVEX nor a CycloneDX document in JSON")]
    Malformed,
    #[error("the VEX document has more than 16 MiB")]
    TooLarge,
}

impl VexStatement {
    /// Parses an OpenVEX document, or the vulnerabilities of a CycloneDX document. Leaves out statements without a
    /// vulnerability or with an unknown status.
    pub fn read_all(document: &[u8]) -> Result<Vec<Self>, VexError> {
        if document.len() > MAX_SIZE {
            return Err(VexError::TooLarge);
        }
        let syntax =
            |error: serde_json::Error| VexError::Syntax { line: error.line(), column: error.column() };
        // People write these documents, also with editors that save a byte order mark or UTF-16.
        let text = proto::text_file::read(document, MAX_SIZE as u64);
        let document = text.as_ref().map_or(document, String::as_bytes);
        let document: Value = serde_json::from_slice(document).map_err(syntax)?;
        if document["bomFormat"] == "CycloneDX" {
            return Ok(cyclonedx::read(&document));
        }
        openvex::read(&document).ok_or(VexError::Malformed)
    }
}
