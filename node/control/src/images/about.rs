//! Finds the description, source, licence and revision of an image among the texts of its pusher. Pure functions.

use std::collections::BTreeMap;

use proto::admin::images::AboutImage;
use serde_json::Value;

/// Characters that are kept of each text.
const MAX_LENGTH: usize = 1000;

// Keys of the OCI image specification (annotations.md), then those of Label Schema, Artifact Hub and Red Hat.
const DESCRIPTION: &[&str] =
    &["org.opencontainers.image.description", "org.label-schema.description", "description"];
const SOURCE: &[&str] = &["org.opencontainers.image.source", "org.label-schema.vcs-url"];
const LICENSE: &[&str] = &["org.opencontainers.image.licenses", "artifacthub.io/license", "licenses"];
const REVISION: &[&str] = &["org.opencontainers.image.revision", "org.label-schema.vcs-ref", "vcs-ref"];

/// Annotations or labels.
pub(super) type Texts = BTreeMap<String, String>;

/// Takes each text from the first of `places` that has it.
pub(super) fn about(places: &[Texts]) -> AboutImage {
    let first = |keys: &[&str]| {
        let texts = places.iter().flat_map(|place| keys.iter().filter_map(|key| place.get(*key)));
        let text = texts.map(|text| text.trim()).find(|text| !text.is_empty())?;
        Some(text.chars().take(MAX_LENGTH).collect())
    };
    AboutImage {
        description: first(DESCRIPTION),
        source: first(SOURCE),
        license: first(LICENSE),
        revision: first(REVISION),
    }
}

/// Returns the metadata of a Helm chart (`Chart.yaml`) as annotations.
pub(super) fn of_chart(chart: &Value) -> Texts {
    let annotations = chart["annotations"].as_object().into_iter().flatten();
    let own = [(DESCRIPTION[0], &chart["description"]), (SOURCE[0], &chart["sources"][0])];
    let all = annotations.map(|(key, value)| (key.as_str(), value)).chain(own);
    all.filter_map(|(key, value)| Some((key.to_owned(), value.as_str()?.to_owned()))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(pairs: &[(&str, &str)]) -> Texts {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn each_text_comes_from_the_first_place_that_has_it() {
        let annotations = texts(&[(DESCRIPTION[0], " own "), (REVISION[0], "")]);
        let labels = texts(&[(DESCRIPTION[0], "base"), ("vcs-ref", "abc"), (SOURCE[0], &"é".repeat(5000))]);
        let found = about(&[annotations, labels]);
        assert_eq!((found.description.as_deref(), found.revision.as_deref()), (Some("own"), Some("abc")));
        assert_eq!((found.source, found.license), (Some("é".repeat(MAX_LENGTH)), None));
    }

    #[test]
    fn a_chart_has_its_own_names_for_them() {
        let chart = serde_json::json!({
            "description": "A shop", "sources": ["https://git.example/shop", "https://other.example"],
            "annotations": {"licenses": "MIT", "number": 1},
        });
        let found = about(&[of_chart(&chart)]);
        assert_eq!(
            [found.description, found.source, found.license].map(Option::unwrap_or_default),
            ["A shop", "https://git.example/shop", "MIT"]
        );
        assert_eq!(about(&[of_chart(&serde_json::json!([1]))]), AboutImage::default());
    }
}
