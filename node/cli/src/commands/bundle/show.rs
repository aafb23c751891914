//! Renders the summary of a bundle.

use std::collections::BTreeMap;

use proto::bundle::{BundledImage, EarlierBundle, Statement};
use proto::deltas::DeltaBytes;
use proto::digest::Digest;
use serde::Serialize;

use crate::output::{Format, bytes, columns, format_time, pairs, render};

/// Output of `export` and `inspect`.
#[derive(Serialize)]
struct Summary {
    id: Digest,
    created_ms: u64,
    source: String,
    signed: String,
    manifests: usize,
    blobs: usize,
    /// Size of all manifests, blobs and deltas.
    bytes: u64,
    deltas: DeltaBytes,
    images: Vec<Row>,
    /// Earlier bundles that must be imported first.
    needs: Vec<RequiredBundle>,
    /// Manifests that an index names but the registry did not have. Only `export` knows them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    absent: Vec<String>,
}

#[derive(Serialize)]
struct Row {
    image: String,
    digest: Digest,
    since: &'static str,
}

/// Blobs that this bundle leaves out or needs as bases of deltas, and the earlier bundle that has them.
#[derive(Serialize)]
pub(super) struct RequiredBundle {
    id: Digest,
    created_ms: u64,
    pub(super) blobs: u64,
    bytes: u64,
}

impl RequiredBundle {
    /// Groups the blobs for which `missing` returns true by the earlier bundle that has them.
    pub(super) fn of(statement: &Statement, missing: impl Fn(&Digest) -> bool) -> Vec<Self> {
        let need = |EarlierBundle { created_ms, id }: &EarlierBundle| Self {
            id: *id,
            created_ms: *created_ms,
            blobs: 0,
            bytes: 0,
        };
        let mut needs: BTreeMap<_, _> =
            statement.earlier.iter().map(|earlier| (earlier.id, need(earlier))).collect();
        let needed = statement.contents.iter().filter_map(|content| match &content.delta {
            Some(delta) => Some((delta.base_digest, (delta.base_size, delta.earlier))),
            None => Some((content.digest, (content.size, content.earlier?))),
        });
        for (size, id) in
            needed.filter(|(digest, _)| missing(digest)).collect::<BTreeMap<_, _>>().into_values()
        {
            if let Some(need) = needs.get_mut(&id) {
                need.blobs += 1;
                need.bytes += size;
            }
        }
        needs.into_values().filter(|need| need.blobs > 0).collect()
    }
}

impl std::fmt::Display for RequiredBundle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (size, id, time) = (bytes(self.bytes), short(&self.id), format_time(self.created_ms));
        write!(f, "{} blobs ({size}) of bundle {id}, made {time}", self.blobs)
    }
}

/// Shortens an id so that people can compare it.
fn short(id: &Digest) -> String {
    id.hex().chars().take(12).collect()
}

/// Returns the image's name as docker writes it.
pub(super) fn name(image: &BundledImage) -> String {
    match &image.tag {
        Some(tag) => format!("{}:{tag}", image.repository),
        None => image.repository.to_string(),
    }
}

/// Compares an image with the earlier bundles that `--since` named.
fn change_since(image: &BundledImage) -> &'static str {
    match image.replaces.as_slice() {
        [] => "new",
        before if before.contains(&image.digest) => "same",
        _ => "changed",
    }
}

pub(super) fn summary(
    output: Format,
    statement: &Statement,
    id: Digest,
    signed: String,
    absent: Vec<String>,
) -> String {
    let manifests = statement.included_contents().filter(|content| !content.manifest_of.is_empty()).count();
    let row =
        |image: &BundledImage| Row { image: name(image), digest: image.digest, since: change_since(image) };
    let mut deltas = DeltaBytes::default();
    let with_delta = statement.contents.iter().filter(|content| content.delta.is_some());
    with_delta.for_each(|content| deltas.add(content.file().size, content.size));
    let summary = Summary {
        id,
        created_ms: statement.created_ms,
        source: statement.source.clone(),
        signed,
        manifests,
        blobs: statement.included_contents().count() - manifests,
        bytes: statement.included_contents().map(|content| content.file().size).sum(),
        deltas,
        images: statement.images.iter().map(row).collect(),
        needs: RequiredBundle::of(statement, |_| true),
        absent,
    };
    render(output, &summary, |summary| {
        let mut rows = vec![
            ("bundle", short(&summary.id)),
            ("made", format_time(summary.created_ms)),
            ("from", summary.source.clone()),
            ("signed", summary.signed.clone()),
            ("manifests", summary.manifests.to_string()),
            ("blobs", summary.blobs.to_string()),
            ("size", bytes(summary.bytes)),
        ];
        rows.extend(summary.deltas.describe(bytes).map(|text| ("deltas", text)));
        rows.extend(summary.needs.iter().map(|need| ("needs", need.to_string())));
        rows.extend(summary.absent.iter().map(|name| ("missing", name.clone())));
        let images = summary.images.iter();
        let images = images.map(|row| vec![row.image.clone(), row.digest.to_string(), row.since.to_owned()]);
        format!("{}\n{}", pairs(rows), columns(&["IMAGE", "DIGEST", "SINCE"], images))
    })
}
