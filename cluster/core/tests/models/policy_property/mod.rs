//! Compares the evaluator of IAM policies with a second one, which is slow but simple, on random requests and policies.
//!
//! With `SHOAL_TEST_FULL=1`, this runs a million cases, which takes minutes with `--release`.

#![expect(clippy::expect_used, reason = "generated values are valid")]

mod generate;
mod reference;

use std::cell::Cell;

use cluster_core::access::policy::{
    AttachedPolicy, Caller, Context, Decision, DenyReason, Policies, Request, Resource, evaluate,
};
use generate::{OWNER, Scenario, TestCaller};
use proptest::test_runner::{Config, TestCaseError, TestRunner};
use proto::arn::SessionName;
use proto::identity::RegistryId;
use proto::policy::action::ActionName;
use proto::policy::{Policy, PolicyKind};
use reference::Verdict;

const ORDINARY_CASES: u32 = 1_000;
const FULL_CASES: u32 = 1_000_000;
/// Minimum share of each verdict, so that all of them are tested often enough.
const MIN_PERCENT: u32 = 10;

/// Reads the policy as a stored one: only those may still name an organization.
fn read(kind: PolicyKind, policy: &serde_json::Value) -> Policy {
    Policy::parse_stored(policy.to_string().as_bytes(), kind)
}

fn caller(who: &TestCaller) -> Caller {
    match who {
        TestCaller::Anonymous => Caller::Anonymous,
        TestCaller::Service(name) => Caller::Service(name.parse().expect("a service")),
        TestCaller::Root(account) => Caller::Root(account.parse().expect("an account")),
        TestCaller::User(account, name) => {
            Caller::User(account.parse().expect("an account"), name.parse().expect("a name"))
        }
        TestCaller::Session(account, role, session) => {
            let role = role.parse().expect("a role");
            let name = SessionName::new(&role, session).expect("a session");
            Caller::Session { account: account.parse().expect("an account"), role, name }
        }
    }
}

fn decide<'p>(scenario: &Scenario, policies: &Policies<'p>) -> Decision<'p> {
    let registry =
        RegistryId { account: OWNER.parse().expect("an account"), region: "eu".parse().expect("a region") };
    let action: ActionName = scenario.action.parse().expect("an action");
    let resource = match scenario.repository_name {
        Some(name) => Resource::repository(&action, &registry, &name.parse().expect("a name")),
        None => Resource::account(registry.account),
    };
    let mut context = Context::default();
    for (key, value) in &scenario.context {
        context.insert(key.parse().expect("a key"), (*value).to_owned());
    }
    evaluate(&Request::new(&caller(&scenario.who), &action, resource, &|| context.clone()), policies)
}

fn evaluate_scenario(scenario: &Scenario) -> Verdict {
    let identity: Vec<Policy> =
        scenario.identity.iter().map(|policy| read(PolicyKind::Identity, policy)).collect();
    let attached: Vec<AttachedPolicy<'_>> =
        identity.iter().map(|policy| AttachedPolicy { name: "own", policy }).collect();
    let session = scenario.session.as_ref().map(|policy| read(PolicyKind::Identity, policy));
    let repository = scenario.repository.as_ref().map(|policy| read(PolicyKind::Repository, policy));
    let registry = scenario.registry.as_ref().map(|policy| read(PolicyKind::Registry, policy));
    let policies = Policies {
        identity: &attached,
        session: session.as_ref(),
        repository: repository.as_ref(),
        registry: registry.as_ref(),
        trust: None,
    };
    match decide(scenario, &policies) {
        Decision::Allow(_) => Verdict::Allow,
        Decision::Deny(DenyReason::Explicit(_)) => Verdict::ExplicitDeny,
        Decision::Deny(_) => Verdict::ImplicitDeny,
    }
}

#[test]
fn both_evaluators_decide_alike() {
    let full = std::env::var_os("SHOAL_TEST_FULL").is_some();
    let cases = if full { FULL_CASES } else { ORDINARY_CASES };
    let mut runner = TestRunner::new(Config { cases, failure_persistence: None, ..Config::default() });
    let counts = [const { Cell::new(0_u32) }; 3];
    let outcome = runner.run(&generate::scenario(), |scenario| {
        let expected = reference::decide(&scenario);
        let counts = &counts[expected as usize];
        counts.set(counts.get() + 1);
        let actual = evaluate_scenario(&scenario);
        if actual == expected {
            return Ok(());
        }
        Err(TestCaseError::fail(format!("{actual:?} instead of {expected:?}")))
    });
    outcome.unwrap_or_else(|difference| panic!("{difference}"));
    let [allow, explicit, implicit] = counts.map(Cell::into_inner);
    println!(
        "{cases} cases, 0 differences: {allow} allowed, {explicit} denied explicitly, {implicit} implicitly"
    );
    for count in [allow, explicit, implicit] {
        assert!(count >= cases * MIN_PERCENT / 100, "a verdict is too rare: {count} of {cases}");
    }
}
