//! Finds the `shoal grant` command that would allow a denied request.

use proto::grant::Right;
use proto::policy::key::ConditionKey;

use super::policy::{Caller, DenyReason};
use super::request::{AccessSettings, Permission};
use super::resource::Resource;

/// Returns the command with the weakest right that removes `reason`, such as `shoal grant user/alice pull team/app`.
/// `None`: no grant would help, for example against an explicit Deny or the limits of a robot token.
///
/// Between accounts, both sides need a grant. The command is that of the side which `reason` names.
pub fn grant_command(
    caller: &Caller,
    permission: &Permission,
    reason: DenyReason<'_>,
    settings: &AccessSettings,
) -> Option<String> {
    let Resource::Repository(repository) = permission.resource() else { return None };
    let right = Right::weakest_with(permission.policy_action()?)?;
    let right = if permission.context().has(&ConditionKey::ChangesProtection) { Right::Admin } else { right };
    let (name, registry) = (&repository.name, &repository.registry);
    let principal = || match caller {
        Caller::User(_, name) => Some(format!("user/{name}")),
        Caller::Session { role, .. } => Some(format!("role/{role}")),
        Caller::Root(_) | Caller::Anonymous | Caller::Service(_) | Caller::TeamRobot { .. } => None,
    };
    match reason {
        DenyReason::NoAllow => Some(format!("shoal grant {} {right} {name}", principal()?)),
        DenyReason::NoIdentityAllow => {
            Some(format!("shoal grant {} {right} {name} --owner {}", principal()?, registry.account))
        }
        // A grant to an account is stored in the policy of the registry in the default region.
        DenyReason::NoResourceAllow if registry.region == settings.default_registry.region => {
            Some(format!("shoal grant {} {right} {name}", caller.account()?))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use proto::identity::RegistryId;

    use super::super::Action;
    use super::super::policy::{PolicyOrigin, Ruling};
    use super::*;
    use crate::key::RepositoryId;

    fn registry(region: &str) -> RegistryId {
        RegistryId { account: "000000000001".parse().unwrap(), region: region.parse().unwrap() }
    }

    fn app(registry: RegistryId) -> Resource {
        Resource::Repository(RepositoryId { registry, name: "team/app".parse().unwrap() })
    }

    fn user(account: &str) -> Caller {
        Caller::User(account.parse().unwrap(), "dev/alice".parse().unwrap())
    }

    fn command(caller: &Caller, permission: &Permission, reason: DenyReason<'_>) -> Option<String> {
        let default_registry = registry("home");
        let settings = AccessSettings { anonymous_pull: false, default_registry, organization_id: None };
        grant_command(caller, permission, reason, &settings)
    }

    #[test]
    fn the_command_has_the_weakest_right_that_covers_the_action() {
        for (action, right) in [
            ("ecr:BatchGetImage", Some("pull")),
            ("ecr:PutImage", Some("push")),
            ("ecr:BatchDeleteImage", Some("delete")),
            ("ecr:DeleteRepository", Some("admin")),
            ("ecr-public:PutImage", None),
            ("shoal:ManageCluster", None),
        ] {
            let permission = Permission::for_operation(action.parse().unwrap(), app(registry("home")));
            let expected = right.map(|right| format!("shoal grant user/dev/alice {right} team/app"));
            assert_eq!(command(&user("000000000001"), &permission, DenyReason::NoAllow), expected);
        }
    }

    #[test]
    fn between_accounts_the_command_is_that_of_the_side_without_a_grant() {
        let pull = |region| Permission::for_action(Action::ReadManifest, app(registry(region)));
        let other = user("000000000002");
        assert_eq!(
            command(&other, &pull("home"), DenyReason::NoIdentityAllow).unwrap(),
            "shoal grant user/dev/alice pull team/app --owner 000000000001"
        );
        assert_eq!(
            command(&other, &pull("home"), DenyReason::NoResourceAllow).unwrap(),
            "shoal grant 000000000002 pull team/app"
        );
        assert_eq!(command(&other, &pull("far"), DenyReason::NoResourceAllow), None);
    }

    #[test]
    fn there_is_no_command_if_no_grant_would_help() {
        let alice = user("000000000001");
        let pull = Permission::for_action(Action::ReadManifest, app(registry("home")));
        let deny = DenyReason::Explicit(Ruling { origin: PolicyOrigin::Repository, index: 0, sid: None });
        for reason in [deny, DenyReason::NoSessionAllow, DenyReason::SystemRegistry] {
            assert_eq!(command(&alice, &pull, reason), None, "{reason}");
        }
        let list = Permission::for_action(Action::ListCatalog, Resource::Registry(registry("home")));
        assert_eq!(command(&alice, &list, DenyReason::NoAllow), None, "grants name repositories");
    }
}
