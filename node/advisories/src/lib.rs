//! Finds known vulnerabilities in the packages of an image.
//!
//! [`Import`] reads advisories in the OSV format and the feeds that rate them, and writes them into one indexed file.
//! [`DataSet`] opens that file, and [`match_image`] compares an image's packages with it. The crate is synchronous. It
//! never downloads anything and never reads image layers.

mod data;
mod ecosystem;
mod import;
mod matching;
mod read_at;
mod record;
mod severity;
mod support;
mod table;
mod version;

pub use data::{DataError, DataSet, EcosystemStats, SourceStats, changed_packages};
pub use ecosystem::ecosystem_names;
pub use import::{
    Batch, Import, ImportError, ImportSummary, ListChanges, ListPart, ListPlan, MAX_RECORD_SIZE,
    ShrinkPolicy, check_update,
};
pub use matching::{
    PackageMatch, VexError, VexStatement, VexStatus, has_any_package, match_image, match_package,
    needed_ecosystems,
};
pub use read_at::ReadAt;
pub use record::{Advisory, Affected, CveEnrichment, EndOfSupport, Event, PackageAdvisories, Range};
pub use version::VersionOrder;
