//! Benchmarks decisions by IAM policies: their cost by the size of the policy, and that of a hostile policy.

#![expect(clippy::expect_used, reason = "a benchmark cannot run without its setup")]

use std::hint::black_box;

use cluster_core::access::policy::{AttachedPolicy, Caller, Context, Policies, Request, Resource, evaluate};
use criterion::{Criterion, criterion_group, criterion_main};
use proto::identity::RegistryId;
use proto::policy::action::ActionName;
use proto::policy::{Extensions, MAX_POLICY, Policy, PolicyKind};

/// Typical statement for a team's pipeline: five actions, two resources and two conditions.
const STATEMENT: &str = r#"{"Sid":"Team0000","Effect":"Allow","Action":["ecr:BatchGetImage","ecr:GetDownloadUrlForLayer",
"ecr:BatchCheckLayerAvailability","ecr:PutImage","ecr:Describe*"],"Resource":["arn:aws:ecr:*:000000000001:repository/team-0000/*",
"arn:aws:ecr:eu-north-1:*:repository/shared/*/0000"],"Condition":{"IpAddress":{"aws:SourceIp":["10.0.0.0/8","192.168.0.0/16"]},
"StringLike":{"aws:PrincipalArn":"arn:aws:iam::*:user/team-0000/*"}}}"#;

/// Statement with wildcards that a naive matcher tries in all combinations.
const BOMB: &str = r#"{"Sid":"Bomb0000","Effect":"Deny","Action":"ecr:*a*e*a*e*","Resource":"arn:aws:ecr:*:*:*e*e*e*e*e*e*e*e*e*e*0000"}"#;

/// Statement with a date. Dates take longer to compare than all other values.
const DATES: &str = r#"{"Sid":"Date0000","Effect":"Deny","Action":"*","Resource":"*","Condition":{"DateLessThan":{"aws:CurrentTime":"2020-01-01T00:00:00Z"}}}"#;

/// Creates a policy of up to `characters` characters, whitespace included, and returns it with its length. It consists
/// of copies of the statement `one`, each with its own number.
fn policy(one: &str, characters: usize) -> (Policy, usize) {
    let mut text = r#"{"Version":"2012-10-17","Statement":["#.to_owned();
    let mut number = 0;
    while text.len() + one.len() + 3 <= characters || number == 0 {
        let comma = if number == 0 { "" } else { "," };
        text += &format!("{comma}{}", one.replace("0000", &format!("{number:04}")));
        number += 1;
    }
    text += "]}";
    (Policy::parse(text.as_bytes(), PolicyKind::Identity, Extensions::Allowed).expect("a policy"), text.len())
}

fn context() -> Context {
    let mut context = Context::default();
    for (key, value) in [
        ("aws:SourceIp", "10.20.30.40"),
        ("aws:SecureTransport", "true"),
        ("aws:CurrentTime", "2026-01-01T00:00:00Z"),
    ] {
        context.insert(key.parse().expect("a key"), value.to_owned());
    }
    context
}

fn decisions(criterion: &mut Criterion) {
    let account = "000000000001".parse().expect("an account");
    let registry = RegistryId { account, region: "eu-north-1".parse().expect("a region") };
    let action: ActionName = "ecr:BatchGetImage".parse().expect("an action");
    let name = "team-9999/service/linux-amd64".parse().expect("a name");
    let resource = Resource::repository(&action, &registry, &name);
    let caller = Caller::User(registry.account, "team-9999/alice".parse().expect("a name"));
    let request = Request::new(&caller, &action, resource, &context);
    for (name, statement, characters) in [
        ("ordinary", STATEMENT, 1),
        ("ordinary", STATEMENT, 2048),
        ("ordinary", STATEMENT, MAX_POLICY),
        ("any action and resource", DATES, MAX_POLICY),
        ("wildcard bomb", BOMB, MAX_POLICY),
    ] {
        let (policy, size) = policy(statement, characters);
        let identity = [AttachedPolicy { name: "own", policy: &policy }];
        let policies = Policies { identity: &identity, ..Policies::default() };
        criterion.bench_function(&format!("policy/decide, {name}, {size} characters"), |bencher| {
            bencher.iter(|| evaluate(black_box(&request), black_box(&policies)).is_allowed());
        });
    }
    criterion.bench_function("policy/read, ordinary, 10 KiB", |bencher| {
        bencher.iter(|| policy(black_box(STATEMENT), MAX_POLICY));
    });
}

criterion_group!(benches, decisions);
criterion_main!(benches);
