//! `shoal import`: moves another registry into this one, or mirrors a part of it.

mod policies;
mod set;

use std::time::Duration;

use clap::Subcommand;
use proto::admin::imports::{ImportInfo, Imports, Pass, RefusedImages, Verification};
use proto::admin::integration::IntegrationRef;

use super::registry_args::RegistryArgs;
use super::setting::{self, UnsetArgs};
use super::verification::{self, remarks, repository_count};
use crate::client::{Client, ClientError};
use crate::confirm::Confirmation;
use crate::output::{bytes, columns, count, format_time, or_dash, print, render, warn};
use crate::progress::{StatusLine, time_left};
use crate::waiting::Waiting;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Time by which the node that runs a pass may be ahead of the one that answers.
const MAX_CLOCK_DIFFERENCE_MS: u64 = 5 * 60 * 1000;
const NOTHING_SELECTED: &str =
    "the source shows no image that the import selects: check the login, --repository and --tag";

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Start to move a registry in, or mirror it with --every. Replaces all settings of an import with this name
    Set(Box<set::SetArgs>),
    /// Change the given settings of an import, keep the others, and start a pass
    #[command(mut_args = setting::for_update)]
    Update {
        #[command(flatten)]
        set: Box<set::SetArgs>,
        #[command(flatten)]
        unset: UnsetArgs,
    },
    /// Show all settings of an import
    Show(ImportArgs),
    /// List all imports with their progress
    List(RegistryArgs),
    /// Make a pass now, and wait for its end
    Run(ImportArgs),
    /// List the images that could not be copied. Each pass tries them again
    Dead(ImportArgs),
    /// Show the source's retention rules, members and logins as settings of this registry; --apply stores them
    Policies(policies::PolicyArgs),
    /// Compare tags, manifests, referrers and blobs with the source; fails if anything is missing here
    Verify(ImportArgs),
    /// Make a last pass and verify it. If nothing is missing or unreadable, remove the import
    Finish {
        #[command(flatten)]
        import: ImportArgs,
        /// Finish without this missing or unreadable item, named exactly as `verify` lists it; repeat for several
        #[arg(long, value_name = "ITEM")]
        accept: Vec<String>,
    },
    /// Remove an import without verifying it. Its images stay
    Remove {
        #[command(flatten)]
        import: ImportArgs,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

#[derive(Debug, clap::Args)]
pub struct ImportArgs {
    /// Name, as `list` shows it
    #[arg(value_name = "NAME", add = crate::complete::import())]
    name: String,
    #[command(flatten)]
    args: RegistryArgs,
}

pub(crate) fn run(command: Command) -> Result<String, ClientError> {
    match command {
        Command::Set(set) => set::run(*set, None),
        Command::Update { set, unset } => set::run(*set, Some(unset)),
        Command::Show(ImportArgs { name, args }) => setting::show(&args, "imports", &name),
        Command::List(args) => args.options.get(&args.path("imports", &[]), table),
        Command::Run(import) => {
            let ended = import.run_pass(&import.args.client()?.without_progress())?;
            import.report_pass(&ended)
        }
        Command::Dead(ImportArgs { name, args }) => {
            args.options.get(&args.path("imports/dead", &[("name", &name)]), show_refused)
        }
        Command::Policies(args) => policies::run(args),
        Command::Verify(import) => {
            let verification = import.compare(&import.args.client()?)?;
            let ImportArgs { name, args } = import;
            let registry = args.option();
            verification::report(
                &args,
                &verification,
                &format!(
                    "`shoal import run {name}{registry}` copies them, or says why it cannot; images that `shoal blob damaged` names must be pushed again"
                ),
            )
        }
        Command::Finish { import, accept } => import.finish(&accept),
        Command::Remove { import, confirmation } => {
            let name = &import.name;
            confirmation.ask_if_terminal(&format!(
                "Remove {name}? Images that it has not copied can no longer be pulled."
            ))?;
            let removed = import.remove(&import.args.client()?)?;
            Ok(render(import.args.options.output, &removed, |_| {
                format!("{name} is removed. Its images stay.\n")
            }))
        }
    }
}

impl ImportArgs {
    fn run_pass(&self, client: &Client) -> Result<ImportInfo, ClientError> {
        let request = IntegrationRef { registry: self.args.registry(), name: self.name.clone(), team: None };
        let requested: ImportInfo = client.post("imports/run", &request)?;
        self.wait_for_pass(client, requested.now_ms)
    }

    /// Waits for the end of a pass that began at `since_ms` or later. Fails if such a run fails.
    fn wait_for_pass(&self, client: &Client, since_ms: u64) -> Result<ImportInfo, ClientError> {
        let (mut line, mut waiting) = (StatusLine::new(), Waiting::new());
        loop {
            let Imports { imports } = client.get(&self.args.path("imports", &[]))?;
            let import = imports.into_iter().find(|import| import.name == self.name);
            let import = import.ok_or_else(|| ClientError::refused("the import was removed meanwhile"))?;
            // A pass from before `shoal time repair` may have a date in the future.
            let since = since_ms..=import.now_ms.saturating_add(MAX_CLOCK_DIFFERENCE_MS);
            if import.last_pass.as_ref().is_some_and(|pass| since.contains(&pass.started_ms)) {
                return Ok(import);
            }
            let last_run = import.job.ended.last().filter(|ended| ended.run.started_ms >= since_ms);
            if let Some(ended) =
                last_run.filter(|ended| ["failed", "cancelled"].contains(&ended.outcome.as_str()))
            {
                return Err(ClientError::refused(format!(
                    "the pass has stopped, and continues later: {}",
                    ended.summary
                )));
            }
            if import.job.paused && import.job.run.is_none() {
                return Err(ClientError::refused(format!(
                    "the import is paused: run `shoal job resume {}`",
                    import.job.job
                )));
            }
            // Until the pass begins, the state has the failure of an earlier one.
            if import.job.run.is_some() || import.job.failures == 0 {
                line.show(&state(&import));
            }
            waiting.sleep(client, &super::job::awaited(&import.job), POLL_INTERVAL);
        }
    }

    /// Formats the last pass. If it has refused images, prints it and fails.
    fn report_pass(&self, import: &ImportInfo) -> Result<String, ClientError> {
        let text = render(self.args.options.output, import, |import| {
            or_dash(import.last_pass.as_ref().map(describe_pass)) + "\n"
        });
        if import.last_pass.as_ref().is_some_and(|pass| pass.counts.images + pass.counts.refused == 0) {
            warn(NOTHING_SELECTED);
        }
        if import.last_pass.as_ref().is_none_or(|pass| pass.counts.refused == 0) {
            return Ok(text);
        }
        print(&text);
        Err(ClientError::refused(format!(
            "some images were not copied: see `shoal import dead {}{}`",
            self.name,
            self.args.option()
        )))
    }

    fn compare(&self, client: &Client) -> Result<Verification, ClientError> {
        verification::compare(client, &self.args, "imports/verify", &self.name)
    }

    fn finish(&self, accepted: &[String]) -> Result<String, ClientError> {
        let (client, Self { name, args }) = (self.args.client()?.without_progress(), self);
        self.run_pass(&client)?;
        let verification = self.compare(&client)?;
        let is_listed = |item: &String| verification.differences.iter().any(|listed| listed.item == *item);
        for item in accepted.iter().filter(|item| !is_listed(item)) {
            warn(&format!("--accept {item} has no effect: no difference has this name"));
        }
        let mut unaccepted = verification.clone();
        unaccepted.differences.retain(|difference| !accepted.contains(&difference.item));
        let registry = args.option();
        let remedy = format!(
            "the import goes on; see `shoal import dead {name}{registry}`, or do without each by --accept ITEM"
        );
        verification::report(args, &unaccepted, &remedy)?;
        if verification.images == 0 {
            return Err(ClientError::refused(format!(
                "{NOTHING_SELECTED}, or run `shoal import remove {name}{registry}`"
            )));
        }
        let settings = self.remove(&client)?.settings;
        if settings.credential.is_none() && settings.named_repositories().is_none() {
            warn("the import had no login: if the source has private repositories, they are not here");
        }
        let (source, without) = (
            settings.url,
            match verification.differences.len() {
                0 => String::new(),
                number => format!(", with {}", count(number as u64, "accepted difference")),
            },
        );
        Ok(render(args.options.output, &verification, |verification| {
            format!(
                "{}{name} is finished{without}: this registry no longer contacts {source}.\n",
                verification::describe(verification)
            )
        }))
    }

    fn remove(&self, client: &Client) -> Result<ImportInfo, ClientError> {
        client.delete_many(&self.args.path("imports", &[("name", &self.name)]))
    }
}

fn table(all: &Imports) -> String {
    let row = |import: &ImportInfo| {
        let source = import.pass.as_ref().or(import.last_pass.as_ref()).map(|pass| pass.source);
        let mode = import.settings.every_seconds.map_or("move".to_owned(), |seconds| {
            format!("every {}", humantime::format_duration(Duration::from_secs(seconds)))
        });
        let last = import
            .last_pass
            .as_ref()
            .map(|pass| format!("{}: {}", or_dash(pass.ended_ms.map(format_time)), describe_pass(pass)));
        vec![
            import.name.clone(),
            import.settings.url.clone(),
            or_dash(source),
            mode,
            state(import),
            or_dash(last),
        ]
    };
    columns(&["NAME", "SOURCE", "KIND", "MODE", "STATE", "LAST PASS"], all.imports.iter().map(row))
}

fn state(import: &ImportInfo) -> String {
    let job = &import.job;
    match (&job.run, &import.pass, job.ended.last()) {
        (Some(run), Some(pass), _) => {
            let time = time_left(
                run.total,
                run.total.saturating_sub(run.done),
                Duration::from_millis(run.elapsed_ms),
            );
            let images = run.done.max(pass.counts.images);
            format!(
                "copying: {} of {}, {}{time}",
                pass.repositories_done,
                repository_count(pass.repositories),
                count(images, "image")
            )
        }
        (Some(_), None, _) => "listing".to_owned(),
        _ if job.paused => "paused".to_owned(),
        (None, _, Some(ended)) if job.failures > 0 => format!("failed: {}", ended.summary),
        _ if job.due_ms.is_some() => "waiting for a node".to_owned(),
        _ => "idle".to_owned(),
    }
}

fn describe_pass(Pass { repositories, counts, .. }: &Pass) -> String {
    let mut text = format!(
        "{} in {}, {} downloaded ({})",
        count(counts.images, "image"),
        repository_count(*repositories),
        count(counts.blobs, "blob"),
        bytes(counts.bytes)
    );
    if counts.deleted > 0 {
        text += &format!(", {} deleted", count(counts.deleted, "tag"));
    }
    if counts.not_followed > 0 {
        text += &format!(", {} not followed (set or kept here)", count(counts.not_followed, "tag"));
    }
    if counts.refused > 0 {
        text += &format!(", {} refused", counts.refused);
    }
    text
}

fn show_refused(RefusedImages { refused, more }: &RefusedImages) -> String {
    match (refused.is_empty(), more) {
        (true, _) => "No image was refused.\n".to_owned(),
        (false, 0) => remarks("IMAGE", refused).trim_end().to_owned() + "\n",
        (false, more) => {
            format!("{}and {more} more: `shoal import verify` lists all\n", remarks("IMAGE", refused))
        }
    }
}
