//! Page with the name and the permissions of the user.

use askama::Template;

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
    login: String,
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
            login: facts.address.own_login(&frame).unwrap_or_default(),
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
