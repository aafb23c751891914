//! `shoal vulndb`: manages the advisories with which images are scanned. This command reads and uploads them, so that
//! the cluster itself needs no access to the Internet.

use std::fs::File;
use std::io::{BufReader, Cursor};
use std::path::Path;

use advisories::{Import, ImportError, ImportSummary, ShrinkPolicy};
use clap::Subcommand;
use proto::admin::scan::{Advisories, DataSetInfo};

use crate::CommonArgs;
use crate::agent::download_agent;
use crate::client::ClientError;
use crate::output::{columns, render};
use crate::progress::WaitIndicator;
use crate::query::percent_encoded;

/// Largest file that is read from a mirror, in bytes.
const MAX_FILE: u64 = 1 << 30;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Import advisories from a directory, a zip file or a mirror, and scan with them from now on.
    Import {
        /// Advisories as osv.dev publishes them: a directory with ECOSYSTEM/all.zip files, one such zip file, or the
        /// URL of such a directory
        #[arg(value_name = "PATH|URL")]
        from: String,
        /// For a URL: ecosystems to import, such as Debian,Alpine,PyPI [default: all in the mirror's ecosystems.txt]
        #[arg(long, value_name = "NAMES", value_delimiter = ',')]
        ecosystems: Vec<String>,
        /// Import them even if they are older or far fewer than the current ones
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        options: CommonArgs,
    },
    /// Show the current advisories.
    Status(CommonArgs),
    /// Go back to the advisories from before the last import.
    Rollback(CommonArgs),
}

pub(crate) fn run(command: Command) -> Result<String, ClientError> {
    match command {
        Command::Import { from, ecosystems, force, options } => {
            let client = options.client()?;
            let (imported, bytes) = read_advisories(&from, ecosystems)?;
            let advisories: Advisories = client.put(&format!("advisories?force={force}"), &bytes)?;
            let broken = match imported.broken {
                0 => String::new(),
                count => {
                    format!("{count} advisories could not be read: {} …\n", imported.broken_names.join(", "))
                }
            };
            Ok(render(options.output, &advisories, |advisories| show(advisories) + &broken))
        }
        Command::Status(options) => options.get("advisories", show),
        Command::Rollback(options) => options.post("advisories", &(), show),
    }
}

fn read_advisories(from: &str, ecosystems: Vec<String>) -> Result<(ImportSummary, Vec<u8>), ClientError> {
    let broken = |error: ImportError| ClientError::refused(format!("{from}: {error}"));
    let _waiting = WaitIndicator::start(from);
    let mut import = Import::default();
    if from.starts_with("http://") || from.starts_with("https://") {
        download_advisories(&mut import, from.trim_end_matches('/'), ecosystems)?;
    } else if Path::new(from).is_dir() {
        import.add_directory(Path::new(from)).map_err(broken)?;
    } else {
        let zip = File::open(from).map_err(|source| ClientError::File { path: from.into(), source })?;
        import.add_zip(BufReader::new(zip)).map_err(broken)?;
    }
    let mut bytes = Vec::new();
    // Only the node can check whether there are far fewer advisories than before.
    let imported = import.write(None, ShrinkPolicy::Allow, &mut bytes).map_err(broken)?;
    if imported.ecosystems.is_empty() {
        let message = format!("there are no advisories in {from}: it should have <ecosystem>/all.zip");
        return Err(ClientError::refused(message));
    }
    Ok((imported, bytes))
}

fn download_advisories(
    import: &mut Import,
    url: &str,
    mut ecosystems: Vec<String>,
) -> Result<(), ClientError> {
    let agent = download_agent();
    let unreadable = |file: &str, error: &dyn std::error::Error| {
        ClientError::refused(format!("{url}/{file} cannot be read: {error}"))
    };
    let fetch = |file: &str| {
        let response = agent.get(format!("{url}/{file}")).call();
        let body = response
            .and_then(|response| response.into_body().into_with_config().limit(MAX_FILE).read_to_vec());
        body.map_err(|error| unreadable(file, &error))
    };
    if ecosystems.is_empty() {
        let names = String::from_utf8(fetch("ecosystems.txt")?);
        let names = names.map_err(|error| unreadable("ecosystems.txt", &error))?;
        // Lines with a colon name single releases, which are part of their distribution's file.
        let is_ecosystem = |name: &&str| !name.is_empty() && !name.contains(':');
        ecosystems = names.lines().map(str::trim).filter(is_ecosystem).map(str::to_owned).collect();
    }
    for ecosystem in &ecosystems {
        let file = archive_path(ecosystem);
        let added = import.add_zip(Cursor::new(fetch(&file)?));
        added.map_err(|error| ClientError::refused(format!("{file}: {error}")))?;
    }
    Ok(())
}

/// Returns the path of an ecosystem's advisories below the URL of a mirror.
fn archive_path(ecosystem: &str) -> String {
    // Scripts may pass `Red%20Hat`, the only spelling that worked in earlier releases.
    format!("{}/all.zip", percent_encoded(&ecosystem.replace("%20", " ")))
}

fn show(advisories: &Advisories) -> String {
    let Some(current) = &advisories.current else {
        return "there are no advisories: add them with `shoal vulndb import`\n".to_owned();
    };
    let rows = current.records.iter().filter(|(name, _)| !name.contains(':'));
    let table = columns(
        &["ECOSYSTEM", "ADVISORIES"],
        rows.map(|(name, count)| vec![name.clone(), count.to_string()]),
    );
    let line = |what: &str, data: &DataSetInfo| format!("{what}: {} of {}\n", data.digest, data.changed);
    let previous = advisories.previous.as_ref().map(|data| line("before", data)).unwrap_or_default();
    format!("{table}\n{}{previous}", line("now", current))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ecosystems_are_escaped_in_urls() {
        assert_eq!(archive_path("crates.io"), "crates.io/all.zip");
        assert_eq!(archive_path("Red Hat"), "Red%20Hat/all.zip");
        assert_eq!(archive_path("Red%20Hat"), "Red%20Hat/all.zip");
    }
}
