//! Caches that have stopped following the deletions of upstream, that have no room, or whose tags do not move.

use proto::cool_down::MAX_DAILY_DELETIONS;

use super::facts::ObservedNode;
use super::problem::{Problem, ProblemKind};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoppedCache {
    pub prefix: String,
    pub registry: String,
    pub since_ms: u64,
}

pub(super) fn deletions_stopped(StoppedCache { prefix, registry, since_ms }: &StoppedCache) -> Problem {
    Problem {
        kind: ProblemKind::CacheDeletionsStopped,
        subject: Some(format!("cache/{registry}/{prefix}")),
        since_ms: Some(*since_ms),
        summary: format!(
            "upstream has deleted more than {MAX_DAILY_DELETIONS} images of the cache {prefix} in a day"
        ),
        effect: "That may be a fault upstream, so the cache deletes no more, and serves the others."
            .to_owned(),
        remedy: format!("`shoal cache show` lists them. To delete the next {MAX_DAILY_DELETIONS}:"),
        command: format!("shoal cache update {prefix} --when-deleted delete --registry {registry}"),
    }
}

pub(super) fn full(nodes: &[ObservedNode]) -> Option<Problem> {
    let summary = nodes.iter().find_map(|node| node.report.crowded_cache.clone())?;
    // Nodes report only this text. It begins with ACCOUNT/REGION/REPOSITORY.
    let registry = summary.match_indices('/').nth(1).map(|(end, _)| &summary[..end]);
    let registry = registry.map(|registry| format!(" --registry {registry}")).unwrap_or_default();
    Some(Problem {
        kind: ProblemKind::CacheFull,
        subject: None,
        since_ms: None,
        summary,
        effect: "The cache stores no new images, so their pulls fail or depend on upstream.".to_owned(),
        remedy:
            "Delete images that must stay no longer, or raise the quota with `shoal quota set`. To see the \
                 quotas:"
                .to_owned(),
        command: format!("shoal quota list{registry}"),
    })
}

pub(super) fn stuck_tags(nodes: &[ObservedNode]) -> Option<Problem> {
    let tags = nodes.iter().map(|node| &node.report.stuck_tags).find(|tags| !tags.is_empty())?;
    let (registry, first) = tags.first()?;
    let names = Vec::from_iter(tags.iter().map(|(_, image)| image.as_str())).join(", ");
    Some(Problem {
        kind: ProblemKind::CoolDownStuck,
        subject: None,
        since_ms: None,
        summary: format!("upstream withdraws each image before its cool-down ends, for tags such as {names}"),
        effect: "Clients get an old image, without later fixes.".to_owned(),
        remedy: "Make the cool-down shorter than the time between two builds, or take the newest image now:"
            .to_owned(),
        command: format!("shoal cache refresh {first} --skip-cool-down --reason stuck --registry {registry}"),
    })
}
