//! The description, source, revision and licence of an image, for `about.html`. A pusher wrote them, so they stay text.

use proto::admin::images::AboutImage;

use crate::link::is_plain_https;
use crate::text::{shorten, visible};

/// In characters.
const MAX_DESCRIPTION: usize = 1000;

#[derive(Default)]
pub(super) struct About {
    pub(super) description: Option<String>,
    pub(super) source: Option<String>,
    /// The source, if it may become a link.
    pub(super) source_address: Option<String>,
    pub(super) revision: Option<String>,
    pub(super) license: Option<String>,
}

impl About {
    pub(super) fn new(AboutImage { description, source, license, revision }: &AboutImage) -> Self {
        let source_address = source.clone().filter(|source| is_plain_https(source));
        Self {
            description: description
                .as_ref()
                .map(|text| visible(&text.chars().take(MAX_DESCRIPTION).collect::<String>())),
            source: source_address
                .as_deref()
                .map_or(source.as_deref(), |link| link.strip_prefix("https://"))
                .map(shorten),
            source_address,
            revision: revision.as_deref().map(shorten),
            license: license.as_deref().map(shorten),
        }
    }

    pub(super) fn has_facts(&self) -> bool {
        self.source.is_some() || self.revision.is_some() || self.license.is_some()
    }
}
