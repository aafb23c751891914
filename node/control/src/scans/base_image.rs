//! Finds the layers of an image that come from its base image. Images do not name their base, but the configuration
//! lists the steps that built them, and most base images end with a typical step.

use cluster_core::key::RepositoryId;
use cluster_core::state;
use proto::digest::Digest;
use proto::manifest::Manifest;
use serde::Deserialize;
use store::configuration::configuration_of;

use crate::{Control, Result};

/// Beginnings of the steps that `debuerreotype` (Debian), Bazel (distroless) and apko (Wolfi) record. Such images are
/// made to be base images.
const BASE_IMAGE_BUILDERS: [&str; 3] = ["# debian.sh", "bazel build", "apko"];

/// Step in the build of an image (OCI image specification, config.md, `history`).
#[derive(Deserialize)]
struct BuildStep {
    created_by: Option<String>,
    /// Whether the step only changed settings, so that it has no layer.
    #[serde(default)]
    empty_layer: bool,
}

impl BuildStep {
    fn is_of_base_image_builder(&self) -> bool {
        let step = self.created_by.as_deref().unwrap_or_default();
        BASE_IMAGE_BUILDERS.iter().any(|builder| step.starts_with(builder))
    }

    /// Whether the step is the instruction `CMD` of a Dockerfile. Older builders write a shell command before it.
    fn is_cmd(&self) -> bool {
        let step = self.created_by.as_deref().unwrap_or_default();
        let instruction = step.split_once("#(nop)").map_or(step, |(_, instruction)| instruction);
        instruction.trim_start().starts_with("CMD ")
    }
}

/// Returns the layers of the base image, the lowest first. Empty: unknown, or there is none.
pub(super) async fn base_layers(
    control: &Control,
    repository: &RepositoryId,
    image: &Digest,
) -> Result<Vec<Digest>> {
    let Some(manifest) = read_manifest(control, repository, image)? else { return Ok(Vec::new()) };
    let Some(configuration) = configuration_of(&manifest) else { return Ok(Vec::new()) };
    let configuration = store::configuration::configuration(&control.store, repository, configuration)
        .await
        .unwrap_or_default();
    let layers: Vec<Digest> = manifest.blobs.iter().skip(1).map(|layer| layer.digest).collect();
    let count = count_base_layers(&build_steps(&configuration), layers.len());
    Ok(layers.into_iter().take(count).collect())
}

fn read_manifest(control: &Control, repository: &RepositoryId, image: &Digest) -> Result<Option<Manifest>> {
    let reader = control.metadata.read_local()?;
    let record = state::manifest::manifest(&reader, repository, image)?;
    let content = state::manifest::manifest_content(&reader, repository, image)?;
    Ok(record
        .zip(content)
        .and_then(|(record, content)| Manifest::parse(Some(&record.media_type), &content).ok()))
}

fn build_steps(configuration: &[u8]) -> Vec<BuildStep> {
    #[derive(Deserialize)]
    struct Configuration {
        history: Option<Vec<BuildStep>>,
    }
    let configuration = serde_json::from_slice::<Configuration>(configuration).ok();
    configuration.and_then(|configuration| configuration.history).unwrap_or_default()
}

/// Returns how many of an image's layers come from its base image. The base image ends at the last `CMD` with layers
/// above it, or at the last step of one of the [`BASE_IMAGE_BUILDERS`] if that is later.
fn count_base_layers(steps: &[BuildStep], layers: usize) -> usize {
    let has_layer = |step: &&BuildStep| !step.empty_layer;
    if steps.iter().filter(has_layer).count() != layers {
        return 0;
    }
    let last_layer = steps.iter().rposition(|step| !step.empty_layer).unwrap_or_default();
    let last_cmd = steps[..last_layer].iter().rposition(BuildStep::is_cmd);
    let last_of_builder = steps.iter().rposition(BuildStep::is_of_base_image_builder);
    last_cmd.max(last_of_builder).map_or(0, |end| steps[..=end].iter().filter(has_layer).count())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Counts the layers of the base image. Steps that begin with `-` have no layer.
    fn count(steps: &[&str]) -> usize {
        let steps: Vec<BuildStep> = steps
            .iter()
            .map(|step| BuildStep {
                created_by: Some(step.trim_start_matches('-').to_owned()),
                empty_layer: step.starts_with('-'),
            })
            .collect();
        let layers = steps.iter().filter(|step| !step.empty_layer).count();
        count_base_layers(&steps, layers)
    }

    #[test]
    fn the_base_image_ends_with_the_last_cmd_that_has_layers_above_it() {
        for (steps, expected) in [
            (&["ADD rootfs.tar /", "-CMD [\"/bin/sh\"]", "COPY app /", "-CMD [\"/app\"]"][..], 1),
            (&["/bin/sh -c #(nop) ADD file:1 in / ", "-/bin/sh -c #(nop)  CMD [\"bash\"]", "RUN make"], 1),
            (
                &["ADD rootfs.tar /", "-CMD [\"sh\"]", "RUN apk add python", "-CMD [\"python\"]", "COPY . ."],
                2,
            ),
            (
                &[
                    "# debian.sh --arch 'amd64' out/ 'bookworm'",
                    "RUN apt-get install nginx",
                    "-CMD [\"nginx\"]",
                ],
                1,
            ),
            (&["bazel build //base", "bazel build //base", "COPY app /"], 2),
            (&["bazel build //base", "bazel build //base"], 2),
            (&["ADD rootfs.tar /", "-CMD [\"/bin/sh\"]"], 0),
            (&["COPY app /", "-ENTRYPOINT [\"/app\"]"], 0),
            (&["-CMD [\"/app\"]", "COPY app /"], 0),
            (&["-CMD [\"/app\"]"], 0),
            (&[], 0),
        ] {
            assert_eq!(count(steps), expected, "{steps:?}");
        }
    }

    #[test]
    fn a_history_that_does_not_fit_the_layers_says_nothing() {
        let steps = |text: &str| build_steps(format!(r#"{{"history":{text}}}"#).as_bytes());
        let known = steps(
            r#"[{"created_by":"ADD a /"},{"created_by":"CMD a","empty_layer":true},{"created_by":"RUN b"}]"#,
        );
        assert_eq!((count_base_layers(&known, 2), count_base_layers(&known, 3)), (1, 0));
        assert_eq!(count_base_layers(&steps("[{},{}]"), 2), 0);
        for text in ["null", "7", "[7]"] {
            assert_eq!(count_base_layers(&steps(text), 2), 0, "{text}");
        }
    }
}
