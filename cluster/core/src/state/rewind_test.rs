use proto::upload::UploadId;

use super::*;
use crate::command::principal::CreateRobotToken;
use crate::command::{Command, CommitBlob, ImageCommand, InitCluster, PrincipalCommand, Receipt};
use crate::record::{Owner, Redacted};
use crate::state::blob::STAGING_MS;
use crate::state::image::newest_cursors;
use crate::state::image::tests::{at, digest, id, manifest, push, restart};
use crate::state::log_time;
use crate::state::principal::robot_token::robot_token;
use crate::view::MemoryView;

const DAY: u64 = 86_400_000;
const NOW: u64 = 1000 * DAY;
const AHEAD: u64 = NOW + 365 * DAY;

fn view() -> MemoryView {
    let mut view = crate::state::image::tests::view();
    restart(&mut view, 16, 2);
    view
}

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
    for (number, time_ms) in [(1, NOW - DAY), (2, AHEAD)] {
        let create = CreateRobotToken {
            id: [number; 16],
            owner: owner.clone(),
            name: format!("ci{number}"),
            secret_hash: Redacted([0; 32]),
            policy: None,
            expires_ms: Some(time_ms + 90 * DAY),
            team: None,
        };
        at(&mut view, time_ms, Command::Principal(Box::new(PrincipalCommand::CreateRobotToken(create))));
    }
    rewind(&mut view);
    let ends = [1, 2].map(|number| robot_token(&view, &[number; 16]).unwrap().unwrap().expires_ms);
    assert_eq!(ends, [Some(NOW + 89 * DAY), Some(NOW + 90 * DAY)]);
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

#[test]
fn an_upload_whose_copies_may_be_gone_is_not_committed_afterwards() {
    let mut view = view();
    rewind(&mut view);
    let node = proto::identity::NodeId::new(1).unwrap();
    let mut is_committed = |staged_ms: u64| {
        let commit = CommitBlob {
            repository: id("a"),
            digest: digest(&staged_ms.to_string()),
            size: 1,
            generation: UploadId::new(node, 1),
            pieces_root: [0; 32],
            staging_deadline_ms: staged_ms + STAGING_MS,
            copies: vec![Receipt { node, incarnation: 1 }],
            required_copies: 1,
            required_zones: 1,
        };
        at(&mut view, NOW + 10, Command::from(ImageCommand::CommitBlob(commit))) != Response::StagingExpired
    };
    assert_eq!([NOW - 10, AHEAD, NOW + 5].map(&mut is_committed), [false, false, true]);
}
