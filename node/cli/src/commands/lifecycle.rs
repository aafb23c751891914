//! `shoal lifecycle`: manages the policies that delete old images automatically.

mod patterns;
mod plan;
mod rules;
mod set;

use std::collections::BTreeMap;

use clap::Subcommand;
use proto::admin::lifecycle_policy::LifecyclePolicyInfo;
use proto::settings::{matches_wildcards, specificity};
use serde_json::Value;
use ureq::http::StatusCode;

use self::plan::with_others;
use super::registry_args::RegistryArgs;
use super::setting::ChangeArgs;
use crate::client::{Client, ClientError};
use crate::confirm::Confirmation;
use crate::output::{format_time, render, warn};
use plan::{Effect, confirm, plan, plan_table};
use proto::lifecycle::words::describe_document;
use rules::RuleArgs;
use set::Edit;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Set which old images of a repository are deleted automatically. Replaces all its earlier rules. A pattern
    /// also covers later repositories. The first run begins 10 minutes later
    #[command(mut_group("RuleArgs", |group| group.required(true)))]
    Set {
        #[command(flatten)]
        repositories: RepositoriesArgs,
        #[command(flatten)]
        rules: RuleArgs,
        /// Set the policy also where it would delete all images now
        #[arg(long)]
        allow_delete_all: bool,
        #[command(flatten)]
        change: ChangeArgs,
    },
    /// Add a rule to those that a repository has. A rule for some tags comes before those for all
    #[command(mut_group("RuleArgs", |group| group.required(true)))]
    Add {
        #[command(flatten)]
        repositories: RepositoriesArgs,
        #[command(flatten)]
        rules: RuleArgs,
        /// Add the rule also where all images would be deleted now
        #[arg(long)]
        allow_delete_all: bool,
        #[command(flatten)]
        change: ChangeArgs,
    },
    /// Show the policy of a repository in words; with -o json, the policy document
    Show(RepositoriesArgs),
    /// Show what a policy would do to each image now, and why. Changes nothing
    Preview {
        #[command(flatten)]
        repositories: RepositoriesArgs,
        #[command(flatten)]
        rules: RuleArgs,
    },
    /// Delete now what the policy would delete at its next run
    Run {
        #[command(flatten)]
        repositories: RepositoriesArgs,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Delete the policy of a repository, so that its images are no longer deleted automatically. Or remove one rule
    Remove {
        #[command(flatten)]
        repositories: RepositoriesArgs,
        /// Remove only the rule with this number in `shoal lifecycle show`
        #[arg(long, value_name = "NUMBER")]
        rule: Option<u32>,
        /// Remove the rule also where the others would delete all images now
        #[arg(long, requires = "rule")]
        allow_delete_all: bool,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

#[derive(Debug, clap::Args)]
pub struct RepositoriesArgs {
    /// Name of a repository, or a pattern for several, such as 'team/*'
    #[arg(value_name = "REPOSITORY", add = crate::complete::repository())]
    pattern: String,
    #[command(flatten)]
    args: RegistryArgs,
}

impl RepositoriesArgs {
    fn matching(&self, client: &Client) -> Result<Vec<String>, ClientError> {
        self.args.matching(client, &self.pattern)
    }

    /// Like [`Self::matching`], but also returns the stored patterns that this one includes, with their policies.
    fn with_patterns(&self, client: &Client) -> Result<(Vec<String>, BTreeMap<String, String>), ClientError> {
        let patterns = if self.is_pattern() {
            patterns::included(client, &self.args, &self.pattern)
        } else {
            BTreeMap::new()
        };
        let names = if patterns.is_empty() {
            self.matching(client)?
        } else {
            self.args.matching_or_none(client, &self.pattern)?
        };
        Ok((names, patterns))
    }

    fn is_pattern(&self) -> bool {
        self.pattern.contains('*')
    }
}

pub(crate) fn run(command: Command) -> Result<String, ClientError> {
    match command {
        Command::Set { repositories, rules, allow_delete_all, change } => {
            set::run(&repositories, Edit::Set(&rules), allow_delete_all, change)
        }
        Command::Add { repositories, rules, allow_delete_all, change } => {
            set::run(&repositories, Edit::Add(&rules), allow_delete_all, change)
        }
        Command::Show(repositories) => show(&repositories),
        Command::Preview { repositories, rules } => preview(&repositories, &rules),
        Command::Run { repositories, confirmation } => run_now(&repositories, confirmation),
        Command::Remove { repositories, rule: Some(number), allow_delete_all, confirmation } => set::run(
            &repositories,
            Edit::Remove(number),
            allow_delete_all,
            ChangeArgs { dry_run: false, confirmation },
        ),
        Command::Remove { repositories, rule: None, confirmation, .. } => remove(&repositories, confirmation),
    }
}

fn policy_path(args: &RegistryArgs, repository: &str) -> String {
    args.path("lifecycle/policy", &[("repository", repository)])
}

fn show(repositories: &RepositoriesArgs) -> Result<String, ClientError> {
    let (args, client) = (&repositories.args, repositories.args.client()?);
    if !repositories.is_pattern() {
        let info: LifecyclePolicyInfo = client.get(&policy_path(args, &repositories.pattern))?;
        let document = document(&info, args)?;
        return Ok(render(args.options.output, &document, |_| describe(&info, args)));
    }
    let mut policies: Vec<LifecyclePolicyInfo> = Vec::new();
    let (names, patterns) = repositories.with_patterns(&client)?;
    for repository in names {
        match client.get(&policy_path(args, &repository)) {
            Ok(policy) => policies.push(policy),
            // Callers also see the repositories that they may only pull.
            Err(error) if error.has_status(StatusCode::FORBIDDEN) => {
                warn(&format!("{repository} is left out: you may not read its policy"));
            }
            Err(error) => return Err(error),
        }
    }
    let later = patterns
        .iter()
        .map(|(pattern, policy)| format!("New repositories like {pattern}\n{}", describe_document(policy)));
    Ok(render(args.options.output, &policies, |policies| {
        policies.iter().map(|info| describe(info, args)).chain(later).collect()
    }))
}

/// Parses the policy document as it was set.
fn document(info: &LifecyclePolicyInfo, args: &RegistryArgs) -> Result<Value, ClientError> {
    let document = info.policy.as_deref().and_then(|text| serde_json::from_str(text).ok());
    document.ok_or_else(|| ClientError::refused(without_policy(&info.repository, args)))
}

fn without_policy(repository: &str, args: &RegistryArgs) -> String {
    let registry = args.option();
    format!(
        "{repository} has no lifecycle policy: `shoal lifecycle set {repository} --keep-last 10{registry}` sets one"
    )
}

fn describe(info: &LifecyclePolicyInfo, args: &RegistryArgs) -> String {
    let LifecyclePolicyInfo { repository, policy, last_run_ms, next_run_ms, is_paused } = info;
    let Some(policy) = policy else { return format!("{}\n", without_policy(repository, args)) };
    let rules = describe_document(policy);
    let run = |name: &str, ms: &Option<u64>| ms.map(|ms| format!("  {name} run: {}\n", format_time(ms)));
    let runs = [
        run("Last", last_run_ms),
        run("Next", next_run_ms),
        is_paused.then(|| "  Paused: see `shoal job list`\n".to_owned()),
    ];
    format!("{repository}\n{rules}{}", runs.into_iter().flatten().collect::<String>())
}

/// For a pattern, leaves out the repositories that `set` would not change, or without rules, those that have no policy.
fn preview(repositories: &RepositoriesArgs, rules: &RuleArgs) -> Result<String, ClientError> {
    let (RepositoriesArgs { pattern, args }, policy) = (repositories, rules.policy()?);
    let client = args.client()?;
    if !repositories.is_pattern() {
        return Ok(render(args.options.output, &plan(&client, args, pattern, policy, None)?, plan_table));
    }
    let (names, patterns) = repositories.with_patterns(&client)?;
    let mut plans = BTreeMap::new();
    for name in names {
        let is_left_out = match policy {
            Some(_) => patterns
                .keys()
                .any(|other| specificity(other) > specificity(pattern) && matches_wildcards(other, &name)),
            None => client.get::<LifecyclePolicyInfo>(&policy_path(args, &name))?.policy.is_none(),
        };
        if !is_left_out {
            plans.insert(name.clone(), plan(&client, args, &name, policy.clone(), None)?);
        }
    }
    Ok(render(args.options.output, &plans, |plans| match plans.is_empty() {
        true => format!("no rule applies to a repository like {pattern}\n"),
        false => plans
            .iter()
            .map(|(name, plan)| format!("{name}\n{}", plan_table(plan)))
            .collect::<Vec<_>>()
            .join("\n"),
    }))
}

fn run_now(repositories: &RepositoriesArgs, confirmation: Confirmation) -> Result<String, ClientError> {
    let (args, client) = (&repositories.args, repositories.args.client()?);
    let mut planned = Vec::new();
    for repository in repositories.matching(&client)? {
        let info = client.get::<LifecyclePolicyInfo>(&policy_path(args, &repository));
        if info.as_ref().is_ok_and(|info| info.is_paused) {
            warn(&format!(
                "note: the lifecycle job of {repository} is paused, but this command still runs its policy"
            ));
        }
        if repositories.is_pattern() && info?.policy.is_none() {
            continue;
        }
        let plan = plan(&client, args, &repository, None, None)?;
        planned.push(Effect::new(repository, plan));
    }
    planned.retain(|effect| effect.expire + effect.archive + effect.untag + effect.other_manifests > 0);
    if !planned.is_empty() {
        confirm(&planned, "Do it now?", confirmation)?;
    }
    for effect in &mut planned {
        let done = plan(&client, args, &effect.repository, None, Some(effect.plan.clone()))?;
        (effect.expire, effect.archive, effect.untag) =
            (done.whole_images.expire, done.whole_images.archive, done.untag);
        effect.other_manifests = done.other_manifests();
    }
    Ok(render(args.options.output, &planned, |planned| match &planned[..] {
        [] => "There is nothing to delete or archive.\n".to_owned(),
        planned => planned
            .iter()
            .map(|Effect { repository, expire, archive, untag, other_manifests, .. }| {
                let others = with_others(*other_manifests);
                let untagged = if *untag > 0 { format!(", {untag} lost tags") } else { String::new() };
                format!("{repository}: {expire} images deleted, {archive} archived{others}{untagged}\n")
            })
            .collect(),
    }))
}

fn remove(repositories: &RepositoriesArgs, confirmation: Confirmation) -> Result<String, ClientError> {
    let (args, client) = (&repositories.args, repositories.args.client()?);
    let (matching, patterns) = repositories.with_patterns(&client)?;
    if let [first, _, ..] = &matching[..] {
        let count = matching.len();
        confirmation
            .ask_if_terminal(&format!("Delete the policies of {count} repositories, such as {first}?"))?;
    }
    let mut later = String::new();
    for pattern in patterns.keys() {
        match patterns::remove(&client, args, pattern) {
            Ok(()) => later += &format!("The policy for new repositories like {pattern} is deleted\n"),
            Err(error) if matching.is_empty() => return Err(error),
            Err(error) => warn(&format!("new repositories like {pattern} still get their policy: {error}")),
        }
    }
    let mut removed: Vec<LifecyclePolicyInfo> = Vec::new();
    for repository in matching {
        removed.push(client.delete(&policy_path(args, &repository))?);
    }
    Ok(render(args.options.output, &removed, |removed| {
        let line = |info: &LifecyclePolicyInfo| format!("{} has no lifecycle policy now\n", info.repository);
        removed.iter().map(line).chain([later]).collect()
    }))
}
