//! Chooses the server and the user of a command, from flags, then the environment, then the saved login, then defaults.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

use proto::cluster_key::ClusterKey;

use crate::context::{Context, Contexts, Password};
use crate::error::ClientError;
use crate::server_url::{ServerUrl, ServerUrlError};
use crate::text_file::{read_file, read_login_password};

/// Address on which `shoal serve` listens by default.
const DEFAULT_URL: &str = "http://127.0.0.1:5000";
const DEFAULT_USER: &str = "root";
/// Section of `--help` for [`ConnectionArgs`].
const HELP_HEADING: &str = "Connection";

/// Arguments that choose the server and the user.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct ConnectionArgs {
    /// URL of any node, or several with commas: the first that responds is used [env: SHOAL_URL] [default: where you
    /// logged in, or http://127.0.0.1:5000]
    #[arg(long = "url", value_name = "URL", value_delimiter = ',', help_heading = HELP_HEADING)]
    pub(crate) urls: Vec<ServerUrl>,
    /// User name [env: SHOAL_USER] [default: the user of the login, or root]
    #[arg(long, value_name = "NAME", help_heading = HELP_HEADING)]
    pub(crate) user: Option<String>,
    /// File with the user's password [env: SHOAL_PASSWORD_FILE, SHOAL_PASSWORD] [default: the password of the login]
    #[arg(long, value_name = "FILE", help_heading = HELP_HEADING)]
    pub(crate) password_file: Option<PathBuf>,
    /// File with the cluster key, to run the command as root without a password [env: SHOAL_CLUSTER_KEY_FILE]
    #[arg(long, value_name = "FILE", help_heading = HELP_HEADING, conflicts_with = "password_file")]
    pub(crate) cluster_key_file: Option<PathBuf>,
    /// File with the certificates (PEM) to trust: the server's own, or its authority's [env: SHOAL_CA_FILE]
    #[arg(long, value_name = "FILE", help_heading = HELP_HEADING)]
    pub(crate) ca_file: Option<PathBuf>,
    /// Longest time for a node to respond. Only set by commands that have `--timeout`.
    #[arg(skip)]
    pub(crate) timeout: Option<Duration>,
}

impl ConnectionArgs {
    /// Fills in arguments that were not given from environment variables.
    pub(crate) fn with_environment(self) -> Result<Self, ClientError> {
        let urls: Result<Vec<ServerUrl>, ServerUrlError> = match environment_variable("SHOAL_URL")? {
            Some(text) if self.urls.is_empty() => text.split(',').map(str::parse::<ServerUrl>).collect(),
            _ => Ok(self.urls),
        };
        let path = |name| environment_variable(name).map(|value| value.map(PathBuf::from));
        Ok(Self {
            urls: urls.map_err(|error| ClientError::refused(format!("SHOAL_URL: {error}")))?,
            user: self.user.or(environment_variable("SHOAL_USER")?),
            password_file: self.password_file.or(path("SHOAL_PASSWORD_FILE")?),
            cluster_key_file: self.cluster_key_file,
            ca_file: self.ca_file.or(path("SHOAL_CA_FILE")?),
            timeout: self.timeout,
        })
    }
}

/// Reads an environment variable. An empty value counts as unset.
pub(crate) fn environment_variable(name: &str) -> Result<Option<String>, ClientError> {
    let Some(value) = std::env::var_os(name).filter(|value| !value.is_empty()) else { return Ok(None) };
    let not_text =
        |_| ClientError::refused(format!("the variable {name} is not UTF-8: set it again, or unset it"));
    value.into_string().map(Some).map_err(not_text)
}

/// Reads the password in a file, and remembers it: some commands connect several times, but standard input and pipes
/// can be read only once.
fn read_password_once(path: &Path) -> Result<String, ClientError> {
    static FIRST: OnceLock<(PathBuf, String)> = OnceLock::new();
    if let Some((known, password)) = FIRST.get()
        && known == path
    {
        return Ok(password.clone());
    }
    let password = read_login_password(path)?;
    let _ = FIRST.set((path.to_owned(), password.clone()));
    Ok(password)
}

fn read_cluster_key(path: &Path) -> Result<ClusterKey, ClientError> {
    let text = read_file(path);
    // The path may be the key itself, so the message does not repeat it.
    let text = text.map_err(|error| {
        ClientError::refused(format!(
            "the cluster key file cannot be read: {error}; give the name of a file, not the key"
        ))
    })?;
    text.parse().map_err(|error| ClientError::refused(format!("{}: {error}", path.display())))
}

/// Addresses of a cluster, with the user and password for it.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Connection {
    /// Addresses of the cluster's nodes. The first one that responds is used.
    pub(crate) urls: Vec<ServerUrl>,
    pub(crate) user: String,
    pub(crate) password: Password,
    /// If set, requests use this key instead of the password.
    pub(crate) cluster_key: Option<ClusterKey>,
    pub(crate) ca_file: Option<PathBuf>,
}

impl Connection {
    /// Combines `access` with the environment and the saved login.
    pub(crate) fn new(access: &ConnectionArgs) -> Result<Self, ClientError> {
        let access = &access.clone().with_environment()?;
        let given = match &access.password_file {
            Some(path) => Some(read_password_once(path)?),
            None => environment_variable("SHOAL_PASSWORD")?,
        };
        let contexts = Contexts::load()?;
        let named = environment_variable("SHOAL_CONTEXT")?;
        let context = match (&access.urls[..], &named) {
            ([], Some(name)) => Some(contexts.named(name)?),
            ([], None) => contexts.current(),
            (urls, _) => contexts.find_by_urls(urls),
        };
        // `shoal serve` reads `SHOAL_CLUSTER_KEY_FILE` too, so it may not be meant for this command. An explicit user
        // or password therefore comes first.
        let is_user_given = given.is_some() || access.user.is_some();
        let named_file = environment_variable("SHOAL_CLUSTER_KEY_FILE")?.filter(|_| !is_user_given);
        let key_file = access.cluster_key_file.clone().or(named_file.map(PathBuf::from));
        match key_file {
            Some(path) => {
                let cluster_key = Some(read_cluster_key(&path)?);
                Ok(Self { cluster_key, ..Self::choose(access, Some(Password(String::new())), context)? })
            }
            None => Self::choose(access, given.map(Password), context),
        }
    }

    /// Uses a saved password only for the user and addresses it was saved with, never for others that a flag names.
    fn choose(
        access: &ConnectionArgs,
        given: Option<Password>,
        context: Option<&Context>,
    ) -> Result<Self, ClientError> {
        let urls = match (&access.urls[..], context) {
            ([], Some(context)) => context.urls.clone(),
            ([], None) => vec![default_url()?],
            (urls, _) => urls.to_vec(),
        };
        let saved = context.filter(|context| {
            given.is_none() && access.user.as_ref().is_none_or(|user| *user == context.user)
        });
        let user = access.user.clone().or_else(|| Some(saved?.user.clone()));
        let password = given.or_else(|| saved?.password.clone());
        let ca_file = access.ca_file.clone().or_else(|| context?.ca_file.clone());
        Ok(Self {
            password: password.ok_or_else(|| ClientError::NotLoggedIn { url: urls[0].clone() })?,
            urls,
            user: user.unwrap_or_else(|| DEFAULT_USER.to_owned()),
            cluster_key: None,
            ca_file,
        })
    }
}

pub(crate) fn default_url() -> Result<ServerUrl, ClientError> {
    DEFAULT_URL.parse().map_err(|_| ClientError::refused("the default URL is invalid"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn url(text: &str) -> ServerUrl {
        text.parse().expect("a URL")
    }

    fn password(text: &str) -> Option<Password> {
        Some(Password(text.to_owned()))
    }

    fn context() -> Context {
        Context {
            urls: vec![url("https://a.example"), url("https://b.example")],
            user: "alice".to_owned(),
            password: password("saved"),
            by_browser: false,
            ca_file: Some("/ca.pem".into()),
        }
    }

    fn access(url: Option<&str>, user: Option<&str>) -> ConnectionArgs {
        let urls = url.into_iter().map(self::url).collect();
        ConnectionArgs { urls, user: user.map(str::to_owned), ..ConnectionArgs::default() }
    }

    #[test]
    fn a_login_answers_all_questions() {
        let context = context();
        let chosen = Connection::choose(&access(None, None), None, Some(&context)).expect("a connection");
        let Connection { urls, user, password, ca_file, .. } = chosen;
        assert_eq!(
            (urls, user, Some(password), ca_file),
            (context.urls, context.user, context.password, context.ca_file)
        );
    }

    #[test]
    fn without_a_login_it_is_root_on_this_machine_with_a_given_password() {
        let chosen = Connection::choose(&access(None, None), password("given"), None).expect("a connection");
        assert_eq!((chosen.urls, chosen.user.as_str()), (vec![url(DEFAULT_URL)], "root"));
        let error = Connection::choose(&access(None, None), None, None).expect_err("no password").to_string();
        assert!(error.contains("shoal login http://127.0.0.1:5000"), "{error}");
    }

    #[test]
    fn a_saved_password_is_for_its_own_addresses_alone() {
        let mut contexts = Contexts::default();
        contexts.contexts.insert("a".to_owned(), context());
        let known = [url("https://b.example"), url("https://a.example")];
        assert_eq!(contexts.find_by_urls(&known), Some(&context()));
        assert_eq!(contexts.find_by_urls(&[url("https://a.example"), url("https://c.example")]), None);
    }

    #[test]
    fn a_password_is_read_once() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, "secret\n").expect("written");
        let path = file.path().to_owned();
        assert_eq!(read_password_once(&path).expect("the password"), "secret");
        drop(file);
        assert_eq!(read_password_once(&path).expect("the same password"), "secret");
    }

    #[test]
    fn a_saved_password_is_for_its_own_user_alone() {
        let context = context();
        let other = Connection::choose(&access(None, Some("bob")), None, Some(&context));
        assert!(matches!(other, Err(ClientError::NotLoggedIn { .. })), "{other:?}");
        let given = Connection::choose(&access(None, None), password("given"), Some(&context));
        let given = given.expect("a connection");
        assert_eq!((given.user.as_str(), Some(given.password)), ("root", password("given")));
    }
}
