//! Searches lines of JSON for a pattern, as content for the images of benches/pairs.

mod summary;

use anyhow::{Context, Result};
use regex::Regex;
use serde_json::Value;

fn main() -> Result<()> {
    let pattern = Regex::new(&std::env::args().nth(1).context("usage: search PATTERN")?)?;
    let mut messages = Vec::new();
    for line in std::io::stdin().lines() {
        let record: Value = serde_json::from_str(&line?)?;
        if let Some(message) = record["message"].as_str().filter(|text| pattern.is_match(text)) {
            messages.push(message.to_owned());
        }
    }
    println!("{:#}", summary::summarize(&messages));
    Ok(())
}
