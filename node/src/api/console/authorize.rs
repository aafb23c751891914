//! `/authorize`: asks the signed-in user whether `shoal login` may act in their name, and gives it a code (RFC 8252).

use ::console::frame::Section;
use ::console::link::link;
use ::console::pages::AuthorizePage;
use ::console::render;
use axum::http::StatusCode;
use axum::response::Response;
use control::access::sessions;
use control::{Error, Result};

use super::form::Parameters;
use super::reply;
use super::request::PageRequest;

/// Length of a SHA-256 hash in base64url.
const CHALLENGE_SIZE: usize = 43;

/// Parameters that `shoal login` puts in the address of the page.
struct CommandRequest<'a> {
    challenge: &'a str,
    /// Origin at which the command listens. `None`: the user pastes the code.
    origin: Option<String>,
    state: &'a str,
}

impl<'a> CommandRequest<'a> {
    fn parse(query: &'a Parameters) -> Result<Self> {
        let invalid =
            || Error::invalid("the address is incomplete: copy all of it, or run `shoal login` again");
        let challenge = Some(query.get("code_challenge"))
            .filter(|text| text.len() == CHALLENGE_SIZE)
            .ok_or_else(invalid)?;
        let port = query.find("port").map(str::parse::<u16>).transpose().map_err(|_| invalid())?;
        Ok(Self {
            challenge,
            origin: port.map(|port| format!("http://127.0.0.1:{port}")),
            state: query.get("state"),
        })
    }
}

pub(super) fn ask(request: &PageRequest) -> Result<Response> {
    let origin = CommandRequest::parse(&request.query)?.origin;
    let page =
        AuthorizePage { frame: request.frame(Section::Access), is_pasted: origin.is_none(), code: None };
    let page = reply::html(StatusCode::OK, render(&page));
    Ok(match origin {
        Some(origin) => reply::with_form_target(page, &origin),
        None => page,
    })
}

/// Whether the leader should issue the code. Other nodes refuse an edge's tokens, so nobody could push with them. The
/// leader also refuses a session that began at the edge.
pub(super) fn is_for_leader(request: &PageRequest) -> bool {
    let control = request.control();
    control.is_edge() && !control.node().authenticator.tokens.is_own(&request.session.token)
}

pub(super) fn answer(request: &PageRequest, form: &Parameters) -> Result<Response> {
    let CommandRequest { challenge, origin, state } = CommandRequest::parse(&request.query)?;
    let code = (form.get("answer") == "yes")
        .then(|| sessions::command_code(request.control(), &request.session.details, challenge));
    let frame = request.frame(Section::Access);
    Ok(match (origin, code.transpose()?) {
        (Some(origin), code) => reply::redirect(&link(
            &format!("{origin}/"),
            &[("code", &code.unwrap_or_default()), ("state", state)],
        )),
        (None, None) => reply::redirect(&frame.home()),
        (None, code) => reply::html(StatusCode::OK, render(&AuthorizePage { frame, is_pasted: true, code })),
    })
}
