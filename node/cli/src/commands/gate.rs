//! `shoal gate`: manages the conditions that images must meet to be pulled.

mod table;

use std::path::PathBuf;

use clap::{ArgGroup, Subcommand};
use proto::admin::gate::{
    ExceptionTerms, GateCheck, GateExceptionRequest, Gates, NewGate, SigningKeys, UnratedRequest,
};
use proto::day::Day;
use proto::digest::Digest;
use proto::finding::Severity;
use proto::gate::{
    ExceptionTarget, FailMode, Gate, GateMode, GatePattern, Probability, ScanCondition, SignatureCondition,
    TrustedIdentity, TrustedKey,
};

use super::finding_filter::severity;
use super::registry_args::RegistryArgs;
use crate::client::ClientError;
use crate::output::{render, warn};
use crate::text_file::{read_json, read_text};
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
#[command(group(ArgGroup::new("findings").multiple(true).args(["severity", "exploited", "epss"])))]
#[command(group(ArgGroup::new("signers").multiple(true).args(["keys", "subjects"])))]
pub struct SetArgs {
    /// Repositories that the gate covers, such as 'prod/*'. If several gates match a name, the most specific one
    /// decides
    #[arg(value_name = "PATTERN", add = crate::complete::repository())]
    pattern: GatePattern,
    /// enforce denies pulls, warn only reports, off does nothing
    #[arg(long, default_value = "enforce", value_name = "MODE", value_parser = mode)]
    mode: GateMode,
    /// Deny images with findings of this severity or worse: low, medium, high, critical
    #[arg(long, value_name = "SEVERITY", value_parser = severity)]
    severity: Option<Severity>,
    /// Count only findings that a newer version fixes
    #[arg(long, requires = "findings")]
    fixed: bool,
    /// Count only findings that CISA lists as exploited. Without --severity, deny all of these
    #[arg(long)]
    exploited: bool,
    /// Count only findings with at least this EPSS probability, such as 0.1, or with an unknown one. With --exploited,
    /// count both kinds
    #[arg(long, value_name = "PROBABILITY")]
    epss: Option<Probability>,
    /// Severity of findings that have none: low, medium, high, critical. With ignore, they pass, and so do findings
    /// without an EPSS probability [default: high]
    #[arg(long, value_name = "SEVERITY", value_parser = unrated, requires = "findings")]
    unrated: Option<Severity>,
    /// Require a scan with advisories of at most this age, for each ecosystem of the image
    #[arg(long, value_name = "DAYS")]
    max_age: Option<u32>,
    /// Require a signature of this key (PEM, such as cosign.pub). Can be given several times. Optional days limit when
    /// the key is valid: cosign.pub,from=2026-01-01,until=2026-12-31
    #[arg(long = "key", value_name = "FILE", value_parser = key_file)]
    keys: Vec<KeyFile>,
    /// Require a keyless signature whose certificate names this subject, such as `https://github.com/acme/*`. Can be
    /// given several times
    #[arg(long = "subject", value_name = "PATTERN", requires = "issuers")]
    subjects: Vec<String>,
    /// OIDC issuer of the subjects, such as `https://token.actions.githubusercontent.com`. Give one for all, or one for
    /// each
    #[arg(long = "issuer", value_name = "URL", requires = "subjects")]
    issuers: Vec<String>,
    /// trusted_root.json for keyless signatures [default: that of Sigstore's public instance, built into the nodes]
    #[arg(long, value_name = "FILE", requires = "subjects")]
    trusted_root: Option<PathBuf>,
    /// Number of keys and subjects that must have signed the image
    #[arg(long, default_value_t = 1, value_name = "COUNT", requires = "signers")]
    signatures: u32,
    /// Allow images that could not be scanned
    #[arg(long)]
    fail_open: bool,
    #[command(flatten)]
    args: RegistryArgs,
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

/// Key file with the days on which the key is valid.
#[derive(Clone, Debug)]
struct KeyFile {
    path: PathBuf,
    from: Option<Day>,
    until: Option<Day>,
}

/// Parses a mode by its name in the API.
fn mode(text: &str) -> Result<GateMode, String> {
    serde_json::from_value(text.into()).map_err(|_| "off, warn or enforce".to_owned())
}

fn unrated(text: &str) -> Result<Severity, String> {
    let ignored = text.eq_ignore_ascii_case("ignore").then_some(Severity::Undefined);
    ignored.or(severity(text).ok()).ok_or_else(|| "low, medium, high, critical or ignore".to_owned())
}

fn key_file(text: &str) -> Result<KeyFile, String> {
    let mut parts = text.split(',');
    let mut key = KeyFile { path: parts.next().unwrap_or_default().into(), from: None, until: None };
    for part in parts {
        let day =
            |text: &str| text.parse().map(Some).map_err(|error: proto::day::DayError| error.to_string());
        match part.split_once('=') {
            Some(("from", text)) => key.from = day(text)?,
            Some(("until", text)) => key.until = day(text)?,
            _ => return Err("after the file name, only from=DAY and until=DAY are allowed".to_owned()),
        }
    }
    Ok(key)
}

impl KeyFile {
    /// Reads the key. Its name is the file name without the extension.
    fn read(self) -> Result<TrustedKey, ClientError> {
        let Self { path, from, until } = self;
        let name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
        Ok(TrustedKey { name, pem: read_text(&path)?, from, until })
    }
}

impl SetArgs {
    fn scan_condition(&self) -> Option<ScanCondition> {
        let is_by_risk = self.exploited || self.epss.is_some();
        // No severity is below this one.
        let severity = self.severity.or(is_by_risk.then_some(Severity::Undefined));
        (severity.is_some() || self.max_age.is_some()).then_some(ScanCondition {
            max_age_days: self.max_age,
            severity,
            only_fixed: self.fixed,
            only_exploited: self.exploited,
            min_epss: self.epss,
            unrated: self.unrated,
        })
    }

    fn signature_condition(&self) -> Result<Option<SignatureCondition>, ClientError> {
        if self.issuers.len() > 1 && self.issuers.len() != self.subjects.len() {
            return Err(ClientError::refused(
                "give one --issuer for all subjects, or one for each --subject",
            ));
        }
        let identity = |(subject, issuer): (&String, &String)| TrustedIdentity {
            issuer: issuer.clone(),
            subject: subject.clone(),
        };
        let condition = SignatureCondition {
            needed: self.signatures,
            keys: self.keys.iter().cloned().map(KeyFile::read).collect::<Result<_, _>>()?,
            identities: self.subjects.iter().zip(self.issuers.iter().cycle()).map(identity).collect(),
            trusted_root: self.trusted_root.as_deref().map(read_json).transpose()?,
        };
        Ok((!self.keys.is_empty() || !self.subjects.is_empty()).then_some(condition))
    }

    fn to_request(&self) -> Result<NewGate, ClientError> {
        let gate = Gate {
            mode: self.mode,
            fail: if self.fail_open { FailMode::Open } else { FailMode::Closed },
            scan: self.scan_condition(),
            signatures: self.signature_condition()?,
            exceptions: Vec::new(),
            uses_roles: false,
        };
        Ok(NewGate { registry: self.args.registry(), pattern: self.pattern.to_string(), gate })
    }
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
            let text = render(args.options.output, &check, show);
            if check.is_allowed { Ok(text) } else { Err(ClientError::refused(text.trim_end())) }
        }
        Command::Keys(args) => {
            let text = |key: &TrustedKey| format!("{}\n{}", key.name, key.pem);
            let all = |keys: &SigningKeys| keys.keys.iter().map(text).collect::<String>();
            args.options.get(&args.path("gates/keys", &[]), all)
        }
        Command::List(args) => args.options.get(&args.path("gates", &[]), list),
        Command::Set(set) => {
            let request = set.to_request()?;
            let gates: Gates = set.args.client()?.post("gates", &request)?;
            gates.warning.as_deref().into_iter().for_each(warn);
            Ok(render(set.args.options.output, &gates, list))
        }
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
