//! A server with vulnerability data in the formats that OSV, CISA, NVD and FIRST publish.

use std::collections::BTreeMap;
use std::io::{Cursor, Write as _};
use std::net::TcpStream;
use std::sync::Arc;

use flate2::write::GzEncoder;
use parking_lot::{Condvar, Mutex};
use serde_json::{Value, json};

use crate::content::{json_bytes, sha256};
use crate::mock_server::{MockServer, ReceivedRequest, respond};

pub const KEV: &str = "known_exploited_vulnerabilities.json";
pub const EPSS: &str = "epss_scores-2026-12-20.csv.gz";
pub const CRITICAL_VECTOR: &str = "CVSS:3.1/AV:N/AC:L/PR:N/UI:N/S:U/C:H/I:H/A:H";

/// Wrong response for a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The connection ends after half of the body.
    Cut,
    /// Status 200 with this body.
    Body(Vec<u8>),
    /// Status 429, with `Retry-After`.
    TooManyRequests,
    /// No response until the fault is removed.
    Stall,
}

#[derive(Debug, Default)]
struct Published {
    /// OSV records, by ecosystem and id.
    records: BTreeMap<String, BTreeMap<String, Value>>,
    files: BTreeMap<String, Vec<u8>>,
    faults: BTreeMap<String, Fault>,
    /// Wakes the requests that a [`Fault::Stall`] holds.
    faults_changed: Arc<Condvar>,
    sent_bytes: usize,
    /// Number of calls of [`FeedServer::publish`].
    editions: u32,
}

#[derive(Clone, Debug)]
pub struct FeedServer {
    server: MockServer,
    published: Arc<Mutex<Published>>,
}

/// Returns an OSV record without a severity, about all versions of a package before 2.0.
pub fn advisory(id: &str, ecosystem: &str, package: &str) -> Value {
    json!({"id": id, "affected": [{"package": {"ecosystem": ecosystem, "name": package},
        "ranges": [{"type": "ECOSYSTEM", "events": [{"introduced": "0"}, {"fixed": "2.0"}]}]}]})
}

pub fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut packed = GzEncoder::new(Vec::new(), flate2::Compression::fast());
    packed.write_all(bytes).expect("written");
    packed.finish().expect("packed")
}

pub fn zip_of<'a>(records: impl IntoIterator<Item = &'a Value>) -> Vec<u8> {
    let mut archive = zip::ZipWriter::new(Cursor::new(Vec::new()));
    for record in records {
        let name = format!("{}.json", record["id"].as_str().unwrap_or_default());
        archive.start_file(name, zip::write::SimpleFileOptions::default()).expect("an entry");
        archive.write_all(&json_bytes(record)).expect("written");
    }
    archive.finish().expect("an archive").into_inner()
}

pub fn kev_catalog(cves: &[&str]) -> Vec<u8> {
    let entry = |cve: &&str| {
        json!({"cveID": cve, "vendorProject": "Apache", "product": "Log4j2", "vulnerabilityName": "Remote Code Execution",
            "dateAdded": "2021-12-10", "shortDescription": "", "requiredAction": "", "dueDate": "2021-12-24"})
    };
    let entries: Vec<Value> = cves.iter().map(entry).collect();
    json_bytes(&json!({"catalogVersion": "2026.12.20", "dateReleased": "2026-12-20T17:04:19.9796Z",
        "count": entries.len(), "vulnerabilities": entries}))
}

/// Returns a feed of NVD in which these CVE ids are critical.
fn nvd_feed(cves: &[&str]) -> Vec<u8> {
    let data = json!({"version": "3.1", "vectorString": CRITICAL_VECTOR, "baseScore": 9.8});
    let metrics = json!({"cvssMetricV31": [{"source": "nvd@nist.gov", "type": "Primary", "cvssData": data}]});
    let entry = |cve: &&str| json!({"cve": {"id": cve, "vulnStatus": "Analyzed", "metrics": metrics}});
    let entries: Vec<Value> = cves.iter().map(entry).collect();
    gzip(&json_bytes(&json!({"totalResults": entries.len(), "format": "NVD_CVE", "version": "2.0",
        "timestamp": "2026-12-20T03:00:19.6486366", "vulnerabilities": entries})))
}

impl FeedServer {
    /// Starts a server without files. It answers conditional requests and ranges, as a bucket does.
    pub fn start() -> Self {
        let published = Arc::<Mutex<Published>>::default();
        let shared = published.clone();
        Self { server: MockServer::start(move |request, stream| answer(&shared, request, stream)), published }
    }

    pub fn url(&self) -> String {
        format!("http://{}", self.server.host())
    }

    /// Returns the paths of all requests so far.
    pub fn requested(&self) -> Vec<String> {
        self.server.requests().into_iter().map(|request| request.target).collect()
    }

    /// Returns the bytes of all bodies that were sent since the last call.
    pub fn take_sent_bytes(&self) -> usize {
        std::mem::take(&mut self.published.lock().sent_bytes)
    }

    pub fn file(&self, path: &str) -> Vec<u8> {
        self.published.lock().files[path].clone()
    }

    pub fn set_fault(&self, path: &str, fault: Option<Fault>) {
        let Published { faults, faults_changed, .. } = &mut *self.published.lock();
        faults.remove(path);
        faults.extend(fault.map(|fault| (path.to_owned(), fault)));
        faults_changed.notify_all();
    }

    /// Adds or replaces OSV records. Those without a time get one that is later than all before.
    pub fn publish(&self, records: &[Value]) {
        let published = &mut *self.published.lock();
        published.editions += 1;
        let now = format!("2026-12-20T{:02}:{:02}:00.5Z", published.editions / 60, published.editions % 60);
        for mut record in records.iter().cloned() {
            if record["modified"].is_null() {
                record["modified"] = json!(now);
            }
            let id = record["id"].as_str().expect("an id").to_owned();
            for affected in record["affected"].as_array().into_iter().flatten() {
                let folder =
                    affected["package"]["ecosystem"].as_str().and_then(|name| name.split(':').next());
                let folder = folder.expect("an ecosystem");
                published.files.insert(format!("{folder}/{id}.json"), json_bytes(&record));
                published.records.entry(folder.to_owned()).or_default().insert(id.clone(), record.clone());
            }
        }
        for (folder, records) in &published.records {
            let line = |(id, record): (&String, &Value)| {
                format!("{},{id}\n", record["modified"].as_str().unwrap_or_default())
            };
            let mut lines: Vec<String> = records.iter().map(line).collect();
            lines.sort_by(|a, b| b.cmp(a));
            published.files.insert(format!("{folder}/modified_id.csv"), lines.concat().into_bytes());
            published.files.insert(format!("{folder}/all.zip"), zip_of(records.values()));
        }
        let names: String = published.records.keys().map(|folder| format!("{folder}\n")).collect();
        published.files.insert("ecosystems.txt".to_owned(), names.into_bytes());
    }

    /// Removes a record from all lists and archives. Its own files stay, as at OSV.
    pub fn unlist(&self, id: &str) {
        self.published.lock().records.values_mut().for_each(|records| drop(records.remove(id)));
        self.publish(&[]);
    }

    /// Publishes the feeds. `exploited` have an EPSS probability of 0.94, and `scored` one of 0.00005. NVD rates all of
    /// them as critical.
    pub fn publish_feeds(&self, exploited: &[&str], scored: &[&str]) {
        let files = &mut self.published.lock().files;
        files.insert(KEV.to_owned(), kev_catalog(exploited));
        let rows = exploited.iter().map(|cve| format!("{cve},0.94,1.0\n"));
        let rows: String = rows.chain(scored.iter().map(|cve| format!("{cve},5e-05,0.002\n"))).collect();
        let head = "#model_version:v2026.06.15,score_date:2026-12-20T12:00:24Z\ncve,epss,percentile\n";
        files.insert(EPSS.to_owned(), gzip(format!("{head}{rows}").as_bytes()));
        for year in 2002..2100 {
            let (prefix, other) = (format!("CVE-{year}-"), format!("CVE-{year}-99999"));
            let own = exploited.iter().chain(scored).copied().filter(|cve| cve.starts_with(&prefix));
            let cves: Vec<&str> = own.chain([other.as_str()]).collect();
            files.insert(format!("nvdcve-2.0-{year}.json.gz"), nvd_feed(&cves));
        }
        files.insert("nvdcve-2.0-modified.json.gz".to_owned(), nvd_feed(&[]));
    }
}

fn answer(
    published: &Mutex<Published>,
    request: &ReceivedRequest,
    stream: &mut TcpStream,
) -> std::io::Result<()> {
    let path = request.target.trim_start_matches('/').replace("%20", " ");
    if path == "epss_scores-current.csv.gz" {
        return respond(stream, "302 Found", &[("Location", EPSS)], b"");
    }
    let (file, fault) = {
        let mut published = published.lock();
        let faults_changed = published.faults_changed.clone();
        faults_changed.wait_while(&mut published, |now| now.faults.get(&path) == Some(&Fault::Stall));
        (published.files.get(&path).cloned(), published.faults.get(&path).cloned())
    };
    let Some(file) = file else { return respond(stream, "404 Not Found", &[], b"") };
    let tag = format!("\"{}\"", sha256(&file));
    let last =
        request.header("range").and_then(|range| range.strip_prefix("bytes=0-")?.parse::<usize>().ok());
    let body = &file[..last.map_or(file.len(), |last| file.len().min(last + 1))];
    match fault {
        Some(Fault::Cut) => {
            write!(stream, "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n", file.len())?;
            stream.write_all(&file[..file.len() / 2])
        }
        Some(Fault::Body(body)) => respond(stream, "200 OK", &[("ETag", "\"wrong\"")], &body),
        Some(Fault::TooManyRequests) => {
            respond(stream, "429 Too Many Requests", &[("Retry-After", "900")], b"")
        }
        _ if request.header("if-none-match") == Some(&tag) => respond(stream, "304 Not Modified", &[], b""),
        _ => {
            published.lock().sent_bytes += body.len();
            let range = format!("bytes 0-{}/{}", body.len() - 1, file.len());
            match last {
                Some(_) => {
                    respond(stream, "206 Partial Content", &[("ETag", &tag), ("Content-Range", &range)], body)
                }
                None => respond(stream, "200 OK", &[("ETag", &tag)], body),
            }
        }
    }
}
