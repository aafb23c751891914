//! Searches images by package or vulnerability.

use proto::admin::scan::{SearchHit, SearchHits};

use super::findings::name;
use crate::client::{Client, ClientError};
use crate::output::{columns, warn_if_limited};
use crate::query::percent_encoded;

/// Returns all images with a package, optionally below a version, or with a vulnerability. `wanted` has the package,
/// the version and the vulnerability, in this order.
pub(super) fn find(client: &Client, wanted: [&Option<String>; 3]) -> Result<SearchHits, ClientError> {
    let given = ["package", "below", "vulnerability"].into_iter().zip(wanted);
    let given =
        given.filter_map(|(name, value)| Some(format!("{name}={}", percent_encoded(value.as_ref()?))));
    let query = given.collect::<Vec<_>>().join("&");
    let (mut all, mut after) = (SearchHits::default(), String::new());
    loop {
        let page: SearchHits = client.get(&format!("scans/search?{query}{after}"))?;
        all.hits.extend(page.hits);
        all.not_searched += page.not_searched;
        match page.next {
            Some(next) => after = format!("&after={next}"),
            None => {
                warn_if_limited(&page.teams);
                return Ok(SearchHits { teams: page.teams, ..all });
            }
        }
    }
}

pub(super) fn show(found: &SearchHits) -> String {
    let row = |hit: &SearchHit| {
        let image = name(&hit.repository, &hit.digest, &hit.tags, &hit.index_tags);
        let image = hit.platform.iter().fold(image, |image, platform| format!("{image} {platform}"));
        vec![image, hit.package.clone(), hit.version.clone(), hit.fixed_version.clone().unwrap_or_default()]
    };
    let table = if found.hits.is_empty() {
        let team = found.teams.first().map_or("team/*", |team| team.as_str());
        format!("no scanned image has it; to scan more images: shoal scan run '{team}'\n")
    } else {
        columns(&["IMAGE", "PACKAGE", "VERSION", "FIXED IN"], found.hits.iter().map(row))
    };
    match found.not_searched {
        0 => table,
        count => format!("{table}\n{count} images could not be searched\n"),
    }
}
