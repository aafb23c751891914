//! Structured logs on standard error, filtered by `RUST_LOG`.
//!
//! Without that variable, Shoal logs from `info` and libraries from `warn`. openraft is silent, because it reports each
//! undelivered message as an error; `cluster` logs the events that matter.

mod recent_lines;
mod text_format;

use std::error::Error;
use std::fmt::Write as _;
use std::str::FromStr;
use std::time::{SystemTime, UNIX_EPOCH};

use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::writer::MakeWriterExt as _;

use recent_lines::RecentLinesWriter;
pub use recent_lines::recent_lines;
use text_format::TextFormat;

/// Filter that applies without `RUST_LOG`.
const DEFAULT_FILTER: &str =
    "warn,openraft=off,shoal=info,node_core=info,control=info,blobs=info,cluster=info,peer=info";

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
    let filter = filter.unwrap_or_else(|| EnvFilter::new(DEFAULT_FILTER));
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

/// Copies each filter directive for the crate `shoal` to `node_core` and `control`, because users see them as one
/// program.
fn add_inner_crates(filter: &str) -> String {
    let ours = filter.split(',').filter_map(|directive| directive.trim().strip_prefix("shoal"));
    ours.map(|rest| format!("node_core{rest},control{rest},")).collect::<String>() + filter
}

/// Current time in milliseconds since 1970.
pub fn now_ms() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(now.as_millis()).unwrap_or(u64::MAX)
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
