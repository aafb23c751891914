//! Says what a search of the scans has covered, in the same words for the command and the console.

use crate::admin::scan::SearchHits;

/// Maximum number of similar names, and of newer versions, in an answer.
pub const MAX_EXAMPLES: usize = 10;

impl SearchHits {
    /// Adds the following page.
    pub fn append(&mut self, page: Self) {
        self.hits.extend(page.hits);
        self.searched += page.searched;
        self.without_scan += page.without_scan;
        self.not_searched += page.not_searched;
        self.partly_searched += page.partly_searched;
        self.not_affected += page.not_affected;
        for (all, new) in [(&mut self.similar, page.similar), (&mut self.newer_versions, page.newer_versions)]
        {
            for text in new {
                if all.len() < MAX_EXAMPLES && !all.contains(&text) {
                    all.push(text);
                }
            }
        }
        self.next = page.next;
    }

    /// Returns sentences on the images that were searched, and on those that may have a hit although none is listed.
    pub fn summary(&self) -> Vec<String> {
        let images = |count: u64| format!("{count} image{}", if count == 1 { "" } else { "s" });
        let verb = if self.without_scan == 1 { "has" } else { "have" };
        let mut sentences = vec![format!(
            "Searched {}; {} {verb} no scan.",
            images(self.searched),
            images(self.without_scan)
        )];
        for (count, text) in [
            (self.not_searched, "could not be searched: the scan failed or is not finished"),
            (self.partly_searched, "could be searched only in part: see the gaps in the findings"),
            (self.not_affected, "left out: the vulnerability is declared harmless there"),
        ] {
            sentences.extend((count > 0).then(|| format!("{} {text}.", images(count))));
        }
        if !self.newer_versions.is_empty() {
            sentences.push(format!("Left out as not older: {}.", self.newer_versions.join(", ")));
        }
        if let Some(day) = self.advisories_changed.as_deref().and_then(|time| time.get(..10)) {
            sentences.push(format!("Only known vulnerabilities are found; the newest advisory is of {day}."));
        }
        sentences
    }
}
