use serde_json::{Value, json};

pub fn summarize(messages: &[String]) -> Value {
    json!({"count": messages.len(), "first": messages.first()})
}
