//! `shoal lifecycle`: manages the policies that delete old images automatically.

mod plan;
mod rules;
mod words;

use clap::Subcommand;
use proto::admin::lifecycle::LifecyclePlan;
use proto::admin::lifecycle_policy::{LifecyclePolicyInfo, NewLifecyclePolicy};
use proto::lifecycle::LifecyclePolicy;
use proto::policy::Extensions;
use serde_json::Value;

use super::registry_args::{RegistryArgs, RepositoryArgs};
use crate::client::{Client, ClientError};
use crate::confirm::Confirmation;
use crate::output::{format_time, render};
use plan::{Effect, confirm, effects_table, plan, plan_table};
use rules::RuleArgs;
use words::describe_policy;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Set which old images of a repository are deleted automatically. The first run begins 10 minutes later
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
        confirmation: Confirmation,
    },
    /// Show the policy of a repository in words; with -o json, the policy document
    Show(RepositoriesArgs),
    /// Show what a policy would do to each image now, and why. Changes nothing
    #[command(alias = "plan")]
    Preview {
        #[command(flatten)]
        repository: RepositoryArgs,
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
    /// Delete the policy of a repository. Its images are no longer deleted automatically
    Remove {
        #[command(flatten)]
        repositories: RepositoriesArgs,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Carry out a plan of `preview`, or do nothing if the images have changed since
    #[command(hide = true)]
    Apply {
        #[command(flatten)]
        repository: RepositoryArgs,
        #[command(flatten)]
        rules: RuleArgs,
        /// Id of the plan, as `preview` shows it
        #[arg(long, value_name = "ID")]
        plan: String,
        /// Continue even if more than half of the images expire
        #[arg(long)]
        yes: bool,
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

    fn is_pattern(&self) -> bool {
        self.pattern.contains('*')
    }
}

pub(crate) fn run(command: Command) -> Result<String, ClientError> {
    match command {
        Command::Set { repositories, rules, allow_delete_all, confirmation } => {
            let policy = rules.policy()?.unwrap_or_default();
            set(&repositories, &policy, allow_delete_all, confirmation)
        }
        Command::Show(repositories) => show(&repositories),
        Command::Preview { repository: RepositoryArgs { repository, args }, rules } => {
            let plan = plan(&args.client()?, &args, &repository, rules.policy()?, None)?;
            Ok(render(args.options.output, &plan, plan_table))
        }
        Command::Run { repositories, confirmation } => run_now(&repositories, confirmation),
        Command::Remove { repositories, confirmation } => remove(&repositories, confirmation),
        Command::Apply { repository: RepositoryArgs { repository, args }, rules, plan: id, yes } => {
            let (client, policy) = (args.client()?, rules.policy()?);
            let now = plan(&client, &args, &repository, policy.clone(), None)?;
            if !yes && now.expire * 2 > now.images {
                let message =
                    format!("{} of {} images would expire: add --yes to confirm", now.expire, now.images);
                return Err(ClientError::refused(message));
            }
            let done = plan(&client, &args, &repository, policy, Some(id))?;
            Ok(render(args.options.output, &done, |LifecyclePlan { expire, archive, kept, .. }| {
                format!(
                    "{expire} images expired, {archive} archived, {kept} kept, because they changed since the plan\n"
                )
            }))
        }
    }
}

fn set(
    repositories: &RepositoriesArgs,
    policy: &str,
    allow_delete_all: bool,
    confirmation: Confirmation,
) -> Result<String, ClientError> {
    let (args, client) = (&repositories.args, repositories.args.client()?);
    let mut planned = Vec::new();
    for repository in repositories.matching(&client)? {
        let plan = plan(&client, args, &repository, Some(policy.to_owned()), None)?;
        if plan.expire == plan.images && plan.images > 0 && !allow_delete_all {
            let message = format!(
                "this would delete all {} images of {repository}: keep some, or add --allow-delete-all",
                plan.images
            );
            return Err(ClientError::refused(message));
        }
        planned.push(Effect::new(repository, plan));
    }
    if repositories.is_pattern() {
        confirm(&planned, "Set the policy?", confirmation)?;
    }
    for Effect { repository, .. } in &planned {
        let (registry, repository, policy) = (args.registry(), repository.clone(), policy.to_owned());
        let _: LifecyclePolicyInfo =
            client.post("lifecycle/policy", &NewLifecyclePolicy { registry, repository, policy })?;
    }
    Ok(render(args.options.output, &planned, |planned| {
        format!(
            "The policy is set. Its first run begins in 10 minutes, and would now do this:\n{}",
            effects_table(planned)
        )
    }))
}

fn policy_path(args: &RegistryArgs, repository: &str) -> String {
    args.path("lifecycle/policy", &[("repository", repository)])
}

fn show(repositories: &RepositoriesArgs) -> Result<String, ClientError> {
    let (args, client) = (&repositories.args, repositories.args.client()?);
    if !repositories.is_pattern() {
        let info: LifecyclePolicyInfo = client.get(&policy_path(args, &repositories.pattern))?;
        let document = document(&info)?;
        return Ok(render(args.options.output, &document, |_| describe(&info)));
    }
    let mut policies: Vec<LifecyclePolicyInfo> = Vec::new();
    for repository in repositories.matching(&client)? {
        policies.push(client.get(&policy_path(args, &repository))?);
    }
    Ok(render(args.options.output, &policies, |policies| policies.iter().map(describe).collect()))
}

/// Parses the policy document as it was set.
fn document(info: &LifecyclePolicyInfo) -> Result<Value, ClientError> {
    let document = info.policy.as_deref().and_then(|text| serde_json::from_str(text).ok());
    document.ok_or_else(|| ClientError::refused(without_policy(&info.repository)))
}

fn without_policy(repository: &str) -> String {
    format!(
        "{repository} has no lifecycle policy: `shoal lifecycle set {repository} --keep-last 10` sets one"
    )
}

fn describe(info: &LifecyclePolicyInfo) -> String {
    let LifecyclePolicyInfo { repository, policy, last_run_ms, next_run_ms } = info;
    let Some(policy) = policy else { return format!("{}\n", without_policy(repository)) };
    let rules = match LifecyclePolicy::parse(policy, Extensions::Allowed) {
        Ok(policy) => describe_policy(&policy),
        Err(_) => format!("{policy}\n"),
    };
    let run = |name: &str, ms: &Option<u64>| ms.map(|ms| format!("  {name} run: {}\n", format_time(ms)));
    let runs = [run("Last", last_run_ms), run("Next", next_run_ms)];
    format!("{repository}\n{rules}{}", runs.into_iter().flatten().collect::<String>())
}

fn run_now(repositories: &RepositoriesArgs, confirmation: Confirmation) -> Result<String, ClientError> {
    let (args, client) = (&repositories.args, repositories.args.client()?);
    let mut planned = Vec::new();
    for repository in repositories.matching(&client)? {
        let path = policy_path(args, &repository);
        if repositories.is_pattern() && client.get::<LifecyclePolicyInfo>(&path)?.policy.is_none() {
            continue;
        }
        let plan = plan(&client, args, &repository, None, None)?;
        planned.push(Effect::new(repository, plan));
    }
    planned.retain(|effect| effect.expire + effect.archive > 0);
    if !planned.is_empty() {
        confirm(&planned, "Do it now?", confirmation)?;
    }
    for effect in &mut planned {
        let done = plan(&client, args, &effect.repository, None, Some(effect.plan.clone()))?;
        (effect.expire, effect.archive) = (done.expire, done.archive);
    }
    Ok(render(args.options.output, &planned, |planned| match &planned[..] {
        [] => "There is nothing to delete or archive.\n".to_owned(),
        planned => planned
            .iter()
            .map(|Effect { repository, expire, archive, .. }| {
                format!("{repository}: {expire} images deleted, {archive} archived\n")
            })
            .collect(),
    }))
}

fn remove(repositories: &RepositoriesArgs, confirmation: Confirmation) -> Result<String, ClientError> {
    let (args, client) = (&repositories.args, repositories.args.client()?);
    let matching = repositories.matching(&client)?;
    if let [first, _, ..] = &matching[..] {
        let count = matching.len();
        confirmation
            .ask_if_terminal(&format!("Delete the policies of {count} repositories, such as {first}?"))?;
    }
    let mut removed: Vec<LifecyclePolicyInfo> = Vec::new();
    for repository in matching {
        removed.push(client.delete(&policy_path(args, &repository))?);
    }
    Ok(render(args.options.output, &removed, |removed| {
        let line = |info: &LifecyclePolicyInfo| format!("{} has no lifecycle policy now\n", info.repository);
        removed.iter().map(line).collect()
    }))
}
