//! `/access/new-token` and `/access/revoke-token`: the user's personal tokens.

use ::console::frame::Section;
use ::console::pages::{AccessChange, ChangePage, NewTokenPage, RefusedToken};
use ::console::render;
use axum::http::StatusCode;
use axum::response::Response;
use control::access::iam::personal_token::{self, NewPersonalToken};
use control::access::iam::{self, AccountQuery};
use control::{Error, Result};
use proto::admin::iam::IamCall;

use super::form::Parameters;
use super::request::PageRequest;
use super::{access, reply};
use crate::api::status_code::status_code;

pub(super) async fn create(request: &PageRequest, form: &Parameters) -> Result<Response> {
    let (name, days) = (form.get("name"), form.get("days"));
    let created = async {
        let new = NewPersonalToken::parse(name, days)?;
        personal_token::create(request.control(), &request.actor, &request.session.details, new).await
    };
    match created.await {
        Ok(token) => {
            let frame = request.frame(Section::Access);
            let page = NewTokenPage::new(frame, name.trim(), token, &request.address, request.now_ms());
            Ok(reply::html(StatusCode::OK, render(&page)))
        }
        Err(error @ Error::Denied(_)) => Err(error),
        Err(error) => {
            let problem = error.to_string();
            let page = access::page(request, Some(RefusedToken { name, days, problem: &problem })).await?;
            Ok(reply::refusal(status_code(&error), render(&page), problem, None))
        }
    }
}

pub(super) async fn confirm_revocation(request: &PageRequest) -> Result<Response> {
    let tokens = personal_token::list(request.control(), &request.actor).await?;
    let token = tokens.iter().find(|token| token.id == request.query.get("id"));
    let token = token.ok_or(Error::NotFound("you have no such token: it may be revoked already"))?;
    let page = ChangePage::confirm_token_revocation(request.frame(Section::Access), token);
    Ok(reply::html(StatusCode::OK, render(&page)))
}

pub(super) async fn revoke(request: &PageRequest, form: &Parameters) -> Result<Response> {
    let call = IamCall::RevokeRobotToken { user: None, id: form.get("id").to_owned() };
    iam::call(request.control(), &request.actor, AccountQuery { account: None }, call).await?;
    Ok(reply::redirect(&AccessChange::TokenRevoked.done_address(&request.frame(Section::Access))))
}
