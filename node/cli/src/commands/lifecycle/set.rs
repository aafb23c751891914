//! `shoal lifecycle set`, `add`, and `remove --rule`.

use proto::admin::lifecycle_policy::{NewRetention, RepositoryRetention, Retention};
use proto::admin::setting::{Changed, Difference};

use super::RepositoriesArgs;
use super::plan::{Effect, confirm, effects_table};
use super::rules::RuleArgs;
use crate::client::ClientError;
use crate::commands::setting::ChangeArgs;
use crate::output::{render, warn};

#[derive(Clone, Copy)]
pub(super) enum Edit<'a> {
    Set(&'a RuleArgs),
    Add(&'a RuleArgs),
    /// Contains the number of the rule.
    Remove(u32),
}

pub(super) fn run(
    repositories: &RepositoriesArgs,
    edit: Edit<'_>,
    allow_delete_all: bool,
    change: ChangeArgs,
) -> Result<String, ClientError> {
    let (RepositoriesArgs { pattern, args }, ChangeArgs { dry_run, confirmation }) = (repositories, change);
    let (action, rules, removes) = match edit {
        Edit::Set(rules) => ("Set the policy", rules, None),
        Edit::Add(rules) => ("Add the rule", rules, None),
        Edit::Remove(number) => ("Remove the rule", &RuleArgs::default(), Some(number)),
    };
    let request = NewRetention {
        registry: args.registry(),
        repositories: pattern.clone(),
        rules: rules.simple(),
        policy: rules.file()?,
        adds: matches!(edit, Edit::Add(_)),
        removes,
        allow_delete_all,
        allow_present_only: true,
    };
    let client = args.client()?;
    let planned: Changed<Retention> = client.post_slow("lifecycle/retention/dry-run", &request)?;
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
            confirm(all, &format!("{action}, also for later repositories?"), confirmation)?
        }
        all if repositories.is_pattern() => confirm(all, &format!("{action}?"), confirmation)?,
        _ if matches!(edit, Edit::Set(_))
            && planned.result.repositories.iter().any(|one| one.difference.needs_confirmation) =>
        {
            confirmation.ask_if_terminal("Replace these rules?")?;
        }
        // The other rules now decide about the images of a removed one.
        all @ [effect] if removes.is_some() && effect.expire + effect.archive + effect.untag > 0 => {
            confirm(all, "Remove the rule?", confirmation)?;
        }
        _ => {}
    }
    let stored: Changed<Retention> = client.post_slow("lifecycle/retention", &request)?;
    remarks(&stored, pattern).iter().filter(|line| !shown.contains(line)).for_each(|line| warn(line));
    let policy = &stored.result.policy;
    if policy.is_empty() {
        return Ok(render(args.options.output, &effects(&stored.result), |_| {
            format!("{pattern} has no rules now\n")
        }));
    }
    let mut later = if stored.result.covers_future {
        format!("New repositories like {pattern} get this policy.\n")
    } else {
        String::new()
    };
    if !matches!(edit, Edit::Set(_)) {
        later += &format!("{pattern}\n{}", proto::lifecycle::words::describe_document(policy));
    }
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
