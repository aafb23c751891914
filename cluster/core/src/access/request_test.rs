//! Tests which policy actions each request needs, and what the operator's settings add to the policies.

use proto::grant::{Grant, Grantee};
use proto::identity::AccountId;
use proto::policy::{Extensions, Policy, PolicyKind};

use super::super::policy::AttachedPolicy;
use super::*;
use crate::key::RepositoryId;

fn registry(account: &str) -> RegistryId {
    RegistryId { account: account.parse().unwrap(), region: "home".parse().unwrap() }
}

fn default_registry() -> RegistryId {
    registry("000000000001")
}

fn repository(of: &RegistryId) -> Resource {
    Resource::Repository(RepositoryId { registry: of.clone(), name: "team/app".parse().unwrap() })
}

fn user(account: &AccountId) -> Caller {
    Caller::User(account.clone(), "alice".parse().unwrap())
}

fn parse(text: &str, kind: PolicyKind) -> Policy {
    Policy::parse(text.as_bytes(), kind, Extensions::Refused).unwrap()
}

fn identity_policy(effect: &str, action: &str) -> Policy {
    let text = format!(r#"{{"Statement":{{"Effect":"{effect}","Action":"{action}","Resource":"*"}}}}"#);
    parse(&text, PolicyKind::Identity)
}

fn settings(anonymous_pull: bool) -> AccessSettings {
    AccessSettings { anonymous_pull, default_registry: default_registry(), organization_id: None }
}

fn decide_with<'p>(
    caller: &Caller,
    permission: &Permission,
    anonymous_pull: bool,
    policies: &Policies<'p>,
) -> Decision<'p> {
    decide(
        &Request { caller, permission, build_context: &Context::default },
        &settings(anonymous_pull),
        policies,
    )
}

/// Decides without any policies.
fn allowed(caller: &Caller, action: Action, of: &RegistryId, anonymous_pull: bool) -> bool {
    let permission = Permission::for_action(action, repository(of));
    decide_with(caller, &permission, anonymous_pull, &Policies::default()).is_allowed()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Allowed,
    Denied,
    /// Denied by a statement.
    DeniedByStatement,
}

/// Decides for a user of the default account with these policies.
fn verdict_with(action: Action, policies: &[Policy]) -> Verdict {
    let attached: Vec<_> = policies.iter().map(|policy| AttachedPolicy { name: "own", policy }).collect();
    let policies = Policies { identity: &attached, ..Policies::default() };
    let permission = Permission::for_action(action, repository(&default_registry()));
    match decide_with(&user(&default_registry().account), &permission, false, &policies) {
        Decision::Allow(_) => Verdict::Allowed,
        Decision::Deny(DenyReason::Explicit(_)) => Verdict::DeniedByStatement,
        Decision::Deny(_) => Verdict::Denied,
    }
}

#[test]
fn root_may_do_everything_in_its_account_and_nothing_elsewhere() {
    let own = default_registry();
    let root = Caller::Root(own.account.clone());
    for action in Action::ALL {
        assert!(allowed(&root, action, &own, false), "{action:?}");
        let elsewhere = allowed(&root, action, &registry("000000000002"), true);
        assert_eq!(elsewhere, action == Action::Connect, "{action:?}");
    }
}

#[test]
fn anonymous_may_only_read_and_only_where_that_is_switched_on() {
    let (default, other) = (default_registry(), registry("000000000002"));
    for action in Action::ALL {
        assert_eq!(allowed(&Caller::Anonymous, action, &default, true), action.is_read(), "{action:?}");
        assert!(!allowed(&Caller::Anonymous, action, &default, false), "{action:?}");
        assert!(!allowed(&Caller::Anonymous, action, &other, true), "{action:?}");
    }
}

#[test]
fn everybody_pulls_from_a_public_registry_and_ecr_public_policies_control_pushes() {
    let public = RegistryId::public(default_registry().account);
    let allowed_by = |action, policy: &Policy| {
        let attached = [AttachedPolicy { name: "own", policy }];
        let policies = Policies { identity: &attached, ..Policies::default() };
        let permission = Permission::for_action(action, repository(&public));
        decide_with(&user(&public.account), &permission, false, &policies).is_allowed()
    };
    for action in Action::ALL {
        let pulls = action.verb() == Some(Verb::Pull);
        assert_eq!(allowed(&Caller::Anonymous, action, &public, false), pulls, "{action:?}");
        assert!(
            !pulls || allowed_by(action, &identity_policy("Deny", "*")),
            "a Deny has no effect: {action:?}"
        );
        if matches!(action.verb(), Some(Verb::Push | Verb::Delete | Verb::Catalog)) {
            assert!(allowed_by(action, &identity_policy("Allow", "ecr-public:*")), "{action:?}");
            assert!(!allowed_by(action, &identity_policy("Allow", "ecr:*")), "{action:?}");
        }
    }
}

#[test]
fn anonymous_callers_read_a_repository_whose_policy_allows_everyone() {
    let text = r#"{"Statement":{"Effect":"Allow","Principal":"*","Action":["ecr:BatchGetImage"]}}"#;
    let policy = parse(text, PolicyKind::Repository);
    let policies = Policies { repository: Some(&policy), ..Policies::default() };
    for action in Action::ALL {
        let permission = Permission::for_action(action, repository(&default_registry()));
        let is_named = matches!(action, Action::ReadManifest | Action::ListReferrers);
        let decision = decide_with(&Caller::Anonymous, &permission, false, &policies);
        assert_eq!(decision.is_allowed(), is_named, "{action:?}");
    }
}

#[test]
fn a_login_does_not_close_what_is_open_to_everybody() {
    let statement = |condition: &str| {
        let text =
            format!(r#"{{"Statement":{{"Effect":"Allow","Principal":"*","Action":"ecr:*"{condition}}}}}"#);
        parse(&text, PolicyKind::Repository)
    };
    let (open, of_alice) =
        (statement(""), statement(r#","Condition":{"StringEquals":{"aws:userid":"alice"}}"#));
    let (narrow, denying) = (identity_policy("Allow", "ecr:ListImages"), identity_policy("Deny", "ecr:*"));
    let with_id = || {
        let mut context = Context::default();
        context.insert(ConditionKey::UserId, "alice".to_owned());
        context
    };
    let [own, foreign] = ["000000000001", "000000000002"].map(|account| user(&registry(account).account));
    for (caller, session, policy, action, expected) in [
        (&foreign, None, &open, Action::ReadManifest, true),
        (&own, Some(&narrow), &open, Action::ReadManifest, true),
        (&own, Some(&narrow), &open, Action::PutManifest, false),
        (&own, Some(&denying), &open, Action::ReadManifest, false),
        (&own, Some(&narrow), &of_alice, Action::ReadManifest, false),
    ] {
        let permission = Permission::for_action(action, repository(&default_registry()));
        let request = Request { caller, permission: &permission, build_context: &with_id };
        let policies = Policies { session, repository: Some(policy), ..Policies::default() };
        assert_eq!(
            decide(&request, &settings(false), &policies).is_allowed(),
            expected,
            "{caller} {action:?}"
        );
    }
}

#[test]
fn a_teams_robot_pulls_what_a_grant_opens_to_all_users() {
    let account = default_registry().account;
    let grant = Grant { right: Right::Pull, repositories: "team/*".parse().unwrap(), owner: account.clone() };
    let text = grant.add_to(None, Some(&Grantee::UsersOf(account.clone()))).unwrap();
    let [granted, by_hand, widened] =
        [text.clone(), text.replace("GrantPullAll", "Open"), text.replace("ecr:ListImages", "ecr:*")]
            .map(|text| parse(&text, PolicyKind::Registry));
    let (narrow, denying) = (identity_policy("Allow", "ecr:ListImages"), identity_policy("Deny", "ecr:*"));
    let robot_of = |account| Caller::TeamRobot { account, name: "pay/*/ci".to_owned() };
    let (robot, foreign) = (robot_of(account.clone()), robot_of(registry("000000000002").account));
    for (caller, session, policy, action, expected) in [
        (&robot, &narrow, &granted, Action::ReadManifest, true),
        (&robot, &narrow, &granted, Action::StatBlob, true),
        (&robot, &narrow, &widened, Action::PutManifest, false),
        (&robot, &narrow, &by_hand, Action::ReadManifest, false),
        (&robot, &denying, &granted, Action::ReadManifest, false),
        (&foreign, &narrow, &granted, Action::ReadManifest, false),
        (&user(&account), &narrow, &granted, Action::ReadManifest, false),
    ] {
        let permission = Permission::for_action(action, repository(&default_registry()));
        let policies = Policies { session: Some(session), registry: Some(policy), ..Policies::default() };
        let decision = decide_with(caller, &permission, false, &policies);
        assert_eq!(decision.is_allowed(), expected, "{caller} {action:?}");
    }
}

#[test]
fn anonymous_writes_are_denied_even_if_a_policy_allows_everyone() {
    for registry in [default_registry(), RegistryId::public(default_registry().account)] {
        let kind = PolicyKind::of_repository(&registry);
        let service = if registry.is_public() { "ecr-public" } else { "ecr" };
        let text = format!(r#"{{"Statement":{{"Effect":"Allow","Principal":"*","Action":"{service}:*"}}}}"#);
        let policy = parse(&text, kind);
        let policies = Policies { repository: Some(&policy), ..Policies::default() };
        for action in Action::ALL {
            let permission = Permission::for_action(action, repository(&registry));
            let is_allowed = decide_with(&Caller::Anonymous, &permission, false, &policies).is_allowed();
            assert_eq!(is_allowed, action.is_read() && action != Action::Connect, "{action:?} in {registry}");
        }
    }
}

#[test]
fn authenticated_callers_keep_anonymous_rights_unless_a_statement_denies_them() {
    let permission = Permission::for_action(Action::ReadManifest, repository(&default_registry()));
    let stranger = user(&"000000000002".parse().unwrap());
    let decision = decide_with(&stranger, &permission, true, &Policies::default());
    assert_eq!(decision, Decision::Allow(AllowReason::AnonymousPull));
    assert!(!decide_with(&stranger, &permission, false, &Policies::default()).is_allowed());
    let deny = identity_policy("Deny", "ecr:BatchGetImage");
    let attached = [AttachedPolicy { name: "own", policy: &deny }];
    let policies = Policies { identity: &attached, ..Policies::default() };
    let decision = decide_with(&stranger, &permission, true, &policies);
    assert!(matches!(decision, Decision::Deny(DenyReason::Explicit(_))), "{decision}");
    // ECR's API allows no anonymous callers.
    let operation =
        Permission::for_operation("ecr:BatchGetImage".parse().unwrap(), repository(&default_registry()));
    assert!(!decide_with(&stranger, &operation, true, &Policies::default()).is_allowed());
}

#[test]
fn every_authenticated_caller_may_connect_whatever_policies_say() {
    assert_eq!(verdict_with(Action::Connect, &[identity_policy("Deny", "*")]), Verdict::Allowed);
    assert!(!allowed(&Caller::Anonymous, Action::Connect, &default_registry(), false));
}

#[test]
fn one_allowed_action_is_enough_unless_the_first_is_denied() {
    let (check, get) = ("ecr:BatchCheckLayerAvailability", "ecr:GetDownloadUrlForLayer");
    for (policies, verdict) in [
        (vec![], Verdict::Denied),
        (vec![identity_policy("Allow", check)], Verdict::Allowed),
        (vec![identity_policy("Allow", get)], Verdict::Allowed),
        (vec![identity_policy("Allow", get), identity_policy("Deny", check)], Verdict::DeniedByStatement),
        (vec![identity_policy("Allow", check), identity_policy("Deny", get)], Verdict::Allowed),
        (vec![identity_policy("Deny", get)], Verdict::Denied),
    ] {
        assert_eq!(verdict_with(Action::StatBlob, &policies), verdict, "{policies:?}");
    }
    assert_eq!(
        verdict_with(Action::ReadBlob, &[identity_policy("Allow", "ecr:*"), identity_policy("Deny", get)]),
        Verdict::DeniedByStatement
    );
}

#[test]
fn the_documented_set_for_pulls_pulls_and_does_not_push() {
    // ECR user guide: `ecr:BatchGetImage` and `ecr:GetDownloadUrlForLayer`.
    let pull = [
        identity_policy("Allow", "ecr:BatchGetImage"),
        identity_policy("Allow", "ecr:GetDownloadUrlForLayer"),
    ];
    for action in [Action::ReadManifest, Action::ReadBlob, Action::StatBlob] {
        assert_eq!(verdict_with(action, &pull), Verdict::Allowed, "{action:?}");
    }
    for action in Verb::Push.actions().chain(Verb::Delete.actions()).chain([Action::ManageCluster]) {
        assert_eq!(verdict_with(action, &pull), Verdict::Denied, "{action:?}");
    }
}

#[test]
fn the_cluster_is_managed_by_policies_of_the_default_account_alone() {
    let everyone = r#"{"Statement":{"Effect":"Allow","Principal":"*","Action":"*","Resource":"*"}}"#;
    let of_registry = parse(everyone, PolicyKind::Registry);
    let all = identity_policy("Allow", "*");
    let attached = [AttachedPolicy { name: "own", policy: &all }];
    let cluster = Resource::Registry(default_registry());
    for action in [Action::ManageCluster, Action::ReadMetrics] {
        let permission = Permission::for_action(action, cluster.clone());
        let generous = Policies { registry: Some(&of_registry), ..Policies::default() };
        let own = Policies { identity: &attached, ..generous };
        let alice = user(&default_registry().account);
        let stranger = user(&"000000000002".parse().unwrap());
        assert!(decide_with(&alice, &permission, false, &own).is_allowed(), "{action:?}");
        assert!(!decide_with(&alice, &permission, false, &generous).is_allowed(), "{action:?}");
        for other in [stranger, Caller::Root("000000000002".parse().unwrap()), Caller::Anonymous] {
            assert!(!decide_with(&other, &permission, true, &own).is_allowed(), "{action:?} {other}");
        }
        // A policy for all repositories does not cover the cluster.
        let repositories =
            r#"{"Statement":{"Effect":"Allow","Action":"*","Resource":"arn:aws:ecr:*:*:repository/*"}}"#;
        let repositories = parse(repositories, PolicyKind::Identity);
        let attached = [AttachedPolicy { name: "own", policy: &repositories }];
        let narrow = Policies { identity: &attached, ..Policies::default() };
        assert!(!decide_with(&alice, &permission, false, &narrow).is_allowed(), "{action:?}");
    }
}

#[test]
fn nobody_changes_the_system_registry() {
    let system = RegistryId::system(default_registry().account);
    let root = Caller::Root(default_registry().account);
    for (action, is_allowed) in
        [(Action::PutManifest, false), (Action::DeleteBlob, false), (Action::ReadBlob, true)]
    {
        let permission = Permission::for_action(action, repository(&system));
        assert_eq!(
            decide_with(&root, &permission, false, &Policies::default()).is_allowed(),
            is_allowed,
            "{action:?}"
        );
    }
}

#[test]
fn conditions_test_the_organization_and_the_region() {
    let organization_id = Some("o-abcdef1234".parse().unwrap());
    let of_organization = AccessSettings { organization_id, ..settings(false) };
    let root = Caller::Root(default_registry().account);
    let is_denied = |settings: &AccessSettings, registry: &RegistryId, key: &str, value: &str| {
        let text = format!(
            r#"{{"Statement":{{"Effect":"Deny","Principal":"*","Action":"{}:*","Condition":{{"StringNotEquals":{{"{key}":"{value}"}}}}}}}}"#,
            if registry.is_public() { "ecr-public" } else { "ecr" },
        );
        let policy = parse(&text, PolicyKind::of_repository(registry));
        let policies = Policies { repository: Some(&policy), ..Policies::default() };
        let permission = Permission::for_action(Action::PutManifest, repository(registry));
        let request = Request { caller: &root, permission: &permission, build_context: &Context::default };
        !decide(&request, settings, &policies).is_allowed()
    };
    let (own, public) = (default_registry(), RegistryId::public(default_registry().account));
    assert!(!is_denied(&of_organization, &own, "aws:PrincipalOrgID", "o-abcdef1234"));
    assert!(is_denied(&of_organization, &own, "aws:PrincipalOrgID", "o-abcdef1235"));
    assert!(is_denied(&settings(false), &own, "aws:PrincipalOrgID", "o-abcdef1234"));
    assert!(!is_denied(&of_organization, &own, "aws:ResourceOrgID", "o-abcdef1234"));
    assert!(!is_denied(&settings(false), &own, "aws:ResourceAccount", own.account.as_str()));
    assert!(is_denied(&settings(false), &own, "aws:ResourceAccount", "999999999999"));
    assert!(!is_denied(&settings(false), &own, "aws:RequestedRegion", "home"));
    assert!(!is_denied(&settings(false), &public, "aws:RequestedRegion", "us-east-1"));
    assert!(!is_denied(&settings(false), &own, "aws:PrincipalIsAWSService", "false"));
    assert!(!is_denied(&settings(false), &own, "aws:ViaAWSService", "false"));
}

/// Returns a policy with a condition that tests `key`.
fn policy_with_condition(key: &str) -> Policy {
    let text = format!(
        r#"{{"Statement":{{"Effect":"Deny","Principal":"*","Action":"ecr:*","Condition":{{"StringNotEquals":{{"{key}":"o-abcdef1234"}}}}}}}}"#
    );
    Policy::parse(text.as_bytes(), PolicyKind::Repository, Extensions::Allowed).unwrap()
}

#[test]
fn a_new_policy_may_not_test_scans_or_signatures() {
    for key in ["shoal:ScanStatus", "shoal:ImageSigned"] {
        let checked = settings(false).check_policy(&policy_with_condition(key));
        assert_eq!(checked, Err(ConditionRefusal::NoImageFacts));
    }
}

#[test]
fn a_policy_may_test_the_organization_only_if_there_is_one() {
    let organization_id = Some("o-zyxwvu9876".parse().unwrap());
    let of_organization = AccessSettings { organization_id, ..settings(false) };

    for key in ["aws:PrincipalOrgID", "aws:ResourceOrgID"] {
        let policy = policy_with_condition(key);
        assert_eq!(settings(false).check_policy(&policy), Err(ConditionRefusal::NoOrganization));
        assert_eq!(of_organization.check_policy(&policy), Ok(()));
    }
    let other = r#"{"Statement":{"Effect":"Allow","Principal":"*","Action":"ecr:*"}}"#;
    assert_eq!(settings(false).check_policy(&parse(other, PolicyKind::Repository)), Ok(()));
}

#[test]
fn keys_without_a_value_are_refused_as_conditions_and_as_variables() {
    let check = |members: &str| {
        let text = format!(
            r#"{{"Version":"2012-10-17","Statement":{{"Effect":"Deny","Action":"ecr:*",{members}}}}}"#
        );
        let policy = Policy::parse(text.as_bytes(), PolicyKind::Repository, Extensions::Allowed).unwrap();
        assert_eq!(
            Policy::parse_stored(text.as_bytes(), PolicyKind::Repository),
            policy,
            "a stored one still loads"
        );
        settings(false).check_policy(&policy)
    };
    for (key, refusal) in [
        ("aws:SourceAccount", ConditionRefusal::NoSource),
        ("aws:SourceArn", ConditionRefusal::NoSource),
        ("aws:SourceOrgID", ConditionRefusal::NoSource),
        ("aws:PrincipalOrgID", ConditionRefusal::NoOrganization),
        ("shoal:ScanStatus", ConditionRefusal::NoImageFacts),
    ] {
        for members in [
            format!(r#""Condition":{{"StringEquals":{{"{key}":"x"}}}}"#),
            format!(r#""Condition":{{"StringEquals":{{"aws:username":"${{{key}}}"}}}}"#),
            format!(r#""Resource":"arn:aws:ecr:*:*:repository/${{{key}}}""#),
        ] {
            assert_eq!(check(&format!(r#""Principal":"*",{members}"#)), Err(refusal), "{members}");
        }
    }
    let source = r#""StringNotEquals":{"aws:SourceAccount":"111122223333"}"#;
    assert_eq!(
        check(&format!(r#""Principal":{{"Service":"lambda.amazonaws.com"}},"Condition":{{{source}}}"#)),
        Ok(())
    );
    let if_service = |is: bool| {
        check(&format!(
            r#""Principal":"*","Condition":{{{source},"Bool":{{"aws:PrincipalIsAWSService":{is}}}}}"#
        ))
    };
    assert_eq!((if_service(true), if_service(false)), (Ok(()), Err(ConditionRefusal::NoSource)));
}

#[test]
fn a_proved_password_lets_a_user_change_only_its_own_unless_that_is_denied() {
    let account = default_registry().account;
    let of = |name: &str| {
        let owner = Owner::User(account.clone(), name.parse().unwrap());
        Permission::for_operation("iam:UpdateLoginProfile".parse().unwrap(), owner.into())
    };
    let may = |permission: Permission, policies: Policies<'_>| {
        decide_with(&user(&account), &permission, false, &policies).is_allowed()
    };
    let own = || of("alice").with_proved_password();
    assert!(may(own(), Policies::default()));
    assert!(!may(of("alice"), Policies::default()));
    assert!(!may(of("bob").with_proved_password(), Policies::default()));
    let (deny, pull) = (identity_policy("Deny", "iam:*"), identity_policy("Allow", "ecr:*"));
    assert!(!may(
        own(),
        Policies { identity: &[AttachedPolicy { name: "own", policy: &deny }], ..Policies::default() }
    ));
    assert!(!may(own(), Policies { session: Some(&pull), ..Policies::default() }));
}
