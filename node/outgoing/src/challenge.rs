//! Parses the login challenge of a registry, the header `WWW-Authenticate` (RFC 9110 §11.6.1; distribution:
//! docs/spec/auth/token.md).

/// A request names at most two repositories.
const MAX_SCOPES: usize = 4;

/// Login method that a registry requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Challenge {
    /// User name and password in each request.
    Basic,
    /// Token from the server at `realm`.
    Bearer {
        /// URL of the token server.
        realm: String,
        /// Name of the registry, which the token server expects in its `service` parameter.
        service: Option<String>,
        /// Scopes that the refused request needs, separated by spaces.
        scope: Option<String>,
    },
}

impl Challenge {
    /// Parses the challenges in the header, in which several values are joined by commas. Prefers a token to a password
    /// in each request. Returns `None` if no scheme is known or the header is malformed.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let challenges = split(text)?;
        let of = |wanted: &'static str| {
            challenges.iter().filter(move |(scheme, _)| scheme.eq_ignore_ascii_case(wanted))
        };
        let bearer = of("bearer").find_map(|(_, parameters)| {
            let find = |wanted: &str| {
                let found = parameters.iter().find(|(name, _)| name.eq_ignore_ascii_case(wanted));
                found.map(|(_, value)| value.clone())
            };
            Some(Self::Bearer { realm: find("realm")?, service: find("service"), scope: find("scope") })
        });
        bearer.or_else(|| of("basic").next().map(|_| Self::Basic))
    }
}

/// Method by which a login is sent before the registry asks for one.
#[derive(Clone, Debug, Default)]
pub(crate) enum LoginMethod {
    /// The registry was not asked yet.
    #[default]
    Unknown,
    /// Its answer to `/v2/` shows no method.
    AfterChallenge,
    Known(Challenge),
}

/// Returns the scopes to request for a token: those of the challenge, or else `own`.
///
/// The token also serves later requests, such as the upload after a check for a blob. So it keeps the actions `pull` and
/// `push` of `own`. The action for deleting differs between registries.
pub(crate) fn token_scopes(own: Option<&str>, challenged: Option<&str>) -> Vec<String> {
    let own_parts =
        own.and_then(|own| own.rsplit_once(':')).filter(|(_, actions)| actions.starts_with("pull"));
    let with_own_actions = |scope: &str| match scope.rsplit_once(':').zip(own_parts) {
        Some(((resource, actions), (own_resource, own_actions))) if resource == own_resource => {
            let further =
                actions.split(',').filter(|action| own_actions.split(',').all(|own| own != *action));
            further.fold(format!("{resource}:{own_actions}"), |scope, action| format!("{scope},{action}"))
        }
        _ => scope.to_owned(),
    };
    let scopes = challenged.filter(|scopes| !scopes.trim().is_empty()).or(own).unwrap_or_default();
    scopes.split_whitespace().take(MAX_SCOPES).map(with_own_actions).collect()
}

/// Parameters of a challenge: names with their values.
type Parameters<'a> = Vec<(&'a str, String)>;

/// Splits the header into challenges: schemes with their parameters. Returns `None` if it is malformed.
fn split(mut rest: &str) -> Option<Vec<(&str, Parameters<'_>)>> {
    let mut challenges: Vec<(&str, Parameters<'_>)> = Vec::new();
    while let Some((before, after)) = rest.split_once('=') {
        // Schemes can stand before the name of a parameter.
        let mut schemes = words(before);
        let name = schemes.next_back()?;
        challenges.extend(schemes.map(|scheme| (scheme, Vec::new())));
        let (value, next) = parse_value(after.trim_start())?;
        if let Some((_, parameters)) = challenges.last_mut() {
            parameters.push((name, value));
        }
        rest = next;
    }
    challenges.extend(words(rest).map(|scheme| (scheme, Vec::new())));
    Some(challenges)
}

fn words(text: &str) -> impl DoubleEndedIterator<Item = &str> {
    text.split([',', ' ', '\t']).filter(|word| !word.is_empty())
}

/// Parses a value, which can be in quotes. Also returns the text behind it.
fn parse_value(text: &str) -> Option<(String, &str)> {
    let Some(quoted) = text.strip_prefix('"') else {
        let (value, rest) = text.split_at(text.find(',').unwrap_or(text.len()));
        return Some((value.trim().to_owned(), rest));
    };
    let mut value = String::new();
    let mut characters = quoted.char_indices();
    while let Some((at, character)) = characters.next() {
        match character {
            '"' => return Some((value, &quoted[at + 1..])),
            '\\' => value.extend(characters.next().map(|(_, escaped)| escaped)),
            other => value.push(other),
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bearer(realm: &str, service: &str, scope: Option<&str>) -> Option<Challenge> {
        let (service, scope) = (Some(service.to_owned()), scope.map(str::to_owned));
        Some(Challenge::Bearer { realm: realm.to_owned(), service, scope })
    }

    #[test]
    fn a_token_has_the_scope_of_the_challenge() {
        for (own, challenged, requested) in [
            ("repository:a:delete", "repository:a:pull,push", "repository:a:pull,push"),
            ("repository:a:delete", "repository:a:*", "repository:a:*"),
            ("repository:a:pull,push", "repository:a:pull", "repository:a:pull,push"),
            ("repository:a:pull", "repository:a:metadata_read", "repository:a:pull,metadata_read"),
            ("repository:a:pull", "repository:b/a:pull aws", "repository:b/a:pull aws"),
            ("registry:catalog:*", "", "registry:catalog:*"),
        ] {
            assert_eq!(token_scopes(Some(own), Some(challenged)).join(" "), requested);
        }
    }

    #[test]
    fn challenges_of_registries_are_read() {
        let hub = r#"Bearer realm="https://auth.docker.io/token",service="registry.docker.io",scope="repository:a/b:pull,push""#;
        assert_eq!(
            Challenge::parse(hub),
            bearer("https://auth.docker.io/token", "registry.docker.io", Some("repository:a/b:pull,push"))
        );
        assert_eq!(Challenge::parse(r#"bearer service=x, realm="a\"b""#), bearer("a\"b", "x", None));
        assert_eq!(Challenge::parse(r#"Basic realm="x""#), Some(Challenge::Basic));
        assert_eq!(Challenge::parse("Basic"), Some(Challenge::Basic));
        for other in ["", "Negotiate", "Bearer", r#"Bearer realm="x"#, "Bearer =,=,=", "Bearer service=x"] {
            assert_eq!(Challenge::parse(other), None, "{other}");
        }
    }

    #[test]
    fn a_token_is_preferred_if_there_are_several_challenges() {
        for text in [
            r#"Basic realm="x", Bearer realm="https://a/token",service="s""#,
            r#"Bearer realm="https://a/token",service="s", Basic realm="x""#,
            r#"BEARER Realm = "https://a/token" , SERVICE=s, Basic"#,
            r#"Negotiate, Basic, bearer service="s" realm="https://a/token""#,
            r#"Negotiate YII==, Bearer realm="https://a/token",scope="a,b=c",service="s""#,
        ] {
            assert_eq!(
                Challenge::parse(text),
                bearer("https://a/token", "s", text.contains("scope").then_some("a,b=c")),
                "{text}"
            );
        }
        for text in [r#"Negotiate, BASIC realm="Bearer realm=x""#, r#"Bearer error="x", basic realm="y""#] {
            assert_eq!(Challenge::parse(text), Some(Challenge::Basic), "{text}");
        }
    }
}
