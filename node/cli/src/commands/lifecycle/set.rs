//! `shoal lifecycle set`.

use proto::admin::lifecycle_policy::{NewRetention, RepositoryRetention, Retention};
use proto::admin::setting::{Changed, Difference};

use super::RepositoriesArgs;
use super::plan::{Effect, confirm, effects_table};
use super::rules::RuleArgs;
use crate::client::ClientError;
use crate::commands::setting::ChangeArgs;
use crate::output::{render, warn};

pub(super) fn run(
    repositories: &RepositoriesArgs,
    rules: &RuleArgs,
    allow_delete_all: bool,
    change: ChangeArgs,
) -> Result<String, ClientError> {
    let (RepositoriesArgs { pattern, args }, ChangeArgs { dry_run, confirmation }) = (repositories, change);
    let request = NewRetention {
        registry: args.registry(),
        repositories: pattern.clone(),
        rules: rules.simple(),
        policy: rules.file()?,
        allow_delete_all,
        allow_present_only: true,
    };
    let client = args.client()?;
    let planned: Changed<Retention> = client.post_slow("lifecycle/retention/dry-run", &request)?;
    if !planned.result.accepts_usage_options {
        rules.warn_of_basic_dialect();
    }
    let shown = remarks(&planned, pattern);
    shown.iter().for_each(|line| warn(line));
    match &effects(&planned.result)[..] {
        all if dry_run => {
            return Ok(render(args.options.output, &all, |all| {
                effects_table(all) + "Nothing was changed.\n"
            }));
        }
        [] => confirmation
            .ask(&format!("There is no repository like {pattern} yet. Set the policy for later ones?"))?,
        all if planned.result.covers_future => {
            confirm(all, "Set the policy, also for later repositories?", confirmation)?
        }
        all if repositories.is_pattern() => confirm(all, "Set the policy?", confirmation)?,
        _ if planned.result.repositories.iter().any(|one| one.difference.needs_confirmation) => {
            confirmation.ask_if_terminal("Replace these rules?")?;
        }
        _ => {}
    }
    let stored: Changed<Retention> = client.post_slow("lifecycle/retention", &request)?;
    remarks(&stored, pattern).iter().filter(|line| !shown.contains(line)).for_each(|line| warn(line));
    let later =
        stored.result.covers_future.then(|| format!("New repositories like {pattern} get this policy.\n"));
    let later = later.unwrap_or_default();
    Ok(render(args.options.output, &effects(&stored.result), |all| match &all[..] {
        [] => later,
        all => format!(
            "The policy is set. Its first run begins in 10 minutes, and would now do this:\n{}{later}",
            effects_table(all)
        ),
    }))
}

fn effects(retention: &Retention) -> Vec<Effect> {
    let effect = |RepositoryRetention { repository, plan, difference }| Effect {
        difference: Some(difference),
        ..Effect::new(repository, plan)
    };
    retention.repositories.iter().cloned().map(effect).collect()
}

fn remarks(changed: &Changed<Retention>, pattern: &str) -> Vec<String> {
    let lines = |name: &str, difference: &Difference| -> Vec<String> {
        difference.remarks().iter().map(|line| format!("{name}: {line}")).collect()
    };
    let present = changed.result.repositories.iter().flat_map(|one| lines(&one.repository, &one.difference));
    present.chain(lines(pattern, &changed.difference)).collect()
}
