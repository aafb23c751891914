//! Describes and stores translated settings. Each goes through the operation that users call, with their permissions.
//! A setting that exists here is never replaced.

use cluster_core::key::RepositoryId;
use cluster_core::record::{RegistryDocument, RepositoryDocument};
use cluster_core::state;
use node_core::auth::actor::Actor;
use proto::admin::caches::NewCache;
use proto::admin::gate::NewGate;
use proto::admin::iam::IamCall;
use proto::admin::lifecycle_policy::NewLifecyclePolicy;
use proto::gate::{Gate, ScanCondition};
use proto::identity::RegistryId;
use proto::lifecycle::words::describe_document;
use proto::settings::Mutability;

use super::setting::{Password, Setting};
use crate::access::iam::{self, AccountQuery, adoption};
use crate::access::resource_policies::{self, Lockout};
use crate::lifecycle::policies;
use crate::repositories::settings::set_mutability;
use crate::{Control, Error, Result, caches, gates};

/// Returns the setting in words, and the text of a policy.
pub(super) fn describe(setting: &Setting) -> (String, Option<String>) {
    let summary = match setting {
        Setting::Gate(severity) => {
            format!("refuse images with findings of {severity} or more, and unscanned ones")
        }
        Setting::Mutability(mutability) => {
            let exclusions: Vec<&str> =
                mutability.exclusions().iter().map(|filter| filter.as_str()).collect();
            format!("{} {}", mutability.name(), exclusions.join(" ")).trim_end().to_owned()
        }
        Setting::Lifecycle(text) => {
            return (describe_document(text).trim().replace('\n', "; "), Some(text.clone()));
        }
        Setting::Policy(text) => return ("unchanged".to_owned(), Some(text.clone())),
        Setting::Cache(url) => format!("cache of {url}"),
        Setting::User(_) => "user with the same password; give it permissions with `shoal grant`".to_owned(),
        Setting::Grant(grant) => format!("{} for {}", grant.right, grant.to),
        Setting::Robot { grants, .. } => {
            let grants: Vec<String> =
                grants.iter().map(|grant| format!("{} on {}", grant.right, grant.repositories)).collect();
            grants.join(", ")
        }
    };
    (summary, None)
}

pub(super) async fn store(
    control: &Control,
    actor: &Actor,
    registry: &RegistryId,
    item: &str,
    setting: Setting,
) -> Result<()> {
    let (account, named_registry) = (&registry.account, Some(registry.to_string()));
    let call = |call| iam::call(control, actor, AccountQuery { account: Some(account.to_string()) }, call);
    let repository = || control.repository(named_registry.as_deref(), item);
    let is_new = |kind| {
        let exists =
            control.registry.document(registry, kind, &item.parse().map_err(Error::invalid)?)?.is_some();
        Result::<bool>::Ok(!exists)
    };
    match setting {
        Setting::Gate(severity) if is_new(RegistryDocument::Gate)? => {
            let gate = Gate {
                scan: Some(ScanCondition { severity: Some(severity), ..ScanCondition::default() }),
                ..Gate::default()
            };
            gates::set(control, actor, NewGate { registry: named_registry, pattern: item.to_owned(), gate })
                .await
                .map(drop)
        }
        Setting::Cache(upstream) if is_new(RegistryDocument::PullThroughCacheRule)? => {
            let (allow, deny, prefix) = (Vec::new(), Vec::new(), Some(item.to_owned()));
            let cache = NewCache {
                registry: named_registry,
                upstream,
                prefix,
                user: None,
                password: None,
                tag_ttl_seconds: None,
                allow,
                deny,
            };
            caches::create(control, actor, cache).await.map(drop)
        }
        Setting::Gate(_) | Setting::Cache(_) => Ok(()),
        Setting::Mutability(mutability) => {
            let (repository, reader) = (repository()?, control.metadata.read().await?);
            let present =
                state::repository::repository(&reader, &repository)?.ok_or(NOT_COPIED)?.settings.mutability;
            if ![&mutability, &Mutability::default()].contains(&&present) {
                return Err(Error::conflict(DIFFERS));
            }
            set_mutability(control, actor, &repository, mutability).await
        }
        Setting::Lifecycle(policy) => {
            refuse_other_document(control, &repository()?, RepositoryDocument::LifecyclePolicy, &policy)
                .await?;
            policies::set(
                control,
                actor,
                NewLifecyclePolicy { registry: named_registry, repository: item.to_owned(), policy },
            )
            .await
            .map(drop)
        }
        Setting::Policy(text) => {
            refuse_other_document(control, &repository()?, RepositoryDocument::Policy, &text).await?;
            resource_policies::set(control, actor, &repository()?, &text, Lockout::Refuse).await
        }
        Setting::User(Password::Plain(password)) => {
            call(IamCall::CreateUser { name: item.to_owned(), password: Some(password) }).await.map(drop)
        }
        Setting::User(Password::Bcrypt(hash)) => {
            adoption::create_user(control, actor, account, item, hash).await
        }
        Setting::Grant(grant) => call(IamCall::Grant(grant)).await.map(drop),
        Setting::Robot { secret, grants, expires_ms } => {
            adoption::create_robot(control, actor, account, (item, &secret), grants, expires_ms).await
        }
    }
}

const NOT_COPIED: Error =
    Error::NotFound("the repository is not copied yet: apply the policies again after the pass");
const DIFFERS: &str = "the repository has another such setting here, which stays";

async fn refuse_other_document(
    control: &Control,
    repository: &RepositoryId,
    kind: RepositoryDocument,
    text: &str,
) -> Result<()> {
    let reader = control.metadata.read().await?;
    state::repository::repository(&reader, repository)?.ok_or(NOT_COPIED)?;
    let is_other =
        state::repository::document(&reader, repository, kind)?.is_some_and(|present| present.text != text);
    if is_other { Err(Error::conflict(DIFFERS)) } else { Ok(()) }
}
