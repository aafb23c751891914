//! Metrics of all edges, by region. No label names an edge.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;

/// Values by region and one more label.
pub type ByRegion = BTreeMap<(String, &'static str), u64>;

#[derive(Debug, Default)]
pub struct EdgeFigures {
    pub states: ByRegion,
    pub problems: ByRegion,
    pub bytes: ByRegion,
}

/// Clones share the figures.
#[derive(Clone, Debug, Default)]
pub struct EdgeMetrics(Arc<Mutex<EdgeFigures>>);

impl EdgeMetrics {
    pub fn set(&self, figures: EdgeFigures) {
        *self.0.lock() = figures;
    }
}

impl Collector for EdgeMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> std::fmt::Result {
        let figures = self.0.lock();
        for (name, help, kind, label, values) in [
            (
                "edges",
                "Edges that are `connected`, `off` as expected, or `away`",
                MetricType::Gauge,
                "state",
                &figures.states,
            ),
            (
                "edge_problems",
                "Edges with a problem. `shoal edge list` names them",
                MetricType::Gauge,
                "kind",
                &figures.problems,
            ),
            (
                "edge_bytes",
                "Bytes of blobs that edges have served from `disk`, or received from their `site`, their \
                 `region`, `other_regions` or `upstream`",
                MetricType::Counter,
                "source",
                &figures.bytes,
            ),
        ] {
            let mut metric = encoder.encode_descriptor(name, help, None, kind)?;
            for ((region, word), value) in values {
                let labels = [("region", region.as_str()), (label, *word)];
                let mut series = metric.encode_family(&labels)?;
                match kind {
                    MetricType::Counter => series.encode_counter::<[(&str, &str); 0], _, u64>(value, None)?,
                    _ => series.encode_gauge(&value.cast_signed())?,
                }
            }
        }
        Ok(())
    }
}
