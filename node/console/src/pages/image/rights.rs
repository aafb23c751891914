//! Rights that decide which buttons and links the pages of an image have.

/// Rights of the user for the image.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ImageRights {
    pub may_scan: bool,
    pub may_delete: bool,
    pub may_protect: bool,
    pub may_recall: bool,
    pub may_tag: bool,
    /// Whether the user may push to some repository.
    pub may_promote: bool,
    pub may_read: bool,
    pub may_read_findings: bool,
    pub may_read_layers: bool,
}
