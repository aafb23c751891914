//! Tests the console of several nodes: while all work, and while some are down.

use std::time::Instant;

use tests::cluster::{CLUSTER_TIMEOUT, Cluster};
use tests::console::{sign_in_at, submit};
use tests::wait::wait_for;

use crate::console::pages::run_scripts;

#[test]
#[ignore = "needs Chromium: tests/run"]
fn users_stay_signed_in_at_every_node_also_while_others_are_down() {
    let mut cluster = Cluster::start(3);
    let edge = cluster.join_edge(&[]);
    for tag in ["latest", "latest", "v1"] {
        cluster.nodes[0].root().push_image("team/app", tag);
    }
    assert!(cluster.run_shoal(&["prefetch", "set", "team/app:v1", "--edges"]).status.success());
    let leader = cluster.leader();
    let follower = (leader + 1) % 3;
    run_scripts("cluster_scripts", &[&cluster.nodes[leader], &cluster.nodes[follower], &edge], "team/app");

    let (user, password) = (cluster.nodes[0].user(), cluster.nodes[0].password().to_owned());
    let of_edge = sign_in_at(&edge.anonymous(), user, &password);
    cluster.nodes[0].anonymous().get("/access").header("cookie", of_edge).send().assert_status(303);
    let cookie = sign_in_at(&cluster.nodes[1].anonymous(), user, &password);
    let client = cluster.nodes[0].anonymous();
    let get = |path: &str| client.get(path).header("cookie", &cookie).send();
    cluster.nodes[1].kill();
    // Without a new sign-in. If the node led, the others first elect a new leader.
    wait_for("the list of repositories", CLUSTER_TIMEOUT, || {
        let page = get("/repositories");
        assert_ne!(page.status, 303, "the session is valid at every node");
        if page.status == 200 { Ok(()) } else { Err(page.text()) }
    });

    cluster.nodes[2].kill();
    let (page, duration) = wait_for("the page to say that nobody can push", CLUSTER_TIMEOUT, || {
        let started = Instant::now();
        let page = get("/cluster").text();
        if page.contains("Nobody can push") { Ok((page, started.elapsed())) } else { Err(page) }
    });
    println!("without a quorum, the page took {duration:?}");
    for text in ["It shows what it knew", "does not respond", "To do", "shoal "] {
        assert!(page.contains(text), "{text}: {page}");
    }

    let token = page.split(r#"name="token" value=""#).nth(1).and_then(|rest| rest.split('"').next());
    let response = submit(&client, "/sign-out", &cookie, &[("token", token.expect("a form"))]);
    response.assert_status(503);
    let deleted = response.header("set-cookie").unwrap_or_default();
    assert!(
        deleted.contains("Max-Age=0"),
        "the browser forgets the session also without a quorum: {deleted}"
    );
}
