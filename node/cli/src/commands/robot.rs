//! `shoal robot`: manages robot tokens, the docker logins for machines such as CI jobs.

mod pull_secret;

use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use clap::Subcommand;
use proto::admin::iam::{IamCall, ReplacedRobotToken, RobotGrant, RobotToken, RobotTokenInfo, RobotTokens};
use proto::day::Day;
use proto::grant::{Grant, GrantPattern, Right};

use super::iam::OwnerArgs;
use crate::client::ClientError;
use crate::confirm::Confirmation;
use crate::output::{columns, format_time, or_dash, pairs, render, warn};
use crate::text_file::read_json;
use crate::yaml::to_yaml;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create a token for a machine and print its `docker login` command; the password is not shown again
    Create(Box<CreateArgs>),
    /// List your tokens, also the personal ones from the console, and those of your teams, without their passwords
    List {
        /// Also list those of other users that you may manage
        #[arg(long, conflicts_with = "of")]
        all: bool,
        #[command(flatten)]
        owner: OwnerArgs,
    },
    /// Give a token to a team, so that it outlasts its user. Its login stays, and so do its permissions unless you give
    /// others
    Transfer {
        /// Name or id of the token, as `shoal robot list` shows it
        #[arg(value_name = "TOKEN", add = crate::complete::robot_token())]
        id: String,
        /// Team, such as 'payments/*' [default: the smallest one with all its repositories]
        #[arg(long, value_name = "TEAM", add = crate::complete::team())]
        team: Option<GrantPattern>,
        #[command(flatten)]
        rights: RightsArgs,
        #[command(flatten)]
        owner: OwnerArgs,
    },
    /// Revoke a token. Clients that logged in with it are denied from now on
    Revoke {
        /// Name or id of the token, as `shoal robot list` shows it
        #[arg(value_name = "TOKEN", add = crate::complete::robot_token())]
        id: String,
        #[command(flatten)]
        confirmation: Confirmation,
        #[command(flatten)]
        owner: OwnerArgs,
    },
}

#[derive(Debug, clap::Args)]
pub struct RightsArgs {
    /// Allow pulls from these repositories, such as 'team/*'. Can be given several times
    #[arg(long, value_name = "REPOSITORIES", add = crate::complete::repository())]
    pull: Vec<GrantPattern>,
    /// Allow pushes to these repositories, and pulls from them. Can be given several times
    #[arg(long, value_name = "REPOSITORIES", add = crate::complete::repository())]
    push: Vec<GrantPattern>,
    /// Allow deleting images in these repositories, and pushes and pulls. Can be given several times
    #[arg(long, value_name = "REPOSITORIES", add = crate::complete::repository())]
    delete: Vec<GrantPattern>,
    /// Allow everything in these repositories. Can be given several times
    #[arg(long, value_name = "REPOSITORIES", add = crate::complete::repository())]
    admin: Vec<GrantPattern>,
}

impl RightsArgs {
    fn into_grants(self) -> Vec<RobotGrant> {
        let rights = [
            (Right::Pull, self.pull),
            (Right::Push, self.push),
            (Right::Delete, self.delete),
            (Right::Admin, self.admin),
        ];
        let grants = |(right, all): (Right, Vec<_>)| {
            all.into_iter().map(move |repositories| RobotGrant { right, repositories })
        };
        rights.into_iter().flat_map(grants).collect()
    }
}

#[derive(Debug, clap::Args)]
pub struct CreateArgs {
    /// Purpose of the token
    #[arg(value_name = "NAME")]
    name: String,
    #[command(flatten)]
    rights: RightsArgs,
    /// Team that owns the token, such as 'payments/*' [default: for a lead, her smallest team with these repositories]
    #[arg(long, value_name = "TEAM", conflicts_with_all = ["of", "policy"], add = crate::complete::team())]
    team: Option<GrantPattern>,
    /// File with an IAM policy, instead of these permissions
    #[arg(long, value_name = "FILE", conflicts_with_all = ["pull", "push", "delete", "admin", "replace"])]
    policy: Option<PathBuf>,
    /// Give the robot of this name or id a new login, and end its old one. It keeps its permissions and the length of its life
    #[arg(long)]
    replace: bool,
    /// With --replace: time for which the old login still works, such as 24h [default: it ends now]
    #[arg(long, requires = "replace", value_parser = humantime::parse_duration, value_name = "TIME")]
    overlap: Option<Duration>,
    /// Last day on which the token is valid (UTC), such as 2027-03-01
    #[arg(long, value_name = "DAY", conflicts_with = "ttl")]
    until: Option<Day>,
    /// Time for which the token is valid, such as 90d [default: until it is revoked]
    #[arg(long, value_parser = humantime::parse_duration, value_name = "TIME")]
    ttl: Option<Duration>,
    /// Print a Kubernetes Secret with the login, for `kubectl apply -f -`. HOST is the registry as image names have it,
    /// such as registry.internal. Can be given several times
    #[arg(long, value_name = "HOST", value_parser = pull_secret::parse_host)]
    pull_secret: Vec<String>,
    #[command(flatten)]
    owner: OwnerArgs,
}

pub(crate) fn run(command: Command) -> Result<String, ClientError> {
    match command {
        Command::Create(args) => create(*args),
        Command::List { all, owner: OwnerArgs { of: user, account } } => {
            let call =
                if all { IamCall::ListManagedRobotTokens {} } else { IamCall::ListRobotTokens { user } };
            account.show(&call, |found: &RobotTokens| list(&found.tokens, all))
        }
        Command::Transfer { id, team, rights: new, owner: OwnerArgs { of: user, account } } => {
            let call = IamCall::TransferRobotToken { user, id, team, grants: new.into_grants() };
            account.show(&call, |token: &RobotTokenInfo| {
                let expires = token.expires_ms.map_or("never".to_owned(), format_time);
                pairs([
                    ("robot", token.name.clone()),
                    ("team", or_dash(token.team.as_ref())),
                    ("can", rights(token)),
                    ("expires", expires),
                ])
            })
        }
        Command::Revoke { id, confirmation, owner: OwnerArgs { of: user, account } } => {
            confirmation.ask_if_terminal(&format!("Revoke token {id} for good?"))?;
            let message = format!("{id} is revoked");
            account.change(&IamCall::RevokeRobotToken { user, id }, &message)
        }
    }
}

fn create(args: CreateArgs) -> Result<String, ClientError> {
    let CreateArgs { name, rights, team, policy, replace, overlap, until, ttl, pull_secret: hosts, owner } =
        args;
    let OwnerArgs { of: user, account } = owner;
    let policy = policy.as_deref().map(read_json).transpose()?;
    let ttl_seconds = match until {
        Some(day) => Some(seconds_until_end_of(day)?),
        None => ttl.map(|ttl| ttl.as_secs()),
    };
    let grants = rights.into_grants();
    let connection = account.connection()?;
    let owner = user.clone().unwrap_or_else(|| connection.user.clone());
    if !replace && policy.is_none() && grants.is_empty() && team.is_none() {
        warn(&format!(
            "warning: this token has all permissions of {owner} on images; limit it with --pull or --push"
        ));
    }

    let (format, host) = (account.options.output, connection.urls[0].host());
    let as_secret = |name, token| Ok(render(format, &pull_secret::secret(name, &hosts, token), to_yaml));
    if replace {
        let overlap_seconds = overlap.map(|overlap| overlap.as_secs());
        let call = IamCall::ReplaceRobotToken { user, team, id: name, grants, overlap_seconds, ttl_seconds };
        let new: ReplacedRobotToken = account.call(&call)?;
        let end = new
            .replaced_until_ms
            .map_or("is revoked".to_owned(), |ms| format!("ends at {}", format_time(ms)));
        warn(&format!("note: the user name is new too; the old token {} {end}", new.replaced_id));
        if !hosts.is_empty() {
            return as_secret(&new.name, &new.token);
        }
        return Ok(render(format, &new, |new| show(&new.token, &owner, host)));
    }
    let call = IamCall::CreateRobotToken { user, team, name: name.clone(), policy, grants, ttl_seconds };
    let token: RobotToken = account.call(&call)?;
    token.warning.iter().for_each(|warning| warn(&format!("warning: {warning}")));
    if !hosts.is_empty() {
        return as_secret(&name, &token);
    }
    Ok(render(format, &token, |token| show(token, &owner, host)))
}

fn seconds_until_end_of(day: Day) -> Result<u64, ClientError> {
    let days = u64::try_from(day.since(Day::of_ms(0)) + 1).unwrap_or(0);
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs());
    let left = (days * 24 * 3600).checked_sub(now).filter(|left| *left > 0);
    let message = || format!("{day} is in the past: --until is the last day on which the token is valid");
    left.ok_or_else(|| ClientError::refused(message()))
}

/// `host` is the registry. The user name contains `$`, so a shell needs it in quotes.
fn show(token: &RobotToken, owner: &str, host: &str) -> String {
    let rows = [
        ("id", token.id.clone()),
        ("user", token.user.clone()),
        ("password", token.password.clone()),
        ("expires", token.expires_ms.map_or("never".to_owned(), format_time)),
        ("log in", format!("docker login {host} --username '{}'", token.user)),
    ];
    let owner = token.team.as_ref().map_or_else(|| format!("user {owner}"), |team| format!("team {team}"));
    pairs(rows.into_iter().chain([("owner", owner)]))
}

pub(super) fn list(tokens: &[RobotTokenInfo], shows_users: bool) -> String {
    let shows_teams = tokens.iter().any(|token| token.team.is_some());
    let shows_uses = tokens.iter().any(|token| token.is_personal);
    let row = |token: &RobotTokenInfo| {
        let ends = match token.expires_ms {
            None => "never".to_owned(),
            Some(_) if token.is_expired && token.is_replaced => "replaced".to_owned(),
            Some(ms) if token.is_replaced => format!("{} (replaced)", format_time(ms)),
            Some(_) if token.is_expired => "expired".to_owned(),
            Some(ms) => format_time(ms),
        };
        let mut row =
            vec![token.id.clone(), token.name.clone(), format_time(token.created_ms), ends, rights(token)];
        row.extend(shows_users.then(|| token.user.clone().unwrap_or_else(|| "root".to_owned())));
        row.extend(shows_teams.then(|| or_dash(token.team.as_ref())));
        row.extend(shows_uses.then(|| last_use(token)));
        row
    };
    let mut titles = vec!["ID", "NAME", "CREATED", "EXPIRES", "CAN"];
    titles.extend(shows_users.then_some("USER").into_iter().chain(shows_teams.then_some("TEAM")));
    titles.extend(shows_uses.then_some("USED"));
    columns(&titles, tokens.iter().map(row))
}

/// Only personal tokens record their use.
fn last_use(token: &RobotTokenInfo) -> String {
    or_dash(token.is_personal.then(|| token.used_ms.map_or("never".to_owned(), format_time)))
}

fn rights(token: &RobotTokenInfo) -> String {
    let Some(policy) = &token.policy else { return "all permissions of its user".to_owned() };
    let grants: Vec<String> = Grant::all_in(policy, None).iter().map(ToString::to_string).collect();
    if grants.is_empty() { "see its policy".to_owned() } else { grants.join(", ") }
}
