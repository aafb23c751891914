//! Changes of images: the pages that ask for confirmation, and the pages that show the result.

use proto::admin::images::ImageDeletion;
use proto::admin::lifecycle::Restored;

use crate::commands::quote;
use crate::frame::Frame;
use crate::pages::change::{ChangeForm, ChangePage};
use crate::text::{DisplayTime, count, short_digest, shorten, size};

/// Changes of an image. Their names are values of the parameter and form field `do`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeKind {
    Scan,
    Protect,
    Unprotect,
    Delete,
    /// Moves a tag back to an earlier image.
    PutBack,
    /// Restores a deleted image.
    Restore,
    /// Gives the image another tag, or promotes it to another repository.
    Copy,
}

impl ChangeKind {
    const ALL: [Self; 7] =
        [Self::Scan, Self::Protect, Self::Unprotect, Self::Delete, Self::PutBack, Self::Restore, Self::Copy];

    pub fn name(self) -> &'static str {
        match self {
            Self::Scan => "scan",
            Self::Protect => "protect",
            Self::Unprotect => "unprotect",
            Self::Delete => "delete",
            Self::PutBack => "put-back",
            Self::Restore => "restore",
            Self::Copy => "copy",
        }
    }

    fn verb(self) -> &'static str {
        match self {
            Self::Scan => "Scan",
            Self::Protect => "Protect",
            Self::Unprotect => "End the protection of",
            Self::Delete => "Delete",
            Self::PutBack => "Put back",
            Self::Restore => "Restore",
            Self::Copy => "Copy",
        }
    }

    fn button(self) -> &'static str {
        if self == Self::Unprotect { "End protection" } else { self.verb() }
    }

    /// Returns the `shoal` command for the change.
    fn command(self) -> &'static str {
        match self {
            Self::Scan => "scan run",
            Self::Protect => "image protect",
            Self::Unprotect => "image unprotect",
            Self::Delete => "image delete",
            Self::PutBack | Self::Restore => "image undo",
            Self::Copy => "image copy",
        }
    }

    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.name() == name)
    }
}

/// Note on the confirmation page of a change that is made only if the tag has not moved since the page was shown.
const TAG_CONDITION: &str = "If somebody else moves the tag first, nothing changes.";

/// Makes a form for the image `name`, such as `team/app:v1`.
fn change_form(frame: &Frame, name: &str, kind: ChangeKind, button: &'static str) -> ChangeForm {
    let address = frame.link(&format!("/repositories/{name}"), &[]);
    ChangeForm { address, fields: vec![("do", kind.name().to_owned())], button, typed: None }
}

fn missing_platforms(restored: &Restored) -> impl Iterator<Item = String> {
    restored.missing_platforms.iter().map(|digest| {
        format!(
            "It lacks the platform {}: pulls of that one fail until you push it again.",
            short_digest(digest)
        )
    })
}

/// Makes the form that moves a tag to the image `to`, provided that the tag still names `current`. An empty digest
/// stands for no image.
fn put_back_form(frame: &Frame, name: &str, (to, current): (&str, &str), button: &'static str) -> ChangeForm {
    let mut form = change_form(frame, name, ChangeKind::PutBack, button);
    form.fields.extend([("to", to.to_owned()), ("current", current.to_owned())]);
    form
}

impl ChangePage {
    /// Asks for confirmation of a change that needs little explanation. Deletions and moves have pages of their own.
    pub fn confirm_image_change(frame: Frame, name: &str, kind: ChangeKind) -> Self {
        let facts = match kind {
            ChangeKind::Restore => {
                vec![
                    "The image gets its tags back, except those that now name another image.".to_owned(),
                    "All platforms and signatures of the image come back together.".to_owned(),
                ]
            }
            _ => Vec::new(),
        };
        let form = change_form(&frame, name, kind, kind.button());
        Self::question(frame, name, kind, facts, form)
    }

    fn question(frame: Frame, name: &str, kind: ChangeKind, facts: Vec<String>, form: ChangeForm) -> Self {
        let cancel = match kind {
            ChangeKind::PutBack | ChangeKind::Restore => {
                frame.link(&format!("/repositories/{}", repository_of(name)), &[("view", "history")])
            }
            _ => frame.link(&format!("/repositories/{name}"), &[]),
        };
        let title = format!("{} {}?", kind.verb(), shorten(name));
        let mut command = format!("shoal {} {}", kind.command(), quote(name));
        let to = form.fields.iter().find(|(field, _)| *field == "to").map_or("", |(_, to)| to.as_str());
        for (flag, value) in [("to", to), ("registry", frame.registry.as_str())] {
            if !value.is_empty() {
                command += &format!(" --{flag} {}", quote(value));
            }
        }
        Self { title, facts, form: Some(form), command: Some(command), back: ("Cancel", cancel), frame }
    }

    /// Says what a deletion would do. `planned` is the result of a dry run.
    pub fn confirm_deletion(
        frame: Frame,
        name: &str,
        planned: &ImageDeletion,
        last_pulled_ms: Option<u64>,
        now_ms: u64,
    ) -> Self {
        let mut facts = deletion_facts(planned, now_ms);
        if let Some(pulled_ms) = last_pulled_ms {
            facts
                .insert(0, format!("The image was last pulled {}.", DisplayTime::new(pulled_ms, now_ms).age));
        }
        if !name.contains('@') {
            facts.push(TAG_CONDITION.to_owned());
        }
        let mut form = change_form(&frame, name, ChangeKind::Delete, "Delete");
        form.fields.push(("current", planned.digest.clone()));
        form.typed = Self::is_final(planned).then(|| name.to_owned());
        Self::question(frame, name, ChangeKind::Delete, facts, form)
    }

    pub fn deleted(frame: Frame, name: &str, deletion: &ImageDeletion, now_ms: u64) -> Self {
        let image = format!("{}@{}", deletion.repository, deletion.digest);
        let form = if Self::is_final(deletion) {
            None
        } else if !deletion.is_of_tag() {
            Some(change_form(&frame, &image, ChangeKind::Restore, "Undo"))
        } else {
            Some(put_back_form(&frame, name, (&deletion.digest, ""), "Undo"))
        };
        let title = format!("Done: {} is deleted", shorten(name));
        Self::done(frame, name, title, deletion_facts(deletion, now_ms), form)
    }

    /// Says which image a tag will name. `current` is the digest that it names now; empty: none.
    pub fn confirm_move(frame: Frame, name: &str, to: &str, current: &str) -> Self {
        if to == current {
            let title = format!("{} names {} already", shorten(name), short_digest(to));
            return Self::done(frame, name, title, Vec::new(), None);
        }
        let now = match current {
            "" => "does not exist now".to_owned(),
            current => format!("names {} now", short_digest(current)),
        };
        let facts =
            vec![format!("The tag {now}. It will name {}.", short_digest(to)), TAG_CONDITION.to_owned()];
        let form = put_back_form(&frame, name, (to, current), "Put back");
        Self::question(frame, name, ChangeKind::PutBack, facts, form)
    }

    pub fn moved(frame: Frame, name: &str, restored: &Restored, previous: &str) -> Self {
        let title = format!("Done: {} is {} again", shorten(name), short_digest(&restored.digest));
        let undo = || put_back_form(&frame, name, (previous, &restored.digest), "Undo");
        let form = (!previous.is_empty()).then(undo);
        Self::done(frame, name, title, missing_platforms(restored).collect(), form)
    }

    pub fn restored(frame: Frame, name: &str, restored: &Restored) -> Self {
        let fact = match &restored.tags[..] {
            [] => "It has no tags, because they name other images now.".to_owned(),
            tags => format!("Its tags: {}.", shorten(&tags.join(", "))),
        };
        let facts = [fact].into_iter().chain(missing_platforms(restored)).collect();
        Self::done(frame, name, format!("Done: {} is restored", shorten(name)), facts, None)
    }

    fn done(frame: Frame, name: &str, title: String, facts: Vec<String>, form: Option<ChangeForm>) -> Self {
        let repository = repository_of(name);
        let back = ("Back to the repository", frame.link(&format!("/repositories/{repository}"), &[]));
        Self { title, facts, form, command: None, back, frame }
    }

    /// Whether a deletion cannot be undone. Its form then needs the name of the image in the field `typed`.
    pub fn is_final(deletion: &ImageDeletion) -> bool {
        !deletion.is_of_tag() && deletion.restorable_until_ms.is_none()
    }
}

fn repository_of(name: &str) -> &str {
    name.split(['@', ':']).next().unwrap_or_default()
}

fn deletion_facts(deletion: &ImageDeletion, now_ms: u64) -> Vec<String> {
    if !deletion.remaining_tags.is_empty() {
        let tags = shorten(&deletion.remaining_tags.join(", "));
        return vec![format!("Only the tag is deleted. The image keeps its other tags: {tags}.")];
    }
    if deletion.is_of_tag() {
        return vec!["Only the tag is deleted. The image stays in its index.".to_owned()];
    }
    let mut facts = Vec::new();
    if deletion.removed_tags.len() > 1 {
        facts.push(format!("All tags of the image: {}.", shorten(&deletion.removed_tags.join(", "))));
    }
    let parts = (deletion.deleted.len() as u64).saturating_sub(1);
    if parts > 0 {
        facts.push(format!(
            "This also deletes {} for platforms, signatures and the like.",
            count(parts, "manifest")
        ));
    }
    facts.push(format!("This frees {}.", size(deletion.freed.bytes)));
    facts.push(match deletion.restorable_until_ms {
        Some(until_ms) => {
            format!("The image can be restored until {}.", DisplayTime::new(until_ms, now_ms).text)
        }
        None => "The image cannot be restored.".to_owned(),
    });
    facts
}
