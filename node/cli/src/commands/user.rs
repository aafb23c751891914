//! `shoal user`: manages users, their passwords, groups and sessions.

use std::io::{self, IsTerminal as _};
use std::path::PathBuf;

use aws_lc_rs::rand::{SecureRandom as _, SystemRandom};
use clap::Subcommand;
use proto::admin::iam::{Done, IamCall, IamEntityKind, RobotTokens};
use proto::oidc::ProviderName;
use serde::Serialize;

use super::iam::AccountArgs;
use super::login::ask_password;
use super::principal::{self, AdminArgs, DeleteArgs, PrincipalArgs};
use crate::client::ClientError;
use crate::connection::Connection;
use crate::context::{Context, ContextError, Contexts, Password};
use crate::output::{render, warn};
use crate::text_file::read_password;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create a user. `shoal grant` gives it permissions
    Create {
        #[command(flatten)]
        password: PasswordArgs,
        #[command(flatten)]
        name: PrincipalArgs,
    },
    /// List the users.
    List(AccountArgs),
    /// Show a user's groups and policies, and whether it has a password.
    Show(PrincipalArgs),
    /// Change your password, or set or remove that of another user. Ends the user's sessions and personal tokens
    Password {
        #[command(flatten)]
        password: PasswordArgs,
        /// Remove the password, so that the user cannot log in with one
        #[arg(long, conflicts_with_all = ["new_password", "generate_password"])]
        remove: bool,
        #[command(flatten)]
        whose: UserArgs,
    },
    /// End all sessions of a user: its tokens become invalid, also personal ones. Its robots stay
    Logout(UserArgs),
    /// Make a user an administrator, who may do everything in the account
    Admin(AdminArgs),
    /// Disable a user: its password, sign-ins, access keys and own robot tokens stop working, but nothing is deleted
    Disable(PrincipalArgs),
    /// Enable a disabled user again
    Enable(PrincipalArgs),
    /// Let a person at a provider sign in as an existing user
    Link {
        #[command(flatten)]
        name: PrincipalArgs,
        /// Name of the provider
        #[arg(value_name = "PROVIDER", add = crate::complete::provider())]
        provider: ProviderName,
        /// The person's claim `sub`, as the page of a refused sign-in or `shoal user show` has it
        #[arg(value_name = "SUB")]
        subject: String,
    },
    /// Make a linked user a local one, whose password, keys and robot tokens need no sign-in
    Unlink(PrincipalArgs),
    /// Add a user to a group, whose policies then apply to it.
    Join {
        #[command(flatten)]
        name: PrincipalArgs,
        /// Name of the group
        #[arg(long, value_name = "NAME", add = crate::complete::group())]
        group: String,
    },
    /// Remove a user from a group.
    Leave {
        #[command(flatten)]
        name: PrincipalArgs,
        /// Name of the group
        #[arg(long, value_name = "NAME", add = crate::complete::group())]
        group: String,
    },
    /// Delete a user.
    Delete(DeleteArgs),
}

/// Source of a new password.
#[derive(Debug, clap::Args)]
pub struct PasswordArgs {
    /// File with the new password; - is standard input
    #[arg(long, value_name = "FILE")]
    new_password: Option<PathBuf>,
    /// Generate a random password and print it
    #[arg(long, conflicts_with = "new_password")]
    generate_password: bool,
}

impl PasswordArgs {
    fn password(&self) -> Result<Option<NewPassword>, ClientError> {
        match &self.new_password {
            Some(path) => Ok(Some(NewPassword { text: read_password(path)?, is_generated: false })),
            None if self.generate_password => Ok(Some(generate()?)),
            None => Ok(None),
        }
    }
}

struct NewPassword {
    text: String,
    is_generated: bool,
}

/// Output of a command that can generate a password.
#[derive(Serialize)]
struct PasswordSet {
    #[serde(skip_serializing_if = "Option::is_none")]
    password: Option<String>,
}

/// Generates a password of 100 random bits, using letters and digits that are easy to tell apart.
fn generate() -> Result<NewPassword, ClientError> {
    const LETTERS: &[u8; 32] = b"abcdefghijkmnpqrstuvwxyz23456789";
    let mut bytes = [0; 20];
    let filled = SystemRandom::new().fill(&mut bytes);
    filled.map_err(|_| ClientError::refused("cannot read random numbers from the system"))?;
    let text = bytes.iter().map(|byte| char::from(LETTERS[usize::from(byte % 32)])).collect();
    Ok(NewPassword { text, is_generated: true })
}

#[derive(Debug, clap::Args)]
pub struct UserArgs {
    /// Path and name of the user [default: the user who runs the command]
    #[arg(value_name = "NAME", add = crate::complete::user())]
    name: Option<String>,
    #[command(flatten)]
    account: AccountArgs,
}

impl UserArgs {
    fn label(&self) -> String {
        self.name.as_ref().map_or("your user".to_owned(), |name| format!("user {name}"))
    }
}

pub(crate) fn run(command: Command) -> Result<String, ClientError> {
    match command {
        Command::Create { password, name: PrincipalArgs { name, account } } => {
            let password = match password.password()? {
                // In a script, create a user without a password: machines log in with tokens and access keys.
                None if !io::stdout().is_terminal() => None,
                None => Some(generate()?),
                given => given,
            };
            let message = match password {
                Some(_) => format!("user {name} is created"),
                None => format!(
                    "user {name} is created, without a password: set one with `shoal user password {name}`"
                ),
            };
            let text = password.as_ref().map(|password| password.text.clone());
            set_password(&account, &IamCall::CreateUser { name, password: text }, password, &message)
        }
        Command::List(account) => principal::list(IamEntityKind::User, &account),
        Command::Show(args) => principal::show(IamEntityKind::User, args),
        Command::Password { password, remove, whose } => {
            let password = match password.password()? {
                None if !remove => Some(ask_new_password(&whose.label())?),
                given => given,
            };
            let which = if password.is_some() { "another" } else { "no" };
            let message = format!("{} has {which} password", whose.label());
            let UserArgs { name: user, account } = whose;
            let text = password.as_ref().map(|password| password.text.clone());
            let connection = account.connection()?;
            let own = text.clone().filter(|_| account.is_own_user(user.as_deref(), &connection));
            let call = IamCall::UpdateLoginProfile { user, password: text };
            let shown = set_password(&account, &call, password, &message)?;
            // The password is changed already, and a generated one must still be shown.
            if let Some(Err(error)) = own.map(|password| update_saved_logins(&connection, &password)) {
                warn(&format!("warning: the saved login still has the old password: {error}"));
            }
            Ok(shown)
        }
        Command::Logout(whose) => {
            let message = format!("sessions of {} were ended", whose.label());
            let UserArgs { name: user, account } = whose;
            account.change(&IamCall::RevokeSessions { user }, &message)
        }
        Command::Admin(args) => principal::set_administrator(IamEntityKind::User, args),
        Command::Disable(args) => set_disabled(args, true),
        Command::Enable(args) => set_disabled(args, false),
        Command::Link { name: PrincipalArgs { name: user, account }, provider, subject } => {
            let message = format!(
                "{subject} at {provider} signs in as user {user} from now on\nits password, keys and own robot tokens work until 90 days after the last sign-in"
            );
            account.change(&IamCall::LinkUser { user, provider, subject }, &message)
        }
        Command::Unlink(PrincipalArgs { name: user, account }) => {
            let message = format!(
                "user {user} is a local user, which keeps its name, groups and permissions\nif it has no password, set one with `shoal user password`; the person's next sign-in creates another user"
            );
            account.change(&IamCall::UnlinkUser { user }, &message)
        }
        Command::Join { name: PrincipalArgs { name: user, account }, group } => {
            let message = format!("user {user} is in group {group}");
            account.change(&IamCall::AddUserToGroup { user, group }, &message)
        }
        Command::Leave { name: PrincipalArgs { name: user, account }, group } => {
            let message = format!("user {user} is not in group {group}");
            account.change(&IamCall::RemoveUserFromGroup { user, group }, &message)
        }
        Command::Delete(args) => delete(args),
    }
}

/// Deletes a user, and names the robots that it made for teams, if the caller may list them.
fn delete(args: DeleteArgs) -> Result<String, ClientError> {
    let user = args.name.name.clone();
    let robots =
        args.name.account.call::<RobotTokens>(&IamCall::ListRobotTokens { user: Some(user.clone()) });
    let shown = principal::delete(IamEntityKind::User, args)?;
    if let Ok(mut robots) = robots {
        robots.tokens.retain(|token| token.team.is_some());
        robots.notes_on_disabling(&user).iter().for_each(|note| warn(note));
    }
    Ok(shown)
}

fn set_disabled(
    PrincipalArgs { name: user, account }: PrincipalArgs,
    is_disabled: bool,
) -> Result<String, ClientError> {
    let message = format!("user {user} is {}", if is_disabled { "disabled" } else { "enabled" });
    // Read before, since afterwards all her tokens count as expired.
    let robots = is_disabled
        .then(|| account.call::<RobotTokens>(&IamCall::ListRobotTokens { user: Some(user.clone()) }));
    let shown = account.change(&IamCall::SetUserDisabled { user: user.clone(), is_disabled }, &message)?;
    match robots {
        Some(Ok(robots)) => robots.notes_on_disabling(&user).iter().for_each(|note| warn(note)),
        Some(Err(error)) => {
            warn(&format!("warning: its robot tokens stop too, but cannot be listed: {error}"))
        }
        None => {}
    }
    Ok(shown)
}

/// Stores the new password in the logins that have the old one of this connection.
fn update_saved_logins(connection: &Connection, password: &str) -> Result<(), ContextError> {
    let is_outdated = |saved: &Context| {
        saved.user == connection.user
            && saved.password.as_ref() == Some(&connection.password)
            && saved.urls.iter().any(|url| connection.urls.contains(url))
    };
    if Contexts::load()?.contexts.values().any(is_outdated) {
        Contexts::update(|contexts| {
            for saved in contexts.contexts.values_mut().filter(|saved| is_outdated(saved)) {
                saved.password = Some(Password(password.to_owned()));
            }
            Ok(())
        })?;
    }
    Ok(())
}

fn ask_new_password(whose: &str) -> Result<NewPassword, ClientError> {
    if !io::stdin().is_terminal() {
        return Err(ClientError::refused("add --generate-password, --new-password FILE or --remove"));
    }
    let text = ask_password(&format!("New password of {whose}: "))?;
    if ask_password("Repeat the password: ")? != text {
        return Err(ClientError::refused("the two passwords differ: nothing was changed"));
    }
    Ok(NewPassword { text, is_generated: false })
}

/// Sends the request and shows `message`. Also shows the password if it was generated.
fn set_password(
    account: &AccountArgs,
    call: &IamCall,
    password: Option<NewPassword>,
    message: &str,
) -> Result<String, ClientError> {
    let _: Done = account.call(call)?;
    let password = password.filter(|password| password.is_generated).map(|password| password.text);
    Ok(render(account.options.output, &PasswordSet { password }, |set| match &set.password {
        Some(password) => format!("{message}\npassword: {password}\n"),
        None => format!("{message}\n"),
    }))
}
