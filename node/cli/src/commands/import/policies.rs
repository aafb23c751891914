//! `shoal import policies`.

use std::path::PathBuf;

use proto::admin::imports::{PolicyImport, PolicyReport, Translated};

use super::ImportArgs;
use crate::client::ClientError;
use crate::commands::verification::remarks;
use crate::output::{columns, count, print, render};
use crate::text_file::{read_json, read_text};

#[derive(Debug, clap::Args)]
pub struct PolicyArgs {
    #[command(flatten)]
    import: ImportArgs,
    /// Store the translations. Settings that exist here stay
    #[arg(long)]
    apply: bool,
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
    let PolicyArgs { import: ImportArgs { name, args }, apply, config, htpasswd, logins } = policies;
    let request = PolicyImport {
        registry: args.registry(),
        name,
        apply,
        zot_config: config.as_deref().map(read_json).transpose()?,
        htpasswd: htpasswd.as_deref().map(read_text).transpose()?,
        logins: logins.as_deref().map(read_text).transpose()?,
    };
    let report: PolicyReport = args.client()?.post_slow("imports/policies", &request)?;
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
    let row = |Translated { kind, item, summary, failure, .. }: &Translated| {
        let text = failure
            .as_ref()
            .map_or_else(|| summary.clone(), |failure| format!("NOT STORED ({summary}): {failure}"));
        vec![kind.clone(), item.clone(), text]
    };
    let (table, total) = (
        columns(&["KIND", "FOR", "SETTING"], report.translated.iter().map(row)),
        report.translated.len() as u64,
    );
    let skipped = remarks("NOT TRANSLATED", &report.skipped);
    match (total, is_applied) {
        (0, _) => format!("{skipped}There is nothing to store.\n"),
        (_, true) => format!("{table}\n{skipped}Stored {}.\n", count(total - failures(report), "setting")),
        (_, false) => {
            format!("{table}\n{skipped}Nothing was changed: --apply stores {}.\n", count(total, "setting"))
        }
    }
}
