use serde_json::{Value, json};

pub fn summarize(messages: &[String]) -> Value {
    let longest = messages.iter().max_by_key(|message| message.chars().count());
    json!({"count": messages.len(), "first": messages.first(), "longest": longest})
}
