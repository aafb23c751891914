//! The form that gives an image another tag or promotes it to another repository, and its result.

use askama::Template;
use proto::admin::gate::GateCheck;
use proto::admin::image::ImageCopied;

use super::change::ChangeKind;
use crate::commands::quote;
use crate::frame::Frame;
use crate::pages::change::ChangePage;
use crate::pages::gate::GateVerdict;
use crate::text::{short_digest, shorten, visible};

/// Values of the form.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CopyForm {
    /// The image that the user has seen. Its tag may move before the form is sent.
    pub digest: String,
    pub repository: String,
    /// Empty: the copy has no tag.
    pub tag: String,
    /// The image that the new name has now. The page warns of it, and the form confirms it.
    pub replaced: Option<String>,
}

impl CopyForm {
    pub fn target(&self) -> String {
        if self.tag.is_empty() {
            self.repository.clone()
        } else {
            format!("{}:{}", self.repository, self.tag)
        }
    }
}

#[derive(Template)]
#[template(path = "copy.html")]
pub struct CopyPage {
    frame: Frame,
    title: String,
    address: String,
    form: CopyForm,
    is_tagging: bool,
    /// Error of the last attempt.
    problem: Option<String>,
    warning: Option<String>,
    /// Its start, the repository, the tag and its end. `console.js` updates the two in the middle.
    command: [String; 4],
}

impl CopyPage {
    /// `name` is that of the image, such as `team/app:v1`.
    pub fn new(frame: Frame, name: &str, form: CopyForm, problem: Option<&str>) -> Self {
        let is_tagging = name.split(['@', ':']).next() == Some(&form.repository);
        let part = |start: &str, value: &str| {
            if value.is_empty() { String::new() } else { start.to_owned() + &quote(value) }
        };
        let command = [
            format!("shoal image copy {}", quote(name)),
            part(" ", if form.repository.is_empty() { "REPOSITORY" } else { &form.repository }),
            part(":", &form.tag),
            part(" --registry ", &frame.registry),
        ];
        let warning = form.replaced.as_deref().map(|digest| {
            format!(
                "{} names another image now, {}. Move the tag?",
                shorten(&form.target()),
                short_digest(digest)
            )
        });
        Self {
            title: format!("{} {}", if is_tagging { "Add a tag to" } else { "Promote" }, shorten(name)),
            address: frame.page(&format!("/repositories/{name}")),
            problem: problem.map(visible),
            form,
            is_tagging,
            warning,
            command,
            frame,
        }
    }
}

impl ChangePage {
    /// `gate` is the decision about the copy. `None`: the user may not see it.
    pub fn copied(frame: Frame, copied: &ImageCopied, gate: Option<&GateCheck>) -> Self {
        let left_out = copied.left_out.iter().map(|digest| {
            format!(
                "It lacks the attachment {}, which is recalled or was not sent by upstream.",
                short_digest(digest)
            )
        });
        let verdict = gate.and_then(GateVerdict::new).into_iter();
        let facts =
            left_out.chain(verdict.flat_map(|verdict| [verdict.summary].into_iter().chain(verdict.reasons)));
        let image = if copied.image.contains(':') {
            copied.image.clone()
        } else {
            format!("{}@{}", copied.image, copied.digest)
        };
        Self {
            title: format!("Done: the image is now also {}", shorten(&copied.image)),
            facts: [format!("Its digest is {}.", copied.digest)].into_iter().chain(facts).collect(),
            form: None,
            command: None,
            back: ("Show the image", frame.page(&format!("/repositories/{image}"))),
            frame,
        }
    }
}
