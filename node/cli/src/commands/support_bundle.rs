//! `shoal support-bundle`: writes the state of a cluster into one file for support, without secrets.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use flate2::Compression;
use flate2::write::GzEncoder;
use proto::admin::support::SupportReport;
use proto::admin::{NodeHealth, Status};
use serde::Serialize;
use serde_json::Value;

use crate::CommonArgs;
use crate::atomic_file::write_atomically;
use crate::client::{Client, ClientError};
use crate::output::render;

/// Documents about the whole cluster, with their paths in the admin API.
const CLUSTER_DOCUMENTS: [&str; 3] = ["status", "nodes", "jobs"];

#[derive(Debug, clap::Args)]
pub struct SupportBundleArgs {
    /// File to write, a compressed archive such as shoal-support.tar.gz
    #[arg(value_name = "FILE")]
    file: PathBuf,
    #[command(flatten)]
    options: CommonArgs,
}

/// Result of the command.
#[derive(Serialize)]
struct Written {
    file: PathBuf,
    /// Files in the archive.
    contents: Vec<String>,
    /// Files that could not be read, with the reasons.
    missing: Vec<String>,
}

/// Files of the archive by their names, and what could not be read.
#[derive(Default)]
struct Contents {
    files: BTreeMap<String, String>,
    missing: Vec<String>,
}

pub(crate) fn run(args: &SupportBundleArgs) -> Result<String, ClientError> {
    let Contents { mut files, missing } = collect(&args.options.client()?)?;
    files.insert("missing.txt".to_owned(), lines(&missing));
    write(&args.file, &files)?;
    let written = Written { file: args.file.clone(), contents: files.into_keys().collect(), missing };
    Ok(render(args.options.output, &written, describe))
}

/// Reads the cluster's documents and the report of each node. A node that does not respond is missing in the archive.
fn collect(client: &Client) -> Result<Contents, ClientError> {
    let status: Status = client.get("status")?;
    let mut contents = Contents::default();
    for path in CLUSTER_DOCUMENTS {
        match client.get::<Value>(path) {
            Ok(document) => _ = contents.files.insert(format!("{path}.json"), json(&document)),
            Err(error) => contents.missing.push(format!("{path}: {error}")),
        }
    }
    for NodeHealth { id, applied_index, .. } in &status.nodes {
        if applied_index.is_none() {
            contents.missing.push(format!("node {id}: it does not respond"));
            continue;
        }
        match client.get::<SupportReport>(&format!("support?node={id}")) {
            Ok(report) => contents.files.extend(node_files(&report)),
            Err(error) => contents.missing.push(format!("node {id}: {error}")),
        }
    }
    Ok(contents)
}

fn node_files(report: &SupportReport) -> [(String, String); 4] {
    let SupportReport { node, release, settings, metrics, log } = report;
    [
        (format!("{node}/release.txt"), format!("shoal {release}\n")),
        (format!("{node}/settings.json"), json(settings)),
        (format!("{node}/metrics.txt"), metrics.clone()),
        (format!("{node}/log.txt"), lines(log)),
    ]
}

fn json(document: &impl Serialize) -> String {
    // Cannot fail: all keys are texts.
    serde_json::to_string_pretty(document).unwrap_or_default() + "\n"
}

fn lines(lines: &[String]) -> String {
    lines.iter().map(|line| format!("{line}\n")).collect()
}

fn write(path: &Path, files: &BTreeMap<String, String>) -> Result<(), ClientError> {
    let failed =
        |error: io::Error| ClientError::refused(format!("{} cannot be written: {error}", path.display()));
    write_atomically(path, failed, |file| {
        let mut archive = tar::Builder::new(GzEncoder::new(file, Compression::default()));
        for (name, text) in files {
            let mut header = tar::Header::new_gnu();
            header.set_size(text.len() as u64);
            header.set_mode(0o600);
            archive.append_data(&mut header, name, text.as_bytes()).map_err(failed)?;
        }
        archive.into_inner().and_then(GzEncoder::finish).map_err(failed)?;
        Ok(())
    })
}

fn describe(written: &Written) -> String {
    let missing: String = written.missing.iter().map(|missing| format!("missing: {missing}\n")).collect();
    format!(
        "{missing}{} has {} files. They have no passwords, keys and tokens, but names of users, repositories and \
         addresses: read them before you send them.\n",
        written.file.display(),
        written.contents.len()
    )
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use flate2::read::GzDecoder;

    use super::*;

    #[test]
    fn the_archive_has_all_files() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("support.tar.gz");
        let report = SupportReport {
            node: "ab12".to_owned(),
            release: "1.2.3".to_owned(),
            settings: BTreeMap::from([("zone".to_owned(), "b".to_owned())]),
            metrics: "shoal_ready 1\n".to_owned(),
            log: vec!["one".to_owned(), "two".to_owned()],
        };
        let files = BTreeMap::from(node_files(&report));
        write(&path, &files).unwrap();
        let mut archive = tar::Archive::new(GzDecoder::new(std::fs::File::open(&path).unwrap()));
        let read = archive.entries().unwrap().map(|entry| {
            let (mut entry, mut text) = (entry.unwrap(), String::new());
            entry.read_to_string(&mut text).unwrap();
            (entry.path().unwrap().display().to_string(), text)
        });
        assert_eq!(read.collect::<BTreeMap<String, String>>(), files);
        assert_eq!(files["ab12/log.txt"], "one\ntwo\n");
    }
}
