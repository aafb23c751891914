//! Tests slow clients: the server must limit how long they keep a connection, and how much memory they use.
//!
//! Each check waits for a timeout of its own server, so all checks run in parallel: the first test starts them all, and
//! each test waits for the result of its check.

mod connections;
mod transfers;

use std::collections::HashMap;
use std::sync::LazyLock;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use parking_lot::Mutex;
use tests::{Server, ServerOptions, shared};

/// The server's time limit of 10 s, and some time for a busy machine.
const TEN_SECONDS: Duration = Duration::from_secs(30);

const ROWS: [(&str, fn()); 11] = [
    ("silent sockets", connections::silent_sockets),
    ("slow head", connections::slow_head),
    ("silent sockets before TLS", connections::silent_sockets_before_tls),
    ("pipeline", connections::pipeline),
    ("dribbled bodies", transfers::dribbled_bodies),
    ("one byte a second", transfers::one_byte_a_second),
    ("continue", transfers::continue_then_silence),
    ("promised document", transfers::promised_document),
    ("readers", transfers::readers_that_take_nothing),
    ("dribbling readers", transfers::readers_of_one_byte_a_second),
    ("half closed", connections::half_closed),
];

/// Waits for a row. Panics with its message if it failed.
fn wait_for(name: &str) {
    static RUNNING: LazyLock<Mutex<HashMap<&str, JoinHandle<()>>>> = LazyLock::new(|| {
        Mutex::new(ROWS.into_iter().map(|(name, row)| (name, thread::spawn(row))).collect())
    });
    let row = RUNNING.lock().remove(name).expect("a row of this name");
    if let Err(panic) = row.join() {
        // The test that started all rows has the row's output.
        let text = panic.downcast_ref::<String>().map(String::as_str);
        panic!("{}", text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no text"));
    }
}

/// Starts a server that runs until the process ends. The first login costs memory, so it happens here.
fn own_server(options: ServerOptions) -> &'static Server {
    let is_plain = !options.tls;
    let server = shared::start(options);
    if is_plain {
        server.root().get("/v2/").send().assert_status(200);
    }
    server
}
