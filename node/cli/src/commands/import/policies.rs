//! `shoal import policies`.

use std::path::PathBuf;

use proto::admin::imports::{PolicyImport, PolicyReport, Translated};

use super::ImportArgs;
use crate::client::ClientError;
use crate::commands::verification::remarks;
use crate::output::{columns, count, print, render, warn};
use crate::text_file::{read_json, read_text};

#[derive(Debug, clap::Args)]
pub struct PolicyArgs {
    #[command(flatten)]
    import: ImportArgs,
    /// Store the translations. Settings that exist here stay
    #[arg(long)]
    apply: bool,
    /// Include what an earlier --apply has stored and was removed here since, such as revoked robots and grants.
    /// Also include the lifecycle policies of another Shoal
    #[arg(long)]
    again: bool,
    /// zot's configuration in JSON, for its retention rules
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Users with bcrypt hashes, as distribution and zot keep them
    #[arg(long, value_name = "FILE")]
    htpasswd: Option<PathBuf>,
    /// Lines of NAME:SECRET, for Harbor's robots and other logins whose pull secrets should keep working
    #[arg(long, value_name = "FILE")]
    logins: Option<PathBuf>,
}

pub(super) fn run(policies: PolicyArgs) -> Result<String, ClientError> {
    let PolicyArgs { import: ImportArgs { name, args }, apply, again, config, htpasswd, logins } = policies;
    let request = PolicyImport {
        registry: args.registry(),
        name,
        apply,
        again,
        zot_config: config.as_deref().map(read_json).transpose()?,
        htpasswd: htpasswd.as_deref().map(read_text).transpose()?,
        logins: logins.as_deref().map(read_text).transpose()?,
    };
    let report: PolicyReport = args.client()?.post_slow("imports/policies", &request)?;
    report.warnings.iter().for_each(|warning| warn(warning));
    let text = render(args.options.output, &report, |report| describe(report, apply));
    match failures(&report) {
        0 => Ok(text),
        failed => {
            print(&text);
            Err(ClientError::refused(format!(
                "{} not stored: remove the reasons, and apply again",
                count(failed, "setting")
            )))
        }
    }
}

fn failures(report: &PolicyReport) -> u64 {
    report.translated.iter().filter(|translated| translated.failure.is_some()).count() as u64
}

fn describe(report: &PolicyReport, is_applied: bool) -> String {
    let row = |Translated { kind, item, summary, exists, failure, .. }: &Translated| {
        let text = match failure {
            Some(failure) => format!("NOT STORED ({summary}): {failure}"),
            None if *exists => format!("exists here, and stays; the source has: {summary}"),
            None => summary.clone(),
        };
        vec![kind.clone(), item.clone(), text]
    };
    let table = match &report.translated[..] {
        [] => String::new(),
        translated => columns(&["KIND", "FOR", "SETTING"], translated.iter().map(row)) + "\n",
    };
    let new = report.translated.iter().filter(|translated| !translated.exists).count() as u64;
    let result = match (new, is_applied) {
        (0, _) if report.translated.is_empty() => {
            "There is nothing to store. Files of distribution and zot are given with --htpasswd and --config"
                .to_owned()
        }
        (0, _) => "There is nothing to store".to_owned(),
        (_, true) => format!("Stored {}", count(new - failures(report), "setting")),
        (_, false) => format!("Nothing was changed: --apply stores {}", count(new, "setting")),
    };
    format!("{table}{}{result}.\n", remarks("NOT TRANSLATED", &report.skipped))
}
