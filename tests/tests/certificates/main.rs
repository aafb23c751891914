//! Tests the certificates that a cluster gets by itself: from its own authority, and from Pebble, the ACME server of
//! Let's Encrypt for tests. Each test has a network of its own, so it can use the ports 80 and 443.

#![expect(clippy::expect_used, reason = "a test that cannot go on fails")]

mod acme;
mod balancer;
mod nodes;
mod pebble;
mod private;
