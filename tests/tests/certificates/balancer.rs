//! A load balancer that passes TCP through, each connection to the next node that accepts it.

use std::io;
use std::net::{Shutdown, TcpListener, TcpStream};
use std::thread;

/// Listens on `address` until the process ends.
pub(crate) fn start(address: &str, nodes: Vec<String>) {
    let listener = TcpListener::bind(address).expect("a free port");
    thread::spawn(move || {
        for (number, client) in listener.incoming().flatten().enumerate() {
            let mut order = nodes.iter().cycle().skip(number % nodes.len()).take(nodes.len());
            let Some(node) = order.find_map(|node| TcpStream::connect(node).ok()) else { continue };
            let copy = |stream: &TcpStream| stream.try_clone().expect("a socket");
            for (mut from, mut to) in [(copy(&client), copy(&node)), (node, client)] {
                thread::spawn(move || {
                    let _ = io::copy(&mut from, &mut to);
                    let _ = to.shutdown(Shutdown::Write);
                });
            }
        }
    });
}
