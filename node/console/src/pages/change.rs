//! The page on which a user confirms a change. After the change, it says what was done and can offer to undo it.

use askama::Template;

use crate::frame::Frame;
use crate::text::visible;

#[derive(Template)]
#[template(path = "change.html")]
pub struct ChangePage {
    pub(super) frame: Frame,
    pub(super) title: String,
    pub(super) facts: Vec<String>,
    pub(super) form: Option<ChangeForm>,
    /// Command that makes the same change.
    pub(super) command: Option<String>,
    /// Text and address of the link that leaves the page without a change.
    pub(super) back: (&'static str, String),
}

/// Form that makes a change, or undoes one.
pub(super) struct ChangeForm {
    /// Address to which the form is sent: the page of the image or other resource that changes.
    pub(super) address: String,
    /// Names and values of the hidden fields. The field `do` names the change.
    pub(super) fields: Vec<(&'static str, String)>,
    pub(super) button: &'static str,
    /// Name that the user must type, because the change cannot be undone.
    pub(super) typed: Option<String>,
}

impl ChangePage {
    /// Returns the page after a change that has ended the user's access to its list.
    pub fn saved(frame: Frame, remarks: Vec<String>) -> Self {
        let facts = remarks.iter().map(|remark| visible(remark)).collect();
        Self {
            title: "Saved".to_owned(),
            facts,
            form: None,
            command: None,
            back: ("Overview", frame.home()),
            frame,
        }
    }
}
