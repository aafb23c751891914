//! The lines with which a CI job or a pod logs in as its role. All are valid YAML, so they can be pasted as they are.

use proto::admin::iam::WorkloadRole;
use proto::oidc::workload::Platform;
use proto::oidc::{ID_TOKEN_TYPE, TOKEN_EXCHANGE};
use serde_json::Value;

use crate::query::percent_encoded;

/// `url` is the address of the registry. Names of roles, providers and hosts have no quotes in them.
pub(super) fn lines(role: &WorkloadRole, url: &str) -> String {
    let WorkloadRole { platform, provider, role, audience, .. } = role;
    let host = url.split_once("://").map_or(url, |(_, host)| host);
    let login = format!("docker login '{host}' --username 'role/{role}' --password-stdin");
    let (in_query, in_yaml) = (percent_encoded(audience), Value::from(audience.as_str()));
    match platform {
        // GitHub's tokens live for five minutes, so they are exchanged.
        Platform::GitHub => format!(
            r#"# Add this to the job in your workflow:
permissions:
  contents: read
  id-token: write
steps:
  - name: Log in to {host}
    shell: bash
    run: |
      oidc=$(curl --fail --silent --show-error --header "Authorization: Bearer $ACTIONS_ID_TOKEN_REQUEST_TOKEN" \
        "$ACTIONS_ID_TOKEN_REQUEST_URL&audience={in_query}" | jq --raw-output .value)
      answer=$(printf %s "$oidc" | curl --silent --show-error '{url}/token' \
        --data grant_type={TOKEN_EXCHANGE} \
        --data subject_token_type={ID_TOKEN_TYPE} \
        --data-urlencode 'role={role}' --data-urlencode subject_token@-)
      jq --raw-output '.access_token // error(.errors[0].message)' <<<"$answer" |
        {login}
"#
        ),
        Platform::GitLab => format!(
            r#"# Add this to the job in .gitlab-ci.yml:
id_tokens:
  SHOAL_ID_TOKEN:
    aud: {in_yaml}
before_script:
  - echo "$SHOAL_ID_TOKEN" | {login}
"#
        ),
        Platform::Kubernetes => format!(
            r#"# Each node needs the program shoal in the kubelet's --image-credential-provider-bin-dir, and this entry among the
# providers of its CredentialProviderConfig. The Helm chart's value kubeletCredentials sets up the rest.
- name: shoal
  apiVersion: credentialprovider.kubelet.k8s.io/v1
  args: [kubelet-credentials, --provider, "{provider}"]
  matchImages: ["{host}"]
  defaultCacheDuration: 0s
  tokenAttributes:
    serviceAccountTokenAudience: {in_yaml}
    cacheType: Token
    requireServiceAccount: true
"#
        ),
    }
}
