//! Gives a repository the settings of another one before the first image arrives, for a rename and for a restore.
//!
//! Access must not travel with an image: whoever may push could then bring their own rules into a repository. So this is an
//! operation of its own, which needs the permissions to set each setting.

use auth::actor::Actor;
use cluster_core::command::job::{JobChange, JobCommand};
use cluster_core::command::{Command, RepositoryCommand};
use cluster_core::key::RepositoryId;
use cluster_core::record::{Job, RepositoryDocument, RepositorySettings};
use cluster_core::state;
use macros::boxed;
use proto::admin::lifecycle_policy::NewLifecyclePolicy;
use proto::admin::repositories::{
    OwnSettings, RepositoryLike, SettingsSource, SettingsTaken, TwoRegionsRequest,
};
use proto::ecr::OperationName as Ecr;
use proto::policy::{Effect, Policy, PolicyKind};
use proto::settings::{Encryption, Mutability, Scenario};
use store::creation::{ensure_repository, template};

use super::{create_with_settings, regions, rules, settings};
use crate::access::resource_policies::{self, Lockout};
use crate::lifecycle::policies;
use crate::names::read_repository;
use crate::{Control, Error, Result};

#[boxed]
pub async fn create_like(control: &Control, actor: &Actor, request: RepositoryLike) -> Result<SettingsTaken> {
    let id = &control.repository(request.registry.as_deref(), &request.name)?;
    actor.require_in_advance(Ecr::PutImage, id, None)?;
    let mut taken = SettingsTaken::default();
    let (own, encryption, is_restore) = match request.source {
        SettingsSource::Saved(own) => (own, Encryption::default(), true),
        SettingsSource::Repository { registry, name } => {
            let from = &control.repository(registry.as_deref(), &name)?;
            let (own, encryption) = read(control, actor, from).await?;
            (taken.lost, taken.gained) = rules::of_other_name(control, actor, (from, &own), id).await?;
            (own, encryption, false)
        }
    };
    taken.is_new = check(control, actor, id, &own).await?;
    if taken.is_new && !request.dry_run && own != OwnSettings::default() {
        create(control, actor, id, &own, encryption).await?;
        // It may be as old as the backup, and have deleted the images that are restored.
        if is_restore && own.lifecycle_policy.is_some() {
            let job = Job::Lifecycle(id.clone());
            taken.paused_job = Some(job.to_string());
            control
                .propose(Command::Job(Box::new(JobCommand { job, change: JobChange::Pause(true) })))
                .await?;
        }
    }
    Ok(taken)
}

async fn read(control: &Control, actor: &Actor, id: &RepositoryId) -> Result<(OwnSettings, Encryption)> {
    actor.require(Ecr::DescribeRepositories, id)?;
    let (reader, record) = read_repository(control, id).await?;
    let text = |kind, action| -> Result<Option<String>> {
        let Some(document) = state::repository::document(&reader, id, kind)? else { return Ok(None) };
        actor.require(action, id)?;
        Ok(Some(document.text))
    };
    let policy = text(RepositoryDocument::Policy, Ecr::GetRepositoryPolicy)?;
    let lifecycle_policy = text(RepositoryDocument::LifecyclePolicy, Ecr::GetLifecyclePolicy)?;
    Ok((record.own_settings(policy, lifecycle_policy), record.settings.encryption))
}

/// Returns whether the repository is missing. Fails if the images would lose a Deny, or if the caller may not bring a
/// setting along.
pub(super) async fn check(
    control: &Control,
    actor: &Actor,
    id: &RepositoryId,
    own: &OwnSettings,
) -> Result<bool> {
    let reader = control.metadata.read().await?;
    let is_new = state::repository::repository(&reader, id)?.is_none();
    let template = template(&reader, id, Scenario::CreateOnPush)?.filter(|_| is_new);
    let present =
        state::repository::document(&reader, id, RepositoryDocument::Policy)?.map(|stored| stored.text);
    let present = present.or(template.and_then(|template| template.repository_policy));
    let denies = |text: &String| {
        let policy = Policy::parse_stored(text.as_bytes(), PolicyKind::of_repository(&id.registry));
        policy.statements.iter().any(|statement| statement.effect == Effect::Deny)
    };
    let keeps_policy = !is_new || present.is_some();
    if keeps_policy && own.policy.as_ref().is_some_and(denies) && !present.as_ref().is_some_and(denies) {
        let name = &id.name;
        return Err(Error::Conflict(format!(
            "nothing was changed: the policy of these images denies some requests, and that of {name} does not. Give \
             {name} such a policy with `aws ecr set-repository-policy` first"
        )));
    }
    if is_new && *own != OwnSettings::default() {
        let is_of_pattern =
            rules::first_lifecycle_policy(&reader, id)?.map(|(_, text)| text) == own.lifecycle_policy;
        let has_tags = mutability(own)? != Mutability::default() || own.in_two_regions;
        for (action, is_needed) in [
            (Ecr::CreateRepository, true),
            (Ecr::PutImageTagMutability, has_tags),
            (Ecr::TagResource, !own.resource_tags.is_empty()),
            (Ecr::PutLifecyclePolicy, own.lifecycle_policy.is_some() && !is_of_pattern),
            (Ecr::SetRepositoryPolicy, own.policy.is_some() && !keeps_policy),
        ] {
            if is_needed {
                actor.require_in_advance(action, id, None)?;
            }
        }
    }
    Ok(is_new)
}

/// Creates the repository. A creation template belongs to the name, so its policy and its immutable tags stay.
pub(super) async fn create(
    control: &Control,
    actor: &Actor,
    id: &RepositoryId,
    own: &OwnSettings,
    encryption: Encryption,
) -> Result<()> {
    let parse = |(key, value): (&String, &String)| {
        Ok((key.parse().map_err(Error::invalid)?, value.parse().map_err(Error::invalid)?))
    };
    let tags = own.resource_tags.iter().map(parse).collect::<Result<_>>()?;
    let wanted = RepositorySettings {
        mutability: mutability(own)?,
        scans_on_push: own.scans_on_push,
        encryption,
        tags,
    };
    if template(&control.metadata.read_local()?, id, Scenario::CreateOnPush)?.is_some() {
        actor.require(Ecr::CreateRepository, id)?;
        control.refuse_on_edge()?;
        ensure_repository(&control.store, id, Scenario::CreateOnPush, &actor.author()).await?;
    } else {
        create_with_settings(control, actor, id, wanted.clone()).await?;
    }
    let (reader, record) = read_repository(control, id).await?;
    let lifecycle_policy = state::repository::document(&reader, id, RepositoryDocument::LifecyclePolicy)?;
    drop(reader);
    let (registry, name) = (Some(id.registry.to_string()), id.name.to_string());
    if record.settings.mutability == Mutability::default() && wanted.mutability != Mutability::default() {
        settings::set_mutability(control, actor, id, wanted.mutability).await?;
    }
    if !wanted.tags.keys().all(|key| record.settings.tags.contains_key(key)) {
        settings::add_resource_tags(control, actor, id, wanted.tags).await?;
    }
    if wanted.scans_on_push && !record.settings.scans_on_push {
        let command = RepositoryCommand::SetScanOnPush { repository: id.clone(), scans_on_push: true };
        control.change_repository(actor, id, command).await?;
    }
    if own.in_two_regions {
        let request =
            TwoRegionsRequest { registry: registry.clone(), name: name.clone(), is_on: true, dry_run: false };
        regions::set_two_regions(control, actor, request).await?;
    }
    if let Some(policy) = own.lifecycle_policy.clone()
        && lifecycle_policy.is_none_or(|present| present.text != policy)
    {
        policies::set(control, actor, NewLifecyclePolicy { registry, repository: name, policy }).await?;
    }
    // This comes last, because it may deny the steps above.
    match own.policy.as_ref().filter(|_| record.policy_index.is_none()) {
        Some(policy) => resource_policies::set(control, actor, id, policy, Lockout::Accept).await,
        None => Ok(()),
    }
}

fn mutability(own: &OwnSettings) -> Result<Mutability> {
    let exceptions = own.mutability_exceptions.iter().map(|filter| filter.parse()).collect::<Result<_, _>>();
    Mutability::new(own.tag_mutability, exceptions.map_err(Error::invalid)?).map_err(Error::invalid)
}
