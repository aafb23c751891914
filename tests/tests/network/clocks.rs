//! The clock of one node jumps, runs at twice the speed, or stops. No acknowledged write may be lost, no read may be
//! stale, and no token may be valid for too long.

use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use tempfile::TempDir;
use tests::clock::{set, use_clock_file};
use tests::cluster::CLUSTER_TIMEOUT;
use tests::http::Client;
use tests::register_load::{RegisterLoad, RegisterOptions};
use tests::wait::wait_for;

use crate::network::dice::Dice;
use crate::network::rig::Rig;
use crate::network::rolling::Pushers;
use crate::network::{report, size};

/// Settings for `libfaketime`: jumps in seconds, twice the speed, a stopped clock, and the right time.
const CLOCKS: [&str; 6] = ["+3600", "-3600", "+34560000", "+0 x2", "2026-01-01 00:00:00", "+0"];
/// Longest time in which a node checks a token, by its own clock. The ranges of expected statuses allow for it.
const MAX_CHECK_SECONDS: i64 = 10;

#[test]
fn a_wrong_clock_of_one_node_has_no_wrong_outcome() {
    let rounds = size(1, 9);
    let held = Duration::from_secs(size(1, 10));
    let mut dice = Dice::new("clocks");
    let place = TempDir::with_prefix("shoal-clock-").expect("a temporary directory");
    let files: Vec<PathBuf> = (0..3).map(|node| place.path().join(node.to_string())).collect();
    files.iter().for_each(|file| set(file, "+0"));
    let rig = Rig::start_with(3, 3, |node, options| use_clock_file(options, &files[node]));
    let load = RegisterLoad::start(
        &rig.clients(),
        RegisterOptions { clients_per_node: 1, ..RegisterOptions::default() },
    );
    let pushers = Pushers::start(&rig.clients(), 2);
    let mut leaders = 0;
    for round in 0..rounds {
        for clock in CLOCKS {
            // The leader's clock matters most, because all commands carry its time.
            let leader = rig.leader(0);
            let node = if round == 0 { leader } else { dice.roll(3) };
            leaders += usize::from(node == leader);
            set(&files[node], clock);
            thread::sleep(held);
            assert_token_is_sound(&rig, node, clock);
            set(&files[node], "+0");
        }
    }
    let history = load.stop_after(300);
    let (journal, counts) = pushers.stop();
    let (pushed, failed) = (counts.pushed.load(Ordering::Relaxed), counts.failed.load(Ordering::Relaxed));
    let verdicts: Vec<_> = (0..3).map(|node| journal.verify_until_available(&rig.client(node), 2)).collect();
    report(
        "clocks",
        &format!(
            "{} wrong clocks, {leaders} of them the leader's: {pushed} images pushed, {failed} failed after \
             retries; {}; {}",
            rounds * CLOCKS.len(),
            verdicts[0],
            crate::network::partitions::summary(&history)
        ),
    );
    assert!(pushed > 0, "no push succeeded, so the test checked nothing");
    verdicts.iter().for_each(|verdict| verdict.assert_intact(String::new));
    history.assert_linearizable();
    rig.assert_no_panics();
}

/// Checks that another node accepts a token from the node with the wrong clock only if the two clocks differ little. A
/// token may be issued at most 60 s in the future, and expires after 300 s. The difference is read from tokens of both
/// nodes, because `libfaketime` keeps the time that a fast clock has gained.
fn assert_token_is_sound(rig: &Rig, node: usize, clock: &str) {
    let token = |node: usize| rig.client(node).token(&["repository:team/clock:pull"]);
    let (other, tested) = ((node + 1) % 3, token(node));
    let client = Client::bearer(rig.client(other).host(), &tested);
    // The other node adopts a new time of the leader at any moment. So its time is read before and after the request.
    let (status, others_time) = wait_for("a request without a jump of the time", CLUSTER_TIMEOUT, || {
        let before = issued(&token(other));
        let status = client.get("/v2/team/clock/tags/list").send_until_available().status;
        let passed = issued(&token(other)) - before;
        if passed.abs() < MAX_CHECK_SECONDS {
            Ok((status, before))
        } else {
            Err(format!("{passed} s passed"))
        }
    });
    let ahead = issued(&tested) - others_time;
    // 404 means that the token is valid, because the repository does not exist.
    let wanted: &[u16] = match ahead {
        -300..=50 => &[404],
        -370..=70 => &[401, 404],
        _ => &[401],
    };
    assert!(
        wanted.contains(&status),
        "status {status} for a token of a node whose clock is {ahead} s ahead ({clock})"
    );
}

/// Returns when a token was issued, in seconds since 1970.
fn issued(token: &str) -> i64 {
    let claims = token.split('.').nth(1).expect("a JWT");
    let claims = URL_SAFE_NO_PAD.decode(claims).expect("base64url");
    let claims: serde_json::Value = serde_json::from_slice(&claims).expect("claims");
    claims["iat"].as_i64().expect("a time")
}
