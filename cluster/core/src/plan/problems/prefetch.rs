//! Prefetch rules that reach no node.

use proto::prefetch::ImageSelector;

use super::problem::{Problem, ProblemKind};

pub(super) fn without_nodes(images: &ImageSelector) -> Problem {
    let (name, registry) = (images.name(), images.registry());
    Problem {
        kind: ProblemKind::PrefetchWithoutNodes,
        subject: Some(format!("{registry}/{name}")),
        since_ms: None,
        summary: format!("the prefetch rule {name} selects no node"),
        effect: "A site that is cut off may lack these images.".to_owned(),
        remedy: "Nodes that have joined again have new ids, and no labels. Label them, or set the rule again. If it is no longer needed:"
            .to_owned(),
        command: format!("shoal prefetch remove '{name}' --registry {registry}"),
    }
}
