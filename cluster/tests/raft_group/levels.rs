//! Runs nodes of different releases in one group. A command that one of them does not support must wait, and an entry
//! must never be skipped.

use std::collections::BTreeMap;
use std::time::Duration;

use cluster::{Metadata, Service, Start};
use cluster_core::command::node::{
    AddNode, Admission, CreateJoinToken, DiskState, NodeCommand, NodeInfo, UpdateNode,
};
use cluster_core::command::repository::RepositoryCommand;
use cluster_core::command::{Command, JobChange, JobCommand, Response};
use cluster_core::format_level::SupportedLevels;
use cluster_core::record::{Job, NodeKind};
use cluster_core::state;
use proto::identity::PeerKey;

use crate::support::group::Cluster;
use crate::support::{create, node, repository, wait_until, wait_until_async};

/// Levels of the first release.
const FIRST_RELEASE: SupportedLevels = SupportedLevels { oldest: 2, newest: 6 };
/// Levels of the last release after which a node can return to an older one.
const UP_TO_18: SupportedLevels = SupportedLevels { oldest: 6, newest: 18 };

fn node_info(levels: SupportedLevels) -> NodeInfo {
    let zone = "a".parse().unwrap();
    NodeInfo { addresses: Vec::new(), zone, capacity_bytes: 1, release: "simulated".to_owned(), levels }
}

fn node_command(command: NodeCommand) -> Command {
    Command::Node(Box::new(command))
}

/// Creates the node records.
async fn create_node_records(cluster: &Cluster, levels: SupportedLevels) {
    for id in 1..=3 {
        let (token, secret_hash) = ([id as u8; 16], [id as u8; 32]);
        let create = CreateJoinToken {
            token,
            secret_hash,
            expires_ms: u64::MAX,
            kind: NodeKind::Full,
            repositories: Vec::new(),
            withholds_admin_passwords: false,
            tls_names: Default::default(),
        };
        cluster.leader().propose(node_command(NodeCommand::CreateToken(create))).await.unwrap();
        let admission = if id == 1 { Admission::FirstNode } else { Admission::Token { token, secret_hash } };
        let add = AddNode {
            node: node(id),
            public_key: PeerKey::new([id as u8; 32]),
            region: "r".parse().unwrap(),
            info: node_info(levels),
            incarnation: 1,
            admission,
        };
        let added = cluster.leader().propose(node_command(NodeCommand::Add(add))).await.unwrap();
        assert_eq!(added, Response::NodeAdded { node: node(id) });
    }
    cluster.wait_until_caught_up().await;
}

/// Updates the record of node `id` with the levels that it supports now.
async fn update_levels(cluster: &Cluster, id: u64, levels: SupportedLevels, incarnation: u64) {
    let update = UpdateNode { node: node(id), info: node_info(levels), incarnation, disk: DiskState::Kept };
    wait_until_async("the node to say what it runs", || async {
        let updated = cluster.nodes[&id].propose(node_command(NodeCommand::Update(update.clone()))).await;
        matches!(updated, Ok(Response::NodeUpdated))
    })
    .await;
    cluster.wait_until_caught_up().await;
}

/// Proposes a command of the newest level.
async fn request_collection(metadata: &Metadata) -> Response {
    let request = JobCommand { job: Job::Collection, change: JobChange::RequestUrgent };
    metadata.propose(Command::Job(Box::new(request))).await.unwrap()
}

fn has_request(metadata: &Metadata) -> bool {
    state::job::job(&metadata.read_local().unwrap(), &Job::Collection).unwrap().is_some()
}

async fn write(cluster: &Cluster, name: &str) {
    let written = cluster.leader().propose(create(name)).await.unwrap();
    assert!(matches!(written, Response::RepositoryChanged { .. }), "{written:?}");
    cluster.wait_until_caught_up().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_an_older_node_does_not_know_waits_until_it_is_upgraded() {
    let mut cluster = Cluster::with_versions(3, false, BTreeMap::from([(3, FIRST_RELEASE)])).await;
    create_node_records(&cluster, FIRST_RELEASE).await;
    for id in [1, 2] {
        update_levels(&cluster, id, UP_TO_18, 2).await;
    }
    for metadata in cluster.nodes.values() {
        assert_eq!(request_collection(metadata).await, Response::NotSupportedYet { needed: 7, level: 6 });
    }
    // The older node got none of these commands, and continues.
    write(&cluster, "team/before").await;
    assert_eq!(cluster.nodes[&3].unsupported_entry(), None);
    cluster.stop(3).await;
    cluster.levels.remove(&3);
    cluster.start(3, Start::Resume).await;
    cluster.wait_for_leader().await;
    assert_eq!(
        request_collection(&cluster.leader()).await,
        Response::NotSupportedYet { needed: 7, level: 6 }
    );
    update_levels(&cluster, 3, UP_TO_18, 2).await;
    assert_eq!(request_collection(&cluster.leader()).await, Response::JobChanged);
    cluster.wait_until_caught_up().await;
    assert!(cluster.nodes.values().all(has_request));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_stops_before_an_entry_that_it_does_not_know_and_goes_on_there_with_a_newer_release() {
    let mut cluster = Cluster::with_voters(3).await;
    create_node_records(&cluster, UP_TO_18).await;
    cluster.stop(3).await;
    wait_until("a leader", || cluster.leader_id().is_some()).await;
    assert_eq!(request_collection(&cluster.leader()).await, Response::JobChanged);
    let changed = cluster.leader().status().applied_index;
    cluster.levels.insert(3, FIRST_RELEASE);
    cluster.start(3, Start::Resume).await;
    wait_until("the older node to say why it stops", || cluster.nodes[&3].unsupported_entry().is_some())
        .await;
    let reason = cluster.nodes[&3].unsupported_entry().unwrap();
    assert!(
        reason.contains("has format level 18") && reason.contains("run the release that wrote it"),
        "{reason}"
    );
    // The older node never goes past that entry, even if later ones follow.
    for round in 0..20 {
        let written = cluster.leader().propose(create(&format!("team/later{round}"))).await;
        written.unwrap();
    }
    let last = cluster.leader().status().last_log_index;
    let older = cluster.nodes[&3].status();
    assert!(older.last_log_index < changed && last >= changed + 20, "{older:?}");
    assert!(!has_request(&cluster.nodes[&3]));
    cluster.stop(3).await;
    cluster.levels.remove(&3);
    cluster.start(3, Start::Resume).await;
    cluster.wait_for_leader().await;
    cluster.wait_until_caught_up().await;
    assert!(has_request(&cluster.nodes[&3]));
    assert_eq!(cluster.nodes[&3].unsupported_entry(), None);
}

/// Proposes the creation of a repository through `node`, as for a client that waits.
fn create_through(node: &Metadata, name: &'static str) -> tokio::task::JoinHandle<Response> {
    let node = node.clone();
    tokio::spawn(async move { node.propose_for_client(create(name)).await.unwrap() })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_whose_leader_is_lost_is_answered_and_takes_effect_once() {
    let mut cluster = Cluster::with_voters(3).await;
    create_node_records(&cluster, SupportedLevels::THIS_RELEASE).await;
    // The leader commits the command with the third node, but its reply is lost.
    let (leader, others) = (cluster.leader_id().unwrap(), cluster.followers());
    let (node, third) = (cluster.nodes[&others[0]].clone(), cluster.nodes[&others[1]].clone());
    cluster.net.cut(leader, others[0]);
    let created = create_through(&node, "team/committed");
    wait_until("the third node to have the repository", || {
        let view = third.read_local().unwrap();
        state::repository::repository(&view, &repository("team/committed")).unwrap().is_some()
    })
    .await;
    cluster.kill(leader).await;
    // A second execution would be refused, because the repository exists.
    let response = created.await.unwrap();
    assert!(matches!(response, Response::RepositoryChanged { .. }), "{response:?}");

    // The leader gets the command, but reaches no other node.
    cluster.start(leader, Start::Resume).await;
    cluster.wait_for_leader().await;
    cluster.wait_until_caught_up().await;
    let (leader, others) = (cluster.leader_id().unwrap(), cluster.followers());
    others.iter().for_each(|other| cluster.net.cut(leader, *other));
    let created = create_through(&cluster.nodes[&others[0]], "team/lost");
    let response = created.await.unwrap();
    assert!(matches!(response, Response::RepositoryChanged { .. }), "{response:?}");
    cluster.net.heal();
    cluster.wait_for_leader().await;
    cluster.wait_until_caught_up().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_without_an_answer_do_not_hold_up_later_ones() {
    let cluster = Cluster::with_voters(3).await;
    create_node_records(&cluster, SupportedLevels::THIS_RELEASE).await;
    let (leader, sender) = (cluster.leader_id().unwrap(), cluster.followers()[0]);
    // These requests never arrive, and the leader stays. So no node knows their result before the deadline.
    cluster.net.cut(sender, leader);
    let mut lost = Vec::new();
    for name in ["team/lost1", "team/lost2"] {
        let node = cluster.nodes[&sender].clone();
        lost.push(tokio::spawn(async move { node.propose_for_client(create(name)).await }));
        // So that they are not sent together.
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    cluster.net.heal();
    create_through(&cluster.nodes[&sender], "team/next").await.unwrap();
    // A lost request may have been repeated with success by now, but it has not reached its deadline.
    for command in lost.into_iter().filter(|command| command.is_finished()) {
        assert!(command.await.unwrap().is_ok(), "it waited for the deadline of the others");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn at_the_newest_level_a_lost_request_is_repeated_and_not_executed_again_when_it_arrives() {
    let cluster = Cluster::with_voters(3).await;
    create_node_records(&cluster, SupportedLevels::THIS_RELEASE).await;
    let (leader, follower) = (cluster.leader(), cluster.followers()[0]);
    cluster.net.hold_next_request("team/late");
    let created = cluster.nodes[&follower].propose_for_client(create("team/late")).await.unwrap();
    assert!(matches!(created, Response::RepositoryChanged { .. }), "{created:?}");

    let delete = RepositoryCommand::Delete { repository: repository("team/late"), limit: 1 };
    leader.propose_for_client(Command::Repository(Box::new(delete))).await.unwrap();
    let late = cluster.net.take_held_request().unwrap();
    leader.handle_request(Service::Metadata, node(follower), &late).await;
    let view = leader.read().await.unwrap();
    assert_eq!(state::repository::repository(&view, &repository("team/late")).unwrap(), None);
}
