//! Parses the feeds of CISA, NVD and FIRST, in the formats that they publish.

use std::fmt;
use std::io::{BufReader, ErrorKind, Read};

use flate2::read::MultiGzDecoder;
use serde::de::{Error as _, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::json;

use super::Facts;
use super::error::ImportError;
use super::osv::is_id;
use super::timestamp::Timestamp;
use crate::severity;

/// Maximum size of CISA's catalog and of EPSS's unpacked table, in bytes. They have 2 MB and 12 MB.
const MAX_TABLE_SIZE: u64 = 256 << 20;
/// Maximum unpacked size of a file of NVD, in bytes. The largest has 0.6 GB.
const MAX_NVD_SIZE: u64 = 16 << 30;
/// Maximum number of CVE ids in a file. There are 430,000 in all.
const MAX_ENTRIES: usize = 2_000_000;

pub(super) struct FeedContent {
    /// Time at which the publisher wrote the file.
    pub(super) changed: Timestamp,
    pub(super) facts: Facts,
    /// Ids that the file lists without a fact.
    pub(super) without_fact: Vec<Box<str>>,
}

fn is_cve(id: &str) -> bool {
    id.starts_with("CVE-") && is_id(id)
}

/// Parses `known_exploited_vulnerabilities.json`. A fact is the day on which CISA added the entry.
pub(super) fn parse_kev(file: impl Read) -> Result<FeedContent, ImportError> {
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Catalog {
        date_released: String,
        #[serde(deserialize_with = "bounded")]
        vulnerabilities: Vec<Entry>,
    }
    #[derive(Deserialize)]
    struct Entry {
        #[serde(rename = "cveID")]
        id: String,
        #[serde(rename = "dateAdded")]
        added: proto::day::Day,
    }
    let invalid = |reason: String| ImportError::Format("CISA's catalog in JSON", reason);
    let text = proto::text_file::read(file, MAX_TABLE_SIZE).map_err(|error| match error.kind() {
        ErrorKind::InvalidData => invalid(error.to_string()),
        _ => ImportError::Read(error),
    })?;
    let catalog: Catalog = serde_json::from_str(&text).map_err(|error| invalid(error.to_string()))?;
    let changed = Timestamp::parse(&catalog.date_released).ok_or_else(|| invalid("it has no date".into()))?;
    let entries = catalog.vulnerabilities.into_iter().filter(|entry| is_cve(entry.id.trim()));
    let facts =
        entries.map(|entry| (entry.id.trim().into(), json!(entry.added).to_string().into())).collect();
    Ok(FeedContent { changed, facts, without_fact: Vec::new() })
}

/// Parses `epss_scores-current.csv.gz`. A fact is the probability and the percentile.
pub(super) fn parse_epss(packed: impl Read) -> Result<FeedContent, ImportError> {
    let invalid =
        |reason: &str| ImportError::Format("the table of EPSS, packed with gzip", reason.to_owned());
    let mut text = String::new();
    let read = MultiGzDecoder::new(packed).take(MAX_TABLE_SIZE + 1).read_to_string(&mut text);
    if read.map_err(|error| invalid(&error.to_string()))? as u64 > MAX_TABLE_SIZE {
        return Err(ImportError::TooLarge);
    }
    let mut lines = text.lines();
    // Such as `#model_version:v2026.06.15,score_date:2026-11-21T12:00:24Z`.
    let date = lines.next().and_then(|comment| comment.strip_prefix('#')?.split_once("score_date:"));
    let changed = date.and_then(|(_, date)| Timestamp::parse(date));
    let changed = changed.ok_or_else(|| invalid("its first line has no score_date"))?;
    let titles: Vec<&str> = lines.next().unwrap_or_default().split(',').collect();
    let columns = ["cve", "epss", "percentile"].map(|name| titles.iter().position(|title| *title == name));
    let [Some(cve), Some(probability), Some(percentile)] = columns else {
        return Err(invalid("it lacks the columns cve, epss and percentile"));
    };
    let row = |line: &str| {
        let cells: Vec<&str> = line.split(',').collect();
        let share =
            |column: usize| cells.get(column)?.parse().ok().filter(|share: &f64| (0.0..=1.0).contains(share));
        let id = cells.get(cve).filter(|id| is_cve(id))?;
        Some(((*id).into(), json!([share(probability)?, share(percentile)?]).to_string().into()))
    };
    let facts: Option<Facts> = lines.filter(|line| !line.is_empty()).take(MAX_ENTRIES).map(row).collect();
    let facts = facts.ok_or_else(|| invalid("a line has no CVE id with two numbers from 0 to 1"))?;
    Ok(FeedContent { changed, facts, without_fact: Vec::new() })
}

/// Parses a JSON 2.0 feed of NVD. A fact is a CVSS vector, or the severity in words if there is only a vector of
/// version 2.
pub(super) fn parse_nvd(packed: impl Read) -> Result<FeedContent, ImportError> {
    #[derive(Deserialize)]
    struct NvdFeed {
        timestamp: String,
        #[serde(deserialize_with = "bounded")]
        vulnerabilities: Vec<NvdRating>,
    }
    let invalid = |reason: String| ImportError::Format("a JSON 2.0 feed of NVD, packed with gzip", reason);
    let file = BufReader::new(MultiGzDecoder::new(packed).take(MAX_NVD_SIZE));
    let feed: NvdFeed = serde_json::from_reader(file).map_err(|error| invalid(error.to_string()))?;
    let changed = Timestamp::parse(&feed.timestamp).ok_or_else(|| invalid("it has no date".into()))?;
    let mut content = FeedContent { changed, facts: Facts::new(), without_fact: Vec::new() };
    for NvdRating { id, rating } in feed.vulnerabilities.into_iter().filter(|entry| is_cve(&entry.id)) {
        match rating {
            Some(rating) => drop(content.facts.insert(id.into(), json!(rating).to_string().into())),
            None => content.without_fact.push(id.into()),
        }
    }
    Ok(content)
}

#[derive(Deserialize)]
#[serde(from = "NvdItem")]
struct NvdRating {
    id: String,
    rating: Option<String>,
}

#[derive(Deserialize)]
struct NvdItem {
    cve: NvdCve,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct NvdCve {
    id: String,
    #[serde(default)]
    vuln_status: String,
    #[serde(default)]
    metrics: NvdMetrics,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct NvdMetrics {
    cvss_metric_v31: Vec<NvdMetric>,
    cvss_metric_v40: Vec<NvdMetric>,
    cvss_metric_v30: Vec<NvdMetric>,
    cvss_metric_v2: Vec<NvdMetric>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct NvdMetric {
    /// `Primary` for NVD's own analysis, `Secondary` for that of others.
    #[serde(default)]
    r#type: String,
    cvss_data: NvdCvss,
    /// Only in version 2.
    base_severity: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct NvdCvss {
    vector_string: String,
}

impl From<NvdItem> for NvdRating {
    fn from(NvdItem { cve }: NvdItem) -> Self {
        let NvdMetrics { cvss_metric_v31, cvss_metric_v40, cvss_metric_v30, cvss_metric_v2 } = cve.metrics;
        let metrics = [cvss_metric_v31, cvss_metric_v40, cvss_metric_v30].into_iter().flatten();
        let valid = metrics.filter(|metric| severity::score(&metric.cvss_data.vector_string).is_some());
        let vector = valid.min_by_key(|metric| metric.r#type != "Primary");
        let mut words = cvss_metric_v2.into_iter().filter_map(|metric| metric.base_severity);
        let rating = vector.map(|metric| metric.cvss_data.vector_string);
        let rating = rating.or_else(|| words.find(|word| severity::from_word(word).is_some()));
        Self { id: cve.id, rating: rating.filter(|_| cve.vuln_status != "Rejected") }
    }
}

/// Reads a list of at most [`MAX_ENTRIES`].
fn bounded<'de, D: Deserializer<'de>, T: Deserialize<'de>>(from: D) -> Result<Vec<T>, D::Error> {
    struct Entries<T>(Vec<T>);
    impl<'de, T: Deserialize<'de>> Visitor<'de> for Entries<T> {
        type Value = Vec<T>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a list of vulnerabilities")
        }

        fn visit_seq<A: SeqAccess<'de>>(mut self, mut list: A) -> Result<Vec<T>, A::Error> {
            while let Some(entry) = list.next_element()? {
                if self.0.len() == MAX_ENTRIES {
                    return Err(A::Error::custom("it has too many entries"));
                }
                self.0.push(entry);
            }
            Ok(self.0)
        }
    }
    from.deserialize_seq(Entries(Vec::new()))
}
