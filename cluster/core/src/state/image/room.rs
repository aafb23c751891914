//! Tries evictions without changing the state, until the quotas have room for an addition. The planner and apply both
//! decide this way.

use std::collections::{BTreeMap, BTreeSet};

use proto::digest::Digest;
use proto::image_manifests::MAX_MANIFESTS;
use proto::settings::{Quota, matches_wildcards};

use super::count::active_images;
use super::lease::is_leased_by_copies;
use super::lookup::is_active;
use super::removal;
use super::whole::manifests_above;
use crate::command::Response;
use crate::command::fetched::Fetched;
use crate::command::removal::RemoveImage;
use crate::format_level::KEEPING;
use crate::key::{self, RepositoryId};
use crate::state::page::delete_rows;
use crate::state::records::{ApplyContext, StateResult, log_time};
use crate::state::usage::Growth;
use crate::state::{blob, quota, usage};
use crate::view::{StagedView, View};

/// Content that is about to be stored in a repository.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Addition {
    Manifest {
        digest: Digest,
        subject: Option<Digest>,
        layers: BTreeSet<Digest>,
        /// An index of which no entry is here.
        needs_platform: bool,
    },
    Layer {
        digest: Digest,
        size: u64,
    },
    /// An artifact that the cluster attaches to an image.
    Attachment {
        subject: Digest,
        size: u64,
    },
    /// All parts that an image lacks, with the sizes of the layers. Only for plans: each part is stored by itself.
    Rest {
        image: Digest,
        manifests: BTreeSet<Digest>,
        layers: BTreeMap<Digest, u64>,
    },
    /// The quotas only have to hold again.
    Nothing,
}

impl Addition {
    pub fn of<V: View>(view: &V, content: &Fetched) -> StateResult<Self, V> {
        Ok(match content {
            Fetched::Manifest(fetched) => {
                let put = &fetched.manifest;
                let layers = put.foreign_layers.iter().chain(&put.children).copied().collect();
                let mut needs_platform = !put.children.is_empty();
                for entry in &put.children {
                    needs_platform = needs_platform && !is_active(view, &put.repository, entry)?;
                }
                Self::Manifest { digest: put.digest, subject: put.subject, layers, needs_platform }
            }
            Fetched::Layer(commit) => Self::Layer { digest: commit.digest, size: commit.size },
            Fetched::SharedLayer { digest, .. } => {
                Self::Layer { digest: *digest, size: blob::blob(view, digest)?.map_or(0, |blob| blob.size) }
            }
        })
    }

    /// Images that contain one of these stay.
    fn parts(&self) -> [Option<Digest>; 2] {
        match self {
            Self::Manifest { digest, subject, .. } => [Some(*digest), *subject],
            Self::Layer { digest, .. }
            | Self::Attachment { subject: digest, .. }
            | Self::Rest { image: digest, .. } => [Some(*digest), None],
            Self::Nothing => [None, None],
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Goes,
    /// The image stays until its copies end, but its room counts as free.
    Leased,
    Stays,
}

pub struct Trial<'a, V> {
    view: StagedView<&'a V>,
    repository: &'a RepositoryId,
    addition: &'a Addition,
    /// Manifests that the addition belongs to. Read with the first eviction.
    needed: Option<BTreeSet<Digest>>,
    /// Further manifests and bytes that must fit.
    reserved: (u64, u64),
}

impl<'a, V: View> Trial<'a, V> {
    pub fn new(view: &'a V, repository: &'a RepositoryId, addition: &'a Addition) -> Self {
        Self { view: StagedView::new(view), repository, addition, needed: None, reserved: (0, 0) }
    }

    /// Also asks for room for what must follow the addition before its image can be pulled.
    pub fn reserve(&mut self, manifests: u64, bytes: u64) {
        self.reserved = (manifests, bytes);
    }

    /// Returns the state after the evictions so far.
    pub fn view(&self) -> &StagedView<&'a V> {
        &self.view
    }

    /// Returns a quota that has no room for the addition yet.
    pub fn exceeded(&self) -> StateResult<Option<Quota>, V> {
        let (view, id) = (&self.view, self.repository);
        let mut growth = Growth::from(self.reserved.1);
        let images = match self.addition {
            Addition::Manifest { digest, layers, .. } => {
                // Such as the layers of an image that was just evicted.
                for layer in layers {
                    let unused = blob::linked_blob(view, id, layer)?.filter(|(link, _)| link.references == 0);
                    growth.layers.extend(unused.map(|(_, record)| (*layer, record.size)));
                }
                u64::from(!is_active(view, id, digest)?)
            }
            Addition::Layer { digest, size } => {
                self.add_layer(&mut growth, digest, *size)?;
                0
            }
            Addition::Rest { manifests, layers, .. } => {
                layers.iter().try_for_each(|(layer, size)| self.add_layer(&mut growth, layer, *size))?;
                let mut images = 0;
                for manifest in manifests {
                    images += u64::from(!is_active(view, id, manifest)?);
                }
                images
            }
            Addition::Attachment { size, .. } => {
                growth.bytes = growth.bytes.saturating_add(*size);
                1
            }
            Addition::Nothing => 0,
        } + self.reserved.0;
        let counts = |added: u64| added > 0 || *self.addition == Addition::Nothing;
        if counts(images)
            && active_images(view, id)? + images > quota::repository_limit(view, id, Quota::Images)?
        {
            return Ok(Some(Quota::Images));
        }
        usage::quota_where(view, id, &growth, counts)
    }

    fn add_layer(&self, growth: &mut Growth, layer: &Digest, size: u64) -> StateResult<(), V> {
        if blob::link(&self.view, self.repository, layer)?.is_none_or(|link| link.references == 0) {
            growth.layers.insert(*layer, size);
        }
        Ok(())
    }

    /// Whether the images of `other` count towards `quota`, which [`Self::exceeded`] has returned.
    pub fn counts_towards(&self, quota: Quota, other: &RepositoryId) -> StateResult<bool, V> {
        if other == self.repository || quota != Quota::Bytes || other.registry != self.repository.registry {
            return Ok(other == self.repository);
        }
        let prefix = usage::fullest_prefix(&self.view, self.repository)?;
        Ok(prefix.is_none_or(|prefix| matches_wildcards(&prefix.pattern, other.name.as_str())))
    }

    /// Tries one eviction. Without `frees_leased`, the verdict is never [`Verdict::Leased`].
    pub fn evict(&mut self, eviction: &RemoveImage, frees_leased: bool) -> StateResult<Verdict, V> {
        let (id, now_ms) = (&eviction.repository, log_time(&self.view)?);
        let Some(image) = &eviction.image else { return Ok(Verdict::Stays) };
        if id == self.repository && self.is_needed(eviction)? {
            return Ok(Verdict::Stays);
        }
        let is_leased = frees_leased && is_leased_by_copies(&self.view, id, &image.digest, now_ms)?;
        if is_leased {
            delete_rows(&mut self.view, &key::leases(id, &image.digest))?;
        }
        // Only the rows that quotas count are read afterwards, and no later level has changed those.
        let context =
            ApplyContext { now_ms, index: 0, entry_level: KEEPING, cluster_level: KEEPING, has_room: false };
        Ok(match removal::apply(&mut self.view, context, eviction)? {
            Response::ImagesDeleted(_) if is_leased => Verdict::Leased,
            Response::ImagesDeleted(_) => Verdict::Goes,
            _ => Verdict::Stays,
        })
    }

    fn is_needed(&mut self, eviction: &RemoveImage) -> StateResult<bool, V> {
        let needed = match &mut self.needed {
            Some(needed) => needed,
            unread => {
                let mut needed = BTreeSet::new();
                for part in self.addition.parts().into_iter().flatten() {
                    needed.append(&mut manifests_above(&self.view, self.repository, part, MAX_MANIFESTS)?);
                }
                unread.insert(needed)
            }
        };
        Ok(eviction.manifests().any(|manifest| needed.contains(&manifest)))
    }
}
