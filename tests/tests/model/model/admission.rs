//! Which steps the model can judge in its present state.

use super::{Model, Refusal};
use crate::model::step::{Call, Extent, Operation, Reference, Repo, Rule, Step};

impl Model {
    /// Whether the step has a defined and new effect now. Other steps are skipped.
    pub(crate) fn admits(&self, step: Step) -> bool {
        match step {
            Step::EndRecall => self.recalled.is_some(),
            Step::Call(Call { operation: Operation::Expire(Repo::Prod, Rule::KeepLast), .. })
                if self.prod.images.iter().any(|image| self.prod.of_unknown_age.contains(image)) =>
            {
                false
            }
            // The model does not know what a recall does to the other steps.
            _ if self.recalled.is_some() => matches!(
                step,
                Step::Call(Call { operation: Operation::Expire(..), .. })
                    | Step::CollectGarbage
                    | Step::AdvanceClock
                    | Step::Restart(_)
            ),
            Step::Call(call) if self.is_about_archived(call.operation) => false,
            Step::Call(call) => match call.operation {
                Operation::Activate(repo, image) => self.repository(repo).archived.contains(&image),
                // A replica may keep a tag that its source has lost.
                Operation::Pull(Repo::Replica, tag, _) | Operation::Copy(Repo::Replica, tag) => {
                    self.image(Repo::Team, tag).is_some()
                }
                Operation::Copy(from, _) => from != Repo::Prod,
                Operation::Sign(repo, image) => self.repository(repo).images.contains(&image),
                // One repository is enough to ask for what is missing.
                operation if operation.target() == Some(Repo::Team) => {
                    self.outcomes(call) != [Err(Refusal::NotFound)]
                }
                _ => true,
            },
            Step::Grant(right) => right != self.right,
            Step::DenyRelease(is_on) => is_on != self.is_release_denied,
            Step::Disable(is_on) => is_on != self.is_disabled,
            Step::Gate(repo, is_on) => is_on != self.repository(repo).has_gate,
            Step::Immutable(repo, is_on) => is_on != self.repository(repo).is_release_immutable,
            Step::KeepAtEdge(repo, tag, is_on) => is_on != self.repository(repo).prefetched.contains(&tag),
            Step::CutUpstream | Step::RemoveCache => !self.cache.is_cut_off && !self.cache.served.is_empty(),
            Step::UpdateSettings => !self.cache.is_removed,
            Step::ImportBelowCache(_) => {
                !self.cache.is_cut_off && !self.cache.may_evict && self.cache.pinned.is_none()
            }
            Step::Import(tag) => {
                let image = self.cache.upstream[&tag];
                !self.cache.is_cut_off
                    && !self.prod.has_quota
                    && !self.prod.images.contains(&image)
                    && !self.prod.trash.contains_key(&image)
            }
            Step::HoldCache(true) => {
                self.cache.held_at.is_none() && !self.cache.is_cut_off && !self.cache.may_evict
            }
            Step::HoldCache(false) => self.cache.held_at.is_some(),
            Step::Bundle => !self.team.has_gate && !self.held(Repo::Team).is_empty(),
            Step::ReconnectUpstream => self.cache.is_cut_off,
            Step::Prefetch(Repo::Cache, _) | Step::RetagCached(..) => {
                !self.cache.is_cut_off && !self.cache.may_evict
            }
            Step::Prefetch(repo, tag) => self.image(repo, tag).is_some(),
            // An index whose platforms are not all cached cannot be copied whole in an outage.
            Step::Replicate(Repo::Cache) | Step::Export(Repo::Cache)
                if self.cache.is_cut_off
                    && self.cache.served.values().any(|held| held.extent < Extent::Whole) =>
            {
                false
            }
            Step::Replicate(repo) | Step::Export(repo) => !self.held(repo).is_empty(),
            Step::Advise(Repo::Cache, _) if self.cache.may_evict || self.cache.is_cut_off => false,
            Step::Advise(repo, tag) => {
                self.held(repo).get(&tag).is_some_and(|held| held.extent == Extent::Whole)
            }
            Step::Recall(repo, tag, _) => self.held(repo).contains_key(&tag),
            Step::CutOffEdge => !self.held_at_edge().is_empty(),
            _ => true,
        }
    }

    /// Whether the operation changes an archived image, other than by making it active.
    fn is_about_archived(&self, operation: Operation) -> bool {
        let (repo, reference) = match operation {
            Operation::Delete(repo, reference) => (repo, reference),
            Operation::Sign(repo, image) => (repo, Reference::Digest(image)),
            Operation::Protect(repo, tag)
            | Operation::Unprotect(repo, tag)
            | Operation::Archive(repo, tag) => (repo, Reference::Tag(tag)),
            _ => return false,
        };
        let repository = self.repository(repo);
        repository.resolve(reference).is_some_and(|image| repository.archived.contains(&image))
    }
}
