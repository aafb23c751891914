//! Plans of a lifecycle policy: which images of a repository it would delete or archive now.

use std::io::Write as _;

use proto::admin::lifecycle::PlannedImages;
use proto::admin::lifecycle::{ImageDecision, LifecyclePlan, LifecyclePlanRequest};
use proto::admin::setting::Difference;
use serde::Serialize;

use crate::client::{Client, ClientError};
use crate::commands::registry_args::RegistryArgs;
use crate::confirm::Confirmation;
use crate::output::{bytes, columns, format_time, join_or_dash, pairs};

/// Requests a plan from the node. If `apply` is the id of a plan, the node carries it out.
pub(super) fn plan(
    client: &Client,
    args: &RegistryArgs,
    repository: &str,
    policy: Option<String>,
    apply: Option<String>,
) -> Result<LifecyclePlan, ClientError> {
    let (registry, repository) = (args.registry(), repository.to_owned());
    client.post("lifecycle", &LifecyclePlanRequest { registry, repository, policy, apply })
}

/// Effect of a lifecycle policy on one repository now.
#[derive(Serialize)]
pub(super) struct Effect {
    pub(super) repository: String,
    pub(super) images: u64,
    pub(super) expire: u64,
    pub(super) archive: u64,
    pub(super) untag: u64,
    /// Platforms and attachments that are deleted or archived.
    pub(super) other_manifests: u64,
    pub(super) freed_bytes: u64,
    /// Only for a new policy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) difference: Option<Difference>,
    #[serde(skip)]
    pub(super) plan: String,
}

impl Effect {
    pub(super) fn new(repository: String, plan: LifecyclePlan) -> Self {
        let (PlannedImages { images, expire, archive }, other_manifests) =
            (plan.whole_images, plan.other_manifests());
        let LifecyclePlan { id, untag, freed_bytes, .. } = plan;
        Self {
            repository,
            images,
            expire,
            archive,
            untag,
            other_manifests,
            freed_bytes,
            difference: None,
            plan: id,
        }
    }
}

/// Asks for confirmation before a policy deletes or archives images. If there are several repositories, prints a table
/// of them first.
pub(super) fn confirm(
    effects: &[Effect],
    question: &str,
    confirmation: Confirmation,
) -> Result<(), ClientError> {
    match effects {
        [Effect { repository, images, expire, archive, untag, other_manifests, .. }] => {
            let others = with_others(*other_manifests);
            let untagged =
                if *untag > 0 { format!(", and removes tags from {untag}") } else { String::new() };
            let archived = if *archive > 0 { format!(" and archives {archive}") } else { String::new() };
            confirmation.ask(&format!(
                "This deletes {expire} of {images} images of {repository}{archived}{others}{untagged}. {question}"
            ))
        }
        several => {
            let _ = write!(std::io::stderr(), "{}", effects_table(several));
            confirmation.ask(&format!("This affects {} repositories. {question}", several.len()))
        }
    }
}

/// Continues a text about images.
pub(super) fn with_others(other_manifests: u64) -> String {
    match other_manifests {
        0 => String::new(),
        1 => ", and 1 platform or attachment".to_owned(),
        count => format!(", and {count} platforms or attachments"),
    }
}

pub(super) fn effects_table(effects: &[Effect]) -> String {
    let row = |effect: &Effect| {
        let Effect { repository, images, expire, archive, freed_bytes, .. } = effect;
        let [images, expire, archive] = [images, expire, archive].map(ToString::to_string);
        vec![repository.clone(), images, expire, archive, bytes(*freed_bytes), effect.untag.to_string()]
    };
    columns(
        &["REPOSITORY", "IMAGES", "TO DELETE", "TO ARCHIVE", "SPACE", "TO UNTAG"],
        effects.iter().map(row),
    )
}

pub(super) fn plan_table(plan: &LifecyclePlan) -> String {
    let row = |decision: &ImageDecision| {
        let ImageDecision { action, digest, tags, pushed_ms, reason, .. } = decision;
        vec![action.clone(), digest.clone(), join_or_dash(tags), format_time(*pushed_ms), reason.clone()]
    };
    let whole = plan.decisions.iter().filter(|decision| decision.belongs_to.is_none());
    let images = columns(&["ACTION", "DIGEST", "TAGS", "PUSHED", "REASON"], whole.map(row));
    let rest = plan.images - plan.decisions.len() as u64;
    let rest = if rest > 0 { format!("and {rest} more\n") } else { String::new() };
    let sum = pairs([
        (
            "expire",
            format!(
                "{} of {} images{}",
                plan.whole_images.expire,
                plan.whole_images.images,
                with_others(plan.other_manifests())
            ),
        ),
        ("archive", plan.whole_images.archive.to_string()),
        ("untag", plan.untag.to_string()),
        ("bytes freed", bytes(plan.freed_bytes)),
    ]);
    format!("{images}{rest}\n{sum}")
}
