//! `/settings/backups`, `/settings/imports` and `/settings/exports`. With `?name=`, also the images that one import or
//! export could not copy.

use ::console::pages::settings::{Listing, backups, exports, imports};
use control::Result;
use control::backup::schedule_changes;
use control::documents::SettingQuery;
use control::integrations::{self, RegistryQuery};
use proto::admin::integration::IntegrationRef;
use proto::integration::Export;

use super::PageRequest;

pub(super) async fn backups(request: &PageRequest) -> Result<Listing> {
    Ok(backups::listing(&schedule_changes::show(request.control(), &request.actor).await?, request.now_ms()))
}

pub(super) async fn imports(request: &PageRequest) -> Result<Listing> {
    let (control, actor, registry) = (request.control(), &request.actor, request.registry_name());
    let mut all =
        control::imports::list(control, actor, RegistryQuery { registry: registry.clone() }).await?.imports;
    let Some(name) = request.query.text("name") else { return Ok(imports::listing(&all, request.now_ms())) };
    all.retain(|import| import.name == name);
    let refused =
        control::imports::refused(control, actor, SettingQuery { registry, name: name.clone() }).await?;
    Ok(imports::with_refused(imports::listing(&all, request.now_ms()), &name, &refused))
}

pub(super) async fn exports(request: &PageRequest) -> Result<Listing> {
    let (control, actor, registry) = (request.control(), &request.actor, request.registry_name());
    let mut all =
        integrations::list(control, actor, RegistryQuery { registry: registry.clone() }).await?.integrations;
    let Some(name) = request.query.text("name") else { return Ok(exports::listing(&all, request.now_ms())) };
    all.retain(|export| export.name == name);
    let dead = integrations::dead_letters::<Export>(
        control,
        actor,
        IntegrationRef { registry, name: name.clone(), team: None },
    )
    .await?;
    Ok(exports::with_refused(
        exports::listing(&all, request.now_ms()),
        &name,
        &dead.letters,
        request.now_ms(),
    ))
}
