//! Turns the decisions about candidates into commands: asks for the reasons to keep each image, and adds its parts.

use std::collections::{BTreeMap, BTreeSet};

use proto::digest::Digest;
use proto::lifecycle::{Action, LifecyclePolicy, StorageClass};
use proto::name::Tag;
use proto::settings::Quota;

use super::{Contents, Decision, Listed, evaluate, expiry};
use crate::command::removal::{KeepSettings, Planned, Removal, RemoveImage};
use crate::key::RepositoryId;
use crate::record::Cause;
use crate::state::image::{KeepReason, keep_reasons, reasons_beside_indexes, tag_reasons};
use crate::state::{StateResult, quota};
use crate::view::View;

/// Effect of a plan on one manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    Changes {
        priority: u32,
        action: Action,
    },
    LosesTags {
        priority: u32,
        tags: Vec<Tag>,
    },
    /// A rule would act on the manifest, or on the image to which it belongs.
    Spared {
        priority: u32,
        reason: KeepReason,
    },
    /// See [`Decision::Kept`].
    Kept {
        priority: u32,
    },
    /// The manifest is no candidate, and stays for one of its owners or for its tag.
    Belongs,
    /// The manifest never had a tag and is less than a day old, so its index may still come.
    Arriving,
    Undated,
    Unselected,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// Priority of the rule.
    pub priority: u32,
    pub command: RemoveImage,
}

#[derive(Clone, Debug)]
pub struct Plan {
    /// All manifests of the repository, the oldest first.
    pub manifests: Vec<(Listed, Outcome)>,
    /// They can be executed in any order. Repeated ones have no effect.
    pub steps: Vec<Step>,
}

impl Plan {
    /// `contents` were read from `view`. Blocks.
    pub fn new<V: View>(
        view: &V,
        (id, settings): (&RepositoryId, &KeepSettings),
        Contents { manifests, candidates }: Contents,
        policy: &LifecyclePolicy,
        now_ms: u64,
    ) -> StateResult<Self, V> {
        let in_use_days = quota::limit(view, &id.registry, Quota::InUseDays)?;
        let places: BTreeMap<Digest, usize> = manifests.iter().map(|listed| listed.digest).zip(0..).collect();
        let manifests = manifests.into_iter().map(|listed| (listed, Outcome::Belongs)).collect();
        let mut plan = Self { manifests, steps: Vec::new() };
        for (candidate, decision) in candidates.iter().zip(evaluate(policy, &candidates, now_ms)) {
            let (listed, outcome) = &mut plan.manifests[places[&candidate.digest]];
            let step = |priority, removal| {
                let cause = Cause::Rule(expiry(policy, candidate, priority, (in_use_days, now_ms)));
                let (repository, image, settings) = (id.clone(), Some(planned(listed)), settings.clone());
                Step {
                    priority,
                    command: RemoveImage { repository, cause, removal, image, parts: Vec::new(), settings },
                }
            };
            *outcome = match decision {
                Decision::Due { priority, action: Action::Expire } => {
                    add_step(view, &mut plan.steps, step(priority, Removal::Trash), listed)?
                }
                Decision::Due { priority, action: Action::Archive } => {
                    add_step(view, &mut plan.steps, step(priority, Removal::Archive), listed)?
                }
                Decision::Untag { priority, tags } => {
                    add_step(view, &mut plan.steps, step(priority, Removal::Tags(tags)), listed)?
                }
                Decision::Kept { priority } => Outcome::Kept { priority },
                Decision::Undated if listed.may_be_arriving => Outcome::Arriving,
                Decision::Undated => Outcome::Undated,
                Decision::Unselected => Outcome::Unselected,
            };
        }
        plan.add_parts(view, &places)?;
        Ok(plan)
    }

    /// Lists a shared part for each of its images. Apply takes it with the last one.
    fn add_parts<V: View>(&mut self, view: &V, places: &BTreeMap<Digest, usize>) -> StateResult<(), V> {
        let mut owned = BTreeMap::<Digest, Vec<usize>>::new();
        for (place, (listed, _)) in
            self.manifests.iter().enumerate().filter(|(_, (one, _))| one.follows_owners)
        {
            listed.owners.iter().for_each(|owner| owned.entry(*owner).or_default().push(place));
        }
        // The place of each part that changes, and its rank. It comes after those of its owners.
        let mut ranks = BTreeMap::new();
        for Step { priority, command } in &self.steps {
            let Some(action) = action_of(&command.removal) else { continue };
            let mut unvisited = Vec::from_iter(command.manifests());
            while let Some(owner) = unvisited.pop() {
                for &place in owned.get(&owner).into_iter().flatten() {
                    let has_gone =
                        |owner| places.get(owner).is_some_and(|at| is_done(&self.manifests[*at], action));
                    let (part, priority) = (&self.manifests[place].0, *priority);
                    if ranks.contains_key(&place) || !part.owners.iter().all(has_gone) {
                        continue;
                    }
                    let digest = part.digest;
                    if let Some(reason) = reasons_beside_indexes(view, command.threat(), &digest)?.pop() {
                        self.manifests[place].1 = Outcome::Spared { priority, reason };
                        continue;
                    }
                    ranks.insert(place, ranks.len());
                    unvisited.push(digest);
                    if !is_done(&self.manifests[place], action) {
                        self.manifests[place].1 = Outcome::Changes { priority, action };
                    }
                }
            }
        }
        for Step { command, .. } in &mut self.steps {
            let Some(action) = action_of(&command.removal) else { continue };
            let (mut parts, mut unvisited) = (BTreeSet::new(), Vec::from_iter(command.manifests()));
            while let Some(owner) = unvisited.pop() {
                for place in owned.get(&owner).into_iter().flatten() {
                    let rank = ranks.get(place).filter(|_| is_done(&self.manifests[*place], action));
                    if rank.is_some_and(|rank| parts.insert((*rank, *place))) {
                        unvisited.push(self.manifests[*place].0.digest);
                    }
                }
            }
            command.parts = parts.into_iter().map(|(_, place)| planned(&self.manifests[place].0)).collect();
        }
        Ok(())
    }

    /// Returns the manifests that expire or are archived, with the priority of the rule.
    pub fn changes(&self) -> impl Iterator<Item = (&Listed, u32, Action)> {
        self.manifests.iter().filter_map(|(listed, outcome)| match outcome {
            Outcome::Changes { priority, action } => Some((listed, *priority, *action)),
            _ => None,
        })
    }
}

/// Adds the step unless apply would refuse it. Leaves out the tags that must stay.
fn add_step<V: View>(
    view: &V,
    steps: &mut Vec<Step>,
    mut step: Step,
    image: &Listed,
) -> StateResult<Outcome, V> {
    let (priority, threat) = (step.priority, step.command.threat());
    let outcome = match (action_of(threat.removal), threat.removal) {
        (Some(action), _) => match keep_reasons(view, threat, &image.digest)?.into_iter().next() {
            Some(reason) => return Ok(Outcome::Spared { priority, reason }),
            None => Outcome::Changes { priority, action },
        },
        (None, removal) => {
            let (mut tags, mut reasons) = (Vec::new(), Vec::new());
            for tag in removal.tags() {
                match tag_reasons(view, threat, &image.digest, tag)?.pop() {
                    Some(reason) => reasons.push(reason),
                    None => tags.push(tag.clone()),
                }
            }
            if let Some(reason) = reasons.pop().filter(|_| tags.is_empty()) {
                return Ok(Outcome::Spared { priority, reason });
            }
            step.command.removal = Removal::Tags(tags.clone());
            Outcome::LosesTags { priority, tags }
        }
    };
    steps.push(step);
    Ok(outcome)
}

/// `None`: only tags go.
fn action_of(removal: &Removal) -> Option<Action> {
    match removal {
        Removal::Archive => Some(Action::Archive),
        Removal::Trash | Removal::Delete => Some(Action::Expire),
        Removal::Tags(_) | Removal::TagOrImage(_) => None,
    }
}

/// Whether the manifest will be as `action` leaves it.
fn is_done((listed, outcome): &(Listed, Outcome), action: Action) -> bool {
    match outcome {
        Outcome::Changes { action: own, .. } => *own == action,
        _ => (action, listed.class) == (Action::Archive, StorageClass::Archived),
    }
}

fn planned(listed: &Listed) -> Planned {
    Planned {
        digest: listed.digest,
        tags: Some(listed.tags.clone()),
        idle_since_ms: Some(listed.idle_since_ms),
    }
}
