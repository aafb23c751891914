//! Robot tokens that expire soon, or have just expired.

use super::problem::{Problem, ProblemKind, format_hour};
use crate::record::{Owner, RobotTokenRecord};
use crate::state::principal::robot_token::TokenId;

const DAY_MS: u64 = 24 * 60 * 60 * 1000;
/// A token is a problem for this long before and after its end.
const WARNING_MS: u64 = 7 * DAY_MS;
/// A token with at most this lifetime was made for one task, and is meant to end.
const SHORT_LIFETIME_MS: u64 = DAY_MS;
/// Maximum number of these problems. Those of the tokens that end first are shown.
const MAX_PROBLEMS: usize = 20;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExpiringRobot {
    id: TokenId,
    name: String,
    owner: Owner,
    expires_ms: u64,
}

impl ExpiringRobot {
    /// `None`: the token needs no warning now.
    pub fn of(id: TokenId, token: RobotTokenRecord, now_ms: u64) -> Option<Self> {
        let expires_ms = token.expires_ms?;
        let is_lasting = expires_ms.saturating_sub(token.created_ms) > SHORT_LIFETIME_MS;
        let robot = Self { id, name: token.name, owner: token.owner, expires_ms };
        (is_lasting && expires_ms.abs_diff(now_ms) <= WARNING_MS).then_some(robot)
    }
}

pub(super) fn robot_problems(robots: &[ExpiringRobot], now_ms: u64) -> Vec<Problem> {
    let mut robots: Vec<&ExpiringRobot> = robots.iter().collect();
    robots.sort_by_key(|robot| robot.expires_ms);
    robots.into_iter().take(MAX_PROBLEMS).map(|robot| robot_expires(robot, now_ms)).collect()
}

fn robot_expires(robot: &ExpiringRobot, now_ms: u64) -> Problem {
    let ExpiringRobot { id, name, owner, expires_ms } = robot;
    let id = format!("{:032x}", u128::from_be_bytes(*id));
    let (user, option) = match owner {
        Owner::Root(account) => (format!("{account}/root"), String::new()),
        Owner::User(account, user) => (format!("{account}/{user}"), format!(" --of {user}")),
    };
    let verb = if *expires_ms < now_ms { "expired" } else { "expires" };
    Problem {
        kind: ProblemKind::RobotExpires,
        since_ms: None,
        summary: format!("the robot token {name} of {user} {verb} on {}", format_hour(*expires_ms)),
        effect: "From that time on, its clients can neither pull nor push.".to_owned(),
        remedy: "Give them a new token from `shoal robot create`. Then revoke this one:".to_owned(),
        command: format!("shoal robot revoke {id}{option}"),
        subject: Some(id),
    }
}
