//! The reasons to keep an image, and the table of the causes against which each one holds.
//!
//! Apply decides every removal by this table, and planners and previews ask it too. No other code has exceptions of its
//! own. `docs/reference/keeping.md` is generated from the table, and from the comments of [`KeepReason`] and [`Cause`].

use crate::state::cluster::cluster;
use derive_more::Display;
use proto::digest::Digest;
use proto::image_manifests::is_own_tag;
use proto::name::Tag;
use proto::prefetch::ImageSelector;

use super::immutability::Immutability;
use super::last_use::last_pull_ms;
use super::lease::is_leased;
use super::lookup::{Image, MAX_READS, image};
use super::pinned_tag::is_protected_tag;
use super::protection::is_protected;
use super::relations::{holding_indexes, is_attached_elsewhere, subjects};
use super::source::tag_source;
use super::whole::deleted_with;
use crate::command::removal::{KeepSettings, Removal};
use crate::format_level;
use crate::key::RepositoryId;
use crate::record::{Cause, Source};
use crate::state::records::{StateResult, log_time};
use crate::state::tag;
use crate::view::View;

/// The first paragraph of a comment is the row in the manual's table, and the second one its note.
#[derive(Clone, Debug, PartialEq, Eq, Display)]
pub enum KeepReason {
    /// It is protected.
    ///
    /// `shoal image protect` protects an image and its platforms. The tag that it names neither moves nor goes.
    #[display("it is protected")]
    Protected,
    /// It is attached to a protected image.
    ///
    /// A gate may need this signature. This holds only against deletions by the OCI API and by ECR's API, so
    /// `shoal image delete` still withdraws a signature. It does not hold for what the cluster has made itself.
    #[display("it is attached to the protected image {_0}: use `shoal image delete`")]
    AttachedToProtected(Digest),
    /// It belongs to an image in another repository.
    ///
    /// Its repository has only attachments, as with `COSIGN_REPOSITORY`. So Shoal cannot tell whether the image still
    /// exists. A lifecycle rule that goes by pulls does delete it.
    #[display("its repository has only attachments, so its image may be elsewhere")]
    AttachedElsewhere,
    /// An index contains it.
    ///
    /// It is a platform of a multi-platform image, for example. Delete the index first. `shoal image delete` deletes
    /// an index with its platforms.
    #[display("the index {_0} contains it")]
    InIndex(Digest),
    /// Another source has set one of its tags.
    ///
    /// For example, a user has tagged an image that a cache fetched.
    #[display("another source has set its tag {_0}")]
    TaggedByOther(Tag),
    /// Another source has also pushed or signed it.
    ///
    /// For example, a user has signed an image that a cache fetched.
    #[display("another source has pushed or signed it")]
    SentByOther,
    /// It has an immutable tag.
    ///
    /// As in Amazon ECR, the setting of one repository does not stop lifecycle rules. A pattern does. The name
    /// of a tag that a rule has deleted stays reserved for its image.
    #[display("its tag {_0} is immutable")]
    ImmutableTag(Tag),
    /// A pattern makes one of its tags immutable.
    ///
    /// A user needs the grant `admin` to delete such a tag. So a replica repeats a deletion only if a pattern covers the
    /// tag in the registry that it copies, too.
    #[display("a pattern makes its tag {_0} immutable")]
    ImmutableByPattern(Tag),
    /// It has several tags, and a pattern makes one of them immutable.
    ///
    /// This holds only against deletions by the OCI API and by ECR's API. Clients such as skopeo delete the whole image when they
    /// are asked to delete one of its tags.
    #[display("its tag {_0} is immutable, and it has other tags too: delete the tags one by one, by name")]
    ImmutableAmongOthers(Tag),
    /// A prefetch rule selects it.
    ///
    /// Against a lifecycle rule, this holds only if the prefetch rule names one tag or digest. Otherwise a prefetch
    /// rule for `shop/*:v*` would end all retention. The same goes for a replication that repeats a deletion by a
    /// lifecycle rule. One that repeats a user's deletion removes the image.
    #[display("the prefetch rule {} keeps it", _0.name())]
    Prefetched(ImageSelector),
    /// It is one of the `--newest` versions of a mirror.
    ///
    /// Patches of older versions can be younger than the highest version. The mirror would not fetch it again.
    #[display("a mirror keeps its tag {_0} as one of the highest versions")]
    Mirrored(Tag),
    /// It is in use.
    ///
    /// It was pulled in the last 7 days, or in the days of the rule if these are fewer. The quota `in-use-days` changes the 7.
    /// The restore of a cluster counts as a pull, because it may have lost some.
    /// A replica looks at its own pulls, and also keeps an image for all days of a rule that goes by pulls.
    #[display("it is in use: it was pulled recently")]
    InUse,
    /// A push or a copy has leased it.
    ///
    /// A copy from a cache leases its image while it runs. A client that checks a digest before a push leases it for
    /// {lease::MAX_LEASE_MS}, except at an edge.
    #[display("a push or a copy has leased it")]
    Leased,
    /// No cache can fetch it again.
    ///
    /// It came from a cache that was removed, or whose rules exclude it.
    #[display("no cache can fetch it again")]
    OnlyCopy,
    /// It has too many parts to check them.
    ///
    /// It has more than {lookup::MAX_READS} attachments and nested parts.
    #[display("it has too many parts to check them")]
    TooLarge,
}

impl KeepReason {
    /// The table. It has no default, so a new reason or cause needs a decision in each of its cells.
    pub fn holds_against(&self, cause: &Cause) -> bool {
        use Cause::{Eviction, Replication, Rule, Upstream, User};
        use KeepReason::{
            AttachedElsewhere, AttachedToProtected, ImmutableAmongOthers, ImmutableByPattern, ImmutableTag,
            InIndex, InUse, Leased, Mirrored, OnlyCopy, Prefetched, Protected, SentByOther, TaggedByOther,
            TooLarge,
        };
        match (self, cause) {
            (Protected | InIndex(_), User | Rule(_) | Replication { .. } | Upstream(_) | Eviction) => true,

            (TaggedByOther(_), Replication { .. } | Upstream(_) | Eviction) => true,
            (TaggedByOther(_), User | Rule(_)) => false,

            (SentByOther | ImmutableTag(_) | OnlyCopy | TooLarge, Upstream(_) | Eviction) => true,
            (SentByOther | ImmutableTag(_) | OnlyCopy | TooLarge, User | Rule(_) | Replication { .. }) => {
                false
            }

            // Otherwise anybody who may push could then put another image under the tag.
            (ImmutableByPattern(_), Rule(_) | Replication { .. } | Upstream(_) | Eviction) => true,
            (ImmutableByPattern(_), User) => false,

            (ImmutableAmongOthers(_) | AttachedToProtected(_), User) => true,
            (
                ImmutableAmongOthers(_) | AttachedToProtected(_),
                Rule(_) | Replication { .. } | Upstream(_) | Eviction,
            ) => false,

            (AttachedElsewhere, Rule(expiry)) => expiry.unpulled_since_ms.is_none(),
            (AttachedElsewhere, User | Replication { .. } | Upstream(_) | Eviction) => false,

            // A rule for `shop/*:v*` would end all retention.
            (Prefetched(images), Rule(_) | Replication { expiry: Some(_), .. }) => {
                images.reference().is_some()
            }
            (Prefetched(_), Eviction) => true,
            (Prefetched(_), User | Replication { expiry: None, .. } | Upstream(_)) => false,

            (Mirrored(_), Rule(_)) => true,
            (Mirrored(_), User | Replication { .. } | Upstream(_) | Eviction) => false,

            (InUse, Rule(_) | Replication { .. }) => true,
            (InUse, User | Upstream(_) | Eviction) => false,

            (Leased, Rule(_) | Replication { .. } | Upstream(_) | Eviction) => true,
            (Leased, User) => false,
        }
    }
}

/// Removal that is judged.
#[derive(Clone, Copy, Debug)]
pub struct Threat<'a> {
    pub repository: &'a RepositoryId,
    pub cause: &'a Cause,
    pub removal: &'a Removal,
    pub settings: &'a KeepSettings,
    /// Format level of the log entry that is applied. Planners go by the newest level, which only spares more.
    pub level: u32,
}

impl Threat<'_> {
    /// Returns the source whose own content the cause removes. `None`: it removes that of all sources.
    fn source(&self) -> Option<Source> {
        match self.cause {
            Cause::User | Cause::Rule(_) => None,
            Cause::Replication { from, .. } => Some(Source::Replica(Some(from.clone()))),
            Cause::Upstream(source) => Some(source.clone()),
            Cause::Eviction => Some(self.settings.cache.clone().unwrap_or(Source::Cache(None))),
        }
    }

    /// Whether an OCI or ECR client deletes a single manifest, at a level that has reasons against that.
    fn is_by_client(&self) -> bool {
        self.level >= format_level::KEPT_RELEASES
            && *self.cause == Cause::User
            && matches!(self.removal, Removal::Delete | Removal::TagOrImage(_))
    }

    fn holding(&self, mut reasons: Vec<KeepReason>) -> Vec<KeepReason> {
        reasons.retain(|reason| reason.holds_against(self.cause));
        // Without the cache, all its tags are those of another source.
        if reasons.contains(&KeepReason::OnlyCopy) {
            reasons.retain(|reason| !matches!(reason, KeepReason::TaggedByOther(_)));
        }
        reasons.dedup();
        reasons
    }
}

/// Returns the reasons for which an image stays. Empty if it may go, or is missing.
pub fn keep_reasons<V: View>(
    view: &V,
    threat: Threat<'_>,
    digest: &Digest,
) -> StateResult<Vec<KeepReason>, V> {
    let Some(found) = image(view, threat.repository, digest)? else { return Ok(Vec::new()) };
    let mut reasons = of_manifest(view, threat, digest, &found)?;
    reasons.extend(of_pulls(view, threat, &found)?);
    // The searches are skipped where the table would ignore their results.
    if threat.level >= format_level::SEPARATE_ATTACHMENTS
        && KeepReason::AttachedElsewhere.holds_against(threat.cause)
        && is_attached_elsewhere(view, threat.repository, digest, &found.manifest)?
    {
        reasons.push(KeepReason::AttachedElsewhere);
    }
    if KeepReason::SentByOther.holds_against(threat.cause) && threat.holding(reasons.clone()).is_empty() {
        reasons.extend(of_parts(view, threat, digest, &found)?);
    }
    Ok(threat.holding(reasons))
}

/// Returns the reasons for which a platform or an attachment stays, although its image has gone.
pub(super) fn part_reasons<V: View>(
    view: &V,
    threat: Threat<'_>,
    digest: &Digest,
    part: &Image,
) -> StateResult<Vec<KeepReason>, V> {
    Ok(threat.holding(of_manifest(view, threat, digest, part)?))
}

/// Returns the reasons for which a platform or an attachment would stay after all its indexes have gone.
pub fn reasons_beside_indexes<V: View>(
    view: &V,
    threat: Threat<'_>,
    digest: &Digest,
) -> StateResult<Vec<KeepReason>, V> {
    let Some(part) = image(view, threat.repository, digest)? else { return Ok(Vec::new()) };
    let mut reasons = part_reasons(view, threat, digest, &part)?;
    reasons.retain(|reason| !matches!(reason, KeepReason::InIndex(_)));
    Ok(reasons)
}

/// Returns the reasons for which a tag of an image stays. The other reasons keep only the image.
pub fn tag_reasons<V: View>(
    view: &V,
    threat: Threat<'_>,
    digest: &Digest,
    name: &Tag,
) -> StateResult<Vec<KeepReason>, V> {
    let Some(found) = image(view, threat.repository, digest)? else { return Ok(Vec::new()) };
    let mut reasons = of_tags(view, threat, digest, std::slice::from_ref(name))?;
    // As in ECR, a tag that the source has deleted goes, whoever set it in the replica.
    if matches!(threat.cause, Cause::Replication { .. }) {
        reasons.retain(|reason| !matches!(reason, KeepReason::TaggedByOther(_)));
    }
    reasons.extend(of_pulls(view, threat, &found)?);
    reasons.extend(is_protected_tag(view, threat.repository, name)?.then_some(KeepReason::Protected));
    Ok(threat.holding(reasons))
}

fn of_manifest<V: View>(
    view: &V,
    threat: Threat<'_>,
    digest: &Digest,
    found: &Image,
) -> StateResult<Vec<KeepReason>, V> {
    let (id, now_ms, mut reasons) = (threat.repository, log_time(view)?, Vec::new());
    reasons.extend(is_protected(view, now_ms, id, digest)?.then_some(KeepReason::Protected));
    if threat.is_by_client() && found.source() != Source::Cluster {
        for subject in subjects(view, id, digest, &found.manifest)?.0 {
            let is_kept = is_protected(view, now_ms, id, &subject)?;
            reasons.extend(is_kept.then_some(KeepReason::AttachedToProtected(subject)));
        }
    }
    // An archived index still contains its entries, but no client pulls them through it.
    let indexes = holding_indexes(view, id, digest, &found.manifest)?;
    let index = if *threat.removal == Removal::Archive { indexes.active } else { indexes.any };
    reasons.extend(index.map(KeepReason::InIndex));
    reasons.append(&mut of_tags(view, threat, digest, &tag::tags_of_manifest(view, id, digest)?)?);
    reasons.extend(is_leased(view, id, digest, now_ms)?.then_some(KeepReason::Leased));
    reasons.extend(of_source(threat, found));
    Ok(reasons)
}

fn of_tags<V: View>(
    view: &V,
    threat: Threat<'_>,
    digest: &Digest,
    tags: &[Tag],
) -> StateResult<Vec<KeepReason>, V> {
    let (id, mut reasons) = (threat.repository, Vec::new());
    let own = || tags.iter().filter(|name| is_own_tag(name, digest));
    if let Some(source) = threat.source() {
        for name in own() {
            if let Some(record) = tag::tag(view, id, name)?
                && !source.owns(&tag_source(view, id, name, &record)?)
            {
                reasons.push(KeepReason::TaggedByOther(name.clone()));
                break;
            }
        }
    }
    reasons.extend(of_immutability(view, threat, &Vec::from_iter(own()))?);
    let rules = threat.settings.prefetch.iter().filter(|images| images.matches(digest, own()));
    reasons.extend(rules.cloned().map(KeepReason::Prefetched));
    let mirrored = threat.settings.mirrored.iter().flatten().find(|name| tags.contains(name));
    reasons.extend(mirrored.cloned().map(KeepReason::Mirrored));
    Ok(reasons)
}

/// Returns the first reason that holds.
fn of_immutability<V: View>(
    view: &V,
    threat: Threat<'_>,
    own_tags: &[&Tag],
) -> StateResult<Option<KeepReason>, V> {
    let may_hold = match threat.cause {
        Cause::User => threat.is_by_client() && own_tags.len() > 1,
        Cause::Rule(_) => threat.level >= format_level::KEPT_RELEASES,
        Cause::Replication { .. } | Cause::Upstream(_) | Cause::Eviction => true,
    };
    if own_tags.is_empty() || !may_hold {
        return Ok(None);
    }
    let id = threat.repository;
    let source = match threat.cause {
        Cause::Replication { from, .. } => {
            Some(RepositoryId { registry: from.clone(), name: id.name.clone() })
        }
        _ => None,
    };
    let here = Immutability::read(view, id)?;
    let there = source.as_ref().map(|source| Immutability::read(view, source)).transpose()?;
    for &name in own_tags {
        let reason = KeepReason::ImmutableTag(name.clone());
        if reason.holds_against(threat.cause) && here.has(name)? {
            return Ok(Some(reason));
        }
        if here.has_by_pattern(name)?
            && !there.as_ref().map_or(Ok(false), |there| there.has_by_pattern(name))?
        {
            let is_user = *threat.cause == Cause::User;
            let reason =
                if is_user { KeepReason::ImmutableAmongOthers } else { KeepReason::ImmutableByPattern };
            return Ok(Some(reason(name.clone())));
        }
    }
    Ok(None)
}

fn of_source(threat: Threat<'_>, found: &Image) -> Option<KeepReason> {
    let (remover, source) = (threat.source()?, found.source());
    let can_be_fetched = threat.settings.cache.as_ref().is_some_and(|cache| cache.owns(&source));
    if source.is_cache() && !can_be_fetched {
        return Some(KeepReason::OnlyCopy);
    }
    let is_own = source == Source::Cluster || remover.owns(&source);
    (!is_own || found.has_other_source()).then_some(KeepReason::SentByOther)
}

fn of_pulls<V: View>(view: &V, threat: Threat<'_>, found: &Image) -> StateResult<Option<KeepReason>, V> {
    let expiry = threat.cause.at_level(threat.level).expiry().unwrap_or_default();
    let Some(limit_ms) = expiry.unpulled_since_ms.into_iter().chain(expiry.in_use_since_ms).min() else {
        return Ok(None);
    };
    // A restored cluster does not know the pulls since its backup.
    let restored_ms =
        cluster(view)?.map(|record| record.restored_ms).filter(|_| expiry.in_use_since_ms.is_some());
    let pulled_ms = last_pull_ms(view, threat.repository, found)?;
    Ok((pulled_ms > Some(limit_ms) || restored_ms > expiry.in_use_since_ms).then_some(KeepReason::InUse))
}

/// Returns why the image stays for the sake of a manifest that would go with it, such as a signature made here.
fn of_parts<V: View>(
    view: &V,
    threat: Threat<'_>,
    digest: &Digest,
    found: &Image,
) -> StateResult<Option<KeepReason>, V> {
    let (id, limit) = (threat.repository, MAX_READS + found.manifest.children.len());
    let manifests = deleted_with(view, id, digest, limit)?;
    if manifests.len() == limit {
        return Ok(Some(KeepReason::TooLarge));
    }
    for part in manifests {
        if let Some(reason) = image(view, id, &part.digest)?.and_then(|part| of_source(threat, &part)) {
            return Ok(Some(reason));
        }
    }
    Ok(None)
}
