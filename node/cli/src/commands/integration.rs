//! `shoal webhook`, `shoal export` and `shoal scanner`: manage integrations with other servers. Webhooks receive
//! events, exports copy images to other registries, and scanners check images.

use std::path::PathBuf;

use clap::Subcommand;
use proto::admin::integration::{
    CreateIntegration, DeadLetter, DeadLetters, Integration, IntegrationCreated, IntegrationList,
    IntegrationRef, IntegrationTest,
};
use proto::grant::GrantPattern;
use proto::integration::{EventFormat, Export, ImageFilter, Scanner, Webhook};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::registry_args::RegistryArgs;
use super::setting::{self, ChangeArgs, UnsetArgs};
use super::verification;
use crate::client::ClientError;
use crate::confirm::Confirmation;
use crate::output::{columns, format_time, or_dash, pairs, print_document, render};
use crate::text_file::read_password;

/// Subcommands that all kinds of integration have.
#[derive(Debug, Subcommand)]
pub enum Command<T: clap::Args, O: Owner = NoTeam> {
    /// List all, with their URL, the oldest pending event and the last error
    List(RegistryArgs),
    /// Show all its settings
    Show(IntegrationArgs<O>),
    /// Create it, or replace all its settings
    Set(SetArgs<T>),
    /// Change the given settings, and keep the others
    #[command(mut_args = setting::for_update)]
    Update {
        #[command(flatten)]
        set: SetArgs<T>,
        #[command(flatten)]
        unset: UnsetArgs,
    },
    /// Remove it
    Remove {
        #[command(flatten)]
        integration: IntegrationArgs<O>,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Check that the other server responds
    Test(IntegrationArgs<O>),
    /// List what was set aside after a failure, with the reasons
    Dead(IntegrationArgs<O>),
}

#[derive(Debug, Subcommand)]
pub enum ExportCommand {
    #[command(flatten)]
    Common(Box<Command<ExportSettings>>),
    /// Compare tags, manifests, referrers and blobs with the other registry; fails if anything is missing there
    Verify(Box<IntegrationArgs<NoTeam>>),
}

#[derive(Debug, clap::Args)]
pub struct SetArgs<T: clap::Args> {
    /// Name of your choice
    #[arg(value_name = "NAME", add = crate::complete::integration())]
    name: String,
    #[command(flatten)]
    settings: T,
    #[command(flatten)]
    selected: ImageFilterArgs,
    #[command(flatten)]
    change: ChangeArgs,
    #[command(flatten)]
    args: RegistryArgs,
}

#[derive(Debug, clap::Args)]
pub struct IntegrationArgs<O: Owner> {
    /// Name, as `list` shows it
    #[arg(value_name = "NAME", add = crate::complete::integration())]
    name: String,
    #[command(flatten)]
    owner: O,
    #[command(flatten)]
    args: RegistryArgs,
}

impl<O: Owner> IntegrationArgs<O> {
    /// Returns a path of the admin API with the parameters that name the integration.
    fn path(&self, path: &str) -> String {
        let team = self.owner.team().map(|team| ("team", team.as_str()));
        self.args.path(path, &Vec::from_iter([("name", self.name.as_str())].into_iter().chain(team)))
    }
}

/// Options that choose among the integrations of one name.
pub trait Owner: clap::Args {
    fn team(&self) -> Option<&GrantPattern>;
}

#[derive(Debug, clap::Args)]
pub struct TeamArg {
    /// Its team, such as 'payments/*', if several have a webhook of this name
    #[arg(long, value_name = "TEAM", add = crate::complete::team())]
    team: Option<GrantPattern>,
}

impl Owner for TeamArg {
    fn team(&self) -> Option<&GrantPattern> {
        self.team.as_ref()
    }
}

#[derive(Debug, clap::Args)]
pub struct NoTeam {}

impl Owner for NoTeam {
    fn team(&self) -> Option<&GrantPattern> {
        None
    }
}

/// Repositories and tags that the integration covers.
#[derive(Debug, clap::Args)]
pub struct ImageFilterArgs {
    /// Only these repositories; * matches any text. Can be given several times
    #[arg(long = "repository", value_name = "PATTERN", add = crate::complete::repository())]
    repositories: Vec<String>,
    /// Skip these repositories
    #[arg(long = "except-repository", value_name = "PATTERN", add = crate::complete::repository())]
    except_repositories: Vec<String>,
    /// Only these tags; * matches any text
    #[arg(long = "tag", value_name = "PATTERN")]
    tags: Vec<String>,
    /// Skip these tags
    #[arg(long = "except-tag", value_name = "PATTERN")]
    except_tags: Vec<String>,
}

impl From<ImageFilterArgs> for ImageFilter {
    fn from(
        ImageFilterArgs { repositories, except_repositories, tags, except_tags }: ImageFilterArgs,
    ) -> Self {
        Self { repositories, except_repositories, tags, except_tags }
    }
}

#[derive(Debug, clap::Args)]
pub struct WebhookSettings {
    /// URL that receives the events, by POST
    #[arg(required = true, value_name = "URL")]
    target: Option<String>,
    /// Only events of this kind, such as image.pushed. Can be given several times
    #[arg(long = "kind", value_name = "KIND")]
    kinds: Vec<String>,
    /// Send events in the format that Amazon ECR uses for EventBridge, instead of CloudEvents
    #[arg(long)]
    eventbridge: bool,
    /// Send one sentence for each event, as the incoming webhooks of Slack and Mattermost take it
    #[arg(long, conflicts_with = "eventbridge")]
    slack: bool,
    /// Send one event for a push, without those of its platforms and signatures, as --slack always does
    #[arg(long)]
    whole_images: bool,
    /// File with the value of the header Authorization, such as: Bearer TOKEN; - is standard input
    #[arg(long, value_name = "FILE")]
    authorization: Option<PathBuf>,
    /// Team whose leads manage it, such as 'payments/*' [default: the one that it has, or yours if you are a lead]
    #[arg(long, value_name = "TEAM", add = crate::complete::team())]
    team: Option<GrantPattern>,
}

#[derive(Debug, clap::Args)]
pub struct ExportSettings {
    /// URL of the other registry, such as `https://registry.example`
    #[arg(required = true, value_name = "URL")]
    target: Option<String>,
    /// Prefix for the repository names in the other registry
    #[arg(long, value_name = "PREFIX")]
    prefix: Option<String>,
    /// Credential for the other registry; see shoal credential
    #[arg(long, value_name = "NAME", add = crate::complete::credential())]
    credential: Option<String>,
    /// Maximum speed for each image in bytes a second, such as 10MiB
    #[arg(long, value_name = "SIZE", value_parser = crate::size::parse_rate)]
    rate: Option<u64>,
    /// Also delete images there that are deleted here, if this export put them there and they are unchanged
    #[arg(long)]
    deletes: bool,
}

#[derive(Debug, clap::Args)]
pub struct ScannerSettings {
    /// URL of the scanner's adapter for Harbor, such as `http://trivy-adapter.example:8080`
    #[arg(required = true, value_name = "URL")]
    target: Option<String>,
    /// URL at which the scanner reaches this registry, such as `https://registry.example`
    #[arg(long, required = true, value_name = "URL")]
    pulls_from: Option<String>,
    /// Credential for the adapter; see shoal credential
    #[arg(long, value_name = "NAME", add = crate::complete::credential())]
    credential: Option<String>,
}

/// Differences between webhooks, exports and scanners.
pub(crate) trait IntegrationKind: clap::Args {
    type Settings: Serialize + DeserializeOwned;
    const PATH: &str;

    /// Returns the options as members of [`Self::Settings`], for [`setting::given`].
    fn options(self, selection: ImageFilter) -> Result<Value, ClientError>;

    fn team(&self) -> Option<GrantPattern> {
        None
    }

    /// Returns the URL of the other server.
    fn url(settings: &Self::Settings) -> &str;
}

impl IntegrationKind for WebhookSettings {
    type Settings = Webhook;
    const PATH: &str = "webhooks";

    fn team(&self) -> Option<GrantPattern> {
        self.team.clone()
    }

    fn options(self, selection: ImageFilter) -> Result<Value, ClientError> {
        Ok(json!({
            "url": self.target,
            "selection": selection,
            "kinds": self.kinds,
            "format": self.slack.then_some(EventFormat::Slack).or(self.eventbridge.then_some(EventFormat::EventBridge)),
            "authorization": self.authorization.as_deref().map(read_password).transpose()?,
            "whole_images": self.whole_images,
        }))
    }

    fn url(settings: &Webhook) -> &str {
        &settings.url
    }
}

impl IntegrationKind for ExportSettings {
    type Settings = Export;
    const PATH: &str = "exports";

    fn options(self, selection: ImageFilter) -> Result<Value, ClientError> {
        let Self { target, prefix, credential, rate, deletes } = self;
        Ok(json!({
            "url": target, "prefix": prefix, "selection": selection, "credential": credential, "rate": rate,
            "deletes": deletes,
        }))
    }

    fn url(settings: &Export) -> &str {
        &settings.url
    }
}

impl IntegrationKind for ScannerSettings {
    type Settings = Scanner;
    const PATH: &str = "scanners";

    fn options(self, selection: ImageFilter) -> Result<Value, ClientError> {
        let Self { target, pulls_from, credential } = self;
        Ok(json!({"url": target, "registry": pulls_from, "selection": selection, "credential": credential}))
    }

    fn url(settings: &Scanner) -> &str {
        &settings.url
    }
}

pub(crate) fn run_export(command: ExportCommand) -> Result<String, ClientError> {
    match command {
        ExportCommand::Common(command) => run(*command),
        ExportCommand::Verify(export) => {
            let IntegrationArgs { name, args, .. } = *export;
            let verification = verification::compare(&args.client()?, &args, "exports/verify", &name)?;
            verification::report(
                &args,
                &verification,
                "`shoal job run` with the export's job sends all images again",
            )
        }
    }
}

pub(crate) fn run<T: IntegrationKind, O: Owner>(command: Command<T, O>) -> Result<String, ClientError> {
    let path = T::PATH;
    match command {
        Command::List(args) => args.options.get(&args.path(path, &[]), show::<T>),
        Command::Show(one) => one.args.options.get(&one.path(&format!("{path}/show")), setting::table),
        Command::Set(SetArgs { name, settings, selected, change, args }) => {
            let (team, settings) = (settings.team(), setting::given(settings.options(selected.into())?));
            let request = CreateIntegration { registry: args.registry(), name, settings, team };
            change.run(&args.options, path, &request, show_stored)
        }
        Command::Update { set: SetArgs { name, settings, selected, change, args }, unset } => {
            let (team, mut options) = (settings.team(), settings.options(selected.into())?);
            options["team"] = json!(team);
            let request = unset.request(args.registry(), &name, options)?;
            change.run(&args.options, &format!("{path}/update"), &request, show_stored)
        }
        Command::Remove { integration, confirmation } => {
            let IntegrationArgs { name, args, .. } = &integration;
            confirmation.ask_if_terminal(&format!("Remove {name}, with the events that it has not sent?"))?;
            let message = |_: &IntegrationCreated| format!("{name} is removed\n");
            args.options.delete(&integration.path(path), message)
        }
        Command::Test(IntegrationArgs { name, owner, args }) => {
            let request = IntegrationRef { registry: args.registry(), name, team: owner.team().cloned() };
            let tested: IntegrationTest = args.client()?.post(&format!("{path}/test"), &request)?;
            match &tested.failure {
                Some(message) => {
                    print_document(args.options.output, &tested);
                    Err(ClientError::refused(message))
                }
                None => Ok(render(args.options.output, &tested, |_| "it responds\n".to_owned())),
            }
        }
        Command::Dead(one) => one.args.options.get(&one.path(&format!("{path}/dead")), show_dead),
    }
}

fn show_stored(stored: &IntegrationCreated) -> String {
    let secret = stored.secret.clone().map(|secret| ("secret", secret));
    let team = stored.team.as_ref().map(|team| ("team", team.to_string()));
    pairs([("job", stored.job.clone())].into_iter().chain(team).chain(secret))
}

fn show<T: IntegrationKind>(all: &IntegrationList<T::Settings>) -> String {
    let has_teams = all.integrations.iter().any(|integration| integration.team.is_some());
    let row = |integration: &Integration<T::Settings>| {
        let waits = integration.waits_since_ms.map_or("nothing waits".to_owned(), format_time);
        let mut failure = or_dash(integration.failure.as_ref());
        if integration.missed > 0 {
            failure += &format!(" ({} events were not kept long enough)", integration.missed);
        }
        if integration.refused > 0 {
            failure += &format!(" ({} refused: `dead` lists them)", integration.refused);
        }
        let mut row =
            vec![integration.name.clone(), T::url(&integration.settings).to_owned(), waits, failure];
        row.extend(has_teams.then(|| or_dash(integration.team.as_ref())));
        row
    };
    let titles = ["NAME", "URL", "WAITS SINCE", "FAILURE", "TEAM"];
    columns(&titles[..titles.len() - usize::from(!has_teams)], all.integrations.iter().map(row))
}

fn show_dead(dead: &DeadLetters) -> String {
    let row = |letter: &DeadLetter| {
        let event = &letter.event;
        let tag = event.tag.as_ref().map(|tag| format!(":{tag}"));
        let name = tag.or_else(|| event.digest.as_ref().map(|digest| format!("@{digest}")));
        let (image, time) =
            (format!("{}{}", event.repository, name.unwrap_or_default()), format_time(letter.at_ms));
        vec![event.id.to_string(), event.kind.clone(), image, time, letter.reason.clone()]
    };
    columns(&["EVENT", "KIND", "IMAGE", "LAST TRY", "WHY"], dead.letters.iter().map(row))
}
