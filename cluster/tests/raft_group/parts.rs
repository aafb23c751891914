//! Follows a cluster with an edge that may see only some repositories. It must get all changes of these, and nothing
//! of the others.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::time::Duration;

use cluster::{FetchEntriesError, Member, Metadata, Start, StateReader};
use cluster_core::command::node::{AddNode, Admission, CreateJoinToken, NodeCommand, NodeInfo};
use cluster_core::command::{Command, Response};
use cluster_core::format_level::SupportedLevels;
use cluster_core::record::NodeKind;
use cluster_core::state::filtered::FilteredState;
use cluster_core::view::View;
use proto::identity::PeerKey;
use proto::repository_pattern::RepositoryPattern;

use crate::support::group::Cluster;
use crate::support::{blob, create, manifest, node, repository, wait_until_async};

const EDGE: u64 = 9;
const FOLLOW_TIMEOUT: Duration = Duration::from_secs(10);

fn node_command(command: NodeCommand) -> Command {
    Command::Node(Box::new(command))
}

/// Admits node `id`: a full node, or an edge that may see only `repositories`.
async fn admit(cluster: &Cluster, id: u64, kind: NodeKind, repositories: Vec<RepositoryPattern>) {
    let (token, secret_hash) = ([id as u8; 16], [id as u8; 32]);
    let create = CreateJoinToken {
        token,
        secret_hash,
        expires_ms: u64::MAX,
        kind,
        repositories,
        withholds_admin_passwords: false,
        tls_names: Default::default(),
    };
    let created = cluster.leader().propose(node_command(NodeCommand::CreateToken(create))).await.unwrap();
    assert_eq!(created, Response::JoinTokenCreated);
    let admission = if id == 1 { Admission::FirstNode } else { Admission::Token { token, secret_hash } };
    let (addresses, release) = (vec![format!("node-{id}:1").parse().unwrap()], "simulated".to_owned());
    let info = NodeInfo {
        addresses,
        zone: "a".parse().unwrap(),
        capacity_bytes: 1,
        release,
        levels: SupportedLevels::THIS_RELEASE,
    };
    let (public_key, region) = (PeerKey::new([id as u8; 32]), "r".parse().unwrap());
    let add = AddNode { node: node(id), public_key, region, info, incarnation: 1, admission };
    let added = cluster.leader().propose(node_command(NodeCommand::Add(add))).await.unwrap();
    assert_eq!(added, Response::NodeAdded { node: node(id) });
}

/// Pushes an image with its own layer.
async fn push(leader: &Metadata, name: &str, number: u32) {
    let content = format!("{name} {number}");
    let (commit, digest) = blob(name, content.as_bytes());
    let tag = format!("v{}", number % 5);
    let image = manifest(name, &tag, format!("{{{content}}}").as_bytes(), &[(digest, content.len() as u64)]);
    for command in [commit, image] {
        leader.propose(command).await.unwrap();
    }
}

/// Index of the last entry that node `id` has applied.
fn applied_index(cluster: &Cluster, id: u64) -> u64 {
    cluster.nodes[&id].status().applied_index
}

/// Returns the state of the edge without Raft's keys, and the expected state.
fn actual_and_expected(
    cluster: &Cluster,
    source: u64,
    part: FilteredState<'_>,
) -> [BTreeMap<Vec<u8>, Vec<u8>>; 2] {
    let (mut has, mut should) = (BTreeMap::new(), BTreeMap::new());
    let edge: StateReader = cluster.nodes[&EDGE].read_local().unwrap();
    edge.scan(b"A", b"zz", &mut |key, value| {
        has.insert(key.to_vec(), value.to_vec());
        ControlFlow::Continue(())
    })
    .unwrap();
    part.scan(&cluster.nodes[&source].read_local().unwrap(), &mut |key, value| {
        should.insert(key.to_vec(), value.to_vec());
        ControlFlow::Continue(())
    })
    .unwrap();
    [has, should]
}

async fn follow(cluster: &Cluster, source: u64) -> Result<(), FetchEntriesError> {
    let member = Member { node: node(source), address: format!("node-{source}") };
    cluster.nodes[&EDGE].fetch_entries(&member, Duration::from_secs(1), FOLLOW_TIMEOUT).await
}

async fn catch_up(cluster: &Cluster, source: u64) {
    wait_until_async("the edge to be current", || async {
        follow(cluster, source).await.unwrap();
        applied_index(cluster, EDGE) == applied_index(cluster, source)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_edge_has_its_part_and_nothing_else_whoever_it_follows() {
    let mut cluster = Cluster::build(2, true).await;
    let repositories = vec![RepositoryPattern::of(repository("a").registry, "team/*").unwrap()];
    let part = FilteredState { repositories: &repositories, withholds_admin_passwords: false };
    admit(&cluster, 1, NodeKind::Full, Vec::new()).await;
    admit(&cluster, 2, NodeKind::Full, Vec::new()).await;
    admit(&cluster, EDGE, NodeKind::Edge, repositories.clone()).await;
    let leader = cluster.leader();
    for name in ["team/app", "team/base", "other"] {
        leader.propose(create(name)).await.unwrap();
    }
    for number in 0..100 {
        push(&leader, if number % 2 == 0 { "team/app" } else { "other" }, number).await;
    }
    cluster.wait_until_caught_up().await;
    cluster.start(EDGE, Start::Join).await;
    catch_up(&cluster, 1).await;
    let [has, should] = actual_and_expected(&cluster, 1, part);
    assert_eq!(has, should);
    assert!(!has.is_empty() && !has.keys().any(|key| key.windows(5).any(|part| part == b"other")));

    let full_bytes = cluster.net.reply_bytes(EDGE);
    let edge = Member { node: node(EDGE), address: String::new() };
    let refused = cluster.nodes[&2].fetch_entries(&edge, Duration::from_secs(1), FOLLOW_TIMEOUT).await;
    assert!(matches!(refused, Err(FetchEntriesError::Refused(_))), "{refused:?}");

    // Any full node can send the changes, even after a restart of the edge.
    for round in 0..12 {
        for number in 0..10 {
            push(&leader, ["team/app", "other", "team/base"][number as usize % 3], 100 + round * 10 + number)
                .await;
        }
        let digest = blob("team/app", format!("team/app {}", 100 + round * 10).as_bytes()).1;
        for name in ["team/app", "other"] {
            let unlink = Command::UnlinkBlob { repository: repository(name), digest };
            leader.propose(unlink).await.unwrap();
        }
        if round == 6 {
            cluster.stop(EDGE).await;
            cluster.start(EDGE, Start::Join).await;
        }
        cluster.wait_until_caught_up_except(EDGE).await;
        let (source, before) = (1 + u64::from(round % 2), cluster.net.reply_bytes(EDGE));
        catch_up(&cluster, source).await;
        let new_bytes = cluster.net.reply_bytes(EDGE) - before;
        assert!(
            new_bytes < full_bytes / 2,
            "{new_bytes} bytes for a few changes, {full_bytes} for all of the part"
        );
        let [has, should] = actual_and_expected(&cluster, source, part);
        assert_eq!(has, should, "round {round}");
    }
}
