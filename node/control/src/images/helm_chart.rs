//! Reads the description and the default values of a Helm chart.

use std::io::Read as _;

use cluster_core::key::RepositoryId;
use flate2::read::GzDecoder;
use proto::admin::images::HelmChart;
use proto::image_manifests::CHART_CONFIGURATION_TYPE;
use proto::manifest::Manifest;
use proto::text_file;
use serde_json::Value;

use super::about::{self, Texts};
use crate::Control;

const CONTENT_TYPE: &str = "application/vnd.cncf.helm.chart.content.v1.tar+gzip";
/// Bytes of a chart that are unpacked in search of its values. Helm writes them near the start.
const MAX_UNPACKED_BYTES: u64 = 8 << 20;
const MAX_VALUES_BYTES: u64 = 512 << 10;

pub(super) fn is_chart(manifest: &Manifest) -> bool {
    manifest.blobs.first().is_some_and(|blob| blob.media_type == CHART_CONFIGURATION_TYPE)
}

/// Also returns the chart's annotations. `None`: no node sends its configuration in time.
pub(super) async fn read(
    control: &Control,
    repository: &RepositoryId,
    manifest: &Manifest,
    with_values: bool,
) -> Option<(HelmChart, Texts)> {
    let configuration = manifest.blobs.first()?;
    let chart: Value = serde_json::from_slice(
        &store::configuration::configuration(&control.store, repository, &configuration.digest).await?,
    )
    .ok()?;
    let text = |name: &str| chart[name].as_str().map(str::to_owned);
    let archive = match manifest.blobs.iter().find(|blob| with_values && blob.media_type == CONTENT_TYPE) {
        Some(content) => {
            store::configuration::configuration(&control.store, repository, &content.digest).await
        }
        None => None,
    };
    let read = HelmChart {
        name: text("name")?,
        version: text("version")?,
        app_version: text("appVersion"),
        description: text("description"),
        values: archive.and_then(|archive| tokio::task::block_in_place(|| values(&archive))),
    };
    Some((read, about::of_chart(&chart)))
}

/// Returns `NAME/values.yaml`, not that of a subchart.
fn values(archive: &[u8]) -> Option<String> {
    let mut archive = tar::Archive::new(GzDecoder::new(archive).take(MAX_UNPACKED_BYTES));
    let is_values =
        |path: &[u8]| path.strip_suffix(b"/values.yaml").is_some_and(|folder| !folder.contains(&b'/'));
    let file = archive.entries().ok()?.map_while(Result::ok).find(|entry| is_values(&entry.path_bytes()))?;
    text_file::read(file, MAX_VALUES_BYTES).ok()
}

#[cfg(test)]
mod tests {
    use flate2::write::GzEncoder;

    use super::*;

    fn chart(files: &[(&str, &[u8])]) -> Vec<u8> {
        let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), flate2::Compression::fast()));
        for (path, content) in files {
            let mut header = tar::Header::new_gnu();
            header.set_size(content.len() as u64);
            archive.append_data(&mut header, path, *content).unwrap();
        }
        archive.into_inner().unwrap().finish().unwrap()
    }

    #[test]
    fn only_the_values_of_the_chart_itself_are_read_within_limits() {
        let (own, of_subchart) =
            (("web/values.yaml", &b"replicas: 1\n"[..]), ("web/charts/db/values.yaml", &b"x"[..]));
        assert_eq!(values(&chart(&[of_subchart, own])).as_deref(), Some("replicas: 1\n"));
        assert_eq!(values(&chart(&[("web/zeros", &vec![0; 9 << 20]), own])), None);
        assert_eq!(values(&chart(&[(own.0, &vec![b'a'; 600 << 10])])), None);
        assert_eq!(values(b"no archive"), None);
    }
}
