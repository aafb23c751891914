//! Tests the certificates that a cluster gets by itself: from its own authority, and from Pebble, the ACME server of
//! Let's Encrypt for tests. Each test has a network of its own, so it can use the ports 80 and 443.

mod acme;
mod balancer;
mod nodes;
mod pebble;
mod private;
