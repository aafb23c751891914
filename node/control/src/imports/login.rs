//! Checks the login in a request for an import.

use outgoing::{Login, MACHINE_ROLE_USER, Url, ecr_endpoint, temporary_secret};
use proto::admin::imports::NewImport;
use proto::upstream::upstream_url;

use crate::{Error, Result};

/// Returns the login that becomes the import's own credential. `None`: the request names a credential, or has no login.
pub(super) fn own_login(request: &NewImport) -> Result<Option<Login>> {
    let NewImport { settings, user, password, realm, session_token, machine_role, .. } = request.clone();
    let url = upstream_url(&settings.url).parse::<Url>();
    let is_ecr =
        settings.ecr_region.is_some() || url.is_ok_and(|url| url.host_str().and_then(ecr_endpoint).is_some());
    if (machine_role || session_token.is_some()) && !is_ecr {
        return Err(Error::invalid(
            "only Amazon ECR takes a session token or the machine's role: correct the host, or give a user \
             with a password",
        ));
    }
    if session_token.as_ref().is_some_and(|token| !token.bytes().all(|byte| byte.is_ascii_graphic())) {
        return Err(Error::invalid(
            "the session token has spaces or other characters that no token has: correct it",
        ));
    }
    if is_ecr && session_token.is_none() && user.as_ref().is_some_and(|key| key.starts_with("ASIA")) {
        return Err(Error::invalid("this access key is a temporary one: add --upstream-session-token-file"));
    }
    let has_details = realm.is_some() || session_token.is_some();
    match (user, password, settings.credential, machine_role) {
        (None, None, _, false) if !has_details => Ok(None),
        (None, None, None, true) if !has_details => {
            Ok(Some(Login { user: MACHINE_ROLE_USER.to_owned(), password: String::new(), realm }))
        }
        // This also keeps a caller from naming the machine's role as a user.
        (Some(user), ..) if user.contains(':') => Err(Error::invalid("a user name has no colon: correct it")),
        (Some(user), Some(secret), None, false) => {
            let password = session_token.map(|token| temporary_secret(&secret, &token)).unwrap_or(secret);
            Ok(Some(Login { user, password, realm }))
        }
        _ => Err(Error::invalid(
            "give either a user with a password, or the name of a credential, or the machine's role",
        )),
    }
}
