//! `/settings/webhooks`.

use ::console::pages::settings::{FilledForm, Listing, Outcome, webhooks};
use control::Result;
use control::integrations::{self, RegistryQuery};
use proto::admin::integration::{CreateIntegration, IntegrationRef};
use proto::integration::{EventFormat, ImageFilter, Webhook};

use super::{Change, PageRequest, parse_optional};

pub(super) async fn list(request: &PageRequest) -> Result<Listing> {
    let query = RegistryQuery { registry: request.registry_name() };
    Ok(webhooks::listing(&integrations::list(request.control(), &request.actor, query).await?.integrations))
}

pub(super) async fn change(request: &PageRequest, form: &FilledForm) -> Result<Change> {
    let (control, actor) = (request.control(), &request.actor);
    let (registry, name) = (request.registry_name(), form.get("name").to_owned());
    match form.form.name {
        "test" => {
            let test =
                integrations::test::<Webhook>(control, actor, IntegrationRef { registry, name }).await?;
            Ok(Change::Show(Outcome::of_test(form.get("name"), test.failure.as_deref())))
        }
        "delete" => integrations::remove::<Webhook>(control, actor, IntegrationRef { registry, name })
            .await
            .map(|_| Change::Done),
        _ => {
            let created = integrations::set(
                control,
                actor,
                CreateIntegration {
                    registry,
                    name,
                    settings: webhook(form),
                    team: parse_optional(form, "team")?,
                },
            )
            .await?;
            Ok(created
                .secret
                .map_or(Change::Done, |secret| Change::Show(webhooks::created(form.get("name"), secret))))
        }
    }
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
