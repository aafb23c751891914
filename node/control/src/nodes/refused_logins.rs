//! Finds the caches and providers whose servers refuse their logins at this node.

use std::sync::Arc;

use auth::provider::ProviderCache;
use cluster_core::document::Document as _;
use cluster_core::node_report::{MAX_REFUSED_LOGINS, RefusedLogin};
use cluster_core::state;
use proto::cache_rule::CacheRule;
use store::RegistryResult as Result;
use upstream::Upstreams;
use upstream::server::{refused_login, registries_with_refusals};

pub(super) fn refused_logins(upstreams: &Upstreams, providers: &ProviderCache) -> Result<Vec<RefusedLogin>> {
    let (reader, mut found) = (upstreams.store().metadata().read_local()?, Vec::new());
    let mut add = |is_provider, owner: String, name: String, reason: Arc<str>| {
        found.push(RefusedLogin { is_provider, owner, name, reason: reason.to_string() });
    };
    for (provider, reason) in providers.refusing_secret(&reader) {
        add(true, provider.account.to_string(), provider.name.to_string(), reason);
    }
    for registry in registries_with_refusals(upstreams) {
        for (prefix, rule) in
            state::document::documents(&reader, &registry, CacheRule::KIND, None, usize::MAX)?.items
        {
            let Some(rule) = CacheRule::from_text(&rule.text) else { continue };
            if let Some(reason) =
                rule.credential().and_then(|arn| refused_login(upstreams, &registry, &rule.url(), arn))
            {
                add(false, registry.to_string(), prefix.to_string(), reason);
            }
        }
    }
    found.truncate(MAX_REFUSED_LOGINS);
    Ok(found)
}
