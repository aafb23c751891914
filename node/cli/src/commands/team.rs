//! `shoal team`: shows teams, with their usage, quota, findings and expiring robots.

use clap::Subcommand;
use proto::admin::quota::RepositoryQuota;
use proto::admin::teams::{Team, TeamDetails, TeamFigures, TeamRepository, Teams};
use proto::grant::GrantPattern;

use super::registry_args::RegistryArgs;
use super::robot;
use crate::client::ClientError;
use crate::output::{bytes, columns, count, join_or_dash, pairs};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List the teams that you lead, or all. `shoal grant USER admin 'NAME/*'` makes one
    List(RegistryArgs),
    /// Show a team's leads, usage, quota, findings and expiring robots
    Show {
        /// Its repositories, such as 'payments/*'
        #[arg(value_name = "TEAM", add = crate::complete::team())]
        team: GrantPattern,
        #[command(flatten)]
        args: RegistryArgs,
    },
}

pub(crate) fn run(command: Command) -> Result<String, ClientError> {
    match command {
        Command::List(args) => args.options.get(&args.path("teams", &[]), list),
        Command::Show { team, args } => {
            args.options.get(&args.path("teams/show", &[("team", team.as_str())]), show)
        }
    }
}

fn list(teams: &Teams) -> String {
    let row = |team: &Team| vec![team.name.to_string(), join_or_dash(&team.leads), team.robots.to_string()];
    columns(&["TEAM", "LEADS", "ROBOTS"], teams.teams.iter().map(row))
}

fn findings(figures: &TeamFigures) -> String {
    if figures.scanned_images == 0 {
        return "not scanned".to_owned();
    }
    let worst =
        figures.findings.iter().rev().map(|(severity, images)| format!(", {images} {}", severity.word()));
    count(figures.scanned_images, "scanned image") + &worst.collect::<String>()
}

fn quota(quota: &RepositoryQuota) -> (&'static str, String) {
    let RepositoryQuota { repositories, name, limit, used } = quota;
    let amount =
        used.map_or_else(|| limit.to_string(), |used| format!("{} of {}", bytes(used), bytes(*limit)));
    ("quota", format!("{name} of {repositories}: {amount}"))
}

fn show(details: &TeamDetails) -> String {
    let TeamDetails { team, totals, .. } = details;
    let rows = [
        ("team", team.name.to_string()),
        ("leads", join_or_dash(&team.leads)),
        ("robots", team.robots.to_string()),
        ("repositories", details.repository_count.to_string()),
        ("stored", bytes(totals.size_bytes)),
        ("pulls", format!("{} in {}", totals.pulls, count(details.days.len() as u64, "day"))),
        ("findings", findings(totals)),
    ];
    let mut text = pairs(rows.into_iter().chain(details.quotas.iter().map(quota)));
    text.extend(details.nearly_full.iter().map(|quota| format!("\nPushes may soon be refused: {quota}\n")));
    let row = |TeamRepository { name, figures }: &TeamRepository| {
        vec![name.clone(), bytes(figures.size_bytes), figures.pulls.to_string(), findings(figures)]
    };
    if !details.repositories.is_empty() {
        let titles = ["REPOSITORY", "SIZE", "PULLS", "IMAGES BY WORST FINDING"];
        text = format!("{text}\n{}", columns(&titles, details.repositories.iter().map(row)));
    }
    if !details.expiring_robots.is_empty() {
        text = format!(
            "{text}\nRobots that expire soon, or have just expired:\n{}",
            robot::list(&details.expiring_robots, true)
        );
    }
    text
}
