//! Driver of the web console.

use tests::console::submit;
use tests::http::Client;

use super::{Session, accepted};
use crate::content::Content;
use crate::model::{Answer, Outcome};
use crate::step::{Operation, Reference};

pub(super) fn call(session: &Session, content: &Content, operation: Operation) -> Outcome {
    let (change, repo, reference) = match operation {
        Operation::Delete(repo, reference) => ("delete", repo, reference),
        Operation::Restore(repo, image) => ("restore", repo, Reference::Digest(image)),
        Operation::Protect(repo, tag) => ("protect", repo, Reference::Tag(tag)),
        Operation::Unprotect(repo, tag) => ("unprotect", repo, Reference::Tag(tag)),
        _ => unreachable!("the console does not offer {operation:?}"),
    };
    let browser = Client::anonymous(&session.host);
    let login = [("user", &*session.login.name), ("password", &*session.login.password)];
    let signed_in = accepted(session.send(|| submit(&browser, "/sign-in", "", &login)))?;
    let cookie =
        signed_in.header("set-cookie").and_then(|cookie| cookie.split(';').next()).unwrap_or_default();
    // Every page has the token of the session's forms, also one that denies access.
    let page = browser.get("/access").header("cookie", cookie).send_until_available().text();
    let token = page.split_once(r#"name="token" value=""#).and_then(|(_, rest)| rest.split('"').next());
    let form = [("do", change), ("token", token.unwrap_or_default())];
    let path = format!("/repositories/{}", content.image_name(repo, reference));
    accepted(session.send(|| submit(&browser, &path, cookie, &form))).map(|_| Answer::Done)
}
