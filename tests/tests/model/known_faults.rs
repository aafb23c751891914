//! Faults of the product that the model test finds and that are not fixed yet. Steps that would meet one are skipped.
//! The commit that fixes a fault removes its entry.

use crate::model::{Model, Refusal};
use crate::step::{Api, Call, Node, Operation, Repo, Step, Tag, User};

/// The name of a fault, and whether a step would meet it.
type Fault = (&'static str, fn(&Model, Step) -> bool);

const FAULTS: &[Fault] = &[
    ("cache-tag-list", |_, step| {
        matches!(step, Step::Call(Call { operation: Operation::ListTags(Repo::Cache), .. }))
    }),
    ("cache-quota", |_, step| step == Step::Quota(Repo::Cache, true)),
    ("edge-keeps-cached", |model, step| {
        step == Step::CutOffEdge && model.held_at_edge().iter().any(|(repo, ..)| *repo == Repo::Cache)
    }),
    ("moved-tag-outage", |model, step| {
        step == Step::CutUpstream && model.held(Repo::Cache).len() < model.cache.served.len()
    }),
    ("prefetch-cached", |_, step| matches!(step, Step::Prefetch(Repo::Cache, _))),
    ("replicate-cached", |_, step| step == Step::Replicate(Repo::Cache)),
    ("export-cached", |_, step| step == Step::Export(Repo::Cache)),
    ("ecr-reads-cache", |_, step| {
        matches!(step, Step::Call(Call { operation: Operation::Pull(Repo::Cache, ..), api: Api::Ecr, .. }))
    }),
    ("copy-reads-cache", |_, step| {
        matches!(step, Step::Call(Call { operation: Operation::Copy(Repo::Cache, _), .. }))
    }),
    ("colleague-lists", |_, step| {
        matches!(step, Step::Call(Call { operation: Operation::ListRepositories, user: User::Alice, .. }))
    }),
    // The audit log has a request that an edge passed on under another id than the response.
    ("edge-request-id", |model, step| {
        let Step::Call(call @ Call { api: Api::Ecr, node: Node::Edge, .. }) = step else { return false };
        call.operation.target().is_some() || model.outcomes(call).contains(&Err(Refusal::Denied))
    }),
    ("deny-archive", |model, step| matches!(denied_by_tag(model, step), Some(Operation::Archive(..)))),
    ("deny-forced-deletion", |model, step| {
        matches!(denied_by_tag(model, step), Some(Operation::DeleteRepository(_)))
    }),
];

/// Returns the operation of a step that the policy on the tag `release` must deny.
fn denied_by_tag(model: &Model, step: Step) -> Option<Operation> {
    let Step::Call(Call { operation, user: User::Alice, .. }) = step else { return None };
    (model.is_release_denied && model.touched_tags(operation).contains(&Tag::Release)).then_some(operation)
}

/// The faults that a run avoids.
pub(crate) struct KnownFaults(Vec<Fault>);

impl KnownFaults {
    /// `wanted` has the names of faults that are not to be avoided, with commas between them, or is `all`.
    pub(crate) fn except(wanted: &str) -> Self {
        let wanted = Vec::from_iter(wanted.split_terminator(','));
        for name in &wanted {
            assert!(
                *name == "all" || FAULTS.iter().any(|fault| fault.0 == *name),
                "{name} is no known fault"
            );
        }
        Self(FAULTS.iter().filter(|fault| !wanted.contains(&fault.0) && wanted != ["all"]).copied().collect())
    }

    pub(crate) fn are_met_by(&self, model: &Model, step: Step) -> bool {
        self.0.iter().any(|(_, is_met)| is_met(model, step))
    }
}
