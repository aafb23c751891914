//! Condition keys of a request, such as its source address or the resource's tags.

use std::collections::BTreeMap;

use proto::policy::key::ConditionKey;

/// Values of condition keys, as text. The caller of [`Context::insert`] limits their number and length.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Context {
    values: BTreeMap<ConditionKey, Vec<String>>,
    /// Key whose value is not known yet. Conditions on it count as met in an Allow, and as not met in a Deny.
    pub(in crate::access) unknown: Option<ConditionKey>,
}

impl Context {
    /// Adds a value. If the key can have only one value, the new value replaces the old one.
    pub fn insert(&mut self, key: ConditionKey, value: String) {
        if key.has_many_values() {
            self.values.entry(key).or_default().push(value);
        } else {
            self.values.insert(key, vec![value]);
        }
    }

    pub(in crate::access) fn has(&self, key: &ConditionKey) -> bool {
        !self.get(key).is_empty()
    }

    /// Replaces all values of the key. `None` removes the key.
    pub(in crate::access) fn set(&mut self, key: ConditionKey, value: Option<String>) {
        match value {
            Some(value) => self.values.insert(key, vec![value]),
            None => self.values.remove(&key),
        };
    }

    /// Returns the values of a key, empty if it is absent. Tag keys match in any letter case. An exact match has
    /// precedence, so that a second tag, which differs only in case, cannot hide the right one.
    pub(super) fn get(&self, key: &ConditionKey) -> &[String] {
        let same_tag =
            || self.values.iter().find(|(other, _)| is_same_tag(key, other)).map(|(_, values)| values);
        self.values.get(key).or_else(same_tag).map_or(&[], Vec::as_slice)
    }

    /// Returns the text that replaces a policy variable such as `${aws:username}`.
    pub(super) fn variable(&self, key: &ConditionKey) -> Option<&str> {
        self.get(key).first().map(String::as_str)
    }
}

fn is_same_tag(a: &ConditionKey, b: &ConditionKey) -> bool {
    match (a, b) {
        (ConditionKey::ResourceTag(a), ConditionKey::ResourceTag(b))
        | (ConditionKey::RequestTag(a), ConditionKey::RequestTag(b)) => a.eq_ignore_ascii_case(b),
        _ => false,
    }
}
