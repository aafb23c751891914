//! Structured logs on standard error, filtered by `RUST_LOG`.
//!
//! Without that variable, Shoal logs from `info` and libraries from `warn`. openraft is silent, because it reports each
//! undelivered message as an error; `cluster` logs the events that matter.

mod recent_lines;
mod text_format;

use std::error::Error;
use std::fmt::Write as _;
use std::str::FromStr;

use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::writer::MakeWriterExt as _;

use recent_lines::RecentLinesWriter;
pub use recent_lines::recent_lines;
use text_format::TextFormat;

/// Filter that applies without `RUST_LOG`.
const DEFAULT_FILTER: &str = "warn,openraft=off,shoal=info,blobs=info,cluster=info,peer=info";
/// The crates of the data plane that `node_core` uses.
const BELOW_CORE: [&str; 8] =
    ["runtime", "member", "auth", "copies", "store", "gates", "upstream", "outgoing"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    Text,
    /// One JSON object per line.
    Json,
}

impl FromStr for LogFormat {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        match text {
            "text" => Ok(Self::Text),
            "json" => Ok(Self::Json),
            _ => Err(()),
        }
    }
}

/// Starts logging. Call it once.
pub fn start(format: LogFormat) {
    let given = std::env::var(EnvFilter::DEFAULT_ENV).ok();
    let filter = given.and_then(|filter| EnvFilter::try_new(add_inner_crates(&filter)).ok());
    let filter = filter.unwrap_or_else(|| EnvFilter::new(add_inner_crates(DEFAULT_FILTER)));
    let writer = std::io::stderr.and(RecentLinesWriter::default);
    // By default, the library reports a failed write with `eprintln!`, which panics if standard error cannot be written.
    let builder =
        tracing_subscriber::fmt().with_env_filter(filter).with_writer(writer).log_internal_errors(false);
    // This fails only if logging was started before, which can happen in tests. The first format then stays.
    let _ = match format {
        LogFormat::Text => builder.with_ansi(false).event_format(TextFormat).try_init(),
        LogFormat::Json => builder.json().flatten_event(true).try_init(),
    };
}

/// Copies each filter directive for `shoal` or `node_core` to the crates below it, because users see them as one program.
/// The given directives come last, so they win.
fn add_inner_crates(filter: &str) -> String {
    let mut added = String::new();
    for (outer, direct) in [("shoal", &["node_core", "control"][..]), ("node_core", &[])] {
        for rest in filter.split(',').filter_map(|directive| directive.trim().strip_prefix(outer)) {
            added.extend(direct.iter().chain(&BELOW_CORE).map(|name| format!("{name}{rest},")));
        }
    }
    added + filter
}

/// Formats an error and all its sources on one line.
pub fn error_chain(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        // Writing to a String cannot fail.
        let _ = write!(text, ": {cause}");
        source = cause.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use tracing::Level;

    use super::*;

    #[test]
    fn a_level_for_the_program_or_its_core_reaches_the_crates_below() {
        let levels = |filter: &str| {
            let filter: tracing_subscriber::filter::Targets =
                add_inner_crates(filter).parse().expect("a filter");
            ["shoal::app", "control::jobs", "node_core::api", "store::push", "hyper"]
                .map(|target| filter.would_enable(target, &Level::DEBUG))
        };
        assert_eq!(levels(DEFAULT_FILTER), [false; 5]);
        assert_eq!(levels("warn,shoal=debug"), [true, true, true, true, false]);
        assert_eq!(levels("node_core=debug,shoal=info"), [false, false, true, true, false]);
        assert_eq!(levels("store=info,shoal=debug"), [true, true, true, false, false]);
    }
}
