//! Collects the names in the searched images that a person may have meant.

use std::collections::BTreeSet;

use proto::search::{MAX_EXAMPLES, PackageQuery, VulnerabilityQuery};

/// A shorter text is a part of too many names.
const MIN_PART: usize = 3;

/// The closest names so far, each with its distance from the wanted one.
#[derive(Default)]
pub(super) struct SimilarNames(BTreeSet<(usize, String)>);

impl SimilarNames {
    pub(super) fn add_package(&mut self, query: &PackageQuery, name: &str) {
        let folded = PackageQuery::fold(name);
        self.add(query.names().filter_map(|wanted| package_distance(wanted, &folded)).min(), name);
    }

    pub(super) fn add_id(&mut self, query: &VulnerabilityQuery, id: &str) {
        self.add(typing_mistakes(query.folded(), &VulnerabilityQuery::fold(id), 1), id);
    }

    fn add(&mut self, distance: Option<usize>, name: &str) {
        self.0.extend(distance.map(|distance| (distance, name.to_owned())));
        if self.0.len() > MAX_EXAMPLES {
            self.0.pop_last();
        }
    }

    pub(super) fn into_names(self) -> Vec<String> {
        self.0.into_iter().map(|(_, name)| name).collect()
    }
}

/// Compares folded names without their groups. `None`: they are not similar.
fn package_distance(wanted: &str, name: &str) -> Option<usize> {
    let [wanted, last] = [wanted, name].map(|path| path.rsplit('/').next().unwrap_or(path));
    let is_part = (wanted.len() >= MIN_PART && name.contains(wanted))
        || (last.len() > MIN_PART && wanted.contains(last));
    // One mistake for each four letters, and at most two.
    let mistakes = typing_mistakes(wanted, last, (wanted.len() / 4).min(2));
    mistakes.or_else(|| is_part.then(|| wanted.len().abs_diff(last.len())))
}

fn typing_mistakes(a: &str, b: &str, tolerated: usize) -> Option<usize> {
    let is_close = a.len().abs_diff(b.len()) <= tolerated;
    is_close.then(|| strsim::osa_distance(a, b)).filter(|mistakes| *mistakes <= tolerated)
}
