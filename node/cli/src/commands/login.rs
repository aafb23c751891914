//! `shoal login` and `shoal logout`: save and delete the login for a server.

use std::io::{self, IsTerminal as _};
use std::path::{Path, PathBuf};

use serde::Serialize;
use ureq::http::StatusCode;

use crate::OutputArgs;
use crate::client::{Client, ClientError};
use crate::connection::{Connection, ConnectionArgs, default_url, environment_variable};
use crate::context::{Context, Contexts, Password};
use crate::output::{render, warn};
use crate::server_url::ServerUrl;
use crate::text_file::read_password;

#[derive(Debug, clap::Args)]
pub struct Login {
    /// Address of a node. If it does not respond, further addresses of the same cluster are tried [default: the last
    /// login, or http://127.0.0.1:5000]
    #[arg(value_name = "URL")]
    urls: Vec<ServerUrl>,
    /// User name [env: SHOAL_USER] [default: the user of the last login, or root]
    #[arg(short, long, value_name = "NAME")]
    user: Option<String>,
    /// Read the password from standard input
    #[arg(long, conflicts_with = "password_file")]
    password_stdin: bool,
    /// Read the password from a file [env: SHOAL_PASSWORD_FILE, SHOAL_PASSWORD] [default: ask for it]
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    // Hidden, and always an error: other users can see the arguments of commands.
    #[arg(short, long, hide = true, num_args = 0..=1, value_parser = refuse_password)]
    password: Option<String>,
    /// File with the certificates (PEM) to trust: the server's own, or its authority's [env: SHOAL_CA_FILE]
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// Name of the context [default: that of an earlier login with this user and these addresses, or the host]
    #[arg(long, value_name = "CONTEXT")]
    name: Option<String>,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Serialize)]
struct LoggedIn {
    context: String,
    url: String,
    user: String,
    file: PathBuf,
}

fn refuse_password(_: &str) -> Result<String, String> {
    Err("other users can see the arguments of commands: omit the password to be asked for it, or use --password-stdin"
        .to_owned())
}

pub(crate) fn login(login: Login) -> Result<String, ClientError> {
    let given = ConnectionArgs { user: login.user, ca_file: login.ca_file, ..ConnectionArgs::default() }
        .with_environment()?;
    let contexts = Contexts::load()?;
    let mut urls = login.urls;
    if urls.is_empty() {
        urls.extend(given.urls);
    }
    let previous_name = match &urls[..] {
        [first, ..] => contexts.name_by_urls(std::slice::from_ref(first)),
        [] => contexts.current.as_ref(),
    };
    let previous = previous_name.and_then(|name| contexts.contexts.get(name));
    if urls.is_empty() {
        urls = match previous {
            Some(context) => context.urls.clone(),
            None => vec![default_url()?],
        };
    }
    let user = given.user.or_else(|| Some(previous?.user.clone())).unwrap_or_else(|| "root".to_owned());
    if user == "AWS" || user.starts_with("robot$") {
        return Err(ClientError::refused(
            "robot and AWS tokens cannot be saved: log in as a user with a password. For `shoal scan show` and \
             `shoal gate check`, put a robot token into SHOAL_USER and SHOAL_PASSWORD",
        ));
    }
    let ca_file = match given.ca_file {
        Some(path) => Some(path.canonicalize().map_err(|source| ClientError::File { path, source })?),
        None => previous.and_then(|context| context.ca_file.clone()),
    };
    let password = if login.password_stdin {
        read_password(Path::new("-"))?
    } else if let Some(path) = login.password_file.or(given.password_file) {
        read_password(&path)?
    } else if let Some(password) = environment_variable("SHOAL_PASSWORD") {
        password
    } else {
        ask_password(&format!("Password of {user} at {}: ", urls[0]))?
    };
    let connection = Connection { urls, user, password: Password(password), cluster_key: None, ca_file };
    check(&connection)?;
    let Connection { urls, user, password, ca_file, .. } = connection;
    // A context with another user or other addresses stays as it is.
    let is_same_login = previous.is_some_and(|previous| previous.user == user && previous.urls == urls);
    let same_login = previous_name.filter(|_| is_same_login);
    let name = login.name.or_else(|| same_login.cloned()).unwrap_or_else(|| urls[0].host().to_owned());
    let url = urls[0].clone();
    let context = Context { urls, user: user.clone(), password: Some(password), ca_file };
    let file = Contexts::update(|contexts| {
        contexts.contexts.insert(name.clone(), context);
        contexts.current = Some(name.clone());
        Ok(())
    })?;
    if url.is_insecure() {
        warn(&format!("passwords are sent to {url} without encryption: use https:// if you can"));
    }
    let logged_in = LoggedIn { context: name, url: url.to_string(), user, file };
    Ok(render(login.output.output, &logged_in, |LoggedIn { url, user, file, .. }| {
        format!("{user} is logged in to {url}; the password is stored in {}\n", file.display())
    }))
}

/// Checks that the server accepts the password.
fn check(connection: &Connection) -> Result<(), ClientError> {
    let client = Client::connect(connection)?;
    match client.test_login()?.status() {
        StatusCode::OK => Ok(()),
        StatusCode::UNAUTHORIZED => Err(ClientError::refused(format!(
            "{} does not know the user {}, or the password is wrong",
            client.url(),
            connection.user
        ))),
        StatusCode::TOO_MANY_REQUESTS => {
            Err(ClientError::refused("there were too many wrong passwords: wait a few seconds and try again"))
        }
        status => Err(client.unexpected_response(format!("HTTP {status}"))),
    }
}

#[derive(Debug, clap::Args)]
pub struct Logout {
    /// Name of a context [default: the current one]
    #[arg(value_name = "CONTEXT", add = crate::complete::context())]
    name: Option<String>,
    #[command(flatten)]
    output: OutputArgs,
}

pub(crate) fn logout(logout: Logout) -> Result<String, ClientError> {
    let name = match logout.name {
        Some(name) => name,
        None => Contexts::load()?.current.ok_or_else(|| ClientError::refused("you are not logged in"))?,
    };
    Contexts::update(|contexts| {
        contexts.named(&name)?;
        if let Some(context) = contexts.contexts.get_mut(&name) {
            context.password = None;
        }
        Ok(())
    })?;
    Ok(render(logout.output.output, &name, |name| format!("the password for {name} is deleted\n")))
}

/// Asks for a password without showing it.
pub(crate) fn ask_password(question: &str) -> Result<String, ClientError> {
    if !io::stdin().is_terminal() {
        return Err(ClientError::refused(
            "cannot ask for the password without a terminal: add --password-stdin or --password-file FILE",
        ));
    }
    rpassword::prompt_password(question).map_err(|source| ClientError::PasswordFile { source })
}
