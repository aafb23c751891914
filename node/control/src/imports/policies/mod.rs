//! Translates the policies, members and logins of an import's source into settings of this registry.
//!
//! A translation never deletes or allows more than its original. Everything else is listed with the reason. This file
//! reads the source; the translations themselves are pure functions.

mod ecr;
mod harbor;
mod logins;
mod patterns;
mod retention;
mod setting;
mod store;

use cluster::StateReader;
use cluster_core::state;
use cluster_core::state::principal::{role, user};
use node_core::auth::actor::Actor;
use outgoing::source::harbor::{Project, Robot};
use proto::admin::imports::{PolicyImport, PolicyReport, Translated};
use proto::arn::PrincipalArn;
use proto::import::SourceKind;
use proto::text_file::{check_json, without_mark};
use serde::Deserialize as _;
use serde_json::Value;

use super::error::ImportResult;
use super::source::Source;
use crate::access::iam::adoption;
use crate::{Control, Error, Result};
use retention::ZotStorage;
use setting::{Setting, Translation};

const OWN_ROBOT_NOTE: &str = "; your own token, which ends with your user, or 90 days after your last sign-in: see `shoal robot transfer`";

pub(super) async fn import(
    control: &Control,
    actor: &Actor,
    source: &Source<'_>,
    request: PolicyImport,
) -> Result<PolicyReport> {
    let zot = request.zot_config.as_deref().map(parse_zot_config).transpose()?;
    let mut translation = Translation::default();
    let robots = read_source(source, zot, &mut translation).await;
    let robots = robots.map_err(|error| Error::Conflict(source.reason(&error)))?;
    logins::of_htpasswd(request.htpasswd.as_deref().unwrap_or_default(), &mut translation);
    logins::of_logins(
        request.logins.as_deref().unwrap_or_default(),
        &robots,
        &source.settings,
        control.registry.clock.now_ms(),
        &mut translation,
    );
    let Translation { mut settings, skipped } = translation;
    settings.sort_by_key(|(_, setting)| setting.kind());
    let (mut translated, mut unprotected) = (Vec::new(), Vec::new());
    for (item, setting) in settings {
        let ((mut summary, document), (_, kind)) = (store::describe(&setting), setting.kind());
        let exists = store::exists(control, &source.registry_id, &item, &setting).await?;
        if let (Setting::Robot { grants, .. }, false) = (&setting, exists) {
            let team = adoption::team_of_robot(control, actor, &source.registry_id.account, grants).await?;
            summary +=
                &team.map_or_else(|| OWN_ROBOT_NOTE.to_owned(), |team| format!("; for the team {team}"));
        }
        let failure = match request.apply && !exists {
            false => None,
            true if setting.is_permission_on(&unprotected) => {
                Some("its gate must be stored first".to_owned())
            }
            true => store::store(control, actor, &source.registry_id, &item, setting)
                .await
                .err()
                .map(|error| error.to_string()),
        };
        unprotected.extend((kind == "gate" && failure.is_some()).then(|| item.clone()));
        translated.push(Translated { kind: kind.to_owned(), item, summary, document, exists, failure });
    }
    Ok(PolicyReport { translated, skipped })
}

/// Translates what the source's API, or zot's configuration, says. Returns Harbor's robots.
async fn read_source(
    source: &Source<'_>,
    zot: Option<(ZotStorage, bool)>,
    translation: &mut Translation,
) -> ImportResult<Vec<Robot>> {
    let (Source { client, settings, .. }, names) = (source, source.repositories().await?);
    let is_selected = |name: &String| names.binary_search(name).is_ok();
    if let Some((storage, has_access_control)) = zot {
        for name in &names {
            translation.add_retention(&settings.with_prefix(name), retention::of_zot(&storage, name));
        }
        if has_access_control {
            translation.skip("accessControl", "zot's permissions are not translated: use `shoal grant`");
        }
    } else if client.kind() == SourceKind::Zot {
        translation.skip("retention", "zot has it in its configuration: give that file with --config");
    }
    match client.kind() {
        SourceKind::Harbor => return read_harbor(source, &names, translation).await,
        SourceKind::Ecr => {
            for repository in source.request(|| client.ecr_repositories()).await? {
                let name = repository.name.clone();
                if is_selected(&name) {
                    let lifecycle_policy = source.request(|| client.ecr_lifecycle_policy(&name)).await?;
                    let policy = source.request(|| client.ecr_repository_policy(&name)).await?;
                    let (found, reader) = (
                        ecr::RepositorySettings { repository, lifecycle_policy, policy },
                        source.registry.metadata.read_local()?,
                    );
                    ecr::translate(
                        found,
                        &settings.with_prefix(&name),
                        |principal| exists(&reader, principal),
                        translation,
                    );
                }
            }
        }
        SourceKind::GitLab => {
            for project in source.request(|| client.gitlab_projects(&settings.selection.repositories)).await?
            {
                let policy = project.container_expiration_policy.unwrap_or_default();
                for name in project.repositories.iter().filter(|name| is_selected(name)) {
                    translation.add_retention(&settings.with_prefix(name), retention::of_gitlab(&policy));
                }
            }
            translation.skip("members", "GitLab's permissions are not translated: use `shoal grant`");
        }
        SourceKind::Oci | SourceKind::Zot => {}
    }
    Ok(Vec::new())
}

async fn read_harbor(
    source: &Source<'_>,
    names: &[String],
    translation: &mut Translation,
) -> ImportResult<Vec<Robot>> {
    let Source { client, settings, .. } = source;
    let mut robots = Vec::new();
    let mut projects = source.request(|| client.harbor_projects(&settings.selection.repositories)).await?;
    projects.retain(|project| {
        let prefix = format!("{}/", project.name);
        settings.selection.matches_repository_text(&prefix)
            || names.iter().any(|name| name.starts_with(&prefix))
    });
    for project in projects.iter().map(Some).chain([None]) {
        let item = project.map_or("system", |project| &project.name);
        match source.request(|| client.harbor_robots(project)).await {
            Ok(mut listed) => robots.append(&mut listed),
            Err(error) => {
                translation.skipped.push(source.failure(format!("robots of {item}"), error).await?.remark)
            }
        }
    }
    for project in projects {
        match read_project(source, project.clone()).await {
            Ok(found) => harbor::translate(&found, names, settings, translation),
            Err(error) => translation
                .skipped
                .push(source.failure(format!("settings of {}", project.name), error).await?.remark),
        }
    }
    Ok(robots)
}

async fn read_project(source: &Source<'_>, project: Project) -> ImportResult<harbor::ProjectSettings> {
    let client = &source.client;
    Ok(harbor::ProjectSettings {
        members: source.request(|| client.harbor_members(&project)).await?,
        retention: source.request(|| client.harbor_retention(&project)).await?,
        immutability: source.request(|| client.harbor_immutability(&project)).await?,
        proxied: match project.proxied_registry() {
            Some(id) => Some(source.request(|| client.harbor_proxied(id)).await?),
            None => None,
        },
        project,
    })
}

/// Whether a principal of a policy, given as an ARN or the number of an account, exists here.
fn exists(reader: &StateReader, principal: &str) -> bool {
    let found = match principal.parse().map(PrincipalArn::Root).or_else(|_| principal.parse()) {
        Ok(PrincipalArn::Root(account)) => {
            state::cluster::root(reader, &account).map(|found| found.is_some())
        }
        Ok(PrincipalArn::User(account, name)) => {
            user::user(reader, &account, &name).map(|found| found.is_some())
        }
        Ok(PrincipalArn::Role(account, name)) => {
            role::role(reader, &account, &name).map(|found| found.is_some())
        }
        _ => Ok(false),
    };
    found.unwrap_or(false)
}

/// Returns the settings of zot's storage, and whether the file has permissions.
fn parse_zot_config(text: &str) -> Result<(ZotStorage, bool)> {
    let invalid = |error: &dyn std::fmt::Display| {
        Error::Invalid(format!("this is no configuration of zot in JSON: {error}"))
    };
    check_json(without_mark(text)).map_err(|error| invalid(&error))?;
    let config =
        with_lower_case_keys(serde_json::from_str(without_mark(text)).map_err(|error| invalid(&error))?);
    let storage = config.get("storage").ok_or_else(|| invalid(&"it has no member storage"))?;
    Ok((
        ZotStorage::deserialize(storage).map_err(|error| invalid(&error))?,
        config["http"].get("accesscontrol").is_some(),
    ))
}

/// zot ignores the case of keys.
fn with_lower_case_keys(value: Value) -> Value {
    match value {
        Value::Object(members) => members
            .into_iter()
            .map(|(key, value)| (key.to_lowercase(), with_lower_case_keys(value)))
            .collect(),
        Value::Array(items) => items.into_iter().map(with_lower_case_keys).collect(),
        other => other,
    }
}
