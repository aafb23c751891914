//! Checks the conditions of a policy statement.
//!
//! Absent keys and keys with several values follow IAM's rules (IAM user guide, "Condition operators" and "Conditions
//! with multiple context keys or values").

use proto::policy::condition::{Condition, Quantifier};

use super::Context;

pub(super) fn is_met(condition: &Condition, context: &Context) -> bool {
    let values = context.get(&condition.key);
    if values.is_empty() {
        return condition.is_met_without_value();
    }
    let operator = condition.operator;
    let lookup = |key: &_| context.variable(key);
    let holds = |value: &String| condition.comparison.matches(value, &lookup) != operator.negated;
    match operator.quantifier {
        Quantifier::All => values.iter().all(holds),
        Quantifier::Any => values.iter().any(holds),
        // The key has several values, but the operator has no quantifier: one value must match. With a negated
        // operator, none may.
        Quantifier::Single if operator.negated => values.iter().all(holds),
        Quantifier::Single => values.iter().any(holds),
    }
}
