//! The form in which a user changes her own password.

use askama::Template;

use crate::frame::Frame;

pub const PASSWORD_PATH: &str = "/access/password";

#[derive(Template)]
#[template(path = "password.html")]
pub struct PasswordPage {
    pub frame: Frame,
    /// Error of the last attempt.
    pub problem: Option<String>,
}
