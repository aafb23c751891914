//! Decides whether the holder of a provider token may assume a role. Only the role's trust policy counts.

use proto::identity::AccountId;
use proto::oidc::token::Claims;
use proto::oidc::{ProviderName, WEB_IDENTITY_ACTION};
use proto::policy::action::ActionName;
use proto::policy::key::ConditionKey;
use proto::policy::principal::PrincipalName;
use proto::policy::{Effect, Element, Policy, Statement};

use super::{AllowReason, Context, Decision, DenyReason, PolicyOrigin, Ruling, condition};

/// Token whose signature, times and audience were checked.
#[derive(Clone, Copy, Debug)]
pub struct WebIdentity<'a> {
    /// Account of the provider and of the role.
    pub account: &'a AccountId,
    pub provider: &'a ProviderName,
    pub claims: &'a Claims,
}

/// `context` has the condition keys of the connection.
pub fn evaluate_web_identity<'p>(
    identity: WebIdentity<'_>,
    mut context: Context,
    trust: &'p Policy,
) -> Decision<'p> {
    let Ok(action) = WEB_IDENTITY_ACTION.parse::<ActionName>() else {
        return Decision::Deny(DenyReason::NotTrusted);
    };
    for key in
        trust.statements.iter().flat_map(|statement| &statement.conditions).map(|condition| &condition.key)
    {
        if let ConditionKey::Claim(provider, claim) = key
            && provider == identity.provider
            && context.get(key).is_empty()
        {
            identity.claims.values(claim).into_iter().for_each(|value| context.insert(key.clone(), value));
        }
    }
    let matching = |effect| {
        let (index, statement) = trust.statements.iter().enumerate().find(|(_, statement)| {
            statement.effect == effect
                && is_about(statement, identity)
                && statement.actions.matches(|pattern| pattern.matches(&action))
                && statement.conditions.iter().all(|condition| condition::is_met(condition, &context))
        })?;
        Some(Ruling { origin: PolicyOrigin::Trust, index, sid: statement.sid.as_deref() })
    };
    match (matching(Effect::Deny), matching(Effect::Allow)) {
        (Some(deny), _) => Decision::Deny(DenyReason::Explicit(deny)),
        (None, Some(allow)) => Decision::Allow(AllowReason::Statement(allow)),
        (None, None) => Decision::Deny(DenyReason::NotTrusted),
    }
}

/// An Allow must name the provider. `*` and `NotPrincipal` would let in everybody who can get a token of a shared issuer.
fn is_about(statement: &Statement, identity: WebIdentity<'_>) -> bool {
    let is_provider = |name: &PrincipalName| {
        matches!(name, PrincipalName::Federated(account, provider)
            if account == identity.account && provider == identity.provider)
    };
    match (&statement.principals, statement.effect) {
        (Element::Only(names), Effect::Allow) => names.iter().any(is_provider),
        (Element::Only(names), Effect::Deny) => {
            names.iter().any(|name| is_provider(name) || *name == PrincipalName::Everyone)
        }
        (Element::AllBut(names), effect) => effect == Effect::Deny && !names.iter().any(is_provider),
    }
}

#[cfg(test)]
mod tests {
    use proto::policy::{Extensions, PolicyError, PolicyKind, StatementError};
    use serde_json::{Value, json};

    use super::*;

    fn statement(effect: &str, condition: Value) -> Value {
        let principal = json!({"Federated": "arn:aws:iam::000000000001:oidc-provider/ci.example"});
        json!({"Effect": effect, "Principal": principal, "Action": WEB_IDENTITY_ACTION, "Condition": condition})
    }

    fn parse(statements: &[Value]) -> Result<Policy, PolicyError> {
        let text = json!({"Version": "2012-10-17", "Statement": statements}).to_string();
        Policy::parse(text.as_bytes(), PolicyKind::Trust, Extensions::Allowed)
    }

    fn is_trusted(statements: &[Value], (account, provider): (&str, &str), claims: Value) -> bool {
        let claims = Claims::parse(claims.to_string().as_bytes()).unwrap();
        let (account, provider) = (account.parse().unwrap(), provider.parse().unwrap());
        let identity = WebIdentity { account: &account, provider: &provider, claims: &claims };
        evaluate_web_identity(identity, Context::default(), &parse(statements).unwrap()).is_allowed()
    }

    const OWN: (&str, &str) = ("000000000001", "ci.example");

    #[test]
    fn a_token_needs_the_provider_and_the_claims_that_the_policy_names() {
        let allow = statement("Allow", json!({"StringLike": {"ci.example:sub": "repo:acme/*"}}));
        let deny = statement("Deny", json!({"StringEquals": {"ci.example:teams": "guests"}}));
        let policy = [allow, deny];
        assert!(is_trusted(&policy, OWN, json!({"sub": "repo:acme/web"})));
        assert!(!is_trusted(&policy, OWN, json!({"sub": "repo:evil/web", "Sub": "repo:acme/web"})));
        assert!(!is_trusted(&policy, OWN, json!({"sub": "repo:acme/web", "teams": ["dev", "guests"]})));
        assert!(!is_trusted(&policy, ("000000000001", "other"), json!({"sub": "repo:acme/web"})));
        assert!(!is_trusted(&policy, ("000000000002", "ci.example"), json!({"sub": "repo:acme/web"})));
    }

    #[test]
    fn a_policy_for_everyone_trusts_no_token() {
        let everyone = json!({"Effect": "Allow", "Principal": "*", "Action": "sts:*"});
        let all_but = json!({"Effect": "Allow", "NotPrincipal": {"AWS": "000000000002"}, "Action": "sts:*"});
        assert!(!is_trusted(&[everyone, all_but], OWN, json!({"sub": "x"})));
    }

    #[test]
    fn a_statement_that_every_token_would_match_is_refused() {
        let reason = |condition| match parse(&[statement("Allow", condition)]) {
            Err(PolicyError::Statement { reason, .. }) => reason,
            other => panic!("{other:?}"),
        };
        for condition in [
            json!({}),
            json!({"StringEquals": {"ci.example:aud": "here"}}),
            json!({"StringLike": {"ci.example:sub": "*"}}),
            json!({"StringNotEquals": {"ci.example:sub": "evil"}}),
            json!({"StringEqualsIfExists": {"ci.example:environment": "prod"}}),
            json!({"Null": {"ci.example:sub": "false"}}),
        ] {
            assert_eq!(reason(condition), StatementError::NoClaim("ci.example".to_owned()));
        }
        assert_eq!(
            reason(json!({"ForAllValues:StringEquals": {"ci.example:sub": "a"}})),
            StatementError::ForAllClaims
        );
        assert!(matches!(reason(json!({"StringEquals": {"other:sub": "a"}})), StatementError::Condition(_)));
    }
}
