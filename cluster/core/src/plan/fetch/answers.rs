//! Upstream's answers, as one node remembers them.

use std::time::Duration;

use proto::digest::Digest;
use proto::image_manifests::is_artifact;
use proto::manifest::Manifest;
use proto::name::Reference;

use super::request::Request;

/// Time for which a missing image is not requested again.
const MISSING_TTL: Duration = Duration::from_secs(30);
/// Maximum time for which the answer of another node is valid.
const FORWARDED_TTL: Duration = Duration::from_secs(60);
/// Maximum time for which upstream is not asked again after it has moved a tag to a recalled image.
const RECALLED_TTL: Duration = Duration::from_secs(600);
/// A node sets its clock to the time of the last log entry, which is a moment old. So the clock steps back a little.
const MAX_STEP_BACK_MS: u64 = 10_000;

/// Result of an earlier read. It has its time instead of an expiry, so a changed time to live applies at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Answer {
    pub at_ms: u64,
    pub outcome: Outcome,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The tag is to name this image.
    Names(Digest),
    /// The node that fetches has answered with this image.
    Forwarded(Digest),
    /// The tag stays at this image, because upstream's is recalled.
    Keeps(Digest),
    /// Upstream named this image, but has stopped sending its parts.
    Interrupted(Digest),
    Missing,
}

impl Answer {
    /// `None`: the cluster's time was set back.
    pub fn age(&self, now_ms: u64) -> Option<Duration> {
        let is_set_back = self.at_ms.saturating_sub(now_ms) > MAX_STEP_BACK_MS;
        (!is_set_back).then(|| Duration::from_millis(now_ms.saturating_sub(self.at_ms)))
    }

    pub fn is_valid(&self, tag_ttl: Duration, now_ms: u64) -> bool {
        let ttl = match self.outcome {
            Outcome::Names(_) => tag_ttl,
            Outcome::Forwarded(_) => tag_ttl.min(FORWARDED_TTL),
            Outcome::Keeps(_) => tag_ttl.min(RECALLED_TTL),
            Outcome::Interrupted(_) => Duration::ZERO,
            Outcome::Missing => MISSING_TTL,
        };
        self.age(now_ms).is_some_and(|age| age < ttl)
    }
}

/// Response of upstream during this read.
#[derive(Clone, Debug)]
pub enum Reply {
    Names(Digest),
    /// The response to `HEAD` has no digest.
    Unnamed,
    Sent(Box<Download>),
    /// Upstream's own 404. Other failures end the read.
    Deleted,
}

impl Reply {
    pub(super) fn digest(&self) -> Option<Digest> {
        match self {
            Self::Names(digest) => Some(*digest),
            Self::Sent(download) => Some(download.digest),
            Self::Unnamed | Self::Deleted => None,
        }
    }
}

#[derive(Clone, Debug)]
pub struct Download {
    pub digest: Digest,
    pub manifest: Manifest,
    pub content: Vec<u8>,
}

impl Download {
    pub(super) fn is_artifact(&self) -> bool {
        is_artifact(&self.manifest, &self.content)
    }
}

/// The answers that one read has received or remembered.
#[derive(Clone, Debug, Default)]
pub struct Answers {
    /// About the requested reference.
    pub earlier: Option<Answer>,
    /// With the times of their requests, the oldest first.
    replies: Vec<(Reference, u64, Reply)>,
    /// The cluster has accepted a [`Step::Watch`](super::Step::Watch) of this read.
    pub has_watched: bool,
    /// The cluster has accepted a [`Step::Store`](super::Step::Store) of this read.
    pub has_stored: bool,
}

impl Answers {
    pub fn new(earlier: Option<Answer>) -> Self {
        Self { earlier, ..Self::default() }
    }

    pub fn add(&mut self, reference: Reference, at_ms: u64, reply: Reply) {
        self.replies.push((reference, at_ms, reply));
    }

    /// Returns the last reply about `reference`, with its time.
    pub fn reply(&self, reference: &Reference) -> Option<(u64, &Reply)> {
        self.replies.iter().rfind(|(asked, ..)| asked == reference).map(|(_, at_ms, reply)| (*at_ms, reply))
    }

    pub(super) fn download(&self, digest: &Digest) -> Option<&Download> {
        self.replies.iter().find_map(|(.., reply)| match reply {
            Reply::Sent(download) if download.digest == *digest => Some(&**download),
            _ => None,
        })
    }

    pub(super) fn is_deleted(&self, digest: &Digest) -> bool {
        matches!(self.reply(&Reference::Digest(*digest)), Some((_, Reply::Deleted)))
    }

    fn valid(&self, request: &Request<'_>, now_ms: u64) -> Option<Outcome> {
        let counts = !request.wants_newest && self.reply(request.reference).is_none();
        self.earlier
            .filter(|answer| counts && answer.is_valid(request.tag_ttl, now_ms))
            .map(|answer| answer.outcome)
    }

    pub(super) fn valid_image(&self, request: &Request<'_>, now_ms: u64) -> Option<Digest> {
        match self.valid(request, now_ms)? {
            Outcome::Names(image) | Outcome::Forwarded(image) | Outcome::Keeps(image) => Some(image),
            Outcome::Interrupted(_) | Outcome::Missing => None,
        }
    }

    /// During a move, clients may still push to the source, and pull from here a moment later.
    pub(super) fn is_missing(&self, request: &Request<'_>, now_ms: u64) -> bool {
        request.upstream.import.is_none() && self.valid(request, now_ms) == Some(Outcome::Missing)
    }

    pub(super) fn is_interrupted(&self, image: Digest) -> bool {
        self.earlier.is_some_and(|answer| answer.outcome == Outcome::Interrupted(image))
    }

    /// Returns the time since the last comparison with upstream.
    pub(super) fn age(&self, now_ms: u64) -> Option<Duration> {
        self.earlier?.age(now_ms)
    }
}
