//! Page with the name, the rights and the robot tokens of the user.

use askama::Template;
use proto::admin::iam::{RobotToken, RobotTokenInfo};
use proto::grant::Grant;

use super::change::{ChangeForm, ChangePage};
use crate::commands::{RegistryAddress, quote};
use crate::frame::Frame;
use crate::text::{DisplayTime, shorten};

const PATH: &str = "/access";
/// Value of the parameter and form field `do` that creates a robot token.
pub const NEW_TOKEN: &str = "new-token";
/// Value of `do` that revokes the robot token in `id`.
pub const REVOKE_TOKEN: &str = "revoke-token";

/// Policy actions that the page can check, and what they do.
pub const CHECKED_ACTIONS: [(&str, &str); 5] = [
    ("ecr:BatchGetImage", "pull images"),
    ("ecr:PutImage", "push images"),
    ("ecr:BatchDeleteImage", "delete images"),
    ("ecr:CreateRepository", "create the repository"),
    ("ecr:DeleteRepository", "delete the repository"),
];

#[derive(Template)]
#[template(path = "access.html")]
pub struct AccessPage {
    frame: Frame,
    caller: String,
    /// End of the session.
    time: DisplayTime,
    login: String,
    actions: Vec<ActionOption>,
    repository: String,
    result: Option<CheckResult>,
    /// `None`: the user may not list robot tokens.
    tokens: Option<Vec<TokenRow>>,
    can_create: bool,
    can_revoke: bool,
    /// Address that receives the form for a new token.
    address: String,
}

/// Documents that the page shows.
pub struct AccessFacts<'a> {
    /// ARN of the user.
    pub caller: &'a str,
    pub session_ends_ms: u64,
    pub check: Option<&'a AccessCheck>,
    pub tokens: Option<&'a [RobotTokenInfo]>,
    pub can_create: bool,
    pub can_revoke: bool,
    pub address: &'a RegistryAddress,
    pub now_ms: u64,
}

/// Whether the user may do an action in a repository.
pub struct AccessCheck {
    /// One of [`CHECKED_ACTIONS`].
    pub action: &'static str,
    pub repository: String,
    /// `Err`: why this could not be checked.
    pub is_allowed: Result<bool, String>,
    /// Command that shows an administrator the reason.
    pub command: String,
}

struct ActionOption {
    value: &'static str,
    text: &'static str,
    is_selected: bool,
}

struct CheckResult {
    class: &'static str,
    text: String,
    command: Option<String>,
}

struct TokenRow {
    name: String,
    rights: String,
    created: DisplayTime,
    expires: Option<DisplayTime>,
    is_expired: bool,
    revoke: String,
}

impl AccessPage {
    pub fn new(frame: Frame, facts: &AccessFacts<'_>) -> Self {
        let row = |token: &RobotTokenInfo| TokenRow {
            name: shorten(&token.name),
            rights: rights(token),
            created: DisplayTime::new(token.created_ms, facts.now_ms),
            expires: token.expires_ms.map(|expires_ms| DisplayTime::new(expires_ms, facts.now_ms)),
            is_expired: token.is_expired,
            revoke: frame.link(PATH, &[("do", REVOKE_TOKEN), ("id", token.id.as_str())]),
        };
        let checked = facts.check.map(|check| check.action);
        let option = |(value, text)| ActionOption {
            value,
            text,
            is_selected: checked.is_some_and(|name| name == value),
        };
        Self {
            caller: shorten(facts.caller),
            time: DisplayTime::new(facts.session_ends_ms, facts.now_ms),
            login: facts.address.login(frame.user.as_deref().unwrap_or_default()),
            actions: CHECKED_ACTIONS.into_iter().map(option).collect(),
            repository: facts.check.map(|check| check.repository.clone()).unwrap_or_default(),
            result: facts.check.map(check_result),
            tokens: facts.tokens.map(|tokens| tokens.iter().map(row).collect()),
            can_create: facts.can_create,
            can_revoke: facts.can_revoke,
            address: frame.link(PATH, &[]),
            frame,
        }
    }
}

fn check_result(check: &AccessCheck) -> CheckResult {
    let text = CHECKED_ACTIONS.into_iter().find(|(name, _)| *name == check.action);
    let text = text.map_or(check.action, |(_, text)| text);
    let repository = shorten(&check.repository);
    match &check.is_allowed {
        Ok(true) => {
            let text = format!("Yes, you may {text}: {repository}");
            CheckResult { class: "state", text, command: None }
        }
        Ok(false) => CheckResult {
            class: "state warning",
            text: format!("No, you may not {text}: {repository}. This command shows an administrator why:"),
            command: Some(check.command.clone()),
        },
        Err(problem) => CheckResult { class: "state bad", text: shorten(problem), command: None },
    }
}

fn rights(token: &RobotTokenInfo) -> String {
    let Some(policy) = &token.policy else { return "all of your rights".to_owned() };
    let grants: Vec<String> = Grant::all_in(policy, None).iter().map(ToString::to_string).collect();
    if grants.is_empty() { "as its policy allows".to_owned() } else { shorten(&grants.join(", ")) }
}

/// The only page that shows the password of a new robot token.
#[derive(Template)]
#[template(path = "new_token.html")]
pub struct NewTokenPage {
    frame: Frame,
    name: String,
    login: String,
    password: String,
    expires: Option<DisplayTime>,
    access: String,
}

impl NewTokenPage {
    pub fn new(frame: Frame, name: &str, token: &RobotToken, address: &RegistryAddress, now_ms: u64) -> Self {
        Self {
            name: shorten(name),
            login: address.login(&token.user),
            password: token.password.clone(),
            expires: token.expires_ms.map(|expires_ms| DisplayTime::new(expires_ms, now_ms)),
            access: frame.link(PATH, &[]),
            frame,
        }
    }
}

impl ChangePage {
    /// Asks before a robot token is revoked.
    pub fn confirm_revocation(frame: Frame, token: &RobotTokenInfo) -> Self {
        let address = frame.link(PATH, &[]);
        Self {
            title: format!("Revoke the robot token {}?", shorten(&token.name)),
            facts: vec![
                "Machines that log in with it can no longer pull or push.".to_owned(),
                "This cannot be undone, but you can create a new token.".to_owned(),
            ],
            form: Some(ChangeForm {
                address: address.clone(),
                fields: vec![("do", REVOKE_TOKEN.to_owned()), ("id", token.id.clone())],
                button: "Revoke",
                typed: None,
            }),
            command: Some(format!("shoal robot revoke {}", quote(&token.id))),
            back: ("Cancel", address),
            frame,
        }
    }
}

#[cfg(test)]
#[path = "access_test.rs"]
mod tests;
