//! The layers of an image as a graph, and as a table with the build step of each.

use proto::admin::images::LayerInfo;

use crate::chart::Bar;
use crate::text::{count, number, shorten, size};

/// Maximum number of layers in the graph and in the table. Usual images have fewer than 128.
const MAX_LAYERS: usize = 200;

pub(super) struct Layers {
    pub(super) summary: String,
    pub(super) bar: Bar,
    pub(super) rows: Vec<LayerRow>,
    /// Says how many layers are not shown.
    pub(super) rest: Option<String>,
}

pub(super) struct LayerRow {
    pub(super) number: usize,
    /// Colour of the layer in the graph.
    pub(super) color: usize,
    pub(super) size: String,
    pub(super) step: String,
}

impl Layers {
    /// Shows layers, the lowest first.
    pub(super) fn new(layers: &[LayerInfo]) -> Self {
        let total = layers.iter().fold(0_u64, |total, layer| total.saturating_add(layer.size_bytes));
        let shown = &layers[..layers.len().min(MAX_LAYERS)];
        let parts = shown
            .iter()
            .enumerate()
            .map(|(at, layer)| (format!("Layer {}: {}", at + 1, size(layer.size_bytes)), layer.size_bytes));
        let summary = format!("{}, {}", count(layers.len() as u64, "layer"), size(total));
        let title = format!("Sizes of the layers, the lowest on the left: {summary}");
        let bar = Bar::new(title, total, parts);
        let rows = shown.iter().zip(&bar.parts).enumerate().map(|(at, (layer, part))| LayerRow {
            number: at + 1,
            color: part.color,
            size: size(layer.size_bytes),
            step: layer.created_by.as_deref().map_or_else(|| shorten(&layer.media_type), build_step),
        });
        let hidden = layers.len() - shown.len();
        Self {
            rows: rows.collect(),
            rest: (hidden > 0).then(|| format!("{} more layers are not shown.", number(hidden as u64))),
            summary,
            bar,
        }
    }
}

/// Returns a build step as it is written in a Dockerfile, without the additions of Docker and BuildKit.
pub(super) fn build_step(recorded: &str) -> String {
    let step = recorded.trim();
    let step = step.strip_suffix("# buildkit").unwrap_or(step);
    let step = match step.strip_prefix("/bin/sh -c #(nop)") {
        Some(step) => step.trim().to_owned(),
        None => match step.strip_prefix("/bin/sh -c ").or_else(|| step.strip_prefix("RUN /bin/sh -c ")) {
            Some(command) => format!("RUN {}", command.trim()),
            None => step.trim().to_owned(),
        },
    };
    shorten(&step)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn layer(size_bytes: u64, created_by: Option<&str>) -> LayerInfo {
        let (digest, media_type) = (String::new(), "application/x".to_owned());
        LayerInfo { digest, media_type, size_bytes, created_by: created_by.map(str::to_owned) }
    }

    #[test]
    fn steps_look_like_those_of_a_dockerfile() {
        for (recorded, step) in [
            ("/bin/sh -c #(nop)  ADD file:1 in / ", "ADD file:1 in /"),
            ("/bin/sh -c apt-get update", "RUN apt-get update"),
            ("RUN /bin/sh -c make # buildkit", "RUN make"),
            ("COPY . . # buildkit", "COPY . ."),
            ("bazel build ...", "bazel build ..."),
            ("a\u{202e}b\nc", "a[U+202E]b c"),
        ] {
            assert_eq!(build_step(recorded), step);
        }
        assert!(build_step(&"x".repeat(1 << 20)).len() < 300);
    }

    #[test]
    fn the_graph_and_the_table_have_the_same_layers() {
        let layers = Layers::new(&[layer(300, Some("COPY a b")), layer(100, None)]);
        assert_eq!(layers.bar.parts.iter().map(|part| part.width).collect::<Vec<_>>(), [750, 250]);
        let rows: Vec<_> = layers.rows.iter().map(|row| (row.number, row.step.as_str())).collect();
        assert_eq!(rows, [(1, "COPY a b"), (2, "application/x")]);
        assert_eq!((layers.summary.as_str(), layers.rest), ("2 layers, 400 B", None));
    }

    #[test]
    fn absurd_images_have_a_small_page() {
        let layers = Layers::new(&vec![layer(u64::MAX, None); 5000]);
        assert_eq!((layers.rows.len(), layers.bar.parts.len()), (MAX_LAYERS, MAX_LAYERS));
        assert_eq!(layers.rest.as_deref(), Some("4,800 more layers are not shown."));
    }
}
