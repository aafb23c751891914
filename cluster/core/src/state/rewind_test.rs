use proto::upload::UploadId;

use super::*;
use crate::command::principal::CreateRobotToken;
use crate::command::{Batch, Command, CommitBlob, ImageCommand, InitCluster, PrincipalCommand, Receipt};
use crate::record::{Owner, Redacted};
use crate::state::blob::{STAGING_MS, Staging, new_staging};
use crate::state::image::newest_cursors;
use crate::state::image::tests::{at, digest, id, manifest, old_view, push, view};
use crate::state::log_time;
use crate::state::principal::robot_token::robot_token;
use crate::view::MemoryView;

const DAY: u64 = 86_400_000;
const NOW: u64 = 1000 * DAY;
const AHEAD: u64 = NOW + 365 * DAY;

fn rewind(view: &mut MemoryView) -> Response {
    at(view, AHEAD + DAY, Command::RewindTime { to_ms: NOW })
}

#[test]
fn images_keep_their_order_and_none_looks_older_than_it_is() {
    let mut view = view();
    for (time_ms, content) in
        [(NOW - DAY, "old"), (AHEAD, "first"), (AHEAD + 1, "second"), (AHEAD + DAY, "third")]
    {
        push(&mut view, time_ms, manifest("a", content, &[], &[content]));
    }
    rewind(&mut view);
    push(&mut view, NOW, manifest("a", "new", &[], &["new"]));
    let images = newest_cursors(&view, &id("a"), None, 9).unwrap().items;
    let found: Vec<_> = images.iter().map(|image| (image.digest, image.pushed_ms)).collect();
    let wanted =
        [("new", NOW + 4), ("third", NOW + 3), ("second", NOW + 2), ("first", NOW + 1), ("old", NOW - DAY)];
    assert_eq!(found, wanted.map(|(content, time_ms)| (digest(content), time_ms)));
}

#[test]
fn robots_keep_their_lifetime() {
    let (mut view, registry) = (view(), id("a").registry);
    let owner = Owner::Root(registry.account.clone());
    let init = InitCluster {
        cluster_id: [1; 16],
        registry,
        root_password_hash: String::new(),
        is_incomplete: false,
    };
    at(&mut view, 0, Command::InitCluster(init));
    for (number, time_ms) in [(1, NOW - DAY), (3, NOW - DAY), (2, AHEAD), (4, AHEAD)] {
        let create = CreateRobotToken {
            id: [number; 16],
            owner: owner.clone(),
            name: format!("ci{}", number.min(3)),
            secret_hash: Redacted([0; 32]),
            policy: None,
            expires_ms: (number != 3).then_some(time_ms + 90 * DAY),
            team: None,
        };
        let command = match number {
            4 => PrincipalCommand::ReplaceRobotToken {
                old: [3; 16],
                until_ms: Some(AHEAD + 2 * DAY),
                successor: create,
            },
            _ => PrincipalCommand::CreateRobotToken(create),
        };
        at(&mut view, time_ms, Command::Principal(Box::new(command)));
    }
    rewind(&mut view);
    let ends = [1, 2, 3].map(|number| robot_token(&view, &[number; 16]).unwrap().unwrap().expires_ms);
    assert_eq!(ends, [Some(NOW + 89 * DAY), Some(NOW + 90 * DAY), Some(NOW + 2 * DAY)]);
}

#[test]
fn a_time_that_is_hardly_ahead_stays() {
    let mut view = view();
    assert_eq!(
        at(&mut view, NOW + MIN_REWIND_MS - 1, Command::RewindTime { to_ms: NOW }),
        Response::Unchanged
    );
    assert_eq!(log_time(&view).unwrap(), NOW + MIN_REWIND_MS - 1);
}

fn is_committed(view: &mut MemoryView, time_ms: u64, staging: Staging) -> bool {
    let node = proto::identity::NodeId::new(1).unwrap();
    let commit = CommitBlob {
        repository: id("a"),
        digest: digest(&staging.deadline_ms.to_string()),
        size: 1,
        generation: UploadId::new(node, 1),
        pieces_root: [0; 32],
        staging_deadline_ms: staging.deadline_ms,
        known_rewind: staging.known_rewind,
        copies: vec![Receipt { node, incarnation: 1 }],
        required_copies: 1,
        required_zones: 1,
    };
    at(view, time_ms, Command::from(ImageCommand::CommitBlob(commit))) != Response::StagingExpired
}

#[test]
fn entries_of_earlier_levels_judge_an_upload_by_its_deadline() {
    let mut view = old_view(crate::format_level::KNOWN_REWINDS - 1);
    rewind(&mut view);
    let staged =
        [NOW - 10, AHEAD, NOW + 5].map(|ms| Staging { deadline_ms: ms + STAGING_MS, known_rewind: 0 });
    assert_eq!(staged.map(|staging| is_committed(&mut view, NOW + 10, staging)), [false, false, true]);
}

#[test]
fn an_upload_whose_copies_may_be_gone_is_not_committed_afterwards() {
    // Each repair is from a log time to an earlier one. Then the log time is that of the commit.
    let second_repair = ([(AHEAD + DAY, NOW), (NOW + DAY, NOW)].as_slice(), NOW + 10);
    let second_jump = ([(AHEAD + DAY, NOW)].as_slice(), AHEAD + 10);
    for (repairs, commit_ms) in [second_repair, second_jump] {
        let mut view = view();
        crate::state::apply(&mut view, 8, Batch { time_ms: AHEAD, commands: Vec::new() }).unwrap();
        let before = new_staging(&view).unwrap();
        for (index, &(time_ms, to_ms)) in (9..).zip(repairs) {
            let commands = vec![Command::RewindTime { to_ms }];
            crate::state::apply(&mut view, index, Batch { time_ms, commands }).unwrap();
        }
        assert!(!is_committed(&mut view, commit_ms, before), "{repairs:?}");
        let after = new_staging(&view).unwrap();
        assert!(is_committed(&mut view, commit_ms, after), "{repairs:?}");
    }
}
