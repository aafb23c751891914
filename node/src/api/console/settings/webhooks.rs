//! `/settings/webhooks`.

use ::console::pages::settings::{FilledForm, Listing, Outcome, Preview, webhooks};
use control::documents::Mode;
use control::integrations::{self, RegistryQuery, changes};
use control::{Error, Result};
use proto::admin::integration::{CreateIntegration, IntegrationRef};
use proto::integration::{EventFormat, ImageFilter, Webhook};
use serde_json::{Value, json};

use super::{Change, PageRequest, Values, parse_optional, preview_of_edit, previewing, update};

pub(super) async fn list(request: &PageRequest) -> Result<Listing> {
    let query = RegistryQuery { registry: request.registry_name() };
    Ok(webhooks::listing(&integrations::list(request.control(), &request.actor, query).await?.integrations))
}

pub(super) async fn change(request: &PageRequest, form: &FilledForm, is_previewed: bool) -> Result<Change> {
    let (control, actor) = (request.control(), &request.actor);
    let (registry, name) = (request.registry_name(), form.get("name").to_owned());
    let team = parse_optional(form, "team")?;
    match form.form.name {
        "test" => {
            let test = integrations::test::<Webhook>(control, actor, IntegrationRef { registry, name, team })
                .await?;
            Ok(Change::Show(Outcome::of_test(form.get("name"), test.failure.as_deref())))
        }
        "update" => edit(request, form, is_previewed).await,
        "delete" => integrations::remove::<Webhook>(control, actor, IntegrationRef { registry, name, team })
            .await
            .map(|_| Change::Done),
        _ => {
            set(request, CreateIntegration { registry, name, settings: webhook(form), team }, is_previewed)
                .await
        }
    }
}

pub(super) async fn present(request: &PageRequest) -> Result<Values> {
    let team = request.query.text("team").map(|team| team.parse()).transpose().map_err(Error::invalid)?;
    let query = IntegrationRef {
        registry: request.registry_name(),
        name: request.query.get("name").to_owned(),
        team,
    };
    let shown = changes::show::<Webhook>(request.control(), &request.actor, query).await?.settings;
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let words = |list: &Value| list.as_array().into_iter().flatten().map(text).collect::<Vec<_>>().join(" ");
    Ok(vec![
        ("url", text(&shown["url"])),
        ("format", text(&shown["format"]).replace("cloudevents", "")),
        ("whole", if shown["whole_images"] == true { "on" } else { "" }.to_owned()),
        ("kinds", words(&shown["kinds"])),
        ("repositories", words(&shown["selection"]["repositories"])),
    ])
}

async fn edit(request: &PageRequest, form: &FilledForm, is_previewed: bool) -> Result<Change> {
    let new = webhook(form);
    let repositories = Some(new.selection.repositories).filter(|all| !all.is_empty());
    let changes = json!({
        "url": new.url, "format": form.optional("format"), "whole_images": new.whole_images.then_some(true),
        "team": form.optional("team"), "kinds": new.kinds, "authorization": new.authorization,
        "selection": repositories.map(|all| json!({"repositories": all})),
    });
    let mut update = update(request, form.get("name"), form, changes);
    update.unset.extend(form.is_checked("no_header").then(|| "authorization".to_owned()));
    if !is_previewed {
        let planned =
            changes::update::<Webhook>(request.control(), &previewing(request), Mode::DryRun, update.clone())
                .await?;
        if let Some(preview) = preview_of_edit(&planned.difference, form.optional("authorization").is_some())
        {
            return Ok(preview);
        }
    }
    let changed = changes::update::<Webhook>(request.control(), &request.actor, Mode::Store, update).await?;
    Ok(Change::Saved(changed.difference.remarks()))
}

async fn set(request: &PageRequest, new: CreateIntegration<Webhook>, is_previewed: bool) -> Result<Change> {
    if !is_previewed {
        let planned =
            changes::set(request.control(), &previewing(request), Mode::DryRun, new.clone()).await?;
        if planned.difference.needs_confirmation {
            let mut preview = Preview::of_loss(&planned.difference, "shoal webhook update");
            let reminder = "Enter the Authorization header again before you save.";
            preview.summary.extend(new.settings.authorization.map(|_| reminder.to_owned()));
            return Ok(Change::Preview(preview));
        }
    }
    let name = new.name.clone();
    let changed = changes::set(request.control(), &request.actor, Mode::Store, new).await?;
    let notes = changed.difference.remarks();
    Ok(match changed.result.secret {
        Some(secret) => Change::Show(Outcome { notes, ..webhooks::created(&name, secret) }),
        None => Change::Saved(notes),
    })
}

fn webhook(form: &FilledForm) -> Webhook {
    Webhook {
        url: form.get("url").to_owned(),
        selection: ImageFilter { repositories: form.words("repositories"), ..ImageFilter::default() },
        kinds: form.words("kinds").into_iter().collect(),
        format: match form.get("format") {
            "slack" => EventFormat::Slack,
            "eventbridge" => EventFormat::EventBridge,
            _ => EventFormat::CloudEvents,
        },
        authorization: form.optional("authorization"),
        whole_images: form.is_checked("whole"),
    }
}
