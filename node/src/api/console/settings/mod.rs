//! `/settings/TOPIC`: lists and forms. Each form calls the operation that its command calls, which checks the
//! permissions. So a form that is sent directly can do no more than the command.

mod audit;
mod caches;
mod gates;
mod groups;
mod members;
mod quotas;
mod recalls;
mod retention;
mod robots;
mod transfers;
mod users;
mod webhooks;

use std::fmt::Display;
use std::str::FromStr;

use ::console::frame::Section;
use ::console::pages::ChangePage;
use ::console::pages::settings::{
    FilledForm, Form, FormPage, ListPage, ListQuery, Listing, Outcome, OutcomePage, Preview, SettingsFrame,
    Topic,
};
use ::console::render;
use auth::actor::Actor;
use axum::http::StatusCode;
use axum::response::Response;
use control::access::iam::{self, AccountQuery};
use control::{Error, Result};
use proto::admin::iam::{Done, IamCall};
use proto::admin::setting::{Difference, SettingUpdate};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::form::Parameters;
use super::reply;
use super::request::PageRequest;
use crate::api::status_code::status_code;

const NO_SUCH_CHANGE: Error = Error::NotFound("there is no such change");
const OWN_ACCOUNT: AccountQuery = AccountQuery { account: None };

/// Result of a form.
enum Change {
    /// The browser returns to the list.
    Done,
    /// The list appears with these remarks about the change.
    Saved(Vec<String>),
    Show(Outcome),
    /// Nothing has changed yet.
    Preview(Preview),
}

fn frame(request: &PageRequest, topic: Topic) -> SettingsFrame {
    SettingsFrame {
        frame: request.frame(Section::Settings),
        topic,
        open_topics: request.open_topics().collect(),
    }
}

/// `GET /settings`.
pub(super) fn open_first(request: &PageRequest) -> Response {
    let topic = request.open_topics().next().unwrap_or(Topic::Members);
    reply::redirect(&topic.link(&request.frame(Section::Settings), &[]))
}

pub(super) async fn list(request: &PageRequest, topic: Topic) -> Result<Response> {
    list_after(request, topic, request.query.get("done"), Vec::new()).await
}

/// `done` is the name of the form that was just sent.
async fn list_after(
    request: &PageRequest,
    topic: Topic,
    done: &str,
    remarks: Vec<String>,
) -> Result<Response> {
    let parameters = &request.query;
    let kept = match topic {
        Topic::Audit => &audit::PARAMETERS[..],
        Topic::Caches => &["prefix"],
        Topic::Recalls => &["digest"],
        Topic::Imports | Topic::Exports => &["name"],
        _ => &[],
    };
    let query = ListQuery {
        text: parameters.get("q").trim().to_owned(),
        start: parameters.get("after").parse::<u16>().unwrap_or_default().into(),
        done: done.to_owned(),
        kept: kept.iter().map(|name| (*name, parameters.get(name).to_owned())).collect(),
    };
    let mut listing: Listing = match topic {
        Topic::Members => members::list(request).await,
        Topic::Robots => robots::list(request).await,
        Topic::Retention => retention::list(request, &query).await,
        Topic::Users => users::list(request, &query).await,
        Topic::Groups => groups::list(request, &query).await,
        Topic::Gates => gates::list(request).await,
        Topic::Recalls => recalls::list(request).await,
        Topic::Caches => caches::list(request).await,
        Topic::Webhooks => webhooks::list(request).await,
        Topic::Quotas => quotas::list(request).await,
        Topic::Imports => transfers::imports(request).await,
        Topic::Exports => transfers::exports(request).await,
        Topic::Backups => transfers::backups(request).await,
        Topic::Audit => audit::list(request, &query).await,
    }?;
    listing.remarks = remarks;
    Ok(reply::html(StatusCode::OK, render(&ListPage::new(frame(request, topic), listing, query))))
}

/// Shows a form with the values in its address. One that edits a setting has the present values, which may be secret.
pub(super) async fn show_form(request: &PageRequest, topic: Topic, form: &'static Form) -> Result<Response> {
    if !request.may_open(topic)? {
        // Fails, and names the missing permission.
        return list(request, topic).await;
    }
    let present = match (topic, form.name) {
        (Topic::Webhooks, "update") => webhooks::present(request).await?,
        (Topic::Caches, "update") => caches::present(request).await?,
        _ => Vec::new(),
    };
    let stored =
        |name: &str| present.iter().find(|(field, _)| *field == name).map(|(_, value)| value.as_str());
    let form = form.fill(|name| stored(name).or_else(|| request.query.find(name)));
    let page = FormPage::new(frame(request, topic), form, None, None);
    Ok(reply::html(StatusCode::OK, render(&page)))
}

pub(super) async fn submit(
    request: &PageRequest,
    topic: Topic,
    form: &'static Form,
    sent: &Parameters,
) -> Result<Response> {
    let form = form.fill(|name| sent.find(name));
    // The user has seen the preview of exactly these values.
    let is_previewed = sent.get("previewed") == form.command();
    let result = match topic {
        Topic::Members => members::change(request, &form).await,
        Topic::Robots => robots::change(request, &form).await,
        Topic::Retention => retention::change(request, &form, is_previewed).await,
        Topic::Users => users::change(request, &form).await,
        Topic::Groups => groups::change(request, &form).await,
        Topic::Gates => gates::change(request, &form, is_previewed).await,
        Topic::Recalls => recalls::change(request, &form, is_previewed).await,
        Topic::Caches => caches::change(request, &form, is_previewed).await,
        Topic::Webhooks => webhooks::change(request, &form, is_previewed).await,
        Topic::Quotas => quotas::change(request, &form).await,
        Topic::Imports | Topic::Exports | Topic::Backups | Topic::Audit => Err(NO_SUCH_CHANGE),
    };
    let frame = frame(request, topic);
    Ok(match result {
        // The user has ended her own access to the list.
        Ok(Change::Saved(remarks)) if !request.may_open(topic)? => {
            reply::html(StatusCode::OK, render(&ChangePage::saved(frame.frame, remarks)))
        }
        Ok(Change::Saved(remarks)) if !remarks.is_empty() => {
            list_after(request, topic, form.form.name, remarks).await?
        }
        Ok(Change::Done | Change::Saved(_)) => {
            reply::redirect(&topic.link(&frame.frame, &[("done", form.form.name)]))
        }
        Ok(Change::Show(outcome)) => reply::html(StatusCode::OK, render(&OutcomePage::new(frame, outcome))),
        Ok(Change::Preview(preview)) => {
            reply::html(StatusCode::OK, render(&FormPage::new(frame, form, None, Some(preview))))
        }
        Err(error) => {
            let page = FormPage::new(frame, form, Some(error.to_string()), None);
            reply::refusal(status_code(&error), render(&page), error.to_string(), None)
        }
    })
}

/// Names and values of the fields of a form.
type Values = Vec<(&'static str, String)>;

/// Returns the update that sets the members of `changes` that are not empty, and unsets what the user has emptied.
fn update(request: &PageRequest, name: &str, form: &FilledForm, changes: Value) -> SettingUpdate {
    let mut changes = changes.as_object().cloned().unwrap_or_default();
    changes.retain(|_, value| !value.is_null() && *value != json!([]));
    SettingUpdate { registry: request.registry_name(), name: name.to_owned(), changes, unset: form.unset() }
}

/// Returns the preview of an edit, if it drops something.
fn preview_of_edit(planned: &Difference, has_secret: bool) -> Option<Change> {
    let mut preview = Preview::of_loss(planned, "");
    preview.summary.extend(has_secret.then(|| "Enter the secret again before you save.".to_owned()));
    planned.needs_confirmation.then_some(Change::Preview(preview))
}

/// Parses a field. The error names its label.
fn parse<T: FromStr<Err: Display>>(form: &FilledForm, name: &str) -> Result<T> {
    form.get(name).parse().map_err(|error| Error::Invalid(format!("{}: {error}", form.label(name))))
}

fn parse_optional<T: FromStr<Err: Display>>(form: &FilledForm, name: &str) -> Result<Option<T>> {
    form.optional(name).map(|_| parse(form, name)).transpose()
}

/// Runs an operation on the user's own account.
async fn call<T: DeserializeOwned>(request: &PageRequest, call: IamCall) -> Result<T> {
    let response = iam::call(request.control(), &request.actor, OWN_ACCOUNT, call).await?;
    serde_json::from_value(response).map_err(|_| Error::Unavailable("the response cannot be read"))
}

async fn change_account(request: &PageRequest, change: IamCall) -> Result<Change> {
    call(request, change).await.map(|WithNotes { result: Done {}, notes }| Change::Saved(notes))
}

/// Response to a call that gives permissions.
#[derive(serde::Deserialize)]
struct WithNotes<T> {
    #[serde(flatten)]
    result: T,
    #[serde(default)]
    notes: Vec<String>,
}

/// Returns the caller for a preview, which the audit log must not show as a change.
fn previewing(request: &PageRequest) -> Actor {
    request.actor.with_detail("dry run")
}
