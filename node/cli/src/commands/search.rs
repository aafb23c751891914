//! Searches images by package or vulnerability.

use proto::admin::scan::{SearchHit, SearchHits};

use super::findings::all_names;
use crate::client::{Client, ClientError};
use crate::output::{columns, warn, warn_if_limited};
use crate::query::percent_encoded;

/// Returns all images with a package, optionally below a version, or with a vulnerability. `wanted` has the package,
/// the version and the vulnerability, in this order.
pub(super) fn find(client: &Client, wanted: [&Option<String>; 3]) -> Result<SearchHits, ClientError> {
    let given = ["package", "below", "vulnerability"].into_iter().zip(wanted);
    let given =
        given.filter_map(|(name, value)| Some(format!("{name}={}", percent_encoded(value.as_ref()?))));
    let query = given.collect::<Vec<_>>().join("&");
    let mut all: SearchHits = client.get(&format!("scans/search?{query}"))?;
    while let Some(next) = all.next.take() {
        all.append(client.get(&format!("scans/search?{query}&after={next}"))?);
    }
    warn_if_limited(&all.teams);
    if all.is_limited && all.teams.is_empty() {
        warn("note: this covers only the repositories whose findings you may read");
    }
    Ok(all)
}

pub(super) fn show(found: &SearchHits) -> String {
    let row = |hit: &SearchHit| {
        let image = all_names(&hit.repository, &hit.digest, &hit.tags, &hit.index_tags);
        let image = hit.platform.iter().fold(image, |image, platform| format!("{image} {platform}"));
        vec![image, hit.package.clone(), hit.version.clone(), hit.fixed_version.clone().unwrap_or_default()]
    };
    let table = match (found.hits.is_empty(), found.searched) {
        (true, 0) => "There is no scanned image to search, so the answer is unknown.\n".to_owned(),
        (true, _) => "None of the images that were searched has it.\n".to_owned(),
        (false, _) => {
            columns(&["IMAGE", "PACKAGE", "VERSION", "FIXED IN"], found.hits.iter().map(row)) + "\n"
        }
    };
    let mut lines = found.summary();
    if !found.similar.is_empty() {
        lines.push(format!("Similar names: {}", found.similar.join(", ")));
    }
    if found.without_scan + found.not_searched > 0 {
        let team = found.teams.first().map_or("team/*", |team| team.as_str());
        lines.push(format!("To scan more images: shoal scan run '{team}'"));
    }
    format!("{table}{}\n", lines.join("\n"))
}
