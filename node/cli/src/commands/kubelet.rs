//! `shoal kubelet-credentials`: the kubelet's credential provider (KEP-4412). It hands the pod's service account token
//! back as the password, and contacts no server.

use std::path::Path;

use proto::oidc::token::{MAX_TOKEN_SIZE, ProviderToken};
use proto::oidc::workload::Workload;
use proto::oidc::{ProviderName, ROLE_PREFIX};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::client::ClientError;
use crate::text_file::read_text;

const API_VERSION: &str = "credentialprovider.kubelet.k8s.io/v1";

#[derive(Debug, clap::Args)]
#[group(required = true, multiple = false)]
pub struct KubeletArgs {
    /// Provider of this Kubernetes cluster. Each pod logs in as the role that `shoal grant kubernetes:…` made for its
    /// service account
    #[arg(long, value_name = "PROVIDER")]
    provider: Option<ProviderName>,
    /// One role for all pods
    #[arg(long, value_name = "NAME")]
    role: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Request {
    api_version: String,
    image: String,
    #[serde(default)]
    service_account_token: String,
}

pub(crate) fn run(args: &KubeletArgs) -> Result<String, ClientError> {
    Ok(format!("{}\n", respond(args, &read_text(Path::new("-"))?).map_err(ClientError::refused)?))
}

fn respond(args: &KubeletArgs, request: &str) -> Result<Value, String> {
    // The parser's message could quote the token.
    let request =
        serde_json::from_str(request).ok().filter(|request: &Request| request.api_version == API_VERSION);
    let Request { image, service_account_token: token, .. } = request
        .ok_or(format!("standard input must be the kubelet's CredentialProviderRequest of {API_VERSION}"))?;
    if token.is_empty() {
        return Err(
            "the kubelet sent no service account token: set tokenAttributes, which needs Kubernetes 1.34"
                .to_owned(),
        );
    }
    let role = match &args.provider {
        Some(provider) => {
            let subject =
                ProviderToken::parse(&token, MAX_TOKEN_SIZE).map_err(|error| error.to_string())?.subject;
            let role =
                Workload::of_service_account(provider.clone(), &subject).and_then(|workload| workload.role());
            role.ok_or("the token is not that of a service account")?.to_string()
        }
        None => args.role.clone().unwrap_or_default(),
    };
    let username = format!("{ROLE_PREFIX}{}", role.strip_prefix(ROLE_PREFIX).unwrap_or(&role));
    let host = image.split('/').next().unwrap_or_default();
    Ok(json!({
        "apiVersion": API_VERSION,
        "kind": "CredentialProviderResponse",
        "cacheKeyType": "Registry",
        // The kubelet would otherwise hand out tokens that have expired.
        "cacheDuration": "0s",
        "auth": { host: { "username": username, "password": token } },
    }))
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::engine::general_purpose::URL_SAFE_NO_PAD;

    use super::*;

    fn request(token: &str) -> String {
        json!({"apiVersion": API_VERSION, "image": "r.example:5000/team/app:v1", "serviceAccountToken": token}).to_string()
    }

    #[test]
    fn a_pod_logs_in_as_the_role_of_its_service_account_or_as_the_given_one() {
        let claims = json!({"iss": "https://k", "sub": "system:serviceaccount:prod:web", "exp": 1});
        let token = [json!({"alg": "RS256"}), claims, json!(0)]
            .map(|part| URL_SAFE_NO_PAD.encode(part.to_string()))
            .join(".");
        let by_provider = KubeletArgs { provider: "store".parse().ok(), role: None };
        let fixed = KubeletArgs { provider: None, role: Some("pull".to_owned()) };
        for (args, username) in [(&by_provider, "role/kubernetes_store_prod_web"), (&fixed, "role/pull")] {
            let response = respond(args, &request(&token)).unwrap();
            assert_eq!(
                response["auth"],
                json!({"r.example:5000": {"username": username, "password": token}})
            );
        }
        assert!(respond(&fixed, &request("")).unwrap_err().contains("tokenAttributes"));
        assert!(respond(&by_provider, &request("secret")).unwrap_err().contains("no JWT"));
        assert!(!respond(&fixed, "\"secret\"").unwrap_err().contains("secret"));
    }
}
