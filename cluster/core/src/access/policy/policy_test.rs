//! Tests the evaluation of policies: IAM's rules, within an account and between accounts.

use proto::policy::{Extensions, PolicyKind};

use super::*;

const OWNER: &str = "000000000001";
const OTHER: &str = "000000000002";
const PULL: &str = "ecr:BatchGetImage";

fn user(account: &str) -> Caller {
    Caller::User(account.parse().unwrap(), "team/alice".parse().unwrap())
}

fn root(account: &str) -> Caller {
    Caller::Root(account.parse().unwrap())
}

fn session(account: &str) -> Caller {
    let role = "ci/deploy".parse().unwrap();
    let name = proto::arn::SessionName::new(&role, "build-17").unwrap();
    Caller::Session { account: account.parse().unwrap(), role, name }
}

/// A request for the repository `team/app` of [`OWNER`], and the policies that affect it.
struct Case {
    caller: Caller,
    action: &'static str,
    identity: Vec<Policy>,
    session: Option<Policy>,
    repository: Option<Policy>,
    registry: Option<Policy>,
    trust: Option<Policy>,
    context: Context,
}

fn parse_policy(kind: PolicyKind, statements: &str) -> Policy {
    let text = format!(r#"{{"Version":"2012-10-17","Statement":[{statements}]}}"#);
    Policy::parse(text.as_bytes(), kind, Extensions::Allowed)
        .unwrap_or_else(|error| panic!("{text}: {error:?}"))
}

fn case(caller: Caller) -> Case {
    Case {
        caller,
        action: PULL,
        identity: Vec::new(),
        session: None,
        repository: None,
        registry: None,
        trust: None,
        context: Context::default(),
    }
}

impl Case {
    fn action(mut self, action: &'static str) -> Self {
        self.action = action;
        self
    }

    fn identity(mut self, statements: &str) -> Self {
        self.identity.push(parse_policy(PolicyKind::Identity, statements));
        self
    }

    fn session(mut self, statements: &str) -> Self {
        self.session = Some(parse_policy(PolicyKind::Identity, statements));
        self
    }

    fn repository(mut self, statements: &str) -> Self {
        self.repository = Some(parse_policy(PolicyKind::Repository, statements));
        self
    }

    fn registry(mut self, statements: &str) -> Self {
        self.registry = Some(parse_policy(PolicyKind::Registry, statements));
        self
    }

    fn trust(mut self, statements: &str) -> Self {
        self.trust = Some(parse_policy(PolicyKind::Trust, statements));
        self
    }

    fn with_context(mut self, key: &str, value: &str) -> Self {
        self.context.insert(key.parse().unwrap(), value.to_owned());
        self
    }

    /// Returns whether the request is allowed, and the decision as text.
    fn decide(&self) -> (bool, String) {
        let registry = RegistryId { account: OWNER.parse().unwrap(), region: "eu".parse().unwrap() };
        let action: ActionName = self.action.parse().unwrap();
        let name = "team/app".parse().unwrap();
        let resource = match self.action {
            "ecr:GetAuthorizationToken" | "ecr:DescribeRegistry" => Resource::account(registry.account),
            "sts:AssumeRole" => {
                Resource::with_arn(registry.account.clone(), Arn::principal(&registry.account, "role/ci"))
            }
            _ => Resource::repository(&action, &registry, &name),
        };
        let build_context = || self.context.clone();
        let request = Request::new(&self.caller, &action, resource, &build_context);
        let identity: Vec<AttachedPolicy<'_>> =
            self.identity.iter().map(|policy| AttachedPolicy { name: "own", policy }).collect();
        let policies = Policies {
            identity: &identity,
            session: self.session.as_ref(),
            repository: self.repository.as_ref(),
            registry: self.registry.as_ref(),
            trust: self.trust.as_ref(),
        };
        let decision = evaluate(&request, &policies);
        (decision.is_allowed(), decision.to_string())
    }

    #[track_caller]
    fn allowed(self) {
        let (allowed, reason) = self.decide();
        assert!(allowed, "{reason}");
    }

    #[track_caller]
    fn denied(self, reason: &str) {
        assert_eq!(self.decide(), (false, format!("denied: {reason}")));
    }
}

const ALL: &str = r#"{"Effect":"Allow","Action":"ecr:*","Resource":"*"}"#;
const NO_ALLOW: &str = "no identity-based or resource-based policy allows the action";
const NO_IDENTITY: &str = "no identity-based policy allows the action";
const NO_RESOURCE: &str = "no resource-based policy allows the action";

/// Returns a statement for a repository's or registry's policy.
fn statement(effect: &str, principal: &str, rest: &str) -> String {
    format!(r#"{{"Effect":"{effect}","Principal":{principal},"Action":"ecr:BatchGetImage"{rest}}}"#)
}

fn account(id: &str) -> String {
    format!(r#"{{"AWS":"arn:aws:iam::{id}:root"}}"#)
}

fn alice(id: &str) -> String {
    format!(r#"{{"AWS":"arn:aws:iam::{id}:user/team/alice"}}"#)
}

#[test]
fn a1_to_a3_the_same_account_needs_one_side() {
    case(user(OWNER)).identity(ALL).allowed();
    case(user(OWNER)).repository(&statement("Allow", &alice(OWNER), "")).allowed();
    case(user(OWNER)).repository(&statement("Allow", &account(OWNER), "")).denied(NO_ALLOW);
    case(user(OWNER)).denied(NO_ALLOW);
}

#[test]
fn a4_to_a7_another_account_needs_both_sides() {
    let trust = statement("Allow", &account(OTHER), "");
    case(user(OTHER)).identity(ALL).repository(&trust).allowed();
    case(user(OTHER)).repository(&trust).denied(NO_IDENTITY);
    case(user(OTHER)).repository(&statement("Allow", &alice(OTHER), "")).denied(NO_IDENTITY);
    case(user(OTHER)).identity(ALL).denied(NO_RESOURCE);
    case(user(OTHER))
        .identity(ALL)
        .registry(&statement("Allow", &account(OTHER), r#","Resource":"*""#))
        .allowed();
    case(user(OTHER)).identity(ALL).repository(&statement("Allow", &account(OWNER), "")).denied(NO_RESOURCE);
}

#[test]
fn a8_a_deny_of_the_repository_holds_for_the_owners_root_too() {
    let deny = statement("Deny", "\"*\"", "");
    let why = "explicit deny in statement 0 of the repository policy";
    case(user(OWNER)).identity(ALL).repository(&deny).denied(why);
    case(root(OWNER)).repository(&deny).denied(why);
    case(root(OWNER)).repository(&deny).action("ecr:PutImage").allowed();
}

/// New policies cannot name an organization, but stored ones may.
#[test]
fn a9_everyone_of_an_organization() {
    let ours = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":"*","Action":"ecr:*",
        "Condition":{"StringEquals":{"aws:PrincipalOrgID":"o-1"}}}]}"#;
    let stored = Policy::parse_stored(ours.as_bytes(), PolicyKind::Repository);
    let case = || Case { repository: Some(stored.clone()), ..case(user(OTHER)).identity(ALL) };
    case().with_context("aws:PrincipalOrgID", "o-1").allowed();
    case().with_context("aws:PrincipalOrgID", "o-2").denied(NO_RESOURCE);
    case().denied(NO_RESOURCE);
}

#[test]
fn a10_a_deny_outside_a_network() {
    let outside =
        statement("Deny", "\"*\"", r#","Condition":{"NotIpAddress":{"aws:SourceIp":"10.0.0.0/8"}}"#);
    let from =
        |address| case(user(OWNER)).identity(ALL).repository(&outside).with_context("aws:SourceIp", address);
    from("10.1.1.1").allowed();
    from("::ffff:10.1.1.1").allowed();
    for address in ["8.8.8.8", "::1", "10.1", "no address"] {
        from(address).denied("explicit deny in statement 0 of the repository policy");
    }
}

#[test]
fn a11_a_deny_by_the_repositorys_tag() {
    let deny = r#"{"Effect":"Deny","Action":"ecr:*","Resource":"*","Sid":"prod",
        "Condition":{"StringEquals":{"ecr:ResourceTag/env":"prod"}}}"#;
    let tagged = |key, value| case(user(OWNER)).identity(ALL).identity(deny).with_context(key, value);
    let why = r#"explicit deny in statement 0 ("prod") of identity policy "own""#;
    tagged("aws:ResourceTag/env", "prod").denied(why);
    tagged("aws:ResourceTag/ENV", "prod").denied(why);
    tagged("aws:ResourceTag/ENV", "dev").with_context("aws:ResourceTag/env", "prod").denied(why);
    tagged("aws:ResourceTag/env", "dev").allowed();
    tagged("aws:RequestTag/env", "prod").allowed();
}

#[test]
fn a12_logging_in_is_a_matter_of_the_callers_own_policies() {
    let all = r#"{"Effect":"Allow","Principal":"*","Action":"*"}"#;
    let login = || case(user(OWNER)).action("ecr:GetAuthorizationToken");
    let registry = r#"{"Effect":"Allow","Principal":"*","Action":"*","Resource":"*"}"#;
    login().repository(all).registry(registry).denied(NO_ALLOW);
    login().identity(ALL).allowed();
    login().identity(ALL).registry(&registry.replace("Allow", "Deny")).allowed();
    login().identity(&ALL.replace("*\"}", "arn:aws:ecr:*:*:*\"}")).denied(NO_ALLOW);
    case(root(OWNER)).action("ecr:GetAuthorizationToken").allowed();
}

#[test]
fn a_deny_anywhere_wins_in_any_order() {
    let deny = ALL.replace("Allow", "Deny");
    let everyone = statement("Allow", "\"*\"", "");
    let all = || {
        case(user(OWNER)).repository(&everyone).registry(&statement("Allow", "\"*\"", r#","Resource":"*""#))
    };
    all().identity(ALL).session(ALL).allowed();
    for statements in [format!("{ALL},{deny}"), format!("{deny},{ALL}")] {
        assert!(!all().identity(&statements).decide().0);
        assert!(!all().identity(ALL).session(&statements).decide().0);
    }
    assert!(!all().identity(ALL).identity(&deny).decide().0, "another policy denies it");
    assert!(!all().identity(&deny).identity(ALL).decide().0);
    assert!(
        !all().identity(ALL).registry(&statement("Deny", &account(OWNER), r#","Resource":"*""#)).decide().0
    );
    assert!(
        !all()
            .identity(ALL)
            .repository(&format!("{everyone},{}", statement("Deny", &alice(OWNER), "")))
            .decide()
            .0
    );
}

#[test]
fn a_session_policy_only_narrows() {
    let why = "no session policy allows the action";
    let other = ALL.replace("ecr:*", "ecr:PutImage");
    case(user(OWNER)).session(ALL).denied(NO_ALLOW);
    case(user(OWNER)).identity(ALL).session(&other).denied(why);
    case(root(OWNER)).session(&other).denied(why);
    case(root(OWNER)).session(ALL).allowed();
    let named = statement("Allow", r#"{"AWS":"arn:aws:sts::000000000001:assumed-role/deploy/build-17"}"#, "");
    case(session(OWNER)).repository(&named).allowed();
    case(session(OWNER)).repository(&named).session(&other).denied(why);
}

#[test]
fn root_may_do_everything_in_its_account_and_elsewhere_what_the_owner_allows() {
    case(root(OWNER)).allowed();
    case(root(OWNER)).identity(&ALL.replace("Allow", "Deny")).allowed();
    case(root(OTHER)).denied(NO_RESOURCE);
    case(root(OTHER)).repository(&statement("Allow", &account(OTHER), "")).allowed();
    case(root(OTHER)).repository(&statement("Allow", &format!(r#"{{"AWS":"{OTHER}"}}"#), "")).allowed();
}

#[test]
fn callers_without_an_account_have_the_rights_of_everyone() {
    let anonymous = "no resource-based policy allows the action to everyone";
    case(Caller::Anonymous).denied(anonymous);
    case(Caller::Anonymous).identity(ALL).denied(anonymous);
    case(Caller::Anonymous).repository(&statement("Allow", "\"*\"", "")).allowed();
    case(Caller::Anonymous).repository(&statement("Allow", r#"{"AWS":"*"}"#, "")).allowed();
    case(Caller::Anonymous).repository(&statement("Allow", &account(OWNER), "")).denied(anonymous);
    case(Caller::Anonymous).action("ecr:GetAuthorizationToken").denied(anonymous);
    // A user of another account needs an Allow of both sides, even if the repository allows everyone.
    case(user(OTHER)).repository(&statement("Allow", "\"*\"", "")).denied(NO_IDENTITY);
    let service = || Caller::Service("ecr.amazonaws.com".parse().unwrap());
    case(service()).repository(&statement("Allow", r#"{"Service":"ecr.amazonaws.com"}"#, "")).allowed();
    case(service())
        .repository(&statement("Allow", r#"{"Service":"x.amazonaws.com"}"#, ""))
        .denied(NO_RESOURCE);
}

#[test]
fn principals_match_by_name_role_or_account() {
    let arn = |arn: &str| statement("Allow", &format!(r#"{{"AWS":["arn:aws:{arn}"]}}"#), "");
    case(session(OWNER)).repository(&arn("iam::000000000001:role/ci/deploy")).allowed();
    case(session(OWNER)).repository(&arn("sts::000000000001:assumed-role/deploy/build-17")).allowed();
    for other in [
        "iam::000000000001:role/deploy",
        "iam::000000000001:user/ci/deploy",
        "iam::000000000002:role/ci/deploy",
        "sts::000000000001:assumed-role/deploy/build-18",
        "sts::000000000001:assumed-role/Deploy/build-17",
    ] {
        case(session(OWNER)).repository(&arn(other)).denied(NO_ALLOW);
    }
    for other in [
        "iam::000000000001:user/alice",
        "iam::000000000001:user/team/Alice",
        "iam::000000000001:role/team/alice",
    ] {
        case(user(OWNER)).repository(&arn(other)).denied(NO_ALLOW);
    }
    // One statement that names the caller itself is enough, whatever its position.
    let both =
        format!("{},{}", statement("Allow", &account(OWNER), ""), statement("Allow", &alice(OWNER), ""));
    case(user(OWNER)).repository(&both).allowed();
    let registry = statement("Allow", "\"*\"", r#","Resource":"*""#);
    case(user(OWNER)).repository(&statement("Allow", &account(OWNER), "")).registry(&registry).allowed();
}

#[test]
fn not_principal_is_stricter_than_in_iam() {
    let not = |effect, principal: &str| statement(effect, principal, "").replace("Principal", "NotPrincipal");
    let spared = |caller: Caller, principal: &str| {
        case(caller).identity(ALL).repository(&not("Deny", principal)).decide().0
    };
    assert!(spared(user(OWNER), &alice(OWNER)) && spared(user(OWNER), "\"*\""));
    assert!(!spared(user(OWNER), &account(OWNER)), "the ARN of an account exempts only its root user");
    assert!(spared(root(OWNER), &account(OWNER)));
    let role = r#"{"AWS":"arn:aws:iam::000000000001:role/ci/deploy"}"#;
    assert!(!spared(session(OWNER), role), "the ARN of a role does not exempt its sessions");
    assert!(spared(session(OWNER), r#"{"AWS":"arn:aws:sts::000000000001:assumed-role/deploy/build-17"}"#));
    assert!(!spared(user(OTHER), &alice(OWNER)) && !spared(Caller::Anonymous, &alice(OWNER)));

    case(user(OWNER)).repository(&not("Allow", &account(OTHER))).allowed();
    case(user(OWNER)).repository(&not("Allow", &account(OWNER))).denied(NO_ALLOW);
    case(session(OWNER)).repository(&not("Allow", role)).denied(NO_ALLOW);
    case(Caller::Anonymous).repository(&not("Allow", &account(OTHER))).allowed();
}

#[test]
fn actions_and_resources_are_matched_with_their_negations() {
    let own = |action: &str, resource: &str| {
        case(user(OWNER)).identity(&format!(r#"{{"Effect":"Allow",{action},{resource}}}"#))
    };
    let any = r#""Resource":"*""#;
    for action in ["ecr:batchgetimage", "ECR:Batch*", "ecr:?atchGetImage", "*"] {
        own(&format!(r#""Action":["ecr:PutImage","{action}"]"#), any).allowed();
        own(&format!(r#""NotAction":["ecr:PutImage","{action}"]"#), any).denied(NO_ALLOW);
    }
    own(r#""NotAction":"ecr:Put*""#, any).allowed();
    own(r#""Action":"ecr-public:*""#, any).denied(NO_ALLOW);
    let all = r#""Action":"*""#;
    for (resource, matches) in [
        ("*", true),
        ("arn:aws:ecr:eu:000000000001:repository/team/app", true),
        ("arn:aws:ecr:*:000000000001:repository/team*", true),
        ("arn:aws:ecr:*:*:repository/${aws:username, 'x'}", false),
        ("arn:aws:ecr:*:*:repository/*/${aws:ResourceTag/none, 'app'}", true),
        ("arn:aws:ecr:*:*:repository/TEAM/*", false),
        ("arn:aws:ecr:eu:*:repository/team", false),
        ("arn:aws:*:*:repository/team/app:*", false),
        ("arn:aws:ecr-public:*:*:*", false),
    ] {
        assert_eq!(own(all, &format!(r#""Resource":"{resource}""#)).decide().0, matches, "{resource}");
        assert_eq!(own(all, &format!(r#""NotResource":"{resource}""#)).decide().0, !matches, "{resource}");
    }
    // Only `*` matches a resource without an ARN.
    let registry_decision = |resource: &str| own(all, resource).action("ecr:DescribeRegistry").decide().0;
    assert!(
        registry_decision(any)
            && !registry_decision(r#""Resource":"arn:*:*:*:*:*""#)
            && registry_decision(r#""NotResource":"arn:*:*:*:*:*""#)
    );
    let elsewhere = r#","Resource":"arn:aws:ecr:eu:000000000001:repository/other""#;
    case(user(OWNER)).repository(&statement("Allow", &alice(OWNER), elsewhere)).denied(NO_ALLOW);
}

#[test]
fn variables_are_the_requests_values_as_text() {
    let own = r#"{"Effect":"Allow","Action":"*","Resource":"arn:aws:ecr:*:*:repository/${aws:PrincipalAccount}/*"}"#;
    case(user(OWNER)).identity(own).denied(NO_ALLOW);
    let tagged = |value| {
        let policy = own.replace("aws:PrincipalAccount", "aws:RequestTag/team");
        case(user(OWNER)).identity(&policy).with_context("aws:RequestTag/team", value)
    };
    tagged("team").allowed();
    for hostile in ["*", "t*", "????", "${aws:RequestTag/team}", "../team", "TEAM", ""] {
        tagged(hostile).denied(NO_ALLOW);
    }
    // A request cannot set condition keys that follow from the caller.
    let named = r#"{"Effect":"Allow","Action":"*","Resource":"*","Condition":{"StringEquals":{"aws:username":"bob"}}}"#;
    case(user(OWNER)).identity(named).with_context("aws:username", "bob").denied(NO_ALLOW);
    case(user(OWNER)).identity(&named.replace("bob", "alice")).allowed();
    case(session(OWNER))
        .identity(&named.replace("bob", "alice"))
        .with_context("aws:username", "alice")
        .denied(NO_ALLOW);
    let role = named
        .replace("aws:username", "aws:PrincipalArn")
        .replace("bob", "arn:aws:iam::000000000001:role/ci/deploy");
    case(session(OWNER)).identity(&role).allowed();
}

/// Returns whether a statement with this condition matches a request in which `key` has the values `request_values`.
fn condition_matches(operator: &str, key: &str, values: &str, request_values: &[&str]) -> bool {
    let condition = format!(r#""Condition":{{"{operator}":{{"{key}":{values}}}}}"#);
    let statement = format!(r#"{{"Effect":"Allow","Action":"*","Resource":"*",{condition}}}"#);
    request_values
        .iter()
        .fold(case(user(OWNER)).identity(&statement), |case, value| case.with_context(key, value))
        .decide()
        .0
}

#[test]
fn absent_keys_follow_iams_table() {
    let absent = |operator: &str, values: &str| condition_matches(operator, "aws:RequestTag/k", values, &[]);
    for positive in ["StringEquals", "StringLike", "StringEqualsIgnoreCase"] {
        assert!(
            !absent(positive, r#""*""#) && absent(&format!("{positive}IfExists"), r#""*""#),
            "{positive}"
        );
    }
    for (operator, value) in
        [("Bool", "true"), ("NumericLessThan", "1"), ("IpAddress", "\"::/0\""), ("ArnLike", "\"*\"")]
    {
        assert!(!absent(operator, value) && absent(&format!("{operator}IfExists"), value), "{operator}");
    }
    for (operator, value) in [
        ("StringNotLike", "\"*\""),
        ("NotIpAddress", "\"::/0\""),
        ("ArnNotEquals", "\"*\""),
        ("DateNotEquals", "1"),
    ] {
        assert!(absent(operator, value) && absent(&format!("{operator}IfExists"), value), "{operator}");
    }
    assert!(absent("Null", "true") && !absent("Null", "false") && absent("Null", "[true,false]"));
    let present = |values| condition_matches("Null", "aws:RequestTag/k", values, &[""]);
    assert!(!present("true") && present("false"));
    for operator in ["StringEquals", "StringNotEquals", "StringEqualsIfExists"] {
        assert!(absent(&format!("ForAllValues:{operator}"), r#""a""#), "{operator}");
        assert!(!absent(&format!("ForAnyValue:{operator}"), r#""a""#), "{operator}");
    }
}

#[test]
fn values_are_combined_with_or_and_quantifiers_apply_to_the_request() {
    let keys = |operator, values, values_of_request: &[&str]| {
        condition_matches(operator, "aws:TagKeys", values, values_of_request)
    };
    let ab = r#"["a","b*"]"#;
    for (values_of_request, any, all, none) in [
        (&["a"][..], true, true, false),
        (&["a", "bb"], true, true, false),
        (&["a", "c"], true, false, false),
        (&["c", "d"], false, false, true),
    ] {
        assert_eq!(keys("ForAnyValue:StringLike", ab, values_of_request), any, "{values_of_request:?}");
        assert_eq!(keys("ForAllValues:StringLike", ab, values_of_request), all, "{values_of_request:?}");
        assert_eq!(keys("ForAnyValue:StringNotLike", ab, values_of_request), !all, "{values_of_request:?}");
        assert_eq!(keys("ForAllValues:StringNotLike", ab, values_of_request), none, "{values_of_request:?}");
        assert_eq!(keys("StringLike", ab, values_of_request), any, "{values_of_request:?}");
        assert_eq!(keys("StringNotLike", ab, values_of_request), none, "{values_of_request:?}");
    }
}

#[test]
fn operators_and_keys_are_combined_with_and() {
    let statement = r#"{"Effect":"Allow","Action":"*","Resource":"*","Condition":{
        "StringEquals":{"aws:RequestTag/a":"1","aws:RequestTag/b":["1","2"]},"Bool":{"aws:SecureTransport":"true"}}}"#;
    let full = || {
        case(user(OWNER))
            .identity(statement)
            .with_context("aws:RequestTag/a", "1")
            .with_context("aws:RequestTag/b", "2")
    };
    full().with_context("aws:SecureTransport", "true").allowed();
    full().with_context("aws:SecureTransport", "false").denied(NO_ALLOW);
    full().denied(NO_ALLOW);
    full().with_context("aws:SecureTransport", "true").with_context("aws:RequestTag/b", "3").denied(NO_ALLOW);
}

#[test]
fn values_that_cannot_match_satisfy_only_negated_operators() {
    let none = r#""${aws:SourceArn}""#;
    assert!(!condition_matches("StringEquals", "aws:RequestTag/k", none, &[""]));
    assert!(condition_matches("StringNotEquals", "aws:RequestTag/k", none, &[""]));
    assert!(!condition_matches("NumericEquals", "aws:RequestTag/k", "1", &["one"]));
    assert!(condition_matches("NumericNotEquals", "aws:RequestTag/k", "1", &["one"]));
}

/// A newer release stored the policy, with elements that this release does not know.
#[test]
fn unknown_elements_of_a_stored_policy_deny_but_never_allow() {
    let stored = |statements: &str| {
        let text = format!(r#"{{"Version":"2012-10-17","Statement":[{statements}]}}"#);
        let mut case = case(user(OWNER)).identity(ALL);
        case.repository = Some(Policy::parse_stored(text.as_bytes(), PolicyKind::Repository));
        case
    };
    let moon = |effect, principal: &str| {
        statement(effect, principal, r#","Condition":{"Moon":{"aws:phase":"full"}}"#)
    };
    stored(&moon("Deny", "\"*\"")).denied("explicit deny in statement 0 of the repository policy");
    stored(&moon("Deny", &alice(OTHER))).allowed();
    let mut allow = stored(&moon("Allow", "\"*\""));
    allow.identity.clear();
    allow.denied(NO_ALLOW);
}

/// Uses policies of the largest size. This test checks only that the evaluation ends. A benchmark measures its time.
#[test]
fn wildcard_bombs_of_full_size_are_decided() {
    let bombs = [
        format!(r#""Action":"ecr:{}""#, "*a".repeat(120) + "*"),
        format!(r#""Action":"*","Resource":"arn:*:*:*:*:{}""#, "*a".repeat(4_000)),
        format!(r#""Action":"*","Resource":"arn:*:*:*:*:{}""#, "*?".repeat(4_000)),
        format!(r#""Action":"*","Resource":"arn:*:*:*:*:*{}""#, "${aws:RequestTag/k}".repeat(400)),
        format!(
            r#""Action":"*","Condition":{{"StringLike":{{"aws:RequestTag/k":"*{}b"}}}}"#,
            "a".repeat(4_000)
        ),
        format!(
            r#""Action":"*","Condition":{{"StringNotLike":{{"aws:RequestTag/k":[{}"x"]}}}}"#,
            r#""*a*a*b","#.repeat(800)
        ),
    ];
    for bomb in bombs {
        let text =
            format!(r#"{{"Version":"2012-10-17","Statement":{{"Effect":"Allow","Principal":"*",{bomb}}}}}"#);
        let Ok(policy) = Policy::parse(text.as_bytes(), PolicyKind::Repository, Extensions::Allowed) else {
            assert!(text.contains("ecr:*a"), "only an action can be too long: {text}");
            continue;
        };
        let mut case = case(user(OTHER)).identity(ALL).with_context("aws:RequestTag/k", &"a".repeat(8_000));
        case.repository = Some(policy);
        assert_eq!(case.decide().0, text.contains("NotLike"), "{text}");
    }
}

/// IAM user guide, "How IAM roles differ from resource-based policies".
#[test]
fn only_trusted_callers_can_assume_a_role() {
    const ASSUME: &str = r#"{"Effect":"Allow","Action":"sts:AssumeRole","Resource":"*"}"#;
    let trusts = |principal: &str| {
        format!(r#"{{"Effect":"Allow","Principal":{principal},"Action":"sts:AssumeRole"}}"#)
    };
    let wants = |account: &str| case(user(account)).action("sts:AssumeRole");
    let nobody = trusts(&alice("000000000009"));
    wants(OWNER).trust(&trusts(&alice(OWNER))).allowed();
    wants(OWNER).trust(&trusts(&account(OWNER))).denied(NO_IDENTITY);
    wants(OWNER).trust(&trusts(&account(OWNER))).identity(ASSUME).allowed();
    wants(OWNER).trust(&nobody).identity(ASSUME).denied("the role's trust policy does not allow it");
    wants(OTHER).trust(&trusts(&alice(OTHER))).denied(NO_IDENTITY);
    wants(OTHER).trust(&trusts(&alice(OTHER))).identity(ASSUME).allowed();
    let deny = format!("{},{}", trusts(&alice(OWNER)), trusts("\"*\"").replace("Allow", "Deny"));
    assert!(!wants(OWNER).trust(&deny).identity(ASSUME).decide().0);
    // A trust policy allows nothing but assuming the role, and no other resource-based policy allows that.
    case(user(OWNER)).trust(&trusts(&alice(OWNER))).denied(NO_ALLOW);
    let registry = r#"{"Effect":"Allow","Principal":"*","NotAction":"ecr:PutImage","Resource":"*"}"#;
    wants(OWNER).registry(registry).denied("the role's trust policy does not allow it");
    wants(OWNER).identity(ASSUME).denied("the role's trust policy does not allow it");
}

#[test]
fn condition_keys_are_built_only_for_conditions_and_variables_and_only_once() {
    let (caller, action) = (user(OWNER), PULL.parse::<ActionName>().unwrap());
    let registry = RegistryId { account: OWNER.parse().unwrap(), region: "eu".parse().unwrap() };
    let is_user = r#""Resource":"*","Condition":{"StringEquals":{"aws:PrincipalType":"User"}}"#;
    let own_repository = r#""Resource":"arn:aws:ecr:*:*:repository/team/${aws:username}""#;
    for (elements, expected) in [(r#""Resource":"*""#, 0), (is_user, 1), (own_repository, 1)] {
        let statement = format!(r#"{{"Effect":"Allow","Action":"ecr:*",{elements}}}"#);
        let policy = parse_policy(PolicyKind::Identity, &statement);
        let builds = std::cell::Cell::new(0);
        let build_context = || {
            builds.set(builds.get() + 1);
            Context::default()
        };
        let resource = Resource::repository(&action, &registry, &"team/alice".parse().unwrap());
        let request = Request::new(&caller, &action, resource, &build_context);
        let identity = [AttachedPolicy { name: "own", policy: &policy }; 2];
        let decision = evaluate(&request, &Policies { identity: &identity, ..Policies::default() });
        assert_eq!((decision.is_allowed(), builds.get()), (true, expected), "{statement}");
    }
}
