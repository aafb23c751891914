//! Workloads that `shoal grant` can name: a GitHub repository, a GitLab project, a Kubernetes service account.
//!
//! Each has a role whose name and trust policy follow from the workload alone. So the kubelet's plugin can tell the
//! role from a token, and a grant for one branch never reaches the role of all branches.

use derive_more::Display;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{ProviderName, WEB_IDENTITY_ACTION};
use crate::arn::EntityName;
use crate::digest::{Algorithm, Digest};
use crate::identity::AccountId;
use crate::text::consists_of;

const GITHUB_ISSUER: &str = "https://token.actions.githubusercontent.com";
const GITLAB_ISSUER: &str = "https://gitlab.com";
/// Beginning of `sub` in the tokens of service accounts.
const SERVICE_ACCOUNT_PREFIX: &str = "system:serviceaccount:";
/// Maximum length of a role's name.
const MAX_ROLE_NAME: usize = 64;
/// Maximum length of a name, branch or environment in bytes.
const MAX_PART: usize = 255;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WorkloadError {
    #[error("write github:OWNER/REPOSITORY, or with both ids github:OWNER@123/REPOSITORY@456")]
    GitHub,
    #[error("write gitlab:GROUP/PROJECT, with subgroups between them if there are any")]
    GitLab,
    #[error("write kubernetes:PROVIDER:NAMESPACE/SERVICE-ACCOUNT")]
    Kubernetes,
    #[error("a workload begins with github:, gitlab: or kubernetes:")]
    Platform,
    #[error("{0} does not apply to this platform")]
    Option(&'static str),
    #[error("a branch or environment is one exact name of up to 255 bytes, without * or $")]
    Condition,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, Display, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Platform {
    #[display("github")]
    GitHub,
    #[display("gitlab")]
    GitLab,
    #[display("kubernetes")]
    Kubernetes,
}

/// Workload as the command names it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct WorkloadRequest {
    /// Such as `github:acme/web`, `gitlab:group/project` or `kubernetes:store-17:prod/web`.
    pub name: String,
    /// GitHub and GitLab: only jobs of this branch.
    pub branch: Option<String>,
    /// GitHub and GitLab: only jobs that deploy to this environment.
    pub environment: Option<String>,
    /// GitLab: only jobs of protected branches and tags.
    #[serde(default)]
    pub protected: bool,
    /// Provider of a GitHub or GitLab that you host yourself. Absent: github.com or gitlab.com.
    pub provider: Option<ProviderName>,
}

/// Workload whose name and conditions were checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Workload {
    pub platform: Platform,
    pub provider: ProviderName,
    /// Issuer of a provider that is created if it is missing.
    pub public_issuer: Option<&'static str>,
    /// Whether the policy matches a name that others can register after its owner has given it up.
    pub matches_reusable_name: bool,
    /// Parts of the role's name, each with the character that comes before it.
    parts: Vec<(char, String)>,
    /// Operators, claims and values of the trust policy.
    conditions: Vec<(&'static str, &'static str, String)>,
}

/// Whether a target of `shoal grant` is a workload. Names of users, groups and roles have no colon.
pub fn is_workload(target: &str) -> bool {
    target.contains(':') && !target.starts_with("arn:")
}

fn is_name(text: &str) -> bool {
    consists_of(text, MAX_PART, |byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
}

impl Workload {
    pub fn new(request: &WorkloadRequest) -> Result<Self, WorkloadError> {
        let mut workload = match request.name.split_once(':') {
            Some(("github", name)) => Self::github(name).ok_or(WorkloadError::GitHub)?,
            Some(("gitlab", path)) => Self::gitlab(path).ok_or(WorkloadError::GitLab)?,
            Some(("kubernetes", name)) => {
                let options = [
                    ("--branch", request.branch.is_some()),
                    ("--environment", request.environment.is_some()),
                    ("--provider", request.provider.is_some()),
                ];
                if let Some((option, _)) = options.into_iter().find(|(_, is_given)| *is_given) {
                    return Err(WorkloadError::Option(option));
                }
                Self::kubernetes(name).ok_or(WorkloadError::Kubernetes)?
            }
            _ => return Err(WorkloadError::Platform),
        };
        if let Some(provider) = request.provider.clone().filter(|provider| *provider != workload.provider) {
            workload.parts.push((',', provider.to_string()));
            (workload.provider, workload.public_issuer) = (provider, None);
        }
        workload.add_conditions(request)?;
        Ok(workload)
    }

    fn public(platform: Platform, issuer: &'static str) -> Option<Self> {
        let provider = ProviderName::of_issuer(issuer).ok()?;
        let (parts, conditions) = (Vec::new(), Vec::new());
        Some(Self {
            platform,
            provider,
            public_issuer: Some(issuer),
            matches_reusable_name: true,
            parts,
            conditions,
        })
    }

    /// Never matches `sub`: owners can change its format.
    fn github(name: &str) -> Option<Self> {
        let mut workload = Self::public(Platform::GitHub, GITHUB_ISSUER)?;
        let name = name.to_ascii_lowercase();
        let (owner, repository) = name.split_once('/')?;
        let is_id = |id| consists_of(id, 20, |byte| byte.is_ascii_digit());
        match (owner.split_once('@'), repository.split_once('@')) {
            (None, None) if is_name(owner) && is_name(repository) && !owner.contains('.') => {
                workload.parts = vec![('_', owner.to_owned()), ('_', repository.to_owned())];
                workload.conditions = vec![("StringEqualsIgnoreCase", "repository", name.clone())];
            }
            (Some((owner, owner_id)), Some((repository, id)))
                if is_name(owner) && is_name(repository) && is_id(owner_id) && is_id(id) =>
            {
                workload.parts =
                    vec![('_', format!("{owner}.{owner_id}")), ('_', format!("{repository}.{id}"))];
                workload.conditions = vec![
                    ("StringEquals", "repository_owner_id", owner_id.to_owned()),
                    ("StringEquals", "repository_id", id.to_owned()),
                ];
                workload.matches_reusable_name = false;
            }
            _ => return None,
        }
        Some(workload)
    }

    fn gitlab(path: &str) -> Option<Self> {
        let path = path.to_ascii_lowercase();
        let is_valid = path.len() <= MAX_PART && path.contains('/') && path.split('/').all(is_name);
        let parts = path.split('/').map(|part| ('_', part.to_owned())).collect();
        let conditions = vec![("StringEqualsIgnoreCase", "project_path", path)];
        Some(Self {
            parts,
            conditions,
            ..Self::public(Platform::GitLab, GITLAB_ISSUER).filter(|_| is_valid)?
        })
    }

    fn kubernetes(name: &str) -> Option<Self> {
        let (provider, account) = name.rsplit_once(':')?;
        let (namespace, account) = account.split_once('/')?;
        Self::of_service_account(
            provider.parse().ok()?,
            &format!("{SERVICE_ACCOUNT_PREFIX}{namespace}:{account}"),
        )
    }

    /// Returns the service account that `subject`, the claim `sub` of its tokens, names.
    pub fn of_service_account(provider: ProviderName, subject: &str) -> Option<Self> {
        let (namespace, account) = subject.strip_prefix(SERVICE_ACCOUNT_PREFIX)?.split_once(':')?;
        (is_name(namespace) && is_name(account)).then(|| Self {
            platform: Platform::Kubernetes,
            public_issuer: None,
            matches_reusable_name: false,
            parts: [provider.as_str(), namespace, account].map(|part| ('_', part.to_owned())).into(),
            conditions: vec![("StringEquals", "sub", subject.to_owned())],
            provider,
        })
    }

    fn add_conditions(&mut self, request: &WorkloadRequest) -> Result<(), WorkloadError> {
        let is_exact = |text: &String| {
            (1..=MAX_PART).contains(&text.len())
                && !text.contains(|c: char| c.is_control() || "*$".contains(c))
        };
        if !request.branch.iter().chain(&request.environment).all(is_exact) {
            return Err(WorkloadError::Condition);
        }
        if let Some(branch) = &request.branch {
            let branch = branch.strip_prefix("refs/heads/").unwrap_or(branch);
            let claim = if self.platform == Platform::GitLab { "ref_path" } else { "ref" };
            self.conditions.push(("StringEquals", claim, format!("refs/heads/{branch}")));
            if self.platform == Platform::GitHub {
                // Anybody's pull request starts such a job, whose `ref` is the branch into which it would be merged.
                self.conditions.push(("StringNotEquals", "event_name", "pull_request_target".to_owned()));
            }
            self.parts.push(('@', branch.to_owned()));
        }
        if let Some(environment) = &request.environment {
            self.conditions.push(("StringEquals", "environment", environment.clone()));
            self.parts.push(('=', environment.clone()));
        }
        if request.protected {
            if self.platform != Platform::GitLab {
                return Err(WorkloadError::Option("--protected"));
            }
            self.conditions.push(("StringEquals", "ref_protected", "true".to_owned()));
            self.parts.push(('+', "protected".to_owned()));
        }
        Ok(())
    }

    /// Returns a name such as `github_acme_web@main`. Where it could also be that of another workload, it ends with a
    /// hash.
    pub fn role(&self) -> Option<EntityName> {
        let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || ".-".contains(c);
        let mut name = self.platform.to_string();
        for (separator, part) in &self.parts {
            name.push(*separator);
            name.extend(part.chars().map(|c| if is_plain(c.to_ascii_lowercase()) { c } else { '-' }));
        }
        if name.len() > MAX_ROLE_NAME || !self.parts.iter().all(|(_, part)| part.chars().all(is_plain)) {
            let parts: String =
                self.parts.iter().map(|(separator, part)| format!("{separator}{part}\n")).collect();
            let hash = Digest::of(Algorithm::Sha256, parts.as_bytes()).hex();
            name.truncate(MAX_ROLE_NAME - 18);
            name += &format!("__{}", &hash[..16]);
        }
        name.parse().ok()
    }

    pub fn trust_policy(&self, account: &AccountId) -> String {
        let mut conditions = json!({});
        for (operator, claim, value) in &self.conditions {
            conditions[operator][format!("{}:{claim}", self.provider)] = Value::from(value.as_str());
        }
        let statement = json!({
            "Effect": "Allow",
            "Principal": { "Federated": self.provider.arn(account) },
            "Action": WEB_IDENTITY_ACTION,
            "Condition": conditions,
        });
        format!("{:#}", json!({ "Version": "2012-10-17", "Statement": [statement] }))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::policy::{Extensions, Policy, PolicyKind};

    fn request(name: &str, branch: Option<&str>) -> WorkloadRequest {
        WorkloadRequest {
            name: name.to_owned(),
            branch: branch.map(str::to_owned),
            ..WorkloadRequest::default()
        }
    }

    fn role(request: &WorkloadRequest) -> String {
        let workload = Workload::new(request).unwrap();
        let policy = workload.trust_policy(&"000000000001".parse().unwrap());
        Policy::parse(policy.as_bytes(), PolicyKind::Trust, Extensions::Allowed).unwrap();
        workload.role().unwrap().to_string()
    }

    /// Stored roles and the kubelet's plugin depend on these names.
    #[test]
    fn the_names_of_roles_never_change() {
        let protected = WorkloadRequest { protected: true, ..request("gitlab:a/b/c", None) };
        assert_eq!(role(&request("github:Acme/web", None)), "github_acme_web");
        assert_eq!(role(&request("github:acme@1/web@2", Some("main"))), "github_acme.1_web.2@main");
        assert_eq!(role(&protected), "gitlab_a_b_c+protected");
        assert_eq!(role(&request("kubernetes:store-17:prod/web", None)), "kubernetes_store-17_prod_web");
        let parts = "_acme\n_web\n@release/1\n";
        let hash = Digest::of(Algorithm::Sha256, parts.as_bytes()).hex();
        let hashed = role(&request("github:acme/web", Some("release/1")));
        assert_eq!(hashed, format!("github_acme_web@release-1__{}", &hash[..16]));
    }

    #[test]
    fn different_workloads_have_different_roles() {
        let long = "x".repeat(80);
        let all = [
            request("gitlab:a/b/c", None),
            request("gitlab:a/b_c", None),
            request("gitlab:a_b/c", None),
            request("gitlab:a/b-c", None),
            request("gitlab:a/b", Some("c")),
            request("gitlab:a/b", Some("C")),
            request("gitlab:a/b", Some("c/d")),
            request("gitlab:a/b", Some("c-d")),
            request(&format!("gitlab:a/{long}1"), None),
            request(&format!("gitlab:a/{long}2"), None),
            WorkloadRequest { provider: "own".parse().ok(), ..request("gitlab:a/b/c", None) },
        ];
        let names: BTreeSet<String> = all.iter().map(|request| role(request).to_ascii_lowercase()).collect();
        assert_eq!(names.len(), all.len(), "{names:?}");
    }

    #[test]
    fn each_wrong_name_says_how_to_write_it() {
        for (name, branch, error) in [
            ("github:acme", None, WorkloadError::GitHub),
            ("github:acme/*", None, WorkloadError::GitHub),
            ("github:acme@1/web", None, WorkloadError::GitHub),
            ("gitlab:project", None, WorkloadError::GitLab),
            ("kubernetes:prod/web", None, WorkloadError::Kubernetes),
            ("kubernetes:a:prod/web", Some("main"), WorkloadError::Option("--branch")),
            ("github:acme/web", Some("release/*"), WorkloadError::Condition),
            ("jenkins:x", None, WorkloadError::Platform),
        ] {
            assert_eq!(Workload::new(&request(name, branch)), Err(error), "{name}");
        }
    }
}
