//! Resolves the user names of Basic credentials to principals with a password.
//!
//! `root` and users of the registry's account are written by their names alone, those of any account as
//! `<account>/<name>`. Names are case-sensitive and have no path. `AWS` and names that begin with `robot$` stand for
//! tokens; a user with such a name must write the account too. `role/NAME` stands for a role.

use std::fmt;

use cluster_core::access::Caller;
use cluster_core::state::principal::user;
use cluster_core::state::{self, StateResult};
use cluster_core::view::View;
use proto::identity::AccountId;
use proto::oidc::ROLE_PREFIX;

use crate::identity::ROOT_USER;

/// A user name with its account. The user may not exist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct LoginName {
    account: AccountId,
    name: String,
}

/// A principal that can log in with a password.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Login {
    pub caller: Caller,
    /// Password hash as a PHC string.
    pub password_hash: String,
}

impl LoginName {
    /// Parses any text. A text of another form becomes the name of a user that does not exist.
    pub(super) fn parse(text: &str, default: &AccountId) -> Self {
        let parts = text.split_once('/').and_then(|(account, name)| Some((account.parse().ok()?, name)));
        let (account, name) = parts.unwrap_or_else(|| (default.clone(), text));
        Self { account, name: name.to_owned() }
    }

    /// Returns the principal, or `None` if it does not exist or has no password.
    pub(super) fn find<V: View>(&self, view: &V) -> StateResult<Option<Login>, V> {
        if self.name == ROOT_USER {
            return login(view, Caller::Root(self.account.clone()));
        }
        let found = user::user_by_name(view, &self.account, &self.name)?;
        let found = found.filter(|record| record.head.name.name() == self.name);
        let Some(record) = found else { return Ok(None) };
        let caller = Caller::User(self.account.clone(), record.head.name);
        Ok(record.password_hash.map(|hash| Login { caller, password_hash: hash.0 }))
    }
}

impl fmt::Display for LoginName {
    /// Writes `<account>/<name>`, whether or not the client gave the account.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.account, self.name)
    }
}

/// Returns the account, if it is given, and the name of the role in `[ACCOUNT/]role/NAME`.
pub fn role_of(user: &str) -> Option<(Option<AccountId>, &str)> {
    let parts = user.split_once('/').and_then(|(account, name)| Some((account.parse().ok()?, name)));
    let (account, name) = parts.map_or((None, user), |(account, name)| (Some(account), name));
    Some((account, name.strip_prefix(ROLE_PREFIX)?))
}

/// Returns `caller` with the current password hash, or `None` if it does not exist or has no password.
pub fn login<V: View>(view: &V, caller: Caller) -> StateResult<Option<Login>, V> {
    let password_hash = match &caller {
        Caller::Root(account) => state::cluster::root(view, account)?.map(|record| record.password_hash),
        Caller::User(account, name) => {
            let record = user::user(view, account, name)?;
            record.and_then(|record| record.password_hash).map(|hash| hash.0)
        }
        _ => None,
    };
    Ok(password_hash.map(|password_hash| Login { caller, password_hash }))
}

#[cfg(test)]
mod tests {
    use super::super::test_state::{DEFAULT_ACCOUNT, OTHER_ACCOUNT, TestState, account, user as caller};
    use super::*;

    #[test]
    fn a_name_means_one_caller_in_each_of_its_forms() {
        let mut state = TestState::new();
        state.create_user(DEFAULT_ACCOUNT, "dev/alice", Some("$a"));
        state.create_user(OTHER_ACCOUNT, "alice", Some("$b"));
        state.create_user(DEFAULT_ACCOUNT, "root", Some("$c"));
        state.create_user(DEFAULT_ACCOUNT, "silent", None);
        let find = |text: &str| {
            let name = LoginName::parse(text, &account(DEFAULT_ACCOUNT));
            let login = name.find(&state.view).expect("a readable state");
            login.map(|login| (name.to_string(), login.caller, login.password_hash))
        };
        let root = |of: &str| Caller::Root(account(of));
        for (text, caller, hash) in [
            ("root", root(DEFAULT_ACCOUNT), "$root"),
            ("000000000001/root", root(DEFAULT_ACCOUNT), "$root"),
            ("000000000002/root", root(OTHER_ACCOUNT), "$root"),
            ("alice", caller(DEFAULT_ACCOUNT, "dev/alice"), "$a"),
            ("000000000001/alice", caller(DEFAULT_ACCOUNT, "dev/alice"), "$a"),
            ("000000000002/alice", caller(OTHER_ACCOUNT, "alice"), "$b"),
        ] {
            let (name, found, found_hash) = find(text).expect(text);
            assert_eq!((&found, found_hash.as_str()), (&caller, hash), "{text}");
            let alone = text.rsplit('/').next().unwrap_or_default();
            let of = found.account().expect("an account");
            assert_eq!(name, format!("{of}/{alone}"), "wrong passwords are counted together");
        }
        for text in [
            "Alice",
            "ALICE",
            "dev/alice",
            "000000000001/dev/alice",
            "000000000003/root",
            "silent",
            "nobody",
            "",
            "/",
            "000000000001/",
            "arn:aws:iam::000000000001:root",
        ] {
            assert_eq!(find(text), None, "{text}");
        }
    }
}
