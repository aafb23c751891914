//! The leader is paused and then resumed. A read at this node must then return what another leader has acknowledged
//! meanwhile, or fail.

use std::thread;
use std::time::{Duration, Instant};

use tests::cluster::CLUSTER_TIMEOUT;
use tests::content::{media_type, sha256};
use tests::http::Client;
use tests::raw::{Connection, HttpResponse};
use tests::register_load::{RegisterLoad, RegisterOptions};
use tests::registry::Image;
use tests::wait_until;

use crate::network::dice::Dice;
use crate::network::rig::Rig;
use crate::network::{report, size};

/// Number of requests that wait in the sockets of the paused node.
const WAITING_REQUESTS: usize = 8;

#[test]
fn a_leader_that_was_paused_gives_no_stale_answer() {
    let pauses = size(4, 50);
    let longest = Duration::from_secs(size(4, 15));
    let mut dice = Dice::new("pauses");
    let mut rig = Rig::start(3, 3);
    let load = RegisterLoad::start(
        &rig.clients(),
        RegisterOptions { clients_per_node: 1, ..RegisterOptions::default() },
    );
    let (mut gaps, mut fresh, mut refused, mut replaced) = (Vec::new(), 0, 0, 0);
    for round in 0..pauses {
        // The times vary from a short delay to much longer than the lease.
        let pause = if round == 0 { Duration::from_millis(100) } else { dice.time(longest / 10, longest) };
        let asked = (rig.leader(0) + 1) % 3;
        let leader = rig.leader(asked);
        let survivor = rig.client(rig.others(leader)[round % 2]);
        let (old, new) = (prepare(&rig.client(leader)), prepare(&rig.client(leader)));
        wait_until("the first put", CLUSTER_TIMEOUT, || put(&rig.client(leader), &old).is_some());
        rig.cluster.nodes[leader].pause();
        let began = Instant::now();
        let waiting: Vec<_> = (0..WAITING_REQUESTS).map(|_| send_get(&rig.client(leader))).collect();
        let mut written = false;
        // On a busy machine, an election may take longer than all pauses. At least one pause must see another leader.
        let is_last_chance = replaced == 0 && round + 1 == pauses;
        while began.elapsed() < pause || (is_last_chance && !written && began.elapsed() < CLUSTER_TIMEOUT) {
            if !written && put(&survivor, &new).is_some() {
                written = true;
                gaps.push(began.elapsed());
            }
            thread::sleep(Duration::from_millis(5));
        }
        rig.cluster.nodes[leader].resume();
        let client = rig.client(leader);
        let after = (0..WAITING_REQUESTS).map(|_| send_get(&client).read_response("GET").ok());
        let answers: Vec<Option<HttpResponse>> =
            waiting.into_iter().map(|mut question| question.read_response("GET").ok()).chain(after).collect();
        for answer in answers.into_iter().flatten() {
            match answer.status {
                503 => refused += 1,
                status => {
                    assert_eq!(status, 200, "{}", answer.text());
                    assert!(
                        !written || answer.body == new.manifest,
                        "a stale read after a pause of {pause:?}"
                    );
                    fresh += 1;
                }
            }
        }
        replaced += usize::from(written);
        let answer = client.get(TARGET).send_until_available();
        answer.assert_status(200);
        assert!(!written || answer.body == new.manifest, "a stale read after a pause of {pause:?}");
        fresh += 1;
    }
    let history = load.stop_after(300);
    gaps.sort();
    report(
        "pauses",
        &format!(
            "{pauses} pauses, {replaced} with another leader meanwhile (writes after {:?} median, {:?} most); \
             the woken leader gave {fresh} answers, none stale, and refused {refused}; {} calls recorded",
            gaps.get(gaps.len() / 2),
            gaps.last(),
            history.operations.len()
        ),
    );
    assert!(replaced > 0, "there was no other leader, so the test checked nothing");
    history.assert_linearizable();
    rig.assert_no_panics();
}

const TARGET: &str = "/v2/team/paused/manifests/v1";

/// Pushes the blobs of a new image, but not its manifest.
fn prepare(client: &Client) -> Image {
    let image = Image::new("team/paused");
    client.push_blobs_of(&image);
    image
}

/// Pushes the manifest. Returns its digest if the push was acknowledged.
fn put(client: &Client, image: &Image) -> Option<String> {
    let put = client.put(TARGET).header("Content-Type", media_type::IMAGE).body(image.manifest.clone());
    put.try_send().ok().filter(|answer| answer.status == 201).map(|_| sha256(&image.manifest))
}

/// Sends a request without reading the response.
fn send_get(client: &Client) -> Connection<std::net::TcpStream> {
    let mut connection = Connection::open(client.host()).expect("the kernel accepts for it");
    connection.send(&client.get(TARGET).bytes()).expect("the kernel takes it");
    connection
}
