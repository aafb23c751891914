//! Settings for requests to other registries.

use std::time::Duration;

use outgoing::AllowedNetworks;

use super::Mistakes;
use super::source::{self, Flags, Values};
use super::value::parse;

#[derive(Clone, Debug)]
pub(crate) struct OutgoingConfig {
    /// Private networks that may be reached.
    pub(crate) networks: AllowedNetworks,
    /// Time for which the digest of an upstream tag is reused without a request.
    pub(crate) upstream_ttl: Duration,
}

pub(super) fn resolve(values: &Values, mistakes: &mut Vec<String>) -> Option<OutgoingConfig> {
    let expected = "networks such as 10.0.0.0/8, separated by commas";
    let networks = parse(values, "outgoing_networks", "", expected, mistakes);
    let ttl =
        parse::<humantime::Duration>(values, "upstream_ttl", "24h", "a time such as 24h or 10m", mistakes);
    Some(OutgoingConfig { networks: networks?, upstream_ttl: ttl?.into() })
}

impl OutgoingConfig {
    /// Reads the networks again, and changes nothing if there is a mistake. Returns them with their origin. Blocks.
    pub(crate) fn reload_networks(&self, flags: &Flags) -> Result<String, Mistakes> {
        let mut mistakes = Vec::new();
        let values = source::collect(flags, |name| std::env::var_os(name), &mut mistakes);
        let new =
            resolve(&values, &mut mistakes).filter(|_| mistakes.is_empty()).ok_or(Mistakes(mistakes))?;
        self.networks.replace(&new.networks);
        let value = values.get("outgoing_networks");
        Ok(value.map_or_else(|| "none".to_owned(), |value| format!("{}, from {}", value.text, value.origin)))
    }
}
