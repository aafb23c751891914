//! A user's personal tokens: their section of the page about access, a new one, and the question before a revocation.

use askama::Template;
use proto::admin::iam::{RobotToken, RobotTokenInfo};

use super::change::{ChangeForm, ChangePage};
use crate::commands::RegistryAddress;
use crate::frame::Frame;
use crate::text::{DisplayTime, shorten};

pub const NEW_TOKEN_PATH: &str = "/access/new-token";
pub const REVOKE_TOKEN_PATH: &str = "/access/revoke-token";

/// Days, with their text.
const LIFETIMES: [(&str, &str); 4] =
    [("7", "7 days"), ("30", "30 days"), ("90", "90 days"), ("365", "a year")];
const DEFAULT_DAYS: &str = "30";

#[derive(Clone, Copy, Default)]
pub struct TokenFacts<'a> {
    pub tokens: &'a [RobotTokenInfo],
    pub may_create: bool,
    pub may_revoke: bool,
    pub refused: Option<RefusedToken<'a>>,
}

/// Fields of the form that was just sent, and why it made no token.
#[derive(Clone, Copy)]
pub struct RefusedToken<'a> {
    pub name: &'a str,
    pub days: &'a str,
    pub problem: &'a str,
}

/// For `personal_tokens.html`.
pub(super) struct TokenSection {
    pub(super) rows: Vec<TokenRow>,
    pub(super) may_revoke: bool,
    /// Address of the form. `None`: the user cannot create a token here.
    pub(super) form: Option<String>,
    pub(super) name: String,
    /// Days, their text, and whether they are selected.
    pub(super) lifetimes: [(&'static str, &'static str, bool); 4],
    pub(super) problem: Option<String>,
}

pub(super) struct TokenRow {
    pub(super) name: String,
    pub(super) created: DisplayTime,
    /// `None`: the token has ended.
    pub(super) expires: Option<DisplayTime>,
    pub(super) used: Option<DisplayTime>,
    /// Address of the question before the revocation.
    pub(super) revoke: String,
}

impl TokenSection {
    pub(super) fn new(frame: &Frame, facts: &TokenFacts<'_>, now_ms: u64) -> Self {
        // The cluster's time can be a moment behind that of its newest entry.
        let past = |time_ms: u64| DisplayTime::new(time_ms.min(now_ms), now_ms);
        let row = |token: &RobotTokenInfo| TokenRow {
            name: shorten(&token.name),
            created: past(token.created_ms),
            expires: token
                .expires_ms
                .filter(|_| !token.is_expired)
                .map(|end_ms| DisplayTime::new(end_ms, now_ms)),
            used: token.used_ms.map(past),
            revoke: frame.link(REVOKE_TOKEN_PATH, &[("id", &token.id)]),
        };
        let chosen = facts.refused.map_or(DEFAULT_DAYS, |refused| refused.days);
        Self {
            rows: facts.tokens.iter().map(row).collect(),
            may_revoke: facts.may_revoke,
            form: facts.may_create.then(|| frame.page(NEW_TOKEN_PATH)),
            name: facts.refused.map(|refused| shorten(refused.name)).unwrap_or_default(),
            lifetimes: LIFETIMES.map(|(days, text)| (days, text, days == chosen)),
            problem: facts.refused.map(|refused| refused.problem.to_owned()),
        }
    }
}

/// The only page that shows the password of a personal token.
#[derive(Template)]
#[template(path = "new_token.html")]
pub struct NewTokenPage {
    frame: Frame,
    name: String,
    login: String,
    password: String,
    expires: Option<DisplayTime>,
    docker_setting: Option<String>,
}

impl NewTokenPage {
    pub fn new(frame: Frame, name: &str, token: RobotToken, address: &RegistryAddress, now_ms: u64) -> Self {
        Self {
            frame,
            name: shorten(name),
            login: address.login(&token.user),
            password: token.password,
            expires: token.expires_ms.map(|end_ms| DisplayTime::new(end_ms, now_ms)),
            docker_setting: address.docker_setting(),
        }
    }
}

impl ChangePage {
    pub fn confirm_token_revocation(frame: Frame, token: &RobotTokenInfo) -> Self {
        Self {
            title: format!("Revoke the token {}?", shorten(&token.name)),
            facts: vec![
                "Programs that log in with it can no longer pull or push. This cannot be undone.".to_owned(),
            ],
            form: Some(ChangeForm {
                address: frame.page(REVOKE_TOKEN_PATH),
                fields: vec![("id", token.id.clone())],
                button: "Revoke",
                typed: None,
            }),
            command: Some(format!("shoal robot revoke {}", token.id)),
            back: ("Cancel", frame.page("/access")),
            frame,
        }
    }
}
