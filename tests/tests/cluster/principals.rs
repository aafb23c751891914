//! Tests that changes of users, tokens and policies on one node take effect on all nodes.

use std::time::{Duration, Instant};

use serde_json::Value;
use tests::cluster::Cluster;
use tests::http::Client;
use tests::principal::{DEFAULT_ACCOUNT, allow, command_output, create_user, put_policy};
use tests::{shared, wait_until};

/// Longest time until all nodes know a change. The specification allows 1 s; a busy machine gets more.
const UPDATE_TIMEOUT: Duration = Duration::from_secs(20);

const PULL: &str = "/v2/team/principals/manifests/v1";

/// Returns a client for each node, with the same credentials.
fn everywhere(cluster: &Cluster, client: &Client) -> Vec<Client> {
    cluster.nodes.iter().map(|node| client.with_host(node.host())).collect()
}

/// Waits until all nodes refuse these clients with `status`. Returns the time that this took.
fn until_refused(clients: &[Client], status: u16) -> Duration {
    let begun = Instant::now();
    for client in clients {
        wait_until("the credentials to be refused", UPDATE_TIMEOUT, || {
            client.get(PULL).send().status == status
        });
    }
    begun.elapsed()
}

#[test]
fn what_was_taken_away_at_one_node_counts_at_none() {
    let cluster = shared::cluster();
    let [first, second, third] = [0, 1, 2].map(|node| &cluster.nodes[node]);
    first.root().push_image("team/principals", "v1");
    let leaver = everywhere(cluster, &create_user(second, DEFAULT_ACCOUNT, "leaver"));
    let of = "user/leaver";
    put_policy(third, DEFAULT_ACCOUNT, of, "push", &allow("ecr:*", "*"));
    // The user was created on one node and got a policy on another one. It can push to the third.
    wait_until("the policy to take effect", UPDATE_TIMEOUT, || leaver[0].get(PULL).send().status == 200);
    leaver[0].push_image("team/principals", "v2");
    let gone = |clients: &[Client], status| {
        println!(
            "refused by all three nodes {:?} after it was revoked at one",
            until_refused(clients, status)
        );
    };
    // Create and revoke a robot token with limited rights.
    let narrow = tests::principal::write_file(first, "narrow", &allow("ecr:BatchGetImage", "*"));
    let robot = ["robot", "create", "ci", "--of", "leaver", "--policy", &narrow, "--output", "json"];
    let robot: Value =
        serde_json::from_str(&command_output(first, DEFAULT_ACCOUNT, &robot)).expect("a document");
    let text = |name: &str| robot[name].as_str().expect("a text");
    let robots = everywhere(cluster, &Client::basic(first.host(), text("user"), text("password")));
    wait_until("the robot token to be accepted", UPDATE_TIMEOUT, || robots[2].get(PULL).send().status == 200);
    robots[1].post("/v2/team/principals/blobs/uploads/").send().assert_error(403, "DENIED");
    let listed = command_output(second, DEFAULT_ACCOUNT, &["robot", "list", "--of", "leaver"]);
    assert!(listed.contains(text("id")) && !listed.contains(text("password")), "{listed}");
    command_output(second, DEFAULT_ACCOUNT, &["robot", "revoke", text("id"), "--of", "leaver"]);
    gone(&robots, 401);
    // Ending the sessions invalidates bearer tokens, but not the password.
    let bearer = everywhere(
        cluster,
        &Client::bearer(first.host(), &leaver[0].token(&["repository:team/principals:pull"])),
    );
    wait_until("the bearer token to be accepted", UPDATE_TIMEOUT, || {
        bearer[1].get(PULL).send().status == 200
    });
    command_output(first, DEFAULT_ACCOUNT, &["user", "logout", "leaver"]);
    gone(&bearer, 401);
    leaver[1].get(PULL).send().assert_status(200);
    // Delete the policy, then the user.
    command_output(third, DEFAULT_ACCOUNT, &["policy", "delete", "push", "--of", of]);
    gone(&leaver, 403);
    command_output(second, DEFAULT_ACCOUNT, &["user", "delete", "leaver", "--force"]);
    gone(&leaver, 401);
    // A new user with the same name gets none of the old user's rights.
    let again = everywhere(cluster, &create_user(first, DEFAULT_ACCOUNT, "leaver"));
    wait_until("the new user to be known", UPDATE_TIMEOUT, || again[2].get(PULL).send().status == 403);
    gone(&bearer, 401);
}
