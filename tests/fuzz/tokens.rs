//! Fuzzes the way from a blob to its tokens and back, which must keep every bit.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|blob: &[u8]| {
    let (rebuilt, _) = delta::round_trip(blob).expect("tokens fit their layout");
    assert!(rebuilt == blob);
});
