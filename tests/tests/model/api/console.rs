//! Driver of the web console.

use tests::console::{form_token_at, submit};
use tests::http::Client;
use tests::issuer::last_cookie;

use super::{Session, accepted};
use crate::model::content::Content;
use crate::model::model::{Answer, Outcome, Refusal};
use crate::model::step::{Operation, Reference};

/// Returns the cookie of a new session.
pub(super) fn sign_in(session: &Session) -> Result<String, Refusal> {
    let login = [("user", &*session.login.name), ("password", &*session.login.password)];
    let signed_in =
        accepted(session.send(|| submit(&Client::anonymous(&session.host), "/sign-in", "", &login)))?;
    Ok(last_cookie(&signed_in))
}

pub(super) fn call(session: &Session, content: &Content, operation: Operation) -> Outcome {
    let (change, repo, reference) = match operation {
        Operation::Delete(repo, reference) => ("delete", repo, reference),
        Operation::Restore(repo, image) => ("restore", repo, Reference::Digest(image)),
        Operation::Protect(repo, tag) => ("protect", repo, Reference::Tag(tag)),
        Operation::Unprotect(repo, tag) => ("unprotect", repo, Reference::Tag(tag)),
        _ => unreachable!("the console does not offer {operation:?}"),
    };
    let (browser, cookie) = (Client::anonymous(&session.host), &sign_in(session)?);
    let form = [("do", change), ("token", &form_token_at(&browser, cookie))];
    let path = format!("/repositories/{}", content.image_name(repo, reference));
    accepted(session.send(|| submit(&browser, &path, cookie, &form))).map(|_| Answer::Done)
}
