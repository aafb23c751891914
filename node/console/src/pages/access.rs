//! Page with the name, the logins and the permissions of the user.

use askama::Template;

use super::personal_tokens::{TokenFacts, TokenSection};
use super::settings::Topic;
use crate::commands::RegistryAddress;
use crate::frame::Frame;
use crate::text::{DisplayTime, shorten};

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
    /// Result of the form that was just sent.
    done: Option<&'static str>,
    tokens: TokenSection,
    /// Text and command of the way to log docker in without a token.
    login: (&'static str, String),
    /// Address of the form that changes the password. `None`: the user has none, or may not change it.
    password: Option<String>,
    actions: Vec<ActionOption>,
    repository: String,
    result: Option<CheckResult>,
    /// Address of the robots. `None`: the user may not list them.
    robots: Option<String>,
}

/// Documents that the page shows.
pub struct AccessFacts<'a> {
    /// ARN of the user.
    pub caller: &'a str,
    pub session_ends_ms: u64,
    pub check: Option<&'a AccessCheck>,
    pub has_robots: bool,
    pub tokens: TokenFacts<'a>,
    pub can_change_password: bool,
    pub done: Option<AccessChange>,
    pub address: &'a RegistryAddress,
    pub now_ms: u64,
}

/// A change after which the browser returns to the page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccessChange {
    TokenRevoked,
    PasswordChanged,
}

impl AccessChange {
    /// Reads the parameter `done`.
    pub fn parse(name: &str) -> Option<Self> {
        [Self::TokenRevoked, Self::PasswordChanged].into_iter().find(|change| change.texts().0 == name)
    }

    pub fn done_address(self, frame: &Frame) -> String {
        frame.link("/access", &[("done", self.texts().0)])
    }

    fn texts(self) -> (&'static str, &'static str) {
        match self {
            Self::TokenRevoked => ("revoke", "The token is revoked."),
            Self::PasswordChanged => {
                ("password", "Your password is changed. Your other sessions and your tokens have ended.")
            }
        }
    }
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

impl AccessPage {
    pub fn new(frame: Frame, facts: &AccessFacts<'_>) -> Self {
        let checked = facts.check.map(|check| check.action);
        let option = |(value, text)| ActionOption {
            value,
            text,
            is_selected: checked.is_some_and(|name| name == value),
        };
        Self {
            caller: shorten(facts.caller),
            time: DisplayTime::new(facts.session_ends_ms, facts.now_ms),
            done: facts.done.map(|change| change.texts().1),
            tokens: TokenSection::new(&frame, &facts.tokens, facts.now_ms),
            login: match facts.address.own_login(&frame) {
                Some(command) => ("Your password works too:", command),
                None => ("If you have the shoal command, you need no token:", facts.address.browser_login()),
            },
            password: facts.can_change_password.then(|| frame.page(super::password::PASSWORD_PATH)),
            actions: CHECKED_ACTIONS.into_iter().map(option).collect(),
            repository: facts.check.map(|check| check.repository.clone()).unwrap_or_default(),
            result: facts.check.map(check_result),
            robots: facts.has_robots.then(|| Topic::Robots.link(&frame, &[])),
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

#[cfg(test)]
#[path = "access_test.rs"]
mod tests;
