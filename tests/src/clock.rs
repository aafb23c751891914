//! Changes the clock of a node with `libfaketime`.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use crate::cluster::CLUSTER_TIMEOUT;
use crate::http::Client;
use crate::{Server, ServerOptions, wait_until};

/// Makes the node read its time from `file`, which [`set`] writes.
pub fn use_clock_file(options: &mut ServerOptions, file: &Path) {
    preload(options);
    set_variable(options, "FAKETIME_TIMESTAMP_FILE", &file.to_string_lossy());
    set_variable(options, "FAKETIME_NO_CACHE", "1");
}

/// Like [`use_clock_file`], but a change takes up to a second. Costs much less processor time.
pub fn use_cached_clock_file(options: &mut ServerOptions, file: &Path) {
    preload(options);
    set_variable(options, "FAKETIME_TIMESTAMP_FILE", &file.to_string_lossy());
    set_variable(options, "FAKETIME_CACHE_DURATION", "1");
}

/// Returns the path of `libfaketime`, for `LD_PRELOAD`. The program `faketime` is of no use: it fails whenever a killed
/// node with the same pid has left its semaphore behind.
pub fn library() -> String {
    let library = ["/usr/lib/x86_64-linux-gnu", "/usr/lib/aarch64-linux-gnu"]
        .map(|folder| PathBuf::from(folder).join("faketime/libfaketimeMT.so.1"))
        .into_iter()
        .find(|path| path.is_file())
        .expect("faketime: run tests/install first");
    library.to_string_lossy().into_owned()
}

fn preload(options: &mut ServerOptions) {
    set_variable(options, "LD_PRELOAD", &library());
    // Only the wall clock is changed: not the monotonic clock, and not the times of files.
    set_variable(options, "DONT_FAKE_MONOTONIC", "1");
    set_variable(options, "NO_FAKE_STAT", "1");
    // Without this, libfaketime changes timed waits, and jemalloc's background threads spin.
    set_variable(options, "FAKETIME_FORCE_MONOTONIC_FIX", "0");
}

fn set_variable(options: &mut ServerOptions, name: &str, value: &str) {
    options.environment.push((name.to_owned(), value.to_owned()));
}

/// Sets the clock, such as to `+25h`. With [`use_clock_file`] it takes effect immediately, because the node reads the
/// file at each use of its clock.
pub fn set(file: &Path, clock: &str) {
    let next = file.with_extension("next");
    fs::write(&next, format!("{clock}\n")).expect("a file for the clock");
    fs::rename(&next, file).expect("a file for the clock");
}

/// Moves the clock of a single node ahead by more than the lifetime of a bearer token. Waits until tokens go by the new
/// time, which takes a change of the state and up to a second.
pub fn advance(node: &Server, file: &Path, clock: &str) {
    let earlier = Client::bearer(node.host(), &node.root().token(&[]));
    set(file, clock);
    node.root().push_image("clock", "v1");
    wait_until("the new time", CLUSTER_TIMEOUT, || earlier.get("/v2/").send().status == 401);
}

/// Returns the time on the clock of a node, in whole seconds.
pub fn time_of(node: &Server) -> SystemTime {
    let response = node.root().get("/healthz").send();
    httpdate::parse_http_date(response.header("date").expect("a Date header")).expect("a date")
}
