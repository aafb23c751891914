//! Driver of the web console.

use tests::console::{form_token_at, submit};
use tests::http::Client;
use tests::issuer::last_cookie;

use super::transfer::identify;
use super::{Session, accepted};
use crate::model::content::Content;
use crate::model::model::{Answer, Outcome, Refusal};
use crate::model::step::{Operation, Reference, Repo};

/// Returns the cookie of a new session.
pub(super) fn sign_in(session: &Session) -> Result<String, Refusal> {
    let login = [("user", &*session.login.name), ("password", &*session.login.password)];
    let signed_in =
        accepted(session.send(|| submit(&Client::anonymous(&session.host), "/sign-in", "", &login)))?;
    Ok(last_cookie(&signed_in))
}

pub(super) fn call(session: &Session, content: &Content, operation: Operation) -> Outcome {
    if let Operation::Copy(repo, tag) = operation {
        return promote(session, content, &content.image_name(repo, Reference::Tag(tag)));
    }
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

/// Sends the form, and confirms it if the page warns that the tag names another image.
fn promote(session: &Session, content: &Content, image: &str) -> Outcome {
    let (browser, cookie) = (Client::anonymous(&session.host), &sign_in(session)?);
    let (token, prod) = (form_token_at(&browser, cookie), content.repository(Repo::Prod));
    let (path, tag) = (format!("/repositories/{image}"), image.rsplit(':').next().unwrap_or_default());
    let send = |replaced: &str| {
        let form =
            [("do", "copy"), ("token", &token), ("repository", &prod), ("tag", tag), ("replaced", replaced)];
        accepted(session.send(|| submit(&browser, &path, cookie, &form))).map(|page| page.text())
    };
    let text_after =
        |page: &str, start: &str, end: char| Some(page.split_once(start)?.1.split(end).next()?.to_owned());
    let mut page = send("")?;
    if let Some(replaced) = text_after(&page, r#""replaced" value=""#, '"') {
        page = send(&replaced)?;
    }
    identify(content, &text_after(&page, "Its digest is ", '.').expect("a digest")).map(Answer::Image)
}
