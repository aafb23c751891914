//! `shoal login` and `shoal logout`: save and delete the login for a server.

mod address;
mod browser;
mod container_clients;

use std::io::{self, IsTerminal as _};
use std::path::{Path, PathBuf};

use proto::error_cause::ErrorCause;
use serde::Serialize;
use ureq::http::StatusCode;

use crate::OutputArgs;
use crate::client::{Client, ClientError};
use crate::connection::{Connection, ConnectionArgs, default_url, environment_variable};
use crate::context::{Context, Contexts, Password};
use crate::output::{format_time, render, warn};
use crate::server_url::ServerUrl;
use crate::text_file::read_login_password;

#[derive(Debug, clap::Args)]
pub struct Login {
    /// URL or HOST:PORT of a node. If it does not respond, further ones of the same cluster are tried [default: the last
    /// login, or http://127.0.0.1:5000]
    #[arg(value_name = "URL")]
    urls: Vec<address::Address>,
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
    browser: BrowserArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of a sign-in with a browser. Each of them asks for one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::Args)]
#[group(conflicts_with_all = ["user", "password_stdin", "password_file"])]
struct BrowserArgs {
    /// Sign in with a browser, and also log docker and podman in [default: if the registry has single sign-on, and
    /// neither a user nor a password is given or known]
    #[arg(long)]
    browser: bool,
    /// Print the address instead of opening it, and ask for the code that the page shows; for use over SSH
    #[arg(long, conflicts_with = "browser")]
    no_browser: bool,
    /// Do not log docker and podman in
    #[arg(long)]
    no_docker: bool,
    /// Print only the sign-in token, which other programs take as the password
    #[arg(long)]
    print: bool,
}

#[derive(Serialize)]
struct LoggedIn {
    context: String,
    url: String,
    user: String,
    file: PathBuf,
    /// End of a sign-in with a browser, in milliseconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_ms: Option<u64>,
    /// Programs that were logged in too.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    programs: Vec<&'static str>,
}

fn refuse_password(_: &str) -> Result<String, String> {
    Err("other users can see the arguments of commands: omit the password to be asked for it, or use --password-stdin"
        .to_owned())
}

pub(crate) fn login(login: Login) -> Result<String, ClientError> {
    let given = ConnectionArgs { user: login.user, ca_file: login.ca_file, ..ConnectionArgs::default() }
        .with_environment()?;
    let contexts = Contexts::load()?;
    let mut urls: Vec<ServerUrl> = login.urls.into_iter().map(address::Address::resolve).collect();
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
    let ca_file = match given.ca_file {
        Some(path) => Some(path.canonicalize().map_err(|source| ClientError::File { path, source })?),
        None => previous.and_then(|context| context.ca_file.clone()),
    };
    let known_user =
        given.user.or_else(|| Some(previous.filter(|previous| !previous.by_browser)?.user.clone()));
    let password_file = if login.password_stdin {
        Some(PathBuf::from("-"))
    } else {
        login.password_file.or(given.password_file)
    };
    let given_password = environment_variable("SHOAL_PASSWORD")?;
    let may_use_browser = known_user.is_none() && password_file.is_none() && given_password.is_none();
    let user = known_user.unwrap_or_else(|| "root".to_owned());
    let mut connection =
        Connection { urls, user, password: Password(String::new()), cluster_key: None, ca_file };
    let by_browser =
        login.browser != BrowserArgs::default() || may_use_browser && browser::is_offered(&connection);
    let expires_ms = if by_browser {
        let signed_in = browser::sign_in(&Client::connect(&connection)?, !login.browser.no_browser)?;
        let expires_ms = signed_in.expires_ms();
        (connection.user, connection.password) = (signed_in.username, Password(signed_in.access_token));
        Some(expires_ms)
    } else {
        connection.password = password(&connection, password_file.as_deref(), given_password)?;
        check(&connection)?;
        None
    };
    let Connection { urls, user, password, ca_file, .. } = connection;
    // A context with another user or other addresses stays as it is.
    let is_same_login = previous.is_some_and(|previous| previous.user == user && previous.urls == urls);
    let same_login = previous_name.filter(|_| is_same_login);
    let name = login.name.or_else(|| same_login.cloned()).unwrap_or_else(|| urls[0].host().to_owned());
    let url = urls[0].clone();
    let file = save(
        &name,
        Context { urls, user: user.clone(), password: Some(password.clone()), by_browser, ca_file },
    )?;
    let programs = if by_browser && !login.browser.no_docker {
        container_clients::log_in(&url, &user, &password)
    } else {
        Vec::new()
    };
    let logged_in = LoggedIn { context: name, url: url.to_string(), user, file, expires_ms, programs };
    if login.browser.print {
        warn(describe(&logged_in).trim_end());
        return Ok(format!("{}\n", password.0));
    }
    Ok(render(login.output.output, &logged_in, describe))
}

fn password(
    connection: &Connection,
    file: Option<&Path>,
    given: Option<String>,
) -> Result<Password, ClientError> {
    let Connection { urls, user, .. } = connection;
    if user == "AWS" || user.starts_with("robot$") {
        return Err(ClientError::refused(
            "robot and AWS tokens cannot be saved: log in as a user with a password. For `shoal scan show`, \
             `shoal gate check` and `shoal prefetch wait`, put a robot token into SHOAL_USER and SHOAL_PASSWORD",
        ));
    }
    Ok(Password(match (file, given) {
        (Some(path), _) => read_login_password(path)?,
        (None, Some(password)) => password,
        (None, None) => ask_password(&format!("Password of {user} at {}: ", urls[0]))?,
    }))
}

/// Stores a context and makes it the current one. Returns the file.
fn save(name: &str, context: Context) -> Result<PathBuf, ClientError> {
    let url = context.urls[0].clone();
    let file = Contexts::update(|contexts| {
        contexts.contexts.insert(name.to_owned(), context);
        contexts.current = Some(name.to_owned());
        Ok(())
    })?;
    if url.is_insecure() {
        warn(&format!("passwords are sent to {url} without encryption: use https:// if you can"));
    }
    Ok(file)
}

fn describe(LoggedIn { url, user, file, expires_ms, programs, .. }: &LoggedIn) -> String {
    let Some(expires_ms) = expires_ms else {
        return format!("{user} is logged in to {url}; the password is stored in {}\n", file.display());
    };
    let programs =
        if programs.is_empty() { String::new() } else { format!(", also with {}", programs.join(" and ")) };
    format!(
        "{user} is logged in to {url} until {}{programs}; the token is stored in {}\n",
        format_time(*expires_ms),
        file.display()
    )
}

/// Checks that the server accepts the password.
fn check(connection: &Connection) -> Result<(), ClientError> {
    let client = Client::connect(connection)?;
    let mut response = client.test_login()?;
    let cause = response.body_mut().read_to_vec().ok().and_then(|body| ErrorCause::of_response(&body));
    match response.status() {
        StatusCode::OK => Ok(()),
        StatusCode::UNAUTHORIZED if cause == Some(ErrorCause::UserDisabled) => Err(ClientError::refused(
            format!("the user {} is disabled: ask an administrator", connection.user),
        )),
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
            if let Some(url) = context.urls.first().filter(|_| context.by_browser) {
                let host = url.host();
                warn(&format!(
                    "docker and podman keep their logins until `docker logout {host}` or `podman logout {host}`"
                ));
            }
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
