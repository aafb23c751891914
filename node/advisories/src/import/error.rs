//! Reasons why an import fails.

use std::io;

use crate::data::DataError;

#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    #[error("the zip file of advisories is invalid or incomplete")]
    Zip(#[from] zip::result::ZipError),
    /// Record that cannot be unpacked or has a wrong checksum.
    #[error("a record in the zip file of advisories is damaged")]
    Damaged(#[source] io::Error),
    /// Record whose size differs from the size in the zip file's directory.
    #[error("the zip file of advisories states a wrong size for a record")]
    WrongSize,
    #[error("the file of advisories is too large")]
    TooLarge,
    #[error("the file of scores, ends of support or unaffected packages is invalid")]
    Enrichment,
    /// Ecosystem that has less than 90 % of its earlier number of advisories.
    #[error("the new data set has only {now} advisories for {ecosystem}, the current one has {before}")]
    TooFewAdvisories {
        /// Name, such as `Debian`.
        ecosystem: String,
        before: u64,
        now: u64,
    },
    /// Data older than the earlier data set.
    #[error("the new advisories for {ecosystem} are older than the current ones, which are from {before}")]
    OlderAdvisories {
        /// Name, such as `Debian`.
        ecosystem: String,
        /// Time of the latest change in the earlier data set.
        before: String,
    },
    #[error("the earlier data set cannot be read for a comparison")]
    EarlierDataSet(#[from] DataError),
    #[error("the files of advisories cannot be read")]
    Read(#[source] io::Error),
    #[error("the advisory data set cannot be written")]
    Write(#[source] io::Error),
}
