//! `shoal gate`: manages the conditions that images must meet to be pulled.

mod set;
mod table;

use clap::Subcommand;
use proto::admin::gate::{ExceptionTerms, GateCheck, GateExceptionRequest, SigningKeys, UnratedRequest};
use proto::day::Day;
use proto::digest::Digest;
use proto::finding::Severity;
use proto::gate::{ExceptionTarget, GatePattern, TrustedKey};

use super::registry_args::RegistryArgs;
use super::setting::{self, UnsetArgs};
use crate::client::ClientError;
use crate::output::{print_document, render};
use set::{SetArgs, unrated};
use table::{list, show};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Show whether an image could be pulled, and which conditions it fails. The exit code is 1 if it could not.
    Check {
        /// Image such as team/app:v1 or team/app@sha256:…
        #[arg(value_name = "IMAGE", add = crate::complete::image())]
        image: String,
        #[command(flatten)]
        args: RegistryArgs,
    },
    /// List gates with their conditions and exceptions.
    List(RegistryArgs),
    /// Create or replace a gate: the conditions that images must meet to be pulled. Exceptions stay.
    Set(Box<SetArgs>),
    /// Change the given conditions of a gate, and keep the others.
    #[command(mut_args = set::for_update)]
    Update {
        #[command(flatten)]
        gate: Box<SetArgs>,
        #[command(flatten)]
        unset: UnsetArgs,
    },
    /// Show all settings of a gate.
    Show {
        /// Pattern of the gate, as `list` shows it
        #[arg(value_name = "PATTERN", add = crate::complete::gate())]
        pattern: GatePattern,
        #[command(flatten)]
        args: RegistryArgs,
    },
    /// Remove a gate, with its exceptions.
    Remove {
        /// Pattern of the gate, as `list` shows it
        #[arg(value_name = "PATTERN", add = crate::complete::gate())]
        pattern: GatePattern,
        #[command(flatten)]
        args: RegistryArgs,
    },
    /// Set how a gate counts findings without a severity, and change nothing else.
    Unrated {
        /// Pattern of the gate, as `list` shows it
        #[arg(value_name = "PATTERN", add = crate::complete::gate())]
        pattern: GatePattern,
        /// low, medium, high, critical, or ignore
        #[arg(value_name = "SEVERITY", value_parser = unrated)]
        unrated: Severity,
        #[command(flatten)]
        args: RegistryArgs,
    },
    /// Show the public keys with which the cluster signs images (ECR: PutSigningConfiguration). Use them with --key and
    /// with cosign.
    Keys(RegistryArgs),
    /// Add or remove an exception that a gate ignores until a given day.
    Except(Box<ExceptArgs>),
}

#[derive(Debug, clap::Args)]
pub struct ExceptArgs {
    /// Pattern of the gate, as `list` shows it
    #[arg(value_name = "PATTERN", add = crate::complete::gate())]
    pattern: GatePattern,
    #[command(flatten)]
    what: ExceptionArgs,
    /// Reason for the exception
    #[arg(long, value_name = "TEXT", required_unless_present = "remove")]
    reason: Option<String>,
    /// Person who is responsible for it
    #[arg(long, value_name = "NAME", required_unless_present = "remove")]
    owner: Option<String>,
    /// Last day of the exception, such as 2026-12-31
    #[arg(long, value_name = "DAY", required_unless_present = "remove")]
    until: Option<Day>,
    /// Remove the exception
    #[arg(long)]
    remove: bool,
    #[command(flatten)]
    args: RegistryArgs,
}

/// Subject of an exception. Exactly one field is set.
#[derive(Debug, clap::Args)]
#[group(required = true, multiple = false)]
struct ExceptionArgs {
    /// Vulnerability such as CVE-2026-1234
    #[arg(long, value_name = "ID")]
    vulnerability: Option<String>,
    /// All findings of a package
    #[arg(long, value_name = "NAME")]
    package: Option<String>,
    /// Digest of an image; for an index, all its images
    #[arg(long, value_name = "DIGEST")]
    digest: Option<Digest>,
}

impl ExceptArgs {
    fn into_request(self) -> (GateExceptionRequest, RegistryArgs) {
        let Self { pattern, what, reason, owner, until, remove, args } = self;
        let target = match what {
            ExceptionArgs { vulnerability: Some(name), .. } => ExceptionTarget::Vulnerability(name),
            ExceptionArgs { digest: Some(digest), .. } => ExceptionTarget::Digest(digest),
            ExceptionArgs { package, .. } => ExceptionTarget::Package(package.unwrap_or_default()),
        };
        let terms = reason.zip(owner).zip(until).filter(|_| !remove);
        let terms = terms.map(|((reason, owner), until)| ExceptionTerms { reason, owner, until });
        let registry = args.registry();
        (GateExceptionRequest { registry, pattern: pattern.to_string(), target, terms }, args)
    }
}

pub(crate) fn run(command: Command) -> Result<String, ClientError> {
    match command {
        Command::Check { image, args } => {
            let check: GateCheck = args.client()?.get(&args.path("gates/check", &[("image", &image)]))?;
            if check.is_allowed {
                return Ok(render(args.options.output, &check, show));
            }
            print_document(args.options.output, &check);
            Err(ClientError::refused(show(&check).trim_end()))
        }
        Command::Keys(args) => {
            let text = |key: &TrustedKey| format!("{}\n{}", key.name, key.pem);
            let all = |keys: &SigningKeys| keys.keys.iter().map(text).collect::<String>();
            args.options.get(&args.path("gates/keys", &[]), all)
        }
        Command::List(args) => args.options.get(&args.path("gates", &[]), list),
        Command::Set(gate) => gate.set(),
        Command::Update { gate, unset } => gate.update(unset),
        Command::Show { pattern, args } => setting::show(&args, "gates", pattern.as_str()),
        Command::Unrated { pattern, unrated, args } => {
            let request = UnratedRequest { registry: args.registry(), pattern: pattern.to_string(), unrated };
            args.options.post("gates/unrated", &request, list)
        }
        Command::Remove { pattern, args } => {
            args.options.delete(&args.path("gates", &[("pattern", pattern.as_str())]), list)
        }
        Command::Except(except) => {
            let (request, args) = except.into_request();
            args.options.post("gates/exceptions", &request, list)
        }
    }
}
