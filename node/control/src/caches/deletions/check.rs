//! Asks upstream whether it still has a cached image, and decides what to delete here.

use proto::name::{Reference, Tag};
use proto::upstream::Upstream;
use upstream::watch::{look_up_upstream, record_presence};
use upstream::{UpstreamError, Upstreams};

use crate::caches::cached_images::CachedImage;
use crate::documents::Mode;

/// Minimum time between the two 404s that delete something.
pub(super) const CONFIRMATION_MS: u64 = 60 * 60 * 1000;

/// Answer of upstream about a tag or the digest of a cached image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Answer {
    Same,
    /// The tag names another image.
    Moved,
    /// A 404 that is not confirmed yet.
    Missing,
    Deleted,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Answers {
    pub(super) tags: Vec<(Tag, Answer)>,
    pub(super) image: Answer,
}

impl Answers {
    pub(super) fn tags_that_are(&self, wanted: Answer) -> Vec<Tag> {
        self.tags.iter().filter(|(_, answer)| *answer == wanted).map(|(tag, _)| tag.clone()).collect()
    }

    /// An image stays while a tag is held at it. Otherwise an attacker could end a cool-down by deleting the old image.
    pub(super) fn delete_image(&self) -> bool {
        self.tags.iter().all(|(_, answer)| *answer == Answer::Deleted)
            && (self.image == Answer::Deleted || (self.image == Answer::Missing && !self.tags.is_empty()))
    }
}

/// Fails at any response but 200 and 404. A dry run records nothing, and takes each 404 as confirmed.
pub(super) async fn ask(
    upstreams: &Upstreams,
    upstream: &Upstream,
    CachedImage { repository, digest, tags, .. }: &CachedImage,
    mode: Mode,
) -> Result<Answers, UpstreamError> {
    let record = |reference: Reference, found: Option<_>| async move {
        let since_ms = match mode {
            Mode::Store => {
                record_presence(upstreams.store(), repository, &reference, found.is_some()).await?
            }
            Mode::DryRun => Some(0),
        };
        Ok::<_, UpstreamError>(match found {
            Some(found) if found == *digest => Answer::Same,
            Some(_) => Answer::Moved,
            None if since_ms.is_some_and(|ms| ms + CONFIRMATION_MS <= upstreams.store().clock().now_ms()) => {
                Answer::Deleted
            }
            None => Answer::Missing,
        })
    };
    let mut answers = Vec::new();
    for tag in tags {
        let reference = Reference::Tag(tag.clone());
        let found = look_up_upstream(upstreams, repository, upstream, &reference).await?;
        answers.push((tag.clone(), record(reference, found).await?));
    }
    let reference = Reference::Digest(*digest);
    let found = match answers.iter().any(|(_, answer)| *answer == Answer::Same) {
        true => Some(*digest),
        false => look_up_upstream(upstreams, repository, upstream, &reference).await?,
    };
    Ok(Answers { tags: answers, image: record(reference, found).await? })
}

#[cfg(test)]
mod tests {
    use super::Answer::{Deleted, Missing, Moved, Same};
    use super::*;

    #[test]
    fn an_image_goes_only_with_all_its_tags_and_after_two_404s() {
        for (tags, image, goes) in [
            (&[][..], Deleted, true),
            (&[], Missing, false),
            (&[Deleted, Deleted], Missing, true),
            (&[Deleted], Same, false),
            (&[Deleted, Missing], Deleted, false),
            (&[Moved], Deleted, false),
        ] {
            let tags = tags.iter().map(|answer| ("v1".parse().expect("a tag"), *answer)).collect();
            let answers = Answers { tags, image };
            assert_eq!(answers.delete_image(), goes, "{answers:?}");
        }
    }
}
