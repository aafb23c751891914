//! Scopes of Docker's token protocol (distribution: docs/spec/auth/scope.md).

use cluster_core::access::{self, Action, Resource};
use proto::name::RepositoryName;
use serde::{Deserialize, Serialize};

/// Maximum number of scopes in one token. Further ones are ignored, so that the token fits into a header.
pub const MAX_SCOPES: usize = 64;

/// One entry of a token's `access` claim: actions that the token allows on a repository or on the catalog.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// `repository` or `registry`.
    #[serde(rename = "type")]
    kind: Kind,
    /// The repository's name, or `catalog`.
    name: String,
    /// Sorted, without duplicates.
    actions: Vec<ScopeAction>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Kind {
    Repository,
    Registry,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum ScopeAction {
    Pull,
    Push,
    Delete,
    #[serde(rename = "*")]
    All,
}

impl ScopeAction {
    /// Returns the verb that access decisions use. `None` for [`Self::All`], which stands for all verbs.
    fn to_access_verb(self) -> Option<access::Verb> {
        match self {
            Self::Pull => Some(access::Verb::Pull),
            Self::Push => Some(access::Verb::Push),
            Self::Delete => Some(access::Verb::Delete),
            Self::All => None,
        }
    }
}

impl Grant {
    /// Whether a token with this entry allows `action` on `resource`.
    pub fn covers(&self, action: Action, resource: &Resource) -> bool {
        match (self.kind, resource) {
            (Kind::Repository, Resource::Repository(repository)) => {
                let verb = |verb: &ScopeAction| {
                    verb.to_access_verb().is_some_and(|verb| Some(verb) == action.verb())
                };
                self.name == repository.name.as_str() && self.actions.iter().any(verb)
            }
            (Kind::Registry, Resource::Registry(_)) => {
                action == Action::ListCatalog
                    && self.name == "catalog"
                    && self.actions.contains(&ScopeAction::All)
            }
            _ => false,
        }
    }

    /// Parses requested scopes and keeps what `allowed` permits. Invalid scopes and unknown types and actions are
    /// dropped. Scopes of the same name are merged.
    pub fn intersect<'a>(
        requested: impl Iterator<Item = &'a str>,
        allowed: impl Fn(access::Verb, Option<&RepositoryName>) -> bool,
    ) -> Vec<Self> {
        let mut grants: Vec<Self> = Vec::new();
        let scopes = requested.flat_map(|text| text.split(' ')).filter(|text| !text.is_empty());
        for mut grant in scopes.take(MAX_SCOPES).filter_map(|scope| parse(scope, &allowed)) {
            match grants.iter_mut().find(|known| known.kind == grant.kind && known.name == grant.name) {
                Some(known) => known.actions.append(&mut grant.actions),
                None => grants.push(grant),
            }
        }
        for grant in &mut grants {
            grant.actions.sort_unstable();
            grant.actions.dedup();
        }
        grants
    }

    /// Returns the text form that responses with a token contain.
    pub fn to_scope(&self) -> String {
        let kind = if self.kind == Kind::Repository { "repository" } else { "registry" };
        let verb = |verb: &ScopeAction| match verb {
            ScopeAction::Pull => "pull",
            ScopeAction::Push => "push",
            ScopeAction::Delete => "delete",
            ScopeAction::All => "*",
        };
        let actions: Vec<_> = self.actions.iter().map(verb).collect();
        format!("{kind}:{}:{}", self.name, actions.join(","))
    }
}

/// Parses `type[(class)]:name:action[,action]*`.
fn parse(scope: &str, allowed: impl Fn(access::Verb, Option<&RepositoryName>) -> bool) -> Option<Grant> {
    let (kind, rest) = scope.split_once(':')?;
    let (name, actions) = rest.rsplit_once(':')?;
    let kind = kind.split('(').next()?;
    if kind == "registry" {
        let is_requested = name == "catalog" && actions.split(',').any(|action| action == "*");
        let is_granted = is_requested && allowed(access::Verb::Catalog, None);
        return is_granted.then(|| Grant {
            kind: Kind::Registry,
            name: name.to_owned(),
            actions: vec![ScopeAction::All],
        });
    }
    let repository: RepositoryName = name.parse().ok().filter(|_| kind == "repository")?;
    let is_requested = |verb: &str| actions.split(',').any(|action| action == verb || action == "*");
    let mut verbs = Vec::new();
    for (text, verb) in
        [("pull", ScopeAction::Pull), ("push", ScopeAction::Push), ("delete", ScopeAction::Delete)]
    {
        if is_requested(text) && verb.to_access_verb().is_some_and(|verb| allowed(verb, Some(&repository))) {
            verbs.push(verb);
        }
    }
    if verbs.len() == 3 && is_requested("*") {
        verbs.push(ScopeAction::All);
    }
    (!verbs.is_empty()).then(|| Grant { kind: Kind::Repository, name: name.to_owned(), actions: verbs })
}

#[cfg(test)]
mod tests {
    use cluster_core::key::RepositoryId;
    use proptest::prelude::*;

    use super::*;

    fn granted(requested: &[&str], allowed: &[access::Verb]) -> Vec<String> {
        let grants = Grant::intersect(requested.iter().copied(), |action, _| allowed.contains(&action));
        grants.iter().map(Grant::to_scope).collect()
    }

    const ALL: [access::Verb; 4] =
        [access::Verb::Pull, access::Verb::Push, access::Verb::Delete, access::Verb::Catalog];

    #[test]
    fn scopes_are_cut_to_what_is_allowed() {
        assert_eq!(granted(&["repository:a/b:push,pull"], &ALL), ["repository:a/b:pull,push"]);
        assert_eq!(
            granted(&["repository:a:pull,push,delete,*"], &[access::Verb::Pull]),
            ["repository:a:pull"]
        );
        assert_eq!(granted(&["repository:a:*"], &ALL), ["repository:a:pull,push,delete,*"]);
        assert_eq!(granted(&["repository:a:pull repository:a:push"], &ALL), ["repository:a:pull,push"]);
        assert_eq!(granted(&["registry:catalog:*"], &ALL), ["registry:catalog:*"]);
        assert_eq!(granted(&["repository(plugin):a:pull"], &ALL), ["repository:a:pull"]);
    }

    #[test]
    fn scopes_without_sense_are_dropped() {
        for scope in [
            "",
            "a",
            "a:b",
            "repository:*:pull",
            "repository:a/../b:pull",
            "repository:A:pull",
            "registry:catalog:read",
            "repository:a:fly",
            "other:a:pull",
            "registry:other:*",
            "repository::pull",
        ] {
            assert!(granted(&[scope], &ALL).is_empty(), "{scope}");
        }
        let many: Vec<_> = (0..1000).map(|n| format!("repository:a{n}:pull")).collect();
        assert_eq!(granted(&many.iter().map(String::as_str).collect::<Vec<_>>(), &ALL).len(), MAX_SCOPES);
    }

    #[test]
    fn a_grant_covers_its_whole_name_only() {
        let grant = Grant::intersect(["repository:a:pull"].into_iter(), |_, _| true);
        let resource = |name: &str| {
            let account = "000000000000".parse().expect("an account");
            let region = "local".parse().expect("a region");
            let registry = proto::identity::RegistryId { account, region };
            Resource::Repository(RepositoryId { registry, name: name.parse().expect("a name") })
        };
        assert!(grant[0].covers(Action::ReadBlob, &resource("a")));
        assert!(!grant[0].covers(Action::PutManifest, &resource("a")));
        for other in ["a/b", "ab", "b"] {
            assert!(!grant[0].covers(Action::ReadBlob, &resource(other)), "{other}");
        }
    }

    proptest! {
        #[test]
        fn any_scope_parses_without_panic(scope in "(repository|registry|[a-z():,* ]{0,9}|catalog){0,8}") {
            let _ = granted(&[&scope], &ALL);
        }
    }
}
