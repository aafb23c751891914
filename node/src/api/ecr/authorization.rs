//! GetAuthorizationToken.

use auth::AWS_USER;
use auth::actor::PolicyAction;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use proto::ecr::{OperationName, Output, Service};
use proto::identity::AccountId;

use super::failure::{EcrResult, server_failure};
use super::request::EcrRequest;

/// Returns the `proxyEndpoint` of a registry. `amazon-ecr-credential-helper` works only with Amazon's names and
/// `https://`. The node may not know that clients reach these names by HTTPS, because API requests can arrive by
/// another route.
fn proxy_endpoint(url: String) -> String {
    let is_amazons =
        |host: &str| outgoing::ecr_endpoint(host.split(':').next().unwrap_or_default()).is_some();
    match url.strip_prefix("http://") {
        Some(host) if is_amazons(host) => format!("https://{host}"),
        _ => url,
    }
}

/// Returns a password for Docker. It is valid for all registries that the caller may use in this region. Old clients
/// name registries in `registryIds`, which changes only the entries of the response.
pub(super) fn token(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let require = |action: PolicyAction| {
        call.actor.require(action, &call.registry).map_err(|error| call.failure(error.into()))
    };
    require(OperationName::GetAuthorizationToken.into())?;
    if call.registry.is_public() {
        require(PolicyAction::Named("sts:GetServiceBearerToken".parse().map_err(server_failure)?))?;
    }
    let tokens = &call.state.api.authenticator.tokens;
    let (password, expires_ms) =
        tokens.issue_authorization(call.actor.identity(), &call.registry.region).map_err(server_failure)?;
    let token = STANDARD.encode(format!("{AWS_USER}:{password}"));
    let entry =
        || Output::new().with("authorizationToken", token.as_str()).with_time("expiresAt", expires_ms);
    if call.operation.service() == Service::EcrPublic {
        return Ok(Output::new().with("authorizationData", entry()));
    }
    let mut registries: Vec<AccountId> = call.parse_texts("registryIds")?;
    if registries.is_empty() {
        registries.push(call.registry.account.clone());
    }
    let urls: EcrResult<Vec<String>> = registries.iter().map(|account| call.registry_url(account)).collect();
    let entries = urls?.into_iter().map(|url| entry().with("proxyEndpoint", proxy_endpoint(url)));
    Ok(Output::new().with_list("authorizationData", entries))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amazons_names_have_https() {
        let endpoint = |url: &str| proxy_endpoint(url.to_owned());
        let host = "111122223333.dkr.ecr.eu-west-1.amazonaws.com";
        for url in [format!("http://{host}"), format!("https://{host}")] {
            assert_eq!(endpoint(&url), format!("https://{host}"));
        }
        assert_eq!(endpoint(&format!("http://{host}:5000")), format!("https://{host}:5000"));
        let european = "111122223333.dkr.ecr.eusc-de-east-1.amazonaws.eu";
        assert_eq!(endpoint(&format!("http://{european}")), format!("https://{european}"));
        assert_eq!(endpoint("http://127.0.0.1:5000"), "http://127.0.0.1:5000");
    }
}
