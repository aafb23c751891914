//! A page with one message: an error, or the result of a change.

use askama::Template;

use crate::frame::Frame;

#[derive(Template)]
#[template(path = "message.html")]
pub struct MessagePage {
    pub frame: Frame,
    pub title: String,
    pub text: String,
    /// Shell command that the page suggests.
    pub command: Option<String>,
}
