//! Runs several nodes: all of them get each acknowledged write, whichever node fails.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use cluster::{Metadata, ProposeError, ReadError, Service, Start};
use cluster_core::command::Response;
use cluster_core::state;

use crate::support;
use crate::support::group::Cluster;
use crate::support::{create, node, repository, wait_until_async};

async fn write(metadata: &Metadata, name: &str) {
    let linked = metadata.propose(create(name)).await.unwrap();
    assert!(matches!(linked, Response::RepositoryChanged { .. }), "{linked:?}");
}

async fn has_repository(metadata: &Metadata, name: &str) -> bool {
    let view = metadata.read().await.unwrap();
    state::repository::repository(&view, &repository(name)).unwrap().is_some()
}

/// Writes until a write succeeds, and returns the time that this took.
async fn time_until_writable(metadata: &Metadata, name: &str) -> Duration {
    let started = Instant::now();
    wait_until_async("a write", || async { metadata.propose(create(name)).await.is_ok() }).await;
    started.elapsed()
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_written_through_any_node_is_read_at_every_other() {
    let cluster = Cluster::with_voters(3).await;
    for n in 0..60u64 {
        let name = format!("team/r{n}");
        write(&cluster.nodes[&(n % 3 + 1)], &name).await;
        for metadata in cluster.nodes.values() {
            assert!(has_repository(metadata, &name).await, "{name}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn after_the_loss_of_the_leader_the_others_go_on() {
    let mut cluster = Cluster::with_voters(3).await;
    write(&cluster.leader(), "team/before").await;
    for round in 0..3 {
        let leader = cluster.leader_id().unwrap();
        let other = cluster.nodes[&cluster.followers()[0]].clone();
        let killed = Instant::now();
        cluster.kill(leader).await;
        let stopped = killed.elapsed();
        time_until_writable(&other, &format!("team/after{round}")).await;
        println!("leader killed: writes after {:?} (of which {stopped:?} to stop it)", killed.elapsed());
        assert!(has_repository(&other, "team/before").await);
        cluster.start(leader, Start::Resume).await;
        cluster.wait_for_leader().await;
        cluster.wait_until_caught_up().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_minority_acknowledges_and_reads_nothing_and_converges() {
    let cluster = Cluster::with_voters(3).await;
    let old = cluster.leader_id().unwrap();
    let others = cluster.followers();
    cluster.net.isolate(old, &others);
    let alone = &cluster.nodes[&old];
    let (written, read) = tokio::join!(alone.propose(create("team/lost")), alone.read());
    assert!(matches!(written, Err(ProposeError::Unavailable(_))), "{written:?}");
    assert!(matches!(read, Err(ReadError::Unavailable(_))), "{read:?}");
    time_until_writable(&cluster.nodes[&others[0]], "team/kept").await;
    assert!(alone.propose(create("team/lost")).await.is_err());
    cluster.net.heal();
    cluster.wait_for_leader().await;
    cluster.wait_until_caught_up().await;
    assert!(has_repository(alone, "team/kept").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_was_cut_off_comes_back_without_unseating_the_leader() {
    let cluster = Cluster::with_voters(3).await;
    let (leader, away) = (cluster.leader_id().unwrap(), cluster.followers()[0]);
    let term = cluster.leader().status().term;
    cluster.net.isolate(away, &[1, 2, 3]);
    let refused = cluster.nodes[&away].propose(create("team/x")).await;
    assert!(matches!(refused, Err(ProposeError::Unavailable(_))));
    write(&cluster.nodes[&leader], "team/meanwhile").await;
    cluster.net.heal();
    cluster.wait_until_caught_up().await;
    assert_eq!((cluster.leader_id(), cluster.leader().status().term), (Some(leader), term));
    assert!(has_repository(&cluster.nodes[&away], "team/meanwhile").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_learner_gets_a_snapshot_through_lost_chunks_and_converges() {
    let mut cluster = Cluster::build(1, true).await;
    let leader = cluster.leader();
    leader.propose(create("team/app")).await.unwrap();
    for n in 0..400u32 {
        let content = vec![n as u8; 16 << 10];
        let content = [&n.to_be_bytes()[..], &content].concat();
        let put = support::manifest("team/app", &format!("v{n}"), &content, &[]);
        leader.propose(put).await.unwrap();
    }
    support::wait_until("the log is cut", || leader.status().purged_index > 0).await;
    cluster.net.lose_large(512 << 10);
    cluster.join(2).await;
    cluster.wait_until_caught_up().await;
    println!("chunks lost on the way: {}", cluster.net.large_lost());
    assert!(cluster.net.large_lost() >= 3);
    let view = cluster.nodes[&2].read().await.unwrap();
    assert_eq!(state::tag::tags(&view, &repository("team/app"), None, 1000).unwrap().items.len(), 400);
    cluster.stop(2).await;
    cluster.start(2, Start::Resume).await;
    cluster.wait_until_caught_up().await;
}

#[tokio::test(start_paused = true)]
async fn a_large_entry_crosses_a_slow_link_once_although_writes_go_on() {
    const SIZE: usize = 1 << 20;
    let mut cluster = Cluster::with_voters(1).await;
    let leader = cluster.leader();
    write(&leader, "team/app").await;
    cluster.join(2).await;
    cluster.wait_until_caught_up().await;
    cluster.net.limit_rate(512 << 10);
    leader.propose(support::manifest("team/app", "large", &vec![b' '; SIZE], &[])).await.unwrap();
    for n in 0..20 {
        write(&leader, &format!("team/r{n}")).await;
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    cluster.wait_until_caught_up().await;
    assert!(has_repository(&cluster.nodes[&2], "team/r19").await);
    assert_eq!(cluster.net.request_bytes(2) / SIZE, 1, "times that the large entry was sent");
}

#[tokio::test(flavor = "multi_thread")]
async fn all_restart_from_disk() {
    let mut cluster = Cluster::with_voters(3).await;
    write(&cluster.leader(), "team/before").await;
    cluster.wait_until_caught_up().await;
    for id in 1..=3 {
        cluster.kill(id).await;
    }
    for id in 1..=3 {
        cluster.start(id, Start::Resume).await;
    }
    cluster.wait_for_leader().await;
    time_until_writable(&cluster.nodes[&2], "team/after").await;
    assert!(
        has_repository(&cluster.nodes[&3], "team/before").await
            && has_repository(&cluster.nodes[&1], "team/after").await
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_stops_hands_over() {
    for size in [3, 5] {
        let mut cluster = Cluster::with_voters(size).await;
        for round in 0..3 {
            let leader = cluster.leader_id().unwrap();
            let other = cluster.nodes[&cluster.followers()[0]].clone();
            let started = Instant::now();
            let (_, ()) = tokio::join!(time_until_writable(&other, "team/first"), cluster.stop(leader));
            let gap = time_until_writable(&other, &format!("team/h{round}")).await;
            println!(
                "{size} voters, round {round}: stopped and writable after {:?}, last gap {gap:?}",
                started.elapsed()
            );
            cluster.start(leader, Start::Resume).await;
            cluster.wait_for_leader().await;
            cluster.wait_until_caught_up().await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_status_of_a_former_leader_names_its_successor_at_once() {
    let cluster = Cluster::with_voters(3).await;
    for _ in 0..3 {
        // Longer than any lease, so that the leader has heard from no other one lately.
        tokio::time::sleep(Duration::from_secs(2)).await;
        let (former, successor) = (cluster.leader(), cluster.followers()[0]);
        assert!(former.transfer_leadership(Some(node(successor))).await);
        assert_eq!(former.status().leader, Some(successor));
        cluster.wait_for_leader().await;
        cluster.wait_until_caught_up().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_successor_that_is_down_or_has_no_space_causes_no_election() {
    let mut cluster = Cluster::with_voters(3).await;
    let (leader, successor) = (cluster.leader(), cluster.followers()[0]);
    let term = leader.status().term;
    cluster.stop(successor).await;
    assert!(!leader.transfer_leadership(Some(node(successor))).await);
    cluster.low_disks.insert(successor);
    cluster.start(successor, Start::Resume).await;
    assert!(!leader.transfer_leadership(Some(node(successor))).await);
    write(&leader, "team/app").await;
    assert_eq!(leader.status().term, term);
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_has_lost_its_log_or_only_the_end_of_it_catches_up() {
    // The second is the result of a power cut after the state was synced, but not the log.
    for lost in ["", "log"] {
        let (mut cluster, old) = (Cluster::with_voters(3).await, tempfile::tempdir().unwrap());
        let (leader, id) = (cluster.leader(), cluster.followers()[0]);
        let (term, dir) = (leader.status().term, cluster.dir(id).join(lost));
        let copy = |from: &Path, to: &Path| {
            std::fs::remove_dir_all(to).unwrap();
            assert!(Command::new("cp").arg("-aT").args([from, to]).status().unwrap().success());
        };
        cluster.stop(id).await;
        copy(&dir, old.path());
        cluster.start(id, Start::Resume).await;
        write(&leader, "team/before").await;
        cluster.wait_until_caught_up().await;
        cluster.stop(id).await;
        copy(old.path(), &dir);
        cluster.start(id, Start::Resume).await;
        write(&leader, "team/after").await;
        cluster.wait_until_caught_up().await;
        assert!(has_repository(&cluster.nodes[&id], "team/before").await);
        assert_eq!(leader.status().term, term);
    }
}

#[tokio::test(start_paused = true)]
async fn between_regions_an_entry_does_not_wait_for_the_one_before() {
    let cluster = Cluster::with_voters(3).await;
    cluster.net.delay(Duration::from_millis(100));
    let leader = cluster.leader();
    let later = async {
        tokio::time::sleep(Duration::from_millis(50)).await;
        write(&leader, "team/second").await;
    };
    let in_flight = async {
        tokio::time::sleep(Duration::from_millis(90)).await;
        leader.status().last_log_index - leader.status().applied_index
    };
    assert_eq!(tokio::join!(write(&leader, "team/first"), later, in_flight).2, 2);
}

/// While only the leader has the change in its log, the other two nodes cannot elect a successor.
#[tokio::test(flavor = "multi_thread")]
async fn a_third_voter_counts_only_once_the_change_is_committed() {
    let mut cluster = Cluster::with_voters(2).await;
    cluster.join(3).await;
    let voters = BTreeSet::from([1, 2, 3].map(node));
    wait_until_async("a change in the log of a leader that is cut off", || async {
        cluster.wait_until_caught_up().await;
        let Some(id) = cluster.leader_id() else { return false };
        let (leader, mut members) = (&cluster.nodes[&id], cluster.nodes[&id].members());
        cluster.net.isolate(id, &[1, 2, 3]);
        let is_logged = tokio::select! {
            _ = leader.apply_voters(voters.clone()) => false,
            _ = members.wait_for(|members| members.voters == voters) => true,
        };
        if !is_logged {
            cluster.net.heal();
        }
        is_logged
    })
    .await;
    let has_change = |metadata: &&Metadata| metadata.members().borrow().voters == voters;
    let leader = cluster.nodes.values().find(has_change).unwrap().clone();
    let is_ahead = || leader.status().last_log_index > cluster.nodes[&3].status().last_log_index;
    support::wait_until("the status has the entry", is_ahead).await;
    let status = leader.status();
    assert_eq!((status.voters, status.learners, status.quorum), (vec![1, 2], vec![3], 2));

    cluster.net.heal();
    support::wait_until("three voters", || leader.status().voters == [1, 2, 3]).await;
    cluster.kill(status.node).await;
    wait_until_async("a write", || async { cluster.nodes[&3].propose(create("team/app")).await.is_ok() })
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn voters_come_and_go_under_delay_and_loss() {
    let mut cluster = Cluster::with_voters(3).await;
    cluster.net.delay(Duration::from_millis(20));
    cluster.net.set_loss(Some(17));
    cluster.join(4).await;
    cluster.wait_until_caught_up().await;
    cluster.set_voters([1, 2, 4].map(node).into()).await;
    wait_until_async("a write", || async { cluster.nodes[&4].propose(create("team/new")).await.is_ok() })
        .await;
    cluster.net.set_loss(None);
    cluster.wait_for_leader().await;
    cluster.leader().remove_member(node(3)).await.unwrap();
    let members = cluster.nodes[&4].members();
    support::wait_until("the members are known", || !members.borrow().members.contains_key(&node(3))).await;
    assert_eq!(members.borrow().voters, [1, 2, 4].map(node).into());
    assert_eq!(members.borrow().members[&node(4)].address, "node-4");
}

#[tokio::test(flavor = "multi_thread")]
async fn when_the_group_has_settled_every_node_shows_what_was_acknowledged() {
    let cluster = Cluster::with_voters(3).await;
    // With this delay, followers learn late of a commit.
    cluster.net.delay(Duration::from_millis(30));
    let mut were_behind = 0;
    for round in 0..10 {
        let name = format!("team/s{round}");
        cluster.leader().propose(create(&name)).await.unwrap();
        let shows = |id: &u64| {
            let local = cluster.nodes[id].read_local().unwrap();
            state::repository::repository(&local, &repository(&name)).unwrap().is_some()
        };
        were_behind += usize::from(!cluster.followers().iter().all(shows));
        assert_eq!(cluster.leader().wait_until_applied().await, []);
        assert!(cluster.nodes.keys().all(shows), "round {round}");
    }
    assert!(were_behind > 0, "no node was ever behind, so nothing was tested");
    // A node that is cut off is returned after a short wait.
    cluster.net.heal();
    let cut_off = cluster.followers()[0];
    cluster.net.isolate(cut_off, &[1, 2, 3]);
    let unsettled = cluster.leader().wait_until_applied().await;
    assert_eq!(unsettled, [node(cut_off)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn bytes_that_make_no_sense_get_an_answer_and_change_nothing() {
    let cluster = Cluster::with_voters(3).await;
    let term = cluster.leader().status().term;
    let mut seed = 1u64;
    for round in 0..3000usize {
        let bytes: Vec<u8> = (0..round % 200)
            .map(|_| {
                seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
                (seed >> 56) as u8
            })
            .collect();
        // The second form has a valid version and the number of an existing kind.
        let shaped = [&[8, 1, (round % 8 * 8 + 2) as u8, bytes.len() as u8][..], &bytes].concat();
        for service in [Service::Raft, Service::Metadata] {
            for request in [&bytes, &shaped] {
                let _ = cluster.nodes[&2].handle_request(service, node(3), request).await;
            }
        }
    }
    assert_eq!(cluster.leader().status().term, term);
    write(&cluster.leader(), "team/after").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_is_heard_but_hears_nobody_makes_room_for_another_one() {
    let cluster = Cluster::with_voters(3).await;
    let (deaf, others) = (cluster.leader_id().unwrap(), cluster.followers());
    for other in &others {
        cluster.net.cut(*other, deaf);
    }
    // The last write waits for its full timeout, like any write through the deaf leader.
    let other = &cluster.nodes[&others[0]];
    time_until_writable(other, "team/meanwhile").await;
    let leader = other.status().leader.unwrap();
    assert!(others.contains(&leader));
    let term = other.status().term;
    cluster.net.heal();
    cluster.wait_for_leader().await;
    cluster.wait_until_caught_up().await;
    assert_eq!((cluster.leader_id(), cluster.leader().status().term), (Some(leader), term));
    assert!(has_repository(&cluster.nodes[&deaf], "team/meanwhile").await);
}

#[tokio::test(start_paused = true)]
async fn a_leader_stays_and_confirms_reads_with_a_round_trip_of_250_ms() {
    let cluster = Cluster::with_voters(3).await;
    let term = cluster.leader().status().term;
    cluster.net.delay(Duration::from_millis(125));
    write(&cluster.leader(), "team/app").await;
    for round in 0..60 {
        tokio::time::sleep(Duration::from_millis(7 * round)).await;
        assert!(has_repository(&cluster.nodes[&(round % 3 + 1)], "team/app").await);
    }
    assert_eq!(cluster.leader().status().term, term);
}
