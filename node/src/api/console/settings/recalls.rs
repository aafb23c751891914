//! `/settings/recalls`, and with `?digest=` one recall.

use ::console::pages::settings::{FilledForm, Listing, recalls as page};
use control::recalls::{self, RecallQuery};
use control::{Error, Result};
use proto::admin::recall::NewRecall;
use proto::digest::Digest;

use super::{Change, PageRequest, parse};

pub(super) async fn list(request: &PageRequest) -> Result<Listing> {
    let (control, actor, digest) =
        (request.control(), &request.actor, request.query.get("digest").to_owned());
    if digest.is_empty() {
        return Ok(page::listing(&recalls::list(control, actor).await?.recalls, request.now_ms()));
    }
    let report = recalls::show(control, actor, RecallQuery { digest }, request.state.trail.clone()).await?;
    Ok(page::details(&report, request.now_ms()))
}

pub(super) async fn change(request: &PageRequest, form: &FilledForm, is_previewed: bool) -> Result<Change> {
    let (control, actor, trail) = (request.control(), &request.actor, request.state.trail.clone());
    if form.form.name == "delete" {
        let query = RecallQuery { digest: form.get("digest").to_owned() };
        return Ok(Change::Show(page::outcome(
            "The recall is removed",
            &recalls::remove(control, actor, query, trail).await?,
        )));
    }
    let (target, reason) = (form.get("image").to_owned(), parse(form, "reason")?);
    // A tag could move between the preview and the confirmation.
    if target.rsplit('@').next().is_none_or(|digest| digest.parse::<Digest>().is_err()) {
        return Err(Error::invalid("give a whole digest, or use the button Recall on the page of the image"));
    }
    let new = NewRecall { registry: None, target, reason, digest: None, dry_run: !is_previewed };
    let report = recalls::add(control, actor, new, trail).await?;
    Ok(if is_previewed {
        Change::Show(page::outcome("The recall is stored", &report))
    } else {
        Change::Preview(page::preview(&report, request.now_ms()))
    })
}
