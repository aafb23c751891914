//! `shoal quota`: limits how much a registry, a team or a repository can store.

use clap::Subcommand;
use proto::admin::quota::{NewQuota, QuotaInfo, Quotas, RepositoryQuota};
use proto::name::RepositoryName;
use proto::settings::Quota;

use super::registry_args::RegistryArgs;
use super::setting;
use crate::client::ClientError;
use crate::output::{columns, or_dash};
use crate::size;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List all quotas of a registry.
    List(ScopeArgs),
    /// Set a quota. Existing data stays, even if it exceeds the new limit.
    Set {
        /// Name as `list` shows it, such as images-per-repository
        #[arg(value_name = "QUOTA", add = crate::complete::quota())]
        quota: Quota,
        /// Limit: a number, or a size such as 10GiB
        #[arg(value_name = "LIMIT", value_parser = parse_limit)]
        limit: u64,
        #[command(flatten)]
        scope: ScopeArgs,
    },
    /// Reset a quota to its default.
    Reset {
        /// Name as `list` shows it
        #[arg(value_name = "QUOTA", add = crate::complete::quota())]
        quota: Quota,
        #[command(flatten)]
        scope: ScopeArgs,
    },
}

/// Registry or repository that the quotas limit.
#[derive(Debug, clap::Args)]
pub struct ScopeArgs {
    /// Only for this repository, or for a prefix such as 'team/*'. For a prefix, the quota bytes limits all its
    /// repositories together
    #[arg(long, value_name = "NAME", value_parser = repositories, add = crate::complete::repository())]
    repository: Option<String>,
    #[command(flatten)]
    args: RegistryArgs,
}

fn repositories(text: &str) -> Result<String, String> {
    let name = text.strip_suffix("/*").unwrap_or(text).parse::<RepositoryName>();
    name.map(|_| text.to_owned()).map_err(|error| format!("{error}; a prefix is written 'team/*'"))
}

impl ScopeArgs {
    fn path(&self) -> String {
        match &self.repository {
            Some(name) => self.args.path("quotas", &[("repository", name.as_str())]),
            None => self.args.path("quotas", &[]),
        }
    }

    /// Changes a quota. `None` resets it to its default.
    fn change(&self, quota: Quota, limit: Option<u64>) -> Result<String, ClientError> {
        setting::post(&self.args.options, &self.path(), &NewQuota { name: quota.to_string(), limit }, show)
    }
}

pub(crate) fn run(command: Command) -> Result<String, ClientError> {
    match command {
        Command::List(scope) => scope.args.options.get(&scope.path(), show),
        Command::Set { quota, limit, scope } => scope.change(quota, Some(limit)),
        Command::Reset { quota, scope } => scope.change(quota, None),
    }
}

fn show(quotas: &Quotas) -> String {
    let amount = |name: &str, amount: u64| match name.parse::<Quota>() {
        _ if amount == Quota::UNLIMITED => "none".to_owned(),
        Ok(quota) => quota.format(amount),
        Err(_) => amount.to_string(),
    };
    let row = |QuotaInfo { name, limit, default }: &QuotaInfo| {
        vec![name.clone(), amount(name, *limit), amount(name, *default)]
    };
    let table = columns(&["QUOTA", "LIMIT", "DEFAULT"], quotas.quotas.iter().map(row));
    if quotas.of_repositories.is_empty() {
        return table;
    }
    let row = |quota: &RepositoryQuota| {
        vec![
            quota.repositories.clone(),
            quota.name.clone(),
            amount(&quota.name, quota.limit),
            or_dash(quota.used.map(size::format)),
        ]
    };
    format!(
        "{table}\n{}",
        columns(&["REPOSITORIES", "QUOTA", "LIMIT", "USED"], quotas.of_repositories.iter().map(row))
    )
}

fn parse_limit(text: &str) -> Result<u64, &'static str> {
    size::parse(text)
        .map_err(|_| "a plain number is needed, or for bytes a size such as 2TiB, 1.5 GiB or 500GB")
}
