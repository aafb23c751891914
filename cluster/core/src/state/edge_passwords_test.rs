//! Tests whose hashes an edge gets that is limited to `shop/*`.

use super::*;

const ACCOUNT: &str = "000000000001";
const OTHER_ACCOUNT: &str = "000000000002";

/// `statements` is JSON with single quotes, in which `@` stands for the ARN of repositories before their names.
fn policy(statements: &str, kind: PolicyKind) -> Policy {
    let text = format!("{{'Version':'2012-10-17','Statement':[{statements}]}}").replace('\'', "\"");
    let text = text.replace('@', &format!("arn:aws:ecr:home:{ACCOUNT}:repository/"));
    let policy = Policy::parse_stored(text.as_bytes(), kind);
    assert_eq!(policy.statements.len(), statements.matches("Effect").count(), "{text}");
    policy
}

fn filter() -> PasswordFilter {
    let pattern = format!("{ACCOUNT}/home/shop/*").parse().unwrap();
    PasswordFilter {
        patterns: vec![PatternPolicies {
            pattern,
            registry: Policy { statements: Vec::new() },
            repositories: Vec::new(),
        }],
        withholds_admin_passwords: true,
        default_account: ACCOUNT.parse().ok(),
    }
}

fn has_user(filter: &PasswordFilter, account: &str, statements: &[&str]) -> bool {
    let account: AccountId = account.parse().unwrap();
    let policies: Vec<_> = statements.iter().map(|text| policy(text, PolicyKind::Identity)).collect();
    filter.needs_hash(&Caller::User(account.clone(), "till".parse().unwrap()), &account, &policies)
}

const PULL: &str = "{'Effect':'Allow','Action':'ecr:BatchGetImage','Resource':'*'}";

#[test]
fn an_allow_counts_if_it_can_match_a_request_to_the_edge() {
    for (rest, expected) in [
        ("'Resource':'@shop/app'", true),
        ("'Resource':'@*/base'", true),
        ("'Resource':'@sh?p*'", true),
        ("'Resource':'@shop'", false),
        ("'Resource':'@shops/*'", false),
        ("'Resource':'arn:aws:ecr:away:*:repository/*'", false),
        ("'Resource':'@shop/${aws:username}'", true),
        ("'Resource':'@${aws:username}/*'", false),
        ("'Resource':'@${aws:ResourceTag/team}/app'", true),
        ("'NotResource':'@shop/secret'", true),
        ("'NotResource':'@s*'", false),
        ("'Resource':'*','Condition':{'IpAddress':{'aws:SourceIp':'10.0.0.0/8'}}", true),
        ("'Resource':'*','Condition':{'StringEquals':{'aws:username':'other'}}", false),
        ("'Resource':'*','Condition':{'StringEquals':{'aws:username':'${aws:ResourceTag/owner}'}}", true),
    ] {
        let allow = format!("{{'Effect':'Allow','Action':'ecr:*',{rest}}}");
        assert_eq!(has_user(&filter(), ACCOUNT, &[&allow]), expected, "{rest}");
    }
    for (action, expected) in
        [("ecr:GetAuthorizationToken", false), ("ecr:PutImage", true), ("shoal:ReadMetrics", true)]
    {
        let allow = PULL.replace("ecr:BatchGetImage", action);
        assert_eq!(has_user(&filter(), ACCOUNT, &[&allow]), expected, "{action}");
        assert!(!has_user(&filter(), OTHER_ACCOUNT, &[&allow]), "{action}");
    }
}

#[test]
fn a_deny_counts_if_it_matches_all_requests_to_the_edge() {
    for (rest, expected) in [
        ("'Resource':'@shop/*'", false),
        ("'Resource':'@shop/secret'", true),
        ("'Resource':'@shop/?'", true),
        ("'NotResource':'@billing/*'", false),
        ("'NotResource':'@shop/app'", true),
        ("'Resource':'*','Condition':{'NotIpAddress':{'aws:SourceIp':'10.0.0.0/8'}}", true),
    ] {
        let deny = format!("{{'Effect':'Deny','Action':'ecr:*',{rest}}}");
        assert_eq!(has_user(&filter(), ACCOUNT, &[PULL, &deny]), expected, "{rest}");
    }
}

#[test]
fn a_repository_policy_is_enough_only_for_a_named_user_of_its_account() {
    for (account, principal, own, expected) in [
        (ACCOUNT, "user/till", &[][..], true),
        (ACCOUNT, "user/other", &[], false),
        (ACCOUNT, "root", &[], false),
        (OTHER_ACCOUNT, "user/till", &[], false),
        (OTHER_ACCOUNT, "root", &[PULL], true),
    ] {
        let allow = format!(
            "{{'Effect':'Allow','Action':'ecr:*','Principal':{{'AWS':'arn:aws:iam::{account}:{principal}'}}}}"
        );
        let mut filter = filter();
        filter.patterns[0].repositories.push(("shop/app".to_owned(), policy(&allow, PolicyKind::Repository)));
        assert_eq!(has_user(&filter, account, own), expected, "{account} {principal}");
    }
}

#[test]
fn administrators_need_the_consent_of_the_token() {
    let consenting = PasswordFilter { withholds_admin_passwords: false, ..filter() };
    for (action, resource, is_administrator) in [
        ("*", "*", true),
        ("*", "@*", false),
        ("shoal:ManageCluster", "*", true),
        ("iam:PutUserPolicy", "arn:aws:iam::*:user/till", true),
        ("iam:UpdateLoginProfile", "arn:aws:iam::*:user/*", true),
        ("iam:UpdateLoginProfile", "arn:aws:iam::*:user/${aws:username}", false),
    ] {
        let allow = format!("{{'Effect':'Allow','Action':'{action}','Resource':'{resource}'}}");
        assert_eq!(has_user(&filter(), ACCOUNT, &[PULL, &allow]), !is_administrator, "{allow}");
        assert!(has_user(&consenting, ACCOUNT, &[PULL, &allow]), "{allow}");
    }
    let has_root = |filter: &PasswordFilter, account: &str| {
        filter.needs_hash(&Caller::Root(account.parse().unwrap()), &account.parse().unwrap(), &[])
    };
    assert!(has_root(&consenting, ACCOUNT) && !has_root(&consenting, OTHER_ACCOUNT));
    assert!(!has_root(&filter(), ACCOUNT));
}
