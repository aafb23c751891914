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

use std::collections::BTreeSet;

use auth::actor::Actor;
use cluster::StateReader;
use cluster_core::state;
use cluster_core::state::principal::{role, user};
use cluster_core::state::repository::NameSearch;
use gates::scan::advisory_store::advisories;
use outgoing::source::harbor::{Project, Robot};
use proto::admin::iam::GrantTarget;
use proto::admin::imports::{PolicyImport, PolicyReport, Remark, Translated};
use proto::arn::PrincipalArn;
use proto::import::SourceKind;
use proto::text_file::{check_json, without_mark};
use serde::Deserialize as _;
use serde_json::Value;

use super::error::ImportResult;
use super::source::Source;
use super::status::Status;
use crate::access::iam::adoption;
use crate::{Control, Error, Result};
use retention::ZotStorage;
use setting::{Setting, Translation};

const OWN_ROBOT_NOTE: &str = "; your own token, which ends with your user, or 90 days after your last sign-in: see `shoal robot transfer`";
const DELETES_MORE: &str = "would delete what the other Shoal keeps by protections, patterns of immutable tags and repeated \
    pushes: protect these images here, then --again stores it";

pub(super) async fn import(
    control: &Control,
    actor: &Actor,
    source: &Source<'_>,
    request: PolicyImport,
) -> Result<PolicyReport> {
    let zot = request.zot_config.as_deref().map(parse_zot_config).transpose()?;
    for (option, text) in [("--htpasswd", &request.htpasswd), ("--logins", &request.logins)] {
        if text.as_deref().is_some_and(|text| !logins::has_logins(text)) {
            return Err(Error::Invalid(format!(
                "the file of {option} has no logins: give one with lines of NAME:VALUE"
            )));
        }
    }
    let (mut translation, failed) = (Translation::default(), |error| Error::Conflict(source.reason(&error)));
    let robots = read_source(source, zot, &mut translation).await.map_err(failed)?;
    // ECR's API shows the rules of another Shoal, but not what it keeps from them.
    let hides_reasons_to_keep = source.client.kind() == SourceKind::Ecr
        && source.request(None, || source.client.is_shoal()).await.map_err(failed)?;
    logins::of_htpasswd(request.htpasswd.as_deref().unwrap_or_default(), &mut translation);
    logins::of_logins(
        request.logins.as_deref().unwrap_or_default(),
        &robots,
        &source.settings,
        control.store.clock().now_ms(),
        &mut translation,
    );
    let Translation { mut settings, mut skipped } = translation;
    settings.sort_by_key(|(_, setting)| setting.kind());
    let (mut translated, mut unprotected, mut warnings) = (Vec::new(), Vec::new(), Vec::new());
    let status = Status { metadata: &control.metadata, registry: &source.registry_id, name: &source.name };
    for (item, setting) in settings {
        let ((mut summary, document), (_, kind)) = (store::describe(&setting), setting.kind());
        let exists = store::exists(control, actor, &source.registry_id, &item, &setting).await?;
        let [applied, of_earlier_release] = store::applied_ids(source, &item, &setting);
        let obstacle = if status.is_marked(&applied)? || status.is_marked(&of_earlier_release)? {
            Some("was removed here or changed since an earlier --apply: --again stores it")
        } else {
            (hides_reasons_to_keep && matches!(setting, Setting::Lifecycle(_))).then_some(DELETES_MORE)
        };
        if let Some(reason) = obstacle.filter(|_| !exists && !request.again) {
            skipped.push(Remark::new(item, format!("the {kind} ({summary}) {reason}")));
            continue;
        }
        if kind == "gate" && !exists && advisories(&control.gates).await?.is_none() {
            warnings.push(format!(
                "the gate {item} refuses every pull while there are no advisories: run `shoal scan enable`"
            ));
        }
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
        if request.apply && failure.is_none() {
            status.mark(applied).await?;
        }
        unprotected.extend((kind == "gate" && failure.is_some()).then(|| item.clone()));
        translated.push(Translated { kind: kind.to_owned(), item, summary, document, exists, failure });
    }
    Ok(PolicyReport { translated, skipped, warnings })
}

/// Translates what the source's API, or zot's configuration, says. Returns Harbor's robots.
async fn read_source(
    source: &Source<'_>,
    zot: Option<(ZotStorage, bool)>,
    translation: &mut Translation,
) -> ImportResult<Vec<Robot>> {
    let (Source { client, settings, .. }, (names, closed)) = (source, source.repositories().await?);
    translation.skipped.extend(closed);
    translation.skip("other settings", unread_settings(client.kind()));
    let is_selected = |name: &String| names.binary_search(name).is_ok();
    if let Some((storage, has_access_control)) = zot {
        for name in &names {
            translation.add_retention(&settings.with_prefix(name), of_zot(&storage, name, client.kind()));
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
            let listed = source.request(None, || client.ecr_repositories()).await;
            for repository in
                or_skip(source, "settings of repositories", listed, translation).await?.unwrap_or_default()
            {
                let name = repository.name.clone();
                if is_selected(&name) {
                    let read = source.request(None, || client.ecr_lifecycle_policy(&name)).await;
                    let lifecycle_policy =
                        or_skip(source, &format!("lifecycle policy of {name}"), read, translation)
                            .await?
                            .flatten();
                    let read = source.request(None, || client.ecr_repository_policy(&name)).await;
                    let policy =
                        or_skip(source, &format!("policy of {name}"), read, translation).await?.flatten();
                    let (found, reader) = (
                        ecr::RepositorySettings { repository, lifecycle_policy, policy },
                        source.upstreams.store().metadata().read_local()?,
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
            let projects =
                source.request(None, || client.gitlab_projects(&settings.selection.repositories)).await?;
            for list in projects.closed {
                for name in names.iter().filter(|name| format!("{name}/").starts_with(&list.prefix)) {
                    translation.add_retention(&settings.with_prefix(name), Err(list.error.to_string()));
                }
            }
            for project in projects.items {
                let policy = project.container_expiration_policy.unwrap_or_default();
                for name in project.repositories.iter().filter(|name| is_selected(name)) {
                    translation.add_retention(&settings.with_prefix(name), retention::of_gitlab(&policy));
                }
            }
            translation.skip("members", "GitLab's permissions are not translated: use `shoal grant`");
        }
        SourceKind::Oci | SourceKind::Zot => {}
    }
    let has_retention =
        translation.settings.iter().any(|(_, setting)| matches!(setting, Setting::Lifecycle(_)));
    // In ECR, a later repository has no policy either.
    if has_retention && client.kind() != SourceKind::Ecr {
        translation.skip("retention", setting::misses_later("it", "shoal lifecycle set"));
    }
    Ok(Vec::new())
}

/// By the times of their builds, the rules of zot would delete other images.
fn of_zot(storage: &ZotStorage, name: &str, kind: SourceKind) -> Result<Option<String>, String> {
    let policy = retention::of_zot(storage, name)?;
    if policy.is_some() && kind != SourceKind::Zot {
        return Err("zot tells the times of pushes only with its extension `search`".to_owned());
    }
    Ok(policy)
}

async fn read_harbor(
    source: &Source<'_>,
    names: &[String],
    translation: &mut Translation,
) -> ImportResult<Vec<Robot>> {
    let Source { client, settings, .. } = source;
    let mut robots = Vec::new();
    let listed = source.request(None, || client.harbor_projects(&settings.selection.repositories)).await;
    let mut projects =
        or_skip(source, "settings of projects", listed, translation).await?.unwrap_or_default();
    projects.retain(|project| {
        let prefix = format!("{}/", project.name);
        settings.selection.matches_repository_text(&prefix)
            || names.iter().any(|name| name.starts_with(&prefix))
    });
    for project in projects.iter().map(Some).chain([None]) {
        let item = project.map_or("system", |project| &project.name);
        let listed = source.request(None, || client.harbor_robots(project)).await;
        robots.extend(
            or_skip(source, &format!("robots of {item}"), listed, translation).await?.unwrap_or_default(),
        );
    }
    for project in projects {
        let found = read_project(source, project, translation).await?;
        harbor::translate(&found, names, settings, source.upstreams.store().clock().now_ms(), translation);
    }
    keep_own_repositories_private(source, names, translation)?;
    Ok(robots)
}

/// Leaves out the public access to a pattern that also has a repository which the source lacks, in any region.
fn keep_own_repositories_private(
    source: &Source<'_>,
    names: &[String],
    translation: &mut Translation,
) -> ImportResult<()> {
    let reader = source.upstreams.store().metadata().read_local()?;
    let imported: BTreeSet<String> = names.iter().map(|name| source.settings.with_prefix(name)).collect();
    let default = source.upstreams.store().default_registry()?;
    let home = source.registry_id.home(&default.region).unwrap_or_else(|| source.registry_id.clone());
    let mut registries = state::document::other_regions(&reader, &home)?;
    registries.insert(home);
    for (item, setting) in std::mem::take(&mut translation.settings) {
        let mut own = None;
        if matches!(&setting, Setting::Grant(grant) if grant.to == GrantTarget::Anonymous) {
            let search = NameSearch {
                prefix: item.trim_end_matches('*'),
                substring: "",
                after: None,
                limit: imported.len() + 1,
            };
            for registry in &registries {
                let (here, _) = state::repository::search(&reader, registry, search, || false)?;
                let other = here.into_iter().find(|name| !imported.contains(name.as_str()));
                own = own.or(other.map(|name| format!("{name} of {registry}")));
            }
        }
        match own {
            None => translation.add(item, setting),
            Some(own) => translation.skip(
                item,
                format!("the project is public, but {own} is not from there: `shoal grant all:anonymous pull` would open it too"),
            ),
        }
    }
    Ok(())
}

async fn read_project(
    source: &Source<'_>,
    project: Project,
    translation: &mut Translation,
) -> ImportResult<harbor::ProjectSettings> {
    let (client, item) = (&source.client, |part: &str| format!("{part} of {}", project.name));
    let read = source.request(None, || client.harbor_members(&project)).await;
    let members = or_skip(source, &item("members"), read, translation).await?.unwrap_or_default();
    let read = source.request(None, || client.harbor_allowlist(&project)).await;
    let allowlist = or_skip(source, &item("CVE allowlist"), read, translation).await?.unwrap_or_default();
    let read = source.request(None, || client.harbor_immutability(&project)).await;
    let immutability = or_skip(source, &item("immutable tags and retention"), read, translation).await?;
    let (mut retention, mut proxied) = (None, None);
    // Harbor's retention spares immutable tags, so its translation would delete more without them.
    if immutability.is_some() {
        let read = source.request(None, || client.harbor_retention(&project)).await;
        retention = or_skip(source, &item("retention"), read, translation).await?.flatten();
    }
    if let Some(id) = project.proxied_registry() {
        let read = source.request(None, || client.harbor_proxied(id)).await;
        proxied = or_skip(source, &item("cached registry"), read, translation).await?;
    }
    let immutability = immutability.unwrap_or_default();
    Ok(harbor::ProjectSettings { project, members, retention, immutability, allowlist, proxied })
}

/// Returns what was read, or lists `item` as left out. Fails if the whole source does.
async fn or_skip<T>(
    source: &Source<'_>,
    item: &str,
    read: ImportResult<T>,
    translation: &mut Translation,
) -> ImportResult<Option<T>> {
    let reason = match read {
        Ok(value) => return Ok(Some(value)),
        Err(error) if error.fault().is_missing() => "the source does not show it".to_owned(),
        Err(error) => source.failure(item.to_owned(), error)?.remark.reason,
    };
    translation.skip(item, reason);
    Ok(None)
}

/// Names the kinds of settings that a source may have, and that no translation looks at.
fn unread_settings(kind: SourceKind) -> &'static str {
    match kind {
        SourceKind::Harbor => {
            "not read: quotas, webhooks, replications, labels, scanners, preheating, sign-on and administrators"
        }
        SourceKind::Ecr => {
            "not read: IAM and registry policies, scanning, signing, replication, cache rules, templates, \
             encryption and resource tags; of another Shoal, also protections and patterns of immutable tags"
        }
        SourceKind::GitLab => {
            "not read: visibility, deploy tokens, protected repositories, protected and immutable tags"
        }
        SourceKind::Oci | SourceKind::Zot => {
            "not read: permissions, sign-on, mirrors, notifications and scanning"
        }
    }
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
